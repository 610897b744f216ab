//! The forms in which applications see an event and the settings. They are released, so their
//! fields are fixed. Only public entry points convert to them.
//!
//! - `event`: an event of a history page or of a follow stream.
//! - `settings`: the settings that an application can construct and read.

mod event;
mod settings;

pub use event::{AckRequest, Event};
pub use settings::{RetentionOverrides, Settings};
