//! The server side of the WebSocket transport (RFC 6455), over any byte stream.
//!
//! - `deflate`: the compression extension.
//! - `sink`: the write half.
//! - `source`: the read half.
//!
//! Frames are decoded by [`roomcast_proto::websocket`], which explains why it uses no library.

pub(crate) mod deflate;
mod sink;
mod source;

pub(crate) use sink::WebSocketSink;
pub(crate) use source::WebSocketSource;
