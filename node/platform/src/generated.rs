//! Compares generated files with those in the repository, for tests only.

use std::path::{Path, PathBuf};

/// If this variable is set, the tests rewrite the generated files. Review the diff.
const REWRITE: &str = "ROOMCAST_REWRITE_PAGES";

/// The root of the repository.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Asserts that the part of `file` between `from` and `to` equals `generated`. If `to` does not
/// occur, the part ends with the file. Call it from a module named `generated_pages`, which
/// `make generate` selects.
pub fn check_generated(file: &str, from: &str, to: &str, generated: &str) {
    let path = root().join(file);
    let text = std::fs::read_to_string(&path).expect("the file is readable");
    let start = text.find(from);
    let start = start.unwrap_or_else(|| panic!("{file} must contain {from:?}")) + from.len();
    let end = text[start..].find(to).map_or(text.len(), |end| start + end);
    if text[start..end] == *generated {
        return;
    }
    assert!(
        std::env::var_os(REWRITE).is_some(),
        "{file} is out of date: run `make generate`"
    );
    let rewritten = format!("{}{generated}{}", &text[..start], &text[end..]);
    std::fs::write(path, rewritten).expect("the file is writable");
}
