//! Reads operator-provided files, with a size limit.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use roomcast_types::limits::CONFIG_FILE_BYTES_MAX;

/// Reads a whole file of at most [`CONFIG_FILE_BYTES_MAX`] bytes. Blocks.
///
/// # Errors
/// The file is unreadable or too large. The message continues a sentence that begins with the
/// file's name.
pub fn read_limited(path: &Path) -> Result<Vec<u8>, String> {
    read_up_to(path, CONFIG_FILE_BYTES_MAX)
}

pub(super) fn read_up_to(path: &Path, bytes_max: u64) -> Result<Vec<u8>, String> {
    let unreadable = |error: std::io::Error| format!("cannot be read: {error}");
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(unreadable)?;
    file.take(bytes_max + 1)
        .read_to_end(&mut bytes)
        .map_err(unreadable)?;
    match bytes.len() as u64 > bytes_max {
        true => Err(format!("is larger than {} KiB", bytes_max / 1024)),
        false => Ok(bytes),
    }
}
