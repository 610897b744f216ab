//! Reads and writes small files.
//!
//! - `credentials`: the line format of secret and token files.
//! - `pem`: decodes key and certificate files.
//! - `private`: files and directories that only their owner can use.
//! - `read`: reads operator-provided files, with a size limit.
//! - `small`: stores and repairs the node's own JSON files.
//! - `text`: decodes files in the encodings that editors save.
//! - `watched`: reloads files when they change.
//! - `writes`: tracks the writes to a data directory.

mod credentials;
pub mod pem;
pub mod private;
mod read;
mod small;
pub mod text;
mod watched;
mod writes;

pub use credentials::credential_lines;
pub use read::read_limited;
pub use small::{SmallFiles, is_damage, read_json};
pub use watched::Watched;
pub use writes::DirectoryWrites;
