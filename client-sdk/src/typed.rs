//! Reads the arguments and the metadata of events as Rust types.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use roomcast_proto::socketio::tree;
use serde::de::value::SeqDeserializer;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::event::{Args, Event};
use crate::offset::Offset;

/// What the node reports about an event. A publisher cannot forge it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Meta {
    /// The event's position in the log. If `rooms` contains a joined room, this is a starting point
    /// for [`JoinOptions::after`](crate::JoinOptions::after).
    pub offset: Option<String>,
    /// The server's timestamp in Unix milliseconds. A stored event has the same value in the
    /// history.
    pub at: Option<u64>,
    /// The target rooms that this socket is in. Empty for an event to the whole namespace.
    pub rooms: Vec<String>,
    /// `client` for a client's publish; `server` for the API, a backend or the node.
    pub origin: String,
    /// The publishing socket, if the receiver has the `sender` permission.
    pub sender: Option<Sender>,
    /// False for an event that is in no history, such as a volatile one.
    #[serde(default = "is_stored_by_default")]
    pub stored: bool,
}

impl Meta {
    /// The event's offset as a comparable value. `None` if the event is not stored.
    pub fn position(&self) -> Option<Offset> {
        Offset::parse(self.offset.as_deref().filter(|_| self.stored)?)
    }

    /// The server's timestamp. Clocks can move backward, so do not sort events by it.
    pub fn time(&self) -> Option<SystemTime> {
        from_unix_ms(self.at?)
    }

    /// Whether the API, a backend or the node has sent the event, and not a client.
    pub fn is_from_server(&self) -> bool {
        self.origin == "server"
    }
}

pub(crate) fn from_unix_ms(ms: u64) -> Option<SystemTime> {
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(ms))
}

fn is_stored_by_default() -> bool {
    true
}

/// The socket that published an event.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Sender {
    /// The socket's id.
    pub id: String,
    /// The socket's identity, if it has one.
    pub identity: Option<String>,
    /// The socket's data at the time of the publish.
    #[serde(default, deserialize_with = "tree::literal")]
    pub data: Value,
}

impl Sender {
    /// Decodes `data`. Use an `Option` if it can be absent.
    ///
    /// # Errors
    /// The value has another type.
    pub fn decode_data<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        decode_value(&self.data)
    }
}

/// A binary value in decoded arguments. [`Event::attachment`] returns its bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub struct Attachment {
    pub(crate) num: usize,
}

impl Event {
    /// Decodes the arguments as a tuple with one element for each, for example `(String, u32)`.
    ///
    /// # Errors
    /// The number or the types of the arguments differ.
    pub fn decode<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        decode(&self.args)
    }

    /// The bytes of a binary argument. `None` if the publisher only imitated a placeholder.
    pub fn attachment(&self, attachment: Attachment) -> Option<&Bytes> {
        self.attachments.get(attachment.num)
    }

    /// Removes the metadata from the end of the arguments.
    ///
    /// Call this once, and only if the socket has `"meta": true` in its `auth`. Otherwise the last
    /// argument is the publisher's.
    pub(crate) fn take_meta(&mut self) -> Option<Meta> {
        let meta = Meta::deserialize(self.args.last()?).ok()?;
        self.args.pop();
        Some(meta)
    }
}

impl Args {
    /// Like [`Event::decode`], for the arguments of an acknowledgement.
    ///
    /// # Errors
    /// The number or the types of the arguments differ.
    pub fn decode<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        decode(self.values())
    }
}

pub(crate) fn decode_value<'a, T: Deserialize<'a>>(value: &'a Value) -> serde_json::Result<T> {
    tree::check_value_keys(value)?;
    T::deserialize(value)
}

pub(crate) fn decode<'a, T: Deserialize<'a>>(values: &'a [Value]) -> serde_json::Result<T> {
    values.iter().try_for_each(tree::check_value_keys)?;
    match T::deserialize(SeqDeserializer::new(values.iter())) {
        // serde reads `()` from null, not from an empty sequence.
        Err(error) if values.is_empty() => T::deserialize(Value::Null).map_err(|_| error),
        decoded => decoded,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_and_the_types_of_the_arguments_must_match() {
        let args = Args::new().json("a").json(1);
        assert_eq!(args.decode::<(&str, u8)>().unwrap(), ("a", 1));
        assert_eq!(args.decode::<Vec<Value>>().unwrap().len(), 2);
        assert!(args.decode::<(String,)>().is_err());
        assert!(args.decode::<(u8, u8)>().is_err());
        assert!(Args::new().decode::<()>().is_ok());
        assert!(Args::new().decode::<(u8,)>().is_err());
    }
}
