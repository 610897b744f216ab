//! The Engine.IO v4 wire format.
//!
//! - [`packet`]: single packets.
//! - [`handshake`]: the query, the handshake errors and the open packet.
//! - [`payload`]: the body of a polling request or response.
//! - [`messages`]: the messages that carry one Socket.IO packet.
//! - [`base64`]: binary data in text.
//! - [`v3`]: the encodings of Engine.IO 3.

pub mod base64;
pub mod handshake;
pub mod messages;
pub mod packet;
pub mod payload;
pub mod v3;

pub use handshake::{HandshakeError, OpenPacket, Query, RequestKind, Target, Transport};
pub use messages::Messages;
pub use packet::Packet;
