//! Small files: `replace` writes those that the node keeps beside its log, each as a whole and
//! durably; `given` reads those that operators keep, and `watched` does it again when they change.
//! `credentials` is the line format of secret and token files.

mod credentials;
mod given;
mod replace;
mod watched;

pub use credentials::credential_lines;
pub use given::read_given;
pub use replace::{replace_file, replace_json};
pub use watched::Watched;
