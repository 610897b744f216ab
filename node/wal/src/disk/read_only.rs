//! A read-only view of a directory.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::real::{RealDisk, RealFile};
use super::{Disk, DiskFile};

/// A [`Disk`] that reads real files and silently discards all changes.
#[derive(Debug)]
pub(crate) struct ReadOnlyDisk {
    dir: PathBuf,
    disk: RealDisk,
}

impl ReadOnlyDisk {
    /// Opens the existing directory `dir`.
    pub(crate) fn open(dir: &Path) -> io::Result<Self> {
        Ok(Self {
            dir: dir.to_owned(),
            disk: RealDisk::open(dir)?,
        })
    }
}

impl Disk for ReadOnlyDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn create(&self, _name: &str, _len: u64) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(ReadOnlyFile(None)))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = File::open(self.dir.join(name))?;
        Ok(Arc::new(ReadOnlyFile(Some(RealFile::from(file)))))
    }

    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        Ok(())
    }

    fn remove(&self, _name: &str) -> io::Result<()> {
        Ok(())
    }

    fn sync_names(&self) -> io::Result<()> {
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.disk.free_bytes()
    }
}

/// A file that discards writes. `None` represents a newly created, empty file.
#[derive(Debug)]
struct ReadOnlyFile(Option<RealFile>);

impl DiskFile for ReadOnlyFile {
    fn len(&self) -> io::Result<u64> {
        self.0.as_ref().map_or(Ok(0), RealFile::len)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let file = self.0.as_ref();
        file.map_or(Ok(0), |file| file.read_at(offset, buffer))
    }

    fn write_at(&self, _offset: u64, _pieces: &[Bytes]) -> io::Result<()> {
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn truncate(&self, _len: u64) -> io::Result<()> {
        Ok(())
    }

    fn uncache(&self, offset: u64, len: u64) {
        if let Some(file) = &self.0 {
            file.uncache(offset, len);
        }
    }
}
