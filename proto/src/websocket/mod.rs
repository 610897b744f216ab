//! Server-side decoding of WebSocket frames (RFC 6455).
//!
//! Roomcast has its own decoder to save memory. A library's reader keeps its buffer, grown to the
//! largest message, for the life of the connection, and returns messages that pin it. Here an idle
//! connection holds no buffer, and a message holds only its own bytes. Tests and fuzzing compare
//! the two decoders.

pub mod decode;

pub use decode::{Decoder, Event, FrameError, Limits};
