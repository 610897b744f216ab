//! Writes a numbered publish, and reads its acknowledgement and its deliveries.

use roomcast_proto::offset::Offset;

/// The packets of one event name in one namespace.
#[derive(Debug, Clone)]
pub struct Packets {
    /// Empty for the main namespace, and otherwise its name with a comma.
    namespace: String,
    event: &'static str,
    delivery_prefix: String,
}

impl Packets {
    /// The event name must need no escapes in JSON.
    #[must_use]
    pub fn new(namespace: &str, event: &'static str) -> Self {
        let namespace = match namespace {
            "/" => String::new(),
            other => format!("{other},"),
        };
        let delivery_prefix = format!("42{namespace}[\"{event}\",");
        Self {
            namespace,
            event,
            delivery_prefix,
        }
    }

    /// Any packet, such as one of the kind `40`.
    #[must_use]
    pub fn write(&self, kind: &str, content: &str) -> String {
        format!("{kind}{}{content}", self.namespace)
    }

    /// The content of a packet, if it has this kind.
    #[must_use]
    pub fn read<'a>(&self, kind: &str, message: &'a [u8]) -> Option<&'a [u8]> {
        message
            .strip_prefix(kind.as_bytes())?
            .strip_prefix(self.namespace.as_bytes())
    }

    /// A publish whose acknowledgement ID is `seq`. The room and the body must need no escapes.
    #[must_use]
    pub fn publish(&self, seq: u64, room: &str, body: &str) -> String {
        let Self {
            namespace, event, ..
        } = self;
        format!("42{namespace}{seq}[\"publish\",\"{room}\",\"{event}\",{seq},\"{body}\"]")
    }

    /// The ID and the JSON arguments of an acknowledgement.
    #[must_use]
    pub fn acknowledgement<'a>(&self, message: &'a [u8]) -> Option<(u64, &'a [u8])> {
        split_number(self.read("43", message)?)
    }

    /// The number of a delivered event.
    #[must_use]
    pub fn delivery(&self, message: &[u8]) -> Option<u64> {
        Some(split_number(message.strip_prefix(self.delivery_prefix.as_bytes())?)?.0)
    }
}

/// The offset that is the last argument of an event.
#[must_use]
pub fn offset_of(message: &[u8]) -> Option<Offset> {
    let text = message
        .strip_suffix(b"\"]")?
        .rsplit(|byte| *byte == b'"')
        .next()?;
    str::from_utf8(text).ok()?.parse().ok()
}

fn split_number(text: &[u8]) -> Option<(u64, &[u8])> {
    let (mut number, mut rest) = (0_u64, text);
    while let [digit @ b'0'..=b'9', after @ ..] = rest {
        number = number.checked_mul(10)?.checked_add((digit - b'0').into())?;
        rest = after;
    }
    (rest.len() < text.len()).then_some((number, rest))
}
