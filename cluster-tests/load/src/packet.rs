//! Reads Socket.IO packets without parsing their JSON, and writes numbered publishes.

use roomcast_proto::offset::Offset;
use serde_json::Value;

/// The type of a packet. Events and acknowledgements include their binary forms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The server has accepted a connect.
    Connect,
    /// The server has disconnected the socket.
    Disconnect,
    /// An event.
    Event,
    /// An acknowledgement.
    Ack,
    /// The server has rejected a connect.
    ConnectError,
}

/// A packet within a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Packet<'a> {
    /// Its type.
    pub kind: Kind,
    /// Its namespace.
    pub namespace: &'a str,
    /// Its acknowledgement ID.
    pub id: Option<u64>,
    /// Its JSON payload.
    pub data: &'a [u8],
}

impl<'a> Packet<'a> {
    /// Reads an Engine.IO message, or its start. Returns `None` unless that holds a packet.
    #[must_use]
    pub fn parse(message: &'a [u8]) -> Option<Self> {
        let after_attachments = |rest| split_number(rest)?.1.strip_prefix(b"-");
        let (kind, mut rest) = match message {
            [b'4', b'0', rest @ ..] => (Kind::Connect, rest),
            [b'4', b'1', rest @ ..] => (Kind::Disconnect, rest),
            [b'4', b'2', rest @ ..] => (Kind::Event, rest),
            [b'4', b'3', rest @ ..] => (Kind::Ack, rest),
            [b'4', b'4', rest @ ..] => (Kind::ConnectError, rest),
            [b'4', b'5', rest @ ..] => (Kind::Event, after_attachments(rest)?),
            [b'4', b'6', rest @ ..] => (Kind::Ack, after_attachments(rest)?),
            _ => return None,
        };
        let mut namespace = "/";
        if rest.starts_with(b"/") {
            let mut parts = rest.splitn(2, |byte| *byte == b',');
            namespace = str::from_utf8(parts.next()?).ok()?;
            rest = parts.next().unwrap_or_default();
        }
        let (id, data) = split_number(rest).map_or((None, rest), |(id, data)| (Some(id), data));
        Some(Self {
            kind,
            namespace,
            id,
            data,
        })
    }

    /// The ID and the packet, if the message is an acknowledgement.
    #[must_use]
    pub fn acknowledgement(message: &'a [u8]) -> Option<(u64, Self)> {
        let packet = Self::parse(message).filter(|packet| packet.kind == Kind::Ack)?;
        Some((packet.id?, packet))
    }

    /// Whether an acknowledgement reports success.
    #[must_use]
    pub fn is_ok(&self) -> bool {
        const OK: &[u8] = b"\"ok\":true";
        self.data.windows(OK.len()).any(|bytes| bytes == OK)
    }

    /// The payload as text.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(self.data).into_owned()
    }

    /// Parses the payload. Invalid JSON reads as `null`.
    #[must_use]
    pub fn json(&self) -> Value {
        serde_json::from_slice(self.data).unwrap_or_default()
    }
}

/// The publishes and deliveries of one event name in one namespace. Each event has a number.
#[derive(Debug, Clone)]
pub struct NumberedEvents {
    /// The start of each event packet.
    head: String,
    event: &'static str,
    delivery_prefix: String,
}

impl NumberedEvents {
    /// The event name must need no escapes in JSON.
    #[must_use]
    pub fn new(namespace: &str, event: &'static str) -> Self {
        let head = match namespace {
            "/" => "42".to_owned(),
            other => format!("42{other},"),
        };
        Self {
            delivery_prefix: format!("{head}[\"{event}\","),
            head,
            event,
        }
    }

    /// A publish whose acknowledgement ID is `seq`. The room and the body must need no escapes.
    #[must_use]
    pub fn publish(&self, seq: u64, room: &str, body: &str) -> String {
        let Self { head, event, .. } = self;
        format!("{head}{seq}[\"publish\",\"{room}\",\"{event}\",{seq},\"{body}\"]")
    }

    /// Whether a message is an event with this name, even one without a number.
    #[must_use]
    pub fn is_delivery(&self, message: &[u8]) -> bool {
        message.starts_with(self.delivery_prefix.as_bytes())
    }

    /// The number of a delivered event.
    #[must_use]
    pub fn delivery(&self, message: &[u8]) -> Option<u64> {
        Some(split_number(message.strip_prefix(self.delivery_prefix.as_bytes())?)?.0)
    }
}

/// The first string that has this name in a compact JSON text, which may be incomplete.
#[must_use]
pub fn field<'a>(json: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = json.split_once(&format!("\"{name}\":\""))?;
    Some(rest.split_once('"')?.0)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packet_is_split_into_its_parts() {
        let cases = [
            (
                r#"40{"sid":"s"}"#,
                Kind::Connect,
                "/",
                None,
                r#"{"sid":"s"}"#,
            ),
            ("41/a,", Kind::Disconnect, "/a", None, ""),
            ("41/a", Kind::Disconnect, "/a", None, ""),
            (r#"42["a,b",1"#, Kind::Event, "/", None, r#"["a,b",1"#),
            ("43/n1,70[1,2]", Kind::Ack, "/n1", Some(70), "[1,2]"),
            ("44/a,{}", Kind::ConnectError, "/a", None, "{}"),
            ("4512-/a,3[]", Kind::Event, "/a", Some(3), "[]"),
            ("461-0[]", Kind::Ack, "/", Some(0), "[]"),
        ];
        for (message, kind, namespace, id, data) in cases {
            let packet = Packet::parse(message.as_bytes()).unwrap();
            let parts = (packet.kind, packet.namespace, packet.id, packet.data);
            assert_eq!(parts, (kind, namespace, id, data.as_bytes()), "{message}");
        }
        for other in ["", "0{}", "1", "4", "45[]", "47"] {
            assert_eq!(Packet::parse(other.as_bytes()), None, "{other}");
        }
    }
}
