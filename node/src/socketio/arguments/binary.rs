//! Binary attachments as serde values, at any depth of the arguments.
//!
//! The JSON holds a placeholder, and the bytes travel separately. Serde has no side channel for
//! them, so they are passed in thread-locals during serialization and deserialization.

use std::cell::RefCell;
use std::fmt;
use std::thread::LocalKey;

use bytes::Bytes;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde::ser::{Serialize, Serializer};

/// Binary data in an event or acknowledgement: a `Buffer` or an `ArrayBuffer` in JavaScript. It can
/// be sent and received at any depth of the arguments.
///
/// ```
/// use roomcast::{Binary, Namespace, Reply, Socket};
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Upload {
///     name: String,
///     content: Binary,
/// }
///
/// let files = Namespace::new()
///     .on("size", |_: Socket, Binary(content): Binary| async move { Reply(content.len()) })
///     .on("upload", |socket: Socket, upload: Upload| socket.broadcast().emit("file", upload));
/// ```
///
/// Outside of events it serializes as plain bytes. In JSON, and therefore in `json!`, that is a
/// list of numbers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Binary(pub Bytes);

impl From<Bytes> for Binary {
    fn from(bytes: Bytes) -> Self {
        Self(bytes)
    }
}

impl From<Vec<u8>> for Binary {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes.into())
    }
}

/// The JSON object that stands for an attachment.
#[derive(serde::Serialize, serde::Deserialize)]
struct Placeholder {
    _placeholder: bool,
    num: usize,
}

type Attachments = RefCell<Option<Vec<Bytes>>>;

thread_local! {
    /// The attachments collected so far during serialization.
    static WRITTEN: Attachments = const { RefCell::new(None) };
    /// The attachments of the packet that is being deserialized.
    static READ: Attachments = const { RefCell::new(None) };
}

/// Runs `write`, and returns the attachments that it serialized.
pub(super) fn written<T>(write: impl FnOnce() -> T) -> (T, Vec<Bytes>) {
    let scope = Scope::enter(&WRITTEN, Vec::new());
    let written = write();
    let attachments = scope.key.take().unwrap_or_default();
    (written, attachments)
}

/// Runs `read` with these attachments available to placeholders.
pub(super) fn reading<T>(attachments: &[Bytes], read: impl FnOnce() -> T) -> T {
    let _scope = Scope::enter(&READ, attachments.to_vec());
    read()
}

/// Sets the thread's attachments until it is dropped.
struct Scope {
    key: &'static LocalKey<Attachments>,
    /// The previous attachments. Scopes nest when a value serializes or deserializes other values.
    outer: Option<Vec<Bytes>>,
}

impl Scope {
    fn enter(key: &'static LocalKey<Attachments>, attachments: Vec<Bytes>) -> Self {
        let outer = key.replace(Some(attachments));
        Self { key, outer }
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        self.key.set(self.outer.take());
    }
}

impl Serialize for Binary {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let number = WRITTEN.with_borrow_mut(|written| {
            let written = written.as_mut()?;
            written.push(self.0.clone());
            Some(written.len() - 1)
        });
        match number {
            Some(num) => {
                let _placeholder = true;
                Placeholder { _placeholder, num }.serialize(serializer)
            }
            None => serializer.serialize_bytes(&self.0),
        }
    }
}

impl<'de> Deserialize<'de> for Binary {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(BinaryVisitor)
        } else {
            deserializer.deserialize_byte_buf(BinaryVisitor)
        }
    }
}

struct BinaryVisitor;

impl<'de> Visitor<'de> for BinaryVisitor {
    type Value = Binary;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("binary")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Binary, E> {
        Ok(Binary(Bytes::copy_from_slice(bytes)))
    }

    fn visit_byte_buf<E: Error>(self, bytes: Vec<u8>) -> Result<Binary, E> {
        Ok(bytes.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut numbers: A) -> Result<Binary, A::Error> {
        let mut bytes = Vec::new();
        while let Some(byte) = numbers.next_element::<u8>()? {
            bytes.push(byte);
        }
        Ok(bytes.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Binary, A::Error> {
        let named = Placeholder::deserialize(MapAccessDeserializer::new(map));
        let number = named.ok().filter(|named| named._placeholder);
        let attachment = READ.with_borrow(|read| read.as_ref()?.get(number?.num).cloned());
        let attachment =
            attachment.ok_or_else(|| A::Error::custom("an object, expected binary"))?;
        Ok(Binary(attachment))
    }
}
