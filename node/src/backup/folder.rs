//! Names the backups in a folder, and deletes the old ones.
//!
//! A name has the backup's time and its cluster. Only backups of the same cluster displace each
//! other. After the loss of all disks, the backups of an empty new cluster thus cannot displace the
//! ones that have the data.

use std::fs;
use std::io;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use roomcast_proto::backup::Header;
use time::OffsetDateTime;

use super::LAST_DATE_MS;
use super::save::{ReadBack, read_back};

const PREFIX: &str = "roomcast-";
const SUFFIX: &str = ".backup";
/// The form of the time in a name, with 0 for any digit. Such times sort as text.
const TIME_FORM: &str = "00000000T000000Z";
/// The characters of the cluster's ID in a name. Two clusters share them with a chance of 2^-32.
const CLUSTER_CHARS: usize = 8;

/// The name of a backup in a folder, for example `roomcast-20270105T140000Z-9f86d081.backup`.
pub(crate) fn file_name(header: &Header) -> String {
    let seconds = (header.taken_ms.min(LAST_DATE_MS) / 1000) as i64;
    let at = OffsetDateTime::from_unix_timestamp(seconds).expect("the year has four digits");
    let (year, month, day) = (at.year(), u8::from(at.month()), at.day());
    let (hour, minute, second) = at.to_hms();
    let cluster = cluster(header);
    format!(
        "{PREFIX}{year:04}{month:02}{day:02}T{hour:02}{minute:02}{second:02}Z-{cluster}{SUFFIX}"
    )
}

/// The start of the names of a cluster's partial files in a folder.
pub(crate) fn series(header: &Header) -> String {
    format!("{PREFIX}{}", cluster(header))
}

fn cluster(header: &Header) -> String {
    // The ID comes from the network, so it must not be able to name another folder.
    let cluster = header.cluster_id.chars();
    let cluster = cluster.filter(char::is_ascii_alphanumeric);
    cluster.take(CLUSTER_CHARS).collect()
}

/// Returns the cluster in a name of [`file_name`], or `None` for any other name.
fn cluster_of(path: &Path) -> Option<&str> {
    let name = path.file_name()?.to_str()?;
    let (time, cluster) = name
        .strip_prefix(PREFIX)?
        .strip_suffix(SUFFIX)?
        .split_once('-')?;
    let form = time.replace(|digit: char| digit.is_ascii_digit(), "0");
    (form == TIME_FORM).then_some(cluster)
}

/// The backups in a folder that have a name of [`file_name`], the newest first.
pub(crate) fn list(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let paths = fs::read_dir(folder)?.map(|entry| entry.map(|entry| entry.path()));
    let mut paths = paths.collect::<io::Result<Vec<PathBuf>>>()?;
    paths.retain(|path| cluster_of(path).is_some());
    paths.sort_by(|first, second| second.cmp(first));
    Ok(paths)
}

/// The backups of the same cluster before `new`, the newest first. Backups with a later time are
/// never deleted and do not count, because one of the clocks was wrong.
fn older(folder: &Path, new: &Path) -> io::Result<Vec<PathBuf>> {
    let mut others = list(folder)?;
    others.retain(|path| path.as_path() < new && cluster_of(path) == cluster_of(new));
    Ok(others)
}

fn delete<'a>(mut paths: impl Iterator<Item = &'a PathBuf>) -> io::Result<usize> {
    paths.try_fold(0, |count, path| match fs::remove_file(path) {
        // Another backup has deleted it.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(count),
        deleted => deleted.map(|()| count + 1),
    })
}

/// Deletes all but `keep` backups of the cluster that `written` belongs to, and returns their
/// number. Blocks.
pub(crate) fn prune(folder: &Path, written: &Path, keep: NonZeroU32) -> io::Result<usize> {
    delete(older(folder, written)?.iter().skip(keep.get() as usize - 1))
}

/// Deletes all but `spared` backups before `unwritten`, and returns their number. The newest one
/// that can be restored always stays. Without such a backup, all stay. Blocks.
pub(crate) fn make_room(folder: &Path, unwritten: &Path, spared: usize) -> io::Result<usize> {
    let older = older(folder, unwritten)?;
    let excess = older.get(spared..).unwrap_or_default();
    let is_good = |path: &&PathBuf| read_back(path, ReadBack::Restorable).is_ok();
    match excess.first().and_then(|_| older.iter().find(is_good)) {
        Some(good) => delete(excess.iter().filter(|path| *path != good)),
        None => Ok(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(cluster_id: &str, taken_ms: u64) -> String {
        file_name(&Header {
            cluster_id: cluster_id.to_owned(),
            taken_ms,
            ..Header::default()
        })
    }

    #[test]
    fn a_name_has_the_time_and_the_cluster_and_no_path() {
        let usual = name("9f86d081884c7d659a2feaa0c55ad015", 1_799_157_600_999);
        assert_eq!(usual, "roomcast-20270105T140000Z-9f86d081.backup");
        let odd = name("../x", u64::MAX);
        assert_eq!(odd, "roomcast-99991231T235959Z-x.backup");
    }

    #[test]
    fn only_the_oldest_backups_of_the_same_cluster_are_deleted() {
        let folder = tempfile::tempdir().unwrap();
        // The clock was wrong when the two newest backups were taken.
        let written = name("new", 3_000);
        let old = [name("new", 1_000)];
        let mut kept = vec![
            written.clone(),
            name("new", 2_000),
            name("new", 4_000),
            name("new", 5_000),
            name("lost", 1_000),
            "roomcast-1-new.backup".to_owned(),
            "roomcast-1700000000.backup".to_owned(),
        ];
        for name in old.iter().chain(&kept) {
            fs::write(folder.path().join(name), "").unwrap();
        }
        let (written, keep) = (folder.path().join(written), NonZeroU32::new(2).unwrap());
        assert_eq!(prune(folder.path(), &written, keep).unwrap(), old.len());
        let left = fs::read_dir(folder.path()).unwrap();
        let left = left.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut left: Vec<String> = left.collect();
        left.sort();
        kept.sort();
        assert_eq!(left, kept);
    }
}
