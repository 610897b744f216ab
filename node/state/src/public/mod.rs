//! The form in which applications see an event. Only public entry points convert to it.
//!
//! - `event`: an event of a history page or of a follow stream.

mod event;

pub use event::{AckRequest, Event};
