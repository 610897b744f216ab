//! The [`Disk`] implementation for the real file system.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use nix::sys::uio::pwritev;
use parking_lot::Mutex;
use roomcast_platform::files::private;
use roomcast_platform::os;

use super::{Disk, DiskFile};

/// Maximum number of buffers per `pwritev` call (the limit of Linux and macOS).
const WRITE_PIECES_MAX: usize = 1024;
/// A page of zeros.
static ZEROS: [u8; 4096] = [0; 4096];
/// The number of bytes that are zeroed ahead of a small write.
const ZEROS_AHEAD_BYTES: u64 = 256 * 1024;
/// For larger writes, zeroing ahead saves less than it costs to write every block twice.
const SMALL_WRITE_BYTES_MAX: usize = 16 * 1024;

/// A directory of the file system.
#[derive(Debug)]
pub(crate) struct RealDisk {
    dir: PathBuf,
    /// The open directory, for syncing its entries.
    handle: File,
}

impl RealDisk {
    /// Opens the existing directory `dir`.
    pub(crate) fn open(dir: &Path) -> io::Result<Self> {
        Ok(Self {
            dir: dir.to_owned(),
            handle: File::open(dir)?,
        })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }
}

impl Disk for RealDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            // Log file names are ASCII, so other names can be skipped.
            names.extend(entry?.file_name().into_string().ok());
        }
        Ok(names)
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = private::options();
        options.read(true).write(true).create(true).truncate(true);
        let file = options.open(self.path(name))?;
        os::preallocate(&file, len)?;
        let unwritten = Mutex::new(0..len);
        Ok(Arc::new(RealFile { file, unwritten }))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .open(self.path(name))?;
        Ok(Arc::new(RealFile::from(file)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path(from), self.path(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path(name))
    }

    fn sync_names(&self) -> io::Result<()> {
        self.handle.sync_all()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        os::free_bytes(&self.handle)
    }
}

#[derive(Debug)]
pub(super) struct RealFile {
    file: File,
    /// The preallocated range that has never been written.
    unwritten: Mutex<Range<u64>>,
}

impl From<File> for RealFile {
    fn from(file: File) -> Self {
        let unwritten = Mutex::default();
        Self { file, unwritten }
    }
}

impl RealFile {
    /// Writes zeros after a small write that reaches unwritten blocks.
    ///
    /// The first write to a preallocated block updates file system metadata, and a sync must wait
    /// for that update. Zeroing many blocks at once saves the following writes this cost.
    fn zero_ahead(&self, offset: u64, len: usize) -> io::Result<()> {
        let end = offset + len as u64;
        let mut unwritten = self.unwritten.lock();
        if end <= unwritten.start {
            return Ok(());
        }
        let ahead = match len <= SMALL_WRITE_BYTES_MAX {
            true => unwritten.end.saturating_sub(end).min(ZEROS_AHEAD_BYTES),
            false => 0,
        };
        unwritten.start = end + ahead;
        // Write page by page: the kernel caches a large write as one unit, which makes later small
        // writes expensive.
        for at in (end..unwritten.start).step_by(ZEROS.len()) {
            let len = ZEROS.len().min((unwritten.start - at) as usize);
            self.file.write_all_at(&ZEROS[..len], at)?;
        }
        Ok(())
    }
}

impl DiskFile for RealFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut read = 0;
        while read < buffer.len() {
            match self.file.read_at(&mut buffer[read..], offset + read as u64) {
                Ok(0) => break,
                Ok(some) => read += some,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(read)
    }

    fn write_at(&self, mut offset: u64, pieces: &[Bytes]) -> io::Result<()> {
        self.zero_ahead(offset, pieces.iter().map(Bytes::len).sum())?;
        for some in pieces.chunks(WRITE_PIECES_MAX) {
            let mut slices: Vec<_> = some.iter().map(|piece| IoSlice::new(piece)).collect();
            let mut rest = slices.as_mut_slice();
            while rest.iter().any(|slice| !slice.is_empty()) {
                let at = i64::try_from(offset).map_err(io::Error::other)?;
                match pwritev(&self.file, rest, at) {
                    Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                    Ok(written) => {
                        offset += written as u64;
                        IoSlice::advance_slices(&mut rest, written);
                    }
                    Err(nix::errno::Errno::EINTR) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        *self.unwritten.lock() = 0..0;
        self.file.set_len(len)
    }

    fn uncache(&self, offset: u64, len: u64) {
        os::uncache(&self.file, offset, len);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_filling_ahead_changes_neither_written_data_nor_the_file_length() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(dir.path()).unwrap();
        let mut expected = vec![0; 1_000_000];
        let new = disk.create("a", 1_000_000).unwrap();
        let again = disk.open("a").unwrap();
        for (file, at, len) in [
            (&new, 0, 10),
            (&new, 10, 400_000),
            (&new, 300_000, 5),
            (&new, 900_000, 5),
            (&new, 800_000, 5),
            (&new, 999_995, 5),
            (&again, 20, 5),
        ] {
            expected[at..at + len].fill(7);
            file.write_at(at as u64, &[vec![7; len].into()]).unwrap();
            assert!(fs::read(disk.path("a")).unwrap() == expected, "at {at}");
        }
        let cut = disk.create("b", 1_000_000).unwrap();
        cut.truncate(10).unwrap();
        cut.write_at(0, &[vec![7].into()]).unwrap();
        assert_eq!(cut.len().unwrap(), 10);
    }

    #[test]
    fn buffers_are_written_contiguously_and_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(dir.path()).unwrap();
        let file = disk.create("a", 1 << 16).unwrap();
        assert_eq!(file.len().unwrap(), 1 << 16);
        let pieces: Vec<_> = (0..2_500u16)
            .map(|n| Bytes::copy_from_slice(&n.to_le_bytes()))
            .collect();
        file.write_at(7, &pieces).unwrap();
        file.sync().unwrap();
        let mut read = vec![0; 5_000];
        assert_eq!(file.read_at(7, &mut read).unwrap(), 5_000);
        assert_eq!(read, pieces.concat());
        assert_eq!(file.read_at((1 << 16) - 3, &mut read).unwrap(), 3);
        file.truncate(10).unwrap();
        disk.rename("a", "b").unwrap();
        disk.sync_names().unwrap();
        assert_eq!(disk.list().unwrap(), ["b"]);
        assert_eq!(disk.open("b").unwrap().len().unwrap(), 10);
        disk.remove("b").unwrap();
        assert!(disk.open("b").is_err());
        assert_ne!(disk.free_bytes().unwrap(), 0);
        let grows = disk.create("c", 0).unwrap();
        grows
            .write_at(0, &[Bytes::from_static(b"an archive")])
            .unwrap();
        assert_eq!(grows.len().unwrap(), 10);
    }

    #[test]
    fn only_a_small_write_is_followed_by_zeros() {
        for (size, len, zeros) in [
            (10_000, 10, 9_990),
            (300_000, 16_384, 262_144),
            (300_000, 16_385, 0),
        ] {
            // Ones show which bytes were never written.
            let mut bytes = vec![1_u8; size];
            let file = RealFile::from(tempfile::tempfile().unwrap());
            file.file.write_all_at(&bytes, 0).unwrap();
            *file.unwritten.lock() = 0..size as u64;
            file.write_at(0, &[vec![7; len].into()]).unwrap();
            file.read_at(0, &mut bytes).unwrap();
            assert_eq!(bytes.iter().filter(|byte| **byte == 0).count(), zeros);
        }
    }

    #[test]
    fn errors_of_the_system_reach_the_caller() {
        // A pipe supports neither syncs nor positioned I/O.
        let (reader, writer) = io::pipe().unwrap();
        let file = RealFile::from(File::from(std::os::fd::OwnedFd::from(writer)));
        assert!(file.sync().is_err());
        assert!(file.read_at(0, &mut [0]).is_err());
        assert!(file.write_at(0, &[vec![7].into()]).is_err());
        let handle = File::from(std::os::fd::OwnedFd::from(reader));
        let dir = PathBuf::new();
        assert!(RealDisk { dir, handle }.sync_names().is_err());
    }
}
