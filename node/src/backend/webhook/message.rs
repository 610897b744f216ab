//! What an application is told and what it answers: JSON, as docs/webhooks.md describes it.

use std::borrow::Cow;

use bytes::Bytes;
use roomcast_proto::engineio::base64;
use roomcast_proto::socketio::plain;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::pubsub::names;
use crate::socketio::{Event, Recovery, Socket};
use roomcast_engine::{Handshake, header_text};

/// The body of a request.
#[derive(Debug, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum Message<'a> {
    /// May this client connect? Answered by [`Admitted`].
    Connect {
        namespace: &'a str,
        auth: &'a Value,
        /// Of its token, where the node checks them.
        #[serde(skip_serializing_if = "Option::is_none")]
        claims: Option<&'a Map<String, Value>>,
        handshake: Shake<'a>,
    },
    /// The socket is in place. Answered by [`Acted`], as an event.
    Connected {
        namespace: &'a str,
        socket: Who<'a>,
        handshake: Shake<'a>,
        recovered: bool,
    },
    /// Its client emitted an event.
    Event {
        namespace: &'a str,
        socket: Who<'a>,
        event: &'a str,
        args: Vec<Box<RawValue>>,
        /// Base64, in the order of the placeholders in `args`.
        attachments: Vec<String>,
        wants_answer: bool,
    },
    /// Its transport is gone, or it was disconnected. The answer is not looked at.
    Disconnect {
        namespace: &'a str,
        socket: Who<'a>,
        reason: &'a str,
    },
}

impl Message<'_> {
    /// Its `type`, for metrics.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Connect { .. } => "connect",
            Self::Connected { .. } => "connected",
            Self::Event { .. } => "event",
            Self::Disconnect { .. } => "disconnect",
        }
    }

    pub(super) fn to_body(&self) -> Bytes {
        let body = serde_json::to_vec(self).expect("text and JSON");
        body.into()
    }
}

/// A socket.
#[derive(Debug, Serialize)]
pub(super) struct Who<'a> {
    id: &'a str,
    identity: Option<&'a str>,
    data: Option<Value>,
    rooms: Vec<String>,
}

impl<'a> Who<'a> {
    pub(super) fn of(socket: &'a Socket) -> Self {
        Self {
            id: socket.id(),
            identity: socket.identity(),
            data: socket.data(),
            rooms: socket.rooms(),
        }
    }
}

/// An Engine.IO handshake.
#[derive(Debug, Serialize)]
pub(super) struct Shake<'a> {
    query: &'a [(String, String)],
    headers: Vec<(&'a str, Cow<'a, str>)>,
    remote: String,
}

impl<'a> Shake<'a> {
    pub(super) fn of(handshake: &'a Handshake) -> Self {
        let headers = handshake.headers.iter();
        Self {
            query: &handshake.query,
            headers: headers
                .map(|(name, value)| (name.as_str(), header_text(value)))
                .collect(),
            remote: handshake.remote.to_string(),
        }
    }
}

/// The message of an event.
pub(super) fn event<'a>(socket: &'a Socket, event: &'a Event, wants_answer: bool) -> Message<'a> {
    let args = event.args.iter();
    Message::Event {
        namespace: socket.namespace(),
        socket: Who::of(socket),
        event: &event.name,
        args: args
            .map(|arg| {
                let text = String::from_utf8_lossy(arg);
                let text = plain::without_undefined(&text).into_owned();
                RawValue::from_string(text).expect("an argument is JSON")
            })
            .collect(),
        attachments: event
            .attachments
            .iter()
            .map(|of| base64::encode(of))
            .collect(),
        wants_answer,
    }
}

/// Lists and choices that are nothing are `null` in many languages: as if they were absent.
fn absent<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

/// Who may connect, and who it is.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Admitted {
    pub(super) identity: Option<String>,
    pub(super) data: Option<Value>,
    #[serde(deserialize_with = "absent")]
    pub(super) recovery: Recover,
    /// It may not, and this is its `connect_error`.
    pub(super) reject: Option<Reject>,
    #[serde(rename = "operations")]
    _operations: Nothing,
    #[serde(rename = "answer")]
    _answer: Nothing,
    #[serde(rename = "error")]
    _error: Nothing,
}

/// A part of the other kind of answer: a program with one type for both names it, too. With
/// something in it, it is misplaced.
#[derive(Debug, Default)]
struct Nothing;

impl<'de> Deserialize<'de> for Nothing {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        match Value::deserialize(from)? {
            Value::Null => Ok(Self),
            Value::Array(parts) if parts.is_empty() => Ok(Self),
            Value::String(text) if text.is_empty() => Ok(Self),
            _ => Err(D::Error::custom("a part that belongs to another answer")),
        }
    }
}

#[derive(Debug, Default, Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Recover {
    #[default]
    Offered,
    OptIn,
    Off,
    Always,
}

impl From<Recover> for Recovery {
    fn from(recover: Recover) -> Self {
        match recover {
            Recover::Offered => Self::Offered,
            Recover::OptIn => Self::OptIn,
            Recover::Off => Self::Off,
            Recover::Always => Self::Always,
        }
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Reject {
    pub(super) message: String,
    #[serde(default)]
    pub(super) data: Option<Value>,
}

/// What is done for a socket, and what its client is answered after that.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Acted {
    /// In this order.
    #[serde(deserialize_with = "absent")]
    pub(super) operations: Vec<Act>,
    /// Arguments of the client's callback; absent: none is made.
    pub(super) answer: Option<Vec<Box<RawValue>>>,
    /// The event is refused.
    pub(super) error: Option<Refused>,
    #[serde(rename = "identity")]
    _identity: Nothing,
    #[serde(rename = "data")]
    _data: Nothing,
    #[serde(rename = "recovery")]
    _recovery: Nothing,
    #[serde(rename = "reject")]
    _reject: Nothing,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Refused {
    pub(super) code: String,
    pub(super) message: String,
}

/// One operation of the socket.
#[derive(Debug, Deserialize)]
#[serde(try_from = "Named")]
pub(super) enum Act {
    Join(Vec<String>),
    Leave(Vec<String>),
    Emit(Emit),
    SetData(Value),
    /// Its client has handled everything up to this offset.
    Acknowledge(String),
    /// Of everything else it is the last; true closes the connection, too.
    Disconnect(bool),
    /// Of no rooms, for example.
    Nothing,
}

/// An operation by its name; others may stand beside it as `null`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Named {
    #[serde(default, deserialize_with = "names")]
    join: Option<Vec<String>>,
    #[serde(default, deserialize_with = "names")]
    leave: Option<Vec<String>>,
    emit: Option<Emit>,
    /// `null` by itself takes the data away.
    #[serde(default, deserialize_with = "given")]
    set_data: Option<Value>,
    acknowledge: Option<String>,
    disconnect: Option<bool>,
}

fn given<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(from).map(Some)
}

impl TryFrom<Named> for Act {
    type Error = &'static str;

    fn try_from(named: Named) -> Result<Self, Self::Error> {
        let (no_data, data) = match named.set_data {
            Some(Value::Null) => (Some(Self::SetData(Value::Null)), None),
            data => (None, data),
        };
        let acts = [
            named.join.map(Self::Join),
            named.leave.map(Self::Leave),
            named.emit.map(Self::Emit),
            data.map(Self::SetData),
            named.acknowledge.map(Self::Acknowledge),
            named.disconnect.map(Self::Disconnect),
        ];
        let mut acts = acts.into_iter().flatten();
        match (acts.next(), acts.next()) {
            (Some(act), None) => Ok(act),
            (None, _) => Ok(no_data.unwrap_or(Self::Nothing)),
            (Some(_), Some(_)) => Err("operations has several names in one entry: one each"),
        }
    }
}

/// An event to others, or to the socket itself.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Emit {
    /// Absent, and no `except`: the socket itself. Empty: every socket of the namespace.
    #[serde(default, deserialize_with = "names")]
    pub(super) rooms: Option<Vec<String>>,
    #[serde(default, deserialize_with = "names")]
    pub(super) except: Option<Vec<String>>,
    pub(super) event: String,
    #[serde(default, deserialize_with = "absent")]
    pub(super) args: Vec<Box<RawValue>>,
    /// Base64, for the placeholders in `args`.
    #[serde(default, deserialize_with = "attachments")]
    pub(super) attachments: Vec<Bytes>,
    pub(super) key: Option<String>,
    #[serde(default, deserialize_with = "absent")]
    pub(super) volatile: bool,
}

fn attachments<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Bytes>, D::Error> {
    let texts: Vec<String> = absent(from)?;
    let decode = |text: &String| base64::decode(text.as_bytes()).map_err(D::Error::custom);
    texts.iter().map(decode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_may_be_short_and_has_no_unknown_parts() {
        let acted: Acted = serde_json::from_str(
            r#"{"operations":[{"join":["a"]},{"emit":{"event":"hi","args":[1,"x"]}},
                {"disconnect":false}],"answer":[{"ok":true}]}"#,
        )
        .unwrap();
        assert_eq!(acted.operations.len(), 3);
        let Act::Emit(emit) = &acted.operations[1] else {
            panic!("{acted:?}");
        };
        assert!(emit.rooms.is_none() && emit.args[1].get() == r#""x""#);
        assert!(
            serde_json::from_str::<Acted>("{}")
                .unwrap()
                .answer
                .is_none()
        );
        let typo = serde_json::from_str::<Acted>(r#"{"opperations":[]}"#);
        assert!(typo.is_err(), "what is not understood is not ignored");
        let admitted: Admitted = serde_json::from_str(r#"{"recovery":"opt_in"}"#).unwrap();
        assert!(matches!(admitted.recovery, Recover::OptIn));
    }

    /// A structure of Go or C# names everything, whether it is there or not.
    #[test]
    fn null_is_as_absent_for_each_part() {
        let nothing = r#"{"identity":null,"data":null,"recovery":null,"reject":null}"#;
        let admitted: Admitted = serde_json::from_str(nothing).unwrap();
        assert!(admitted.reject.is_none() && matches!(admitted.recovery, Recover::Offered));
        let nothing = r#"{"operations":null,"answer":null,"error":null}"#;
        assert!(
            serde_json::from_str::<Acted>(nothing)
                .unwrap()
                .operations
                .is_empty()
        );
        let acted: Acted = serde_json::from_str(
            r#"{"operations":[
                {"join":["a"],"leave":null,"emit":null,"set_data":null,"disconnect":null},
                {"join":null,"leave":null},
                {"set_data":null},
                {"emit":{"rooms":null,"except":null,"event":"hi","args":null,"attachments":null,
                    "key":null,"volatile":null}}]}"#,
        )
        .unwrap();
        let [
            Act::Join(rooms),
            Act::Nothing,
            Act::SetData(Value::Null),
            Act::Emit(emit),
        ] = &acted.operations[..]
        else {
            panic!("{acted:?}");
        };
        assert!(rooms.len() == 1 && emit.args.is_empty() && !emit.volatile);
        let two = r#"{"operations":[{"join":["a"],"leave":["b"]}]}"#;
        let wrong = serde_json::from_str::<Acted>(two).unwrap_err();
        assert!(wrong.to_string().contains("one each"), "{wrong}");
    }

    #[test]
    fn rooms_may_be_numbers() {
        let by_number = r#"{"operations":[{"join":[42]},{"emit":{"rooms":[42],"event":"hi"}}]}"#;
        let acted: Acted = serde_json::from_str(by_number).unwrap();
        let [Act::Join(rooms), Act::Emit(emit)] = &acted.operations[..] else {
            panic!("{acted:?}");
        };
        assert_eq!(
            (rooms, &emit.rooms),
            (&vec!["42".to_owned()], &Some(vec!["42".to_owned()]))
        );
    }

    #[test]
    fn one_type_may_stand_for_both_answers() {
        let both = r#"{"identity":null,"data":null,"recovery":null,"reject":null,
            "operations":[],"answer":null,"error":null}"#;
        assert!(serde_json::from_str::<Admitted>(both).is_ok());
        assert!(serde_json::from_str::<Acted>(both).is_ok());
        let misplaced = r#"{"reject":{"message":"too late"}}"#;
        assert!(serde_json::from_str::<Acted>(misplaced).is_err());
    }
}
