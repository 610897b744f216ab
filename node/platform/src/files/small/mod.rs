//! Stores the JSON files of a data directory, each with a checksum and a second copy.
//!
//! A reader uses the copy if the file is damaged or unreadable, so one damaged file changes no
//! decision. A node repairs these files at start-up and when it verifies its disk. If both copies
//! are damaged, a running node rewrites them from memory.
//!
//! - **A file's last line is the checksum of the JSON above it**, as in `xxh3 1f0c…`. Valid JSON
//!   without that line takes precedence over the copy, and is unprotected until the next start. An
//!   edit that keeps the line counts as damage.
//! - **`NAME.copy` is written first, and is ignored if `NAME` is missing.** Creating, deleting or
//!   moving the file is still one step.
//! - **A JSON file is repaired in place.** `life.json` keeps its inode, so it still shows whether
//!   the directory was copied.
//!
//! `old_forms` reads the files that releases up to 0.4.0 stored. A repair converts them.

mod old_forms;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::errno::Errno;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::xxh3_64;

use super::private;
use crate::edge::lock_for_io;

/// The length of what follows the JSON.
const CHECKSUM_BYTES: usize = "\nxxh3 0123456789abcdef\n".len();

/// Writes and repairs the JSON files of one directory. All calls block. Clones share the state.
#[derive(Debug, Clone)]
pub struct SmallFiles {
    dir: PathBuf,
    /// The last known content of each file. The lock keeps a repair from undoing a write.
    known: Arc<Mutex<BTreeMap<String, Vec<u8>>>>,
}

impl SmallFiles {
    /// A running node must use clones of a single value.
    #[must_use]
    pub fn new(dir: &Path) -> Self {
        let (dir, known) = (dir.to_owned(), Arc::default());
        Self { dir, known }
    }

    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Replaces a file atomically and durably.
    pub fn replace(&self, name: &str, value: &impl Serialize) -> io::Result<()> {
        self.replace_with(name, |_| value)
    }

    /// Like [`Self::replace`], for a value that depends on the new file's metadata.
    pub fn replace_with<T: Serialize>(
        &self,
        name: &str,
        value: impl FnOnce(&Metadata) -> T,
    ) -> io::Result<()> {
        let mut known = lock_for_io(&self.known);
        let file = private::create(self.temporary(name))?;
        let content = with_checksum(&serde_json::to_vec_pretty(&value(&file.metadata()?))?);
        // The copy comes first, so that it is never older than the file.
        let copy = copy_name(name);
        self.install(&copy, private::create(self.temporary(&copy))?, &content)?;
        self.install(name, file, &content)?;
        known.insert(name.to_owned(), content);
        File::open(&self.dir)?.sync_all()
    }

    /// Makes a file and its copy intact and equal. Returns the names of those that were damaged.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidData`] if the content is lost, or the error of a read or write.
    pub fn repair(&self, name: &str) -> io::Result<Vec<String>> {
        let mut known = lock_for_io(&self.known);
        let file = Found::read(&self.dir, name)?;
        if file == Found::Missing {
            return Ok(Vec::new());
        }
        let copy = Found::read(&self.dir, &copy_name(name))?;
        let content = file.content().or(copy.content()).or(known.get(name));
        let content = content.ok_or_else(lost)?.clone();
        known.insert(name.to_owned(), content.clone());
        let mut repaired = Vec::new();
        for (name, found) in [(copy_name(name), copy), (name.to_owned(), file)] {
            let replace = || self.install(&name, private::create(self.temporary(&name))?, &content);
            match found {
                Found::Intact(found) if found == content => continue,
                Found::Convertible(found) if found == content => {
                    self.overwrite(&name, &content, false)?;
                }
                Found::Damaged => {
                    self.overwrite(&name, &content, true)
                        .or_else(|_| replace())?;
                    repaired.push(name);
                }
                _ => replace()?,
            }
            File::open(&self.dir)?.sync_all()?;
        }
        Ok(repaired)
    }

    fn temporary(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}.tmp"))
    }

    fn install(&self, name: &str, mut temporary: File, content: &[u8]) -> io::Result<()> {
        temporary.write_all(content)?;
        temporary.sync_all()?;
        fs::rename(self.temporary(name), self.dir.join(name))
    }

    /// Keeps the inode, which `life.json` records. Truncation releases unreadable blocks.
    fn overwrite(&self, name: &str, content: &[u8], truncate: bool) -> io::Result<()> {
        let path = self.dir.join(name);
        let mut file = File::options().write(true).truncate(truncate).open(path)?;
        file.write_all(content)?;
        file.set_len(content.len() as u64)?;
        file.sync_all()
    }
}

/// Reads a file of [`SmallFiles`], or its copy if the file is damaged. Changes nothing. Blocks.
///
/// # Errors
/// [`ErrorKind::NotFound`] if the file is missing, even if its copy exists.
/// [`ErrorKind::InvalidData`] if the content is lost or is not a `T`.
pub fn read_json<T: DeserializeOwned>(dir: &Path, name: &str) -> io::Result<T> {
    let found = match Found::read(dir, name)? {
        Found::Missing => return Err(ErrorKind::NotFound.into()),
        Found::Damaged => Found::read(dir, &copy_name(name))?,
        found => found,
    };
    let content = found.content().ok_or_else(lost)?;
    Ok(serde_json::from_slice(without_checksum(content))?)
}

/// Whether a failed read means that the file is damaged. File systems report damage with many
/// codes, so this lists the other causes.
#[must_use]
pub fn is_damage(error: &io::Error) -> bool {
    use Errno::{EACCES, EMFILE, ENFILE, ENOENT, ENOMEM, ENOTDIR, EPERM, EROFS};
    let others = [
        EACCES, EMFILE, ENFILE, ENOENT, ENOMEM, ENOTDIR, EPERM, EROFS,
    ];
    let code = error.raw_os_error().map(Errno::from_raw);
    code.is_some_and(|code| !others.contains(&code))
}

/// The state of one file. A content always includes its checksum.
#[derive(PartialEq, Eq)]
enum Found {
    Missing,
    Damaged,
    /// Readable, but stored without today's checksum.
    Convertible(Vec<u8>),
    Intact(Vec<u8>),
}

impl Found {
    fn read(dir: &Path, name: &str) -> io::Result<Self> {
        let mut bytes = Vec::new();
        let read = File::open(dir.join(name)).and_then(|mut file| {
            // A length of 0 means the whole file.
            crate::os::uncache(&file, 0, 0);
            file.read_to_end(&mut bytes)
        });
        match read {
            Ok(_) => Ok(Self::of(&bytes)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::Missing),
            Err(error) if is_damage(&error) => Ok(Self::Damaged),
            Err(error) => Err(error),
        }
    }

    fn of(bytes: &[u8]) -> Self {
        if bytes == with_checksum(without_checksum(bytes)) {
            return Self::Intact(bytes.to_vec());
        }
        old_forms::json(bytes).map_or(Self::Damaged, |json| Self::Convertible(with_checksum(json)))
    }

    fn content(&self) -> Option<&Vec<u8>> {
        match self {
            Self::Intact(content) | Self::Convertible(content) => Some(content),
            Self::Missing | Self::Damaged => None,
        }
    }
}

fn with_checksum(json: &[u8]) -> Vec<u8> {
    let line = format!("\nxxh3 {:016x}\n", xxh3_64(json));
    debug_assert_eq!(line.len(), CHECKSUM_BYTES);
    [json, line.as_bytes()].concat()
}

fn without_checksum(content: &[u8]) -> &[u8] {
    &content[..content.len().saturating_sub(CHECKSUM_BYTES)]
}

fn copy_name(name: &str) -> String {
    format!("{name}.copy")
}

fn lost() -> io::Error {
    let message = "the file is unreadable or fails its checksum, and has no intact copy";
    io::Error::new(ErrorKind::InvalidData, message)
}
