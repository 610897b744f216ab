//! The search's clients, which can read, send and acknowledge slowly, or stall.
//!
//! They share connections, frames and packets with `roomcast_load`, but not its socket. That one
//! buffers whole messages, has only WebSocket, and cannot send while it reads. These keep only the
//! start of each message, so that a large event costs no memory, and pace both directions apart.
//!
//! - `http`: a persistent HTTP connection.
//! - `link`: a TLS connection with a pace.
//! - `socket`: a Socket.IO client.
//! - `transport`: WebSocket and long-polling.

mod http;
mod link;
mod socket;
mod transport;

pub(crate) use self::http::Http;
pub(crate) use self::link::{Dialer, Pace, Slowness};
pub(crate) use self::socket::{Payload, Socket};
pub(crate) use self::transport::{Route, Transport};

/// The bytes that a client keeps of a message. They hold an outcome, an offset or an error.
pub(crate) const START_BYTES: usize = 400;

/// Appends as many bytes as fit below `limit`.
fn keep(kept: &mut Vec<u8>, bytes: &[u8], limit: usize) {
    let room = limit.saturating_sub(kept.len());
    kept.extend_from_slice(&bytes[..bytes.len().min(room)]);
}

/// A message can be cut within a character, so this conversion is lossy.
fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap_or_else(|cut| String::from_utf8_lossy(cut.as_bytes()).into())
}
