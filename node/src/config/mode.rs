//! The `mode` setting.

use super::error::Invalid;

/// What clients can access by default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Nothing is accessible unless it is explicitly allowed.
    Production,
    /// The `pubsub` handler serves every namespace to loopback pages, and the demo page is on.
    Development,
}

pub(super) fn mode(text: &str) -> Result<Mode, Invalid> {
    match text {
        "production" => Ok(Mode::Production),
        "development" => Ok(Mode::Development),
        _ => Err((
            format!("`{text}` is not a valid mode"),
            "production or development".to_owned(),
        )),
    }
}
