//! Reads and writes small files.
//!
//! - `credentials`: the line format of secret and token files.
//! - `given`: reads operator-provided files, with a size limit.
//! - `replace`: atomically replaces the node's own metadata files.
//! - `watched`: reloads files when they change.

mod credentials;
mod given;
mod replace;
mod watched;

pub use credentials::credential_lines;
pub use given::read_given;
pub use replace::{replace_file, replace_json};
pub use watched::Watched;
