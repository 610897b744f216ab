//! Lists the files of a data directory, and flips bits in them.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const BLOCK_BYTES: usize = 4096;
/// A flip is recognised by this many bytes, because one byte of a new file can match by chance.
const COMPARED_BYTES: usize = 32;

/// All files below a directory, sorted. A missing directory has none.
#[must_use]
pub fn list(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        match entry.path() {
            path if path.is_dir() => files.extend(list(&path)),
            path => files.push(path),
        }
    }
    files.sort();
    files
}

/// A file's content without the preallocated zeros at its end. A deleted file has none.
#[must_use]
pub fn written(path: &Path) -> Vec<u8> {
    let mut bytes = fs::read(path).unwrap_or_default();
    while bytes.ends_with(&[0; BLOCK_BYTES]) {
        bytes.truncate(bytes.len() - BLOCK_BYTES);
    }
    while bytes.last() == Some(&0) {
        bytes.pop();
    }
    bytes
}

/// A flipped bit.
#[derive(Debug)]
pub struct Flip {
    path: PathBuf,
    at: u64,
    /// The damaged byte and the bytes after it.
    bytes: Vec<u8>,
}

impl Flip {
    /// Flips a bit of the byte `at` in place.
    ///
    /// # Errors
    /// When the file cannot be changed. The kind is `NotFound` if the file or the byte is gone.
    pub fn inject(path: PathBuf, at: u64, bit: u8) -> io::Result<Self> {
        let file = File::options().read(true).write(true).open(&path)?;
        let mut bytes = read_at(&file, at)?;
        *bytes.first_mut().ok_or(io::ErrorKind::NotFound)? ^= 1_u8 << bit;
        file.write_all_at(&bytes[..1], at)?;
        Ok(Self { path, at, bytes })
    }

    /// Whether the file still has the damage.
    #[must_use]
    pub fn remains(&self) -> bool {
        let bytes = File::open(&self.path).and_then(|file| read_at(&file, self.at));
        bytes.is_ok_and(|bytes| bytes == self.bytes)
    }
}

fn read_at(file: &File, at: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; COMPARED_BYTES];
    let count = file.read_at(&mut bytes, at)?;
    bytes.truncate(count);
    Ok(bytes)
}
