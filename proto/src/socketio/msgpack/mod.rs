//! Socket.IO packets as msgpack, following `socket.io-msgpack-parser` 3.0 (which uses
//! `notepack.io`).
//!
//! - `reader`, `writer`: single msgpack items.
//! - `extract`: msgpack to JSON.
//! - `insert`: JSON to msgpack.
//! - `decode`, `encode`: whole packets.
//! - `date`: JavaScript dates.
//!
//! Each packet is one binary message: a map of `type`, `nsp`, `data` and `id`, with binary
//! arguments inline. Inside the server, an event has the same form as with the JSON parser: JSON
//! text with placeholders, plus attachments.
//!
//! The conversion goes item by item. A library such as `rmpv` would first build a tree of values,
//! which hostile input can make many times as large as its message.

pub(super) mod decode;
pub(super) mod encode;

mod date;
mod extract;
mod insert;
mod reader;
mod writer;
