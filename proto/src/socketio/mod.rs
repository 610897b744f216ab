//! The Socket.IO v5 wire format: `<type>[<attachments>-][/namespace,][<id>][json]`, after
//! Engine.IO's `4`.
//!
//! - [`packet`]: the packet types.
//! - [`mod@decode`], [`encode`]: packets as text.
//! - `msgpack`: packets as msgpack.
//! - [`parser`]: chooses between the two formats.
//! - [`envelope`]: an event in a shared part and a part for each recipient.
//! - [`args`]: the JSON array of an event or ack.
//! - [`binary`]: attachments and their placeholders.
//! - [`plain`]: reads values from a client's JSON.
//! - [`tree`]: builds a `Value` from a client's JSON, within a limit.
//! - [`outline`]: measures a request before it is parsed.
//! - [`libraries`]: the limits and reserved names of client libraries.
//! - `shape`: the length and the depth of a payload, which some parsers limit.
//! - [`v2`]: the packets in which Socket.IO 2 differs.
//! - `json`: validation and tokens.
//! - `mark`: JavaScript types that JSON lacks.
//!
//! Payloads are checked on input and then carried as unchanged bytes. Code that needs their values
//! must read them with [`plain`] or [`tree`].

pub mod args;
pub mod binary;
pub mod decode;
pub mod encode;
pub mod envelope;
mod json;
pub mod libraries;
mod mark;
mod msgpack;
pub mod outline;
pub mod packet;
pub mod parser;
pub mod plain;
pub mod shape;
pub mod tree;
pub mod v2;

pub use binary::{Assembled, Assembler};
pub use decode::{Limits, decode};
pub use packet::{Namespace, Packet};
pub use parser::{Decoder, Outgoing, Parser};
