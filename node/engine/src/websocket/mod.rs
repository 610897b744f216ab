//! The server side of the WebSocket transport (RFC 6455), over any byte stream.
//!
//! - `sink`: the write half.
//! - `source`: the read half.
//!
//! Frames are decoded by [`roomcast_proto::websocket`], which explains why it uses no library.

mod sink;
mod source;

pub(crate) use sink::WebSocketSink;
pub(crate) use source::WebSocketSource;
