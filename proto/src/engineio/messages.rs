//! The Engine.IO messages that carry one Socket.IO packet.

use bytes::Bytes;

/// A text packet and the binary messages that follow it; either may be absent. No other message of
/// the session may come between them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Messages {
    /// An Engine.IO text packet, type digit first (`4…`); empty when there is none.
    pub text: Bytes,
    /// Binary message payloads.
    pub binary: Vec<Bytes>,
}

/// A text packet alone.
impl From<Bytes> for Messages {
    fn from(text: Bytes) -> Self {
        Self {
            text,
            binary: Vec::new(),
        }
    }
}
