//! Damages stored data, and checks that the nodes repair it. One copy of each entry stays intact.
//!
//! After the last fault, the nodes have a minute plus one verification pass to repair all files and
//! to fetch all events. A node with an intact disk must report no damage.

use std::cmp::Ordering;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;

use crate::api;
use crate::checks::durability::{CHECKPOINT, ENTRY, HEADER_BYTES, number};
use crate::cluster::Node;
use crate::plan::{Action, Damage, Step};
use crate::run::{LIVENESS_BOUND, Run};
use crate::world::disk::{Disk, SECTOR_BYTES, StoredFile};
use crate::world::process::End;
use crate::world::{clock, fired, note, one_in, pick, random, reached};

const SYNC_MARKER: &str = "/log/synced";
/// A node's verification pauses after each file, and a simulated log can have hundreds of them.
const VERIFICATION_PER_FILE: Duration = Duration::from_millis(250);

pub(crate) async fn inject(run: &Run, damage: Damage, step: &Step) {
    let _turn = run.operator.lost_disk.lock().await;
    run.until("repair", async || is_repaired(run).await).await;
    let mut nodes = run.cluster.members();
    if damage != Damage::EntriesOnAllNodes {
        nodes = run.choose(step.who, nodes).await;
        nodes.truncate(1);
    }
    // A node that is down finds the damage when it starts.
    let end = pick(&[None, None, Some(End::Killed), Some(End::PowerLost)]).flatten();
    let mut holds = Vec::new();
    for node in &nodes {
        node.disk()
            .expect("a member has a disk")
            .write_back(SYNC_MARKER);
        if let Some(end) = &end {
            holds.push(node.hold());
            node.end(end.clone());
        }
    }
    for (position, node) in nodes.iter().enumerate() {
        let disk = node.disk().expect("a member has a disk");
        let is_own = |index| index as usize % nodes.len() == position;
        let done = match damage {
            Damage::EntriesOnAllNodes => of_entries(&disk, run.cluster.setup.groups, is_own),
            _ => of_file(&disk, damage),
        };
        if done.is_some() {
            if let Some(process) = node.process() {
                process.was_damaged.set(true);
            }
            fired(&Action::Damage(damage).name());
        }
    }
    sleep(Duration::from_millis(step.for_ms)).await;
    drop(holds);
    run.cluster.last_fault.set(clock::now());
    let disks = nodes.iter().filter_map(|node| node.disk());
    let count = disks.map(|disk| files(&disk, "/log/").len() as u32).max();
    let bound = LIVENESS_BOUND + VERIFICATION_PER_FILE * count.unwrap_or_default();
    run.within(bound, "repair", async || is_repaired(run).await)
        .await;
    run.cluster.last_fault.set(clock::now());
    reached("all damage repaired");
}

/// The files of a kind that a node will read again.
fn files(disk: &Disk, kind: &str) -> Vec<StoredFile> {
    let mut files = disk.undamaged_files();
    let is_temporary = |path: &str| path.ends_with(".tmp") || path.ends_with(".unfinished");
    files.retain(|file| file.path.contains(kind) && !is_temporary(&file.path));
    files
}

fn of_file(disk: &Disk, damage: Damage) -> Option<()> {
    let kind = pick(&["/log-", "/log-", "/archive-", "/snap-", "/snap-", ".json"])?;
    let mut candidates = files(disk, kind);
    if candidates.is_empty() {
        candidates = files(disk, "/log-");
    }
    // Most decisions depend on the end of the newest file.
    let last = candidates.len().checked_sub(1)? as u64;
    let file = &candidates[random(if one_in(2) { last } else { 0 }..last + 1) as usize];
    let len = known_durable(disk, file)?;
    let at = random(
        if one_in(3) {
            len.saturating_sub(2_000)
        } else {
            0
        }..len,
    );
    note(format!("{damage:?} in {} at byte {at} of {len}", file.path));
    let sector = at / SECTOR_BYTES * SECTOR_BYTES;
    let sectors = sector as usize
        ..file
            .bytes
            .len()
            .min((sector + SECTOR_BYTES * pick(&[1, 8])?) as usize);
    match damage {
        Damage::ZeroedSectors => disk.damage(&file.path, sectors, |_| 0),
        Damage::GarbledSectors => disk.damage(&file.path, sectors, |_| random(0..256) as u8),
        _ => flip(disk, &file.path, at as usize),
    }
    Some(())
}

/// The number of bytes in which damage may begin. After a power loss, no node can distinguish
/// damage beyond the file `synced` from a torn write.
fn known_durable(disk: &Disk, file: &StoredFile) -> Option<u64> {
    let mut bytes = &file.bytes[..];
    if let Some((_, segment)) = file.path.rsplit_once("/log-") {
        let mut marker = files(disk, SYNC_MARKER).pop()?.bytes;
        marker.resize(8, 0);
        match segment.parse::<u64>().ok()?.cmp(&number(&marker[..4])) {
            Ordering::Less => {}
            Ordering::Equal => bytes = &bytes[..bytes.len().min(number(&marker[4..]) as usize)],
            Ordering::Greater => return None,
        }
    }
    Some(bytes.iter().rposition(|byte| *byte != 0)? as u64 + 1)
}

fn flip(disk: &Disk, path: &str, at: usize) {
    disk.damage(path, at..at + 1, |byte| byte ^ (1 << random(0..8)));
}

/// Damages some of the node's own entries. Checkpoints follow them, so no disk comes into doubt.
fn of_entries(disk: &Disk, groups: u32, is_own: impl Fn(u64) -> bool) -> Option<()> {
    let mut stored = files(disk, "/archive-");
    stored.extend(files(disk, "/log-"));
    let (mut entries, mut checkpoints) = (Vec::new(), 0);
    for StoredFile { path, bytes } in &stored {
        let mut at = HEADER_BYTES;
        while let Some(header) = bytes.get(at..at + HEADER_BYTES) {
            let (len, index) = (number(&header[..4]), number(&header[24..]));
            at += HEADER_BYTES;
            checkpoints += u32::from(header[8] == CHECKPOINT);
            if header[8] == ENTRY && len > 0 && is_own(index) && at < bytes.len() {
                entries.push((path, at, index, checkpoints));
            }
            at += len as usize;
        }
    }
    entries.retain(|(.., before)| checkpoints - before > 2 * groups);
    for _ in 0..pick(&[1, 3, 20])? {
        let (path, at, index, _) = pick(&entries)?;
        note(format!("entry {index} in {path} is damaged"));
        flip(disk, path, at);
    }
    Some(())
}

/// Whether every member has intact files with all retained events, and may vote.
async fn is_repaired(run: &Run) -> Result<(), String> {
    let of_node = async |node: Rc<Node>| {
        if let Some(file) = node.disk().and_then(|disk| disk.damaged_file()) {
            return Err(format!("{file} of {} is still damaged", node.name));
        }
        api::ready(&node).await?;
        // The backfill looks for missing entries once a second.
        sleep(Duration::from_millis(1_500)).await;
        let metrics = api::metrics(&node).await?;
        let names = [
            "history_holes",
            "damaged_files",
            "disk_in_doubt",
            "events_lost",
            "writes_may_be_lost",
        ];
        let is_problem = |line: &&str| {
            let series = line.strip_prefix("roomcast_").unwrap_or_default();
            names.iter().any(|name| series.starts_with(name)) && !line.ends_with(" 0")
        };
        match metrics.lines().filter(is_problem).min() {
            Some(line) => Err(format!("{} reports {line}", node.name)),
            None => Ok(()),
        }
    };
    let verdicts = join_all(run.cluster.members().into_iter().map(of_node)).await;
    verdicts.into_iter().collect()
}
