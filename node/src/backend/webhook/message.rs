//! The JSON of webhook requests and responses, as described in docs/guides/webhooks.md. The doc
//! comments appear in the OpenAPI document.

use std::borrow::Cow;

use bytes::Bytes;
use roomcast_engine::{Handshake, header_text};
use roomcast_proto::engineio::base64;
use roomcast_proto::socketio::{args, plain, tree};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value};

use super::response::Contents;
use crate::socketio::{Event, Recovery, Socket};
use crate::spelling::{Name, name, names, optional, switch};

/// The body of a webhook request.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum Message<'a> {
    /// Asks whether a client may connect.
    Connect {
        namespace: &'a str,
        /// The payload of the client's connect packet.
        auth: &'a Value,
        /// The claims of the client's token, if the node verifies tokens.
        #[serde(skip_serializing_if = "Option::is_none")]
        claims: Option<&'a Map<String, Value>>,
        handshake: HandshakeInfo<'a>,
    },
    /// The socket has connected.
    Connected {
        namespace: &'a str,
        socket: SocketInfo<'a>,
        handshake: HandshakeInfo<'a>,
        recovered: bool,
    },
    /// The client emitted an event.
    Event {
        namespace: &'a str,
        socket: SocketInfo<'a>,
        event: &'a str,
        args: Vec<Box<RawValue>>,
        /// Base64, in the order of the placeholders in `args`.
        attachments: Vec<String>,
        /// Whether the client waits for an acknowledgement.
        wants_answer: bool,
    },
    /// The socket lost its transport or was disconnected. The response is ignored.
    Disconnect {
        namespace: &'a str,
        socket: SocketInfo<'a>,
        reason: &'a str,
    },
}

impl Message<'_> {
    /// The message's `type`, used as a metric label.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Connect { .. } => "connect",
            Self::Connected { .. } => "connected",
            Self::Event { .. } => "event",
            Self::Disconnect { .. } => "disconnect",
        }
    }

    pub(super) fn namespace(&self) -> &str {
        match self {
            Self::Connect { namespace, .. }
            | Self::Connected { namespace, .. }
            | Self::Event { namespace, .. }
            | Self::Disconnect { namespace, .. } => namespace,
        }
    }

    pub(super) fn to_body(&self) -> Bytes {
        let body = serde_json::to_vec(self).expect("strings and JSON values serialize to JSON");
        body.into()
    }
}

/// A socket, as the application sees it.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "WebhookSocket"))]
pub(super) struct SocketInfo<'a> {
    id: &'a str,
    /// Counts the session's connections. A request with a lower number than an earlier one is late.
    connection: u64,
    identity: Option<&'a str>,
    data: Option<Box<RawValue>>,
    rooms: Vec<String>,
}

impl<'a> SocketInfo<'a> {
    pub(super) fn of(socket: &'a Socket) -> Self {
        Self {
            id: socket.id(),
            connection: socket.local.generation,
            identity: socket.identity(),
            data: socket.raw_data(),
            rooms: socket.rooms(),
        }
    }
}

/// An Engine.IO handshake.
#[derive(Debug, Serialize)]
#[cfg_attr(
    test,
    derive(schemars::JsonSchema),
    schemars(rename = "WebhookHandshake")
)]
pub(super) struct HandshakeInfo<'a> {
    /// Pairs of a name and a value.
    #[cfg_attr(test, schemars(with = "Vec<[String; 2]>"))]
    query: &'a [(String, String)],
    /// Pairs of a name and a value.
    #[cfg_attr(test, schemars(with = "Vec<[String; 2]>"))]
    headers: Vec<(&'a str, Cow<'a, str>)>,
    /// The client's address, as IP:PORT.
    remote: String,
}

impl<'a> HandshakeInfo<'a> {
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

/// Builds the request for a client's event.
pub(super) fn event<'a>(socket: &'a Socket, event: &'a Event, wants_answer: bool) -> Message<'a> {
    let args = event.args.iter();
    Message::Event {
        namespace: socket.namespace(),
        socket: SocketInfo::of(socket),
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

fn required_name<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Name::deserialize(from).map(|name| name.0)
}

/// The response to a connect request. Only `identity` or `accept` admits the client.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(
    test,
    derive(schemars::JsonSchema),
    schemars(rename = "WebhookConnectResponse")
)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ConnectResponse {
    /// An empty identity counts as absent, so it does not replace a token's identity.
    #[serde(deserialize_with = "name")]
    pub(super) identity: Option<String>,
    /// `true` admits the client without a new identity. `false` never admits it.
    #[serde(deserialize_with = "crate::spelling::optional_switch")]
    accept: Option<bool>,
    #[serde(deserialize_with = "non_null")]
    pub(super) data: Option<Value>,
    #[serde(deserialize_with = "optional")]
    pub(super) recovery: Recover,
    /// Rejects the client with this `connect_error`.
    pub(super) reject: Option<Reject>,
    #[serde(rename = "operations")]
    #[cfg_attr(test, schemars(skip))]
    _operations: Nothing,
    #[serde(rename = "answer")]
    #[cfg_attr(test, schemars(skip))]
    _answer: Nothing,
    #[serde(rename = "error")]
    #[cfg_attr(test, schemars(skip))]
    _error: Nothing,
}

impl Contents for ConnectResponse {
    fn check(&self) -> Result<(), &'static str> {
        match self.reject.is_some() || self.accept.unwrap_or(self.identity.is_some()) {
            true => Ok(()),
            false => {
                Err("the response decides nothing; expected: identity, accept: true or reject")
            }
        }
    }
}

/// A field that belongs to the other response type. An application with one type for both responses
/// sends it too, so it is accepted if it is empty.
#[derive(Debug, Default)]
struct Nothing;

impl<'de> Deserialize<'de> for Nothing {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        match bounded_tree(from)? {
            Value::Null => Ok(Self),
            Value::Array(parts) if parts.is_empty() => Ok(Self),
            Value::String(text) if text.is_empty() => Ok(Self),
            _ => Err(D::Error::custom(
                "a field is set that does not belong in this kind of response",
            )),
        }
    }
}

#[derive(Debug, Default, Clone, Copy, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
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
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "WebhookReject"))]
#[serde(deny_unknown_fields)]
pub(super) struct Reject {
    pub(super) message: String,
    #[serde(default, deserialize_with = "non_null")]
    pub(super) data: Option<Value>,
}

/// The response to a `connected` or event request: operations, then the acknowledgement.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(
    test,
    derive(schemars::JsonSchema),
    schemars(rename = "WebhookEventResponse")
)]
#[serde(default, deny_unknown_fields)]
pub(super) struct EventResponse {
    /// Run in this order.
    #[serde(deserialize_with = "operations")]
    #[cfg_attr(test, schemars(with = "Vec<OperationFields>"))]
    pub(super) operations: Vec<SocketOperation>,
    /// The arguments of the acknowledgement. If absent, none is sent.
    #[cfg_attr(test, schemars(with = "Option<Vec<Box<RawValue>>>"))]
    pub(super) answer: Option<ArgumentList>,
    /// Rejects the event.
    pub(super) error: Option<EventError>,
    #[serde(rename = "identity")]
    #[cfg_attr(test, schemars(skip))]
    _identity: Nothing,
    #[serde(rename = "accept")]
    #[cfg_attr(test, schemars(skip))]
    _accept: Nothing,
    #[serde(rename = "data")]
    #[cfg_attr(test, schemars(skip))]
    _data: Nothing,
    #[serde(rename = "recovery")]
    #[cfg_attr(test, schemars(skip))]
    _recovery: Nothing,
    #[serde(rename = "reject")]
    #[cfg_attr(test, schemars(skip))]
    _reject: Nothing,
}

impl Contents for EventResponse {}

/// The JSON array of an event or an acknowledgement. It stays one text, however long it is.
#[derive(Debug)]
pub(super) struct ArgumentList(pub(super) Bytes);

impl Default for ArgumentList {
    fn default() -> Self {
        Self(Bytes::from_static(b"[]"))
    }
}

impl<'de> Deserialize<'de> for ArgumentList {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let json = Box::<str>::from(Box::<RawValue>::deserialize(from)?);
        if !json.starts_with('[') {
            return Err(D::Error::custom("the arguments are not an array"));
        }
        let parts = args::split(&json.into_string().into()).map_err(D::Error::custom)?;
        Ok(Self(args::join(&parts)))
    }
}

/// Skips the entries `null` and `[]`, which is PHP's empty object.
fn operations<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<SocketOperation>, D::Error> {
    let entries: Vec<Box<RawValue>> = optional(from)?;
    let entries = entries.iter().map(|entry| entry.get());
    let given = entries.filter(|entry| !["null", "[]"].contains(entry));
    given
        .map(|entry| serde_json::from_str(entry).map_err(D::Error::custom))
        .collect()
}

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "WebhookError"))]
#[serde(deny_unknown_fields)]
pub(super) struct EventError {
    #[serde(deserialize_with = "required_name")]
    pub(super) code: String,
    pub(super) message: String,
}

/// One operation on behalf of the socket.
#[derive(Debug, Deserialize)]
#[serde(try_from = "OperationFields")]
pub(super) enum SocketOperation {
    /// The rooms, and the offset after which their events are replayed.
    Join(Vec<String>, Option<String>),
    Leave(Vec<String>),
    Emit(Emit),
    /// The data stays text, because the trees of many operations could be huge.
    SetData(Box<RawValue>),
    /// The client has handled all events up to this offset.
    Acknowledge(String),
    /// Disconnects the socket and skips later operations. `true` also closes the connection.
    Disconnect(bool),
    /// An entry in which no operation is set.
    Nothing,
}

/// An operation on behalf of the socket. One key is set, and the others are absent or `null`.
#[derive(Debug, Deserialize)]
#[cfg_attr(
    test,
    derive(schemars::JsonSchema),
    schemars(rename = "WebhookOperation")
)]
#[serde(deny_unknown_fields)]
struct OperationFields {
    #[serde(default, deserialize_with = "names")]
    join: Option<Vec<String>>,
    /// An option of `join`. An empty offset is not absent: it tells the client of a gap.
    after: Option<String>,
    #[serde(default, deserialize_with = "names")]
    leave: Option<Vec<String>>,
    emit: Option<Emit>,
    /// `null` clears the data if no other operation is set.
    #[serde(default, deserialize_with = "given")]
    set_data: Option<Value>,
    /// The client has handled all events up to this offset.
    #[serde(default, deserialize_with = "optional")]
    acknowledge: Option<String>,
    /// Disconnects the socket and skips later operations. `true` also closes the connection.
    disconnect: Option<bool>,
}

fn given<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Value>, D::Error> {
    bounded_tree(from).map(Some)
}

fn non_null<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Value>, D::Error> {
    Ok(given(from)?.filter(|value| !value.is_null()))
}

/// Reads a value in which the application may have repeated a client's JSON.
fn bounded_tree<'de, D: Deserializer<'de>>(from: D) -> Result<Value, D::Error> {
    tree::read(Box::<RawValue>::deserialize(from)?.get().as_bytes()).map_err(D::Error::custom)
}

impl TryFrom<OperationFields> for SocketOperation {
    type Error = &'static str;

    fn try_from(named: OperationFields) -> Result<Self, Self::Error> {
        let (no_data, data) = match named.set_data {
            Some(Value::Null) => (Some(Self::SetData(RawValue::NULL.to_owned())), None),
            data => (None, data),
        };
        if named.after.as_ref().is_some_and(|at| !at.is_empty()) && named.join.is_none() {
            return Err("an entry of operations has after without join");
        }
        let acts = [
            named.join.map(|rooms| Self::Join(rooms, named.after)),
            named.leave.map(Self::Leave),
            named.emit.map(Self::Emit),
            data.map(|data| Self::SetData(to_raw_value(&data).expect("a tree is JSON"))),
            named.acknowledge.map(Self::Acknowledge),
            named.disconnect.map(Self::Disconnect),
        ];
        let mut acts = acts.into_iter().flatten();
        match (acts.next(), acts.next()) {
            (Some(act), None) => Ok(act),
            (None, _) => Ok(no_data.unwrap_or(Self::Nothing)),
            (Some(_), Some(_)) => {
                Err("an entry of operations has several operations; expected: one")
            }
        }
    }
}

/// An event for other sockets or for the socket itself.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "WebhookEmit"))]
#[serde(deny_unknown_fields)]
pub(super) struct Emit {
    /// Selects every socket of the namespace. It cannot be combined with `rooms`.
    #[serde(default, deserialize_with = "switch")]
    pub(super) all: bool,
    /// At least one room. Without this, `all` and `except`, the target is the socket itself.
    #[serde(default, deserialize_with = "names")]
    pub(super) rooms: Option<Vec<String>>,
    #[serde(default, deserialize_with = "names")]
    pub(super) except: Option<Vec<String>>,
    #[serde(deserialize_with = "required_name")]
    pub(super) event: String,
    #[serde(default, deserialize_with = "optional")]
    #[cfg_attr(test, schemars(with = "Vec<Box<RawValue>>"))]
    pub(super) args: ArgumentList,
    /// Base64, for the placeholders in `args`.
    #[serde(default, deserialize_with = "attachments")]
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    pub(super) attachments: Vec<Bytes>,
    #[serde(default, deserialize_with = "name")]
    pub(super) key: Option<String>,
    #[serde(default, deserialize_with = "switch")]
    pub(super) volatile: bool,
}

fn attachments<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Bytes>, D::Error> {
    let texts: Vec<String> = optional(from)?;
    let decode = |text: &String| base64::decode(text.as_bytes()).map_err(D::Error::custom);
    texts.iter().map(decode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_may_omit_fields_but_not_contain_unknown_ones() {
        let event_response: EventResponse = serde_json::from_str(
            r#"{"operations":[{"join":["a"]},{"emit":{"event":"hi","args":[1,"x"]}},
                {"disconnect":false}],"answer":[{"ok":true}]}"#,
        )
        .unwrap();
        assert_eq!(event_response.operations.len(), 3);
        let SocketOperation::Emit(emit) = &event_response.operations[1] else {
            panic!("{event_response:?}");
        };
        assert!(emit.rooms.is_none() && emit.args.0 == r#"[1,"x"]"#);
        assert!(
            serde_json::from_str::<EventResponse>("{}")
                .unwrap()
                .answer
                .is_none()
        );
        let typo = serde_json::from_str::<EventResponse>(r#"{"opperations":[]}"#);
        assert!(typo.is_err(), "what is not understood is not ignored");
        let admitted: ConnectResponse = serde_json::from_str(r#"{"recovery":"opt_in"}"#).unwrap();
        assert!(matches!(admitted.recovery, Recover::OptIn));
    }

    /// Go and C# serialize every field of a struct, even unset ones.
    #[test]
    fn a_null_field_is_treated_as_absent() {
        let nothing = r#"{"identity":null,"data":null,"recovery":null,"reject":null}"#;
        let admitted: ConnectResponse = serde_json::from_str(nothing).unwrap();
        assert!(admitted.reject.is_none() && matches!(admitted.recovery, Recover::Offered));
        let nothing = r#"{"operations":null,"answer":null,"error":null}"#;
        assert!(
            serde_json::from_str::<EventResponse>(nothing)
                .unwrap()
                .operations
                .is_empty()
        );
        let event_response: EventResponse = serde_json::from_str(
            r#"{"operations":[
                {"join":["a"],"leave":null,"emit":null,"set_data":null,"disconnect":null},
                {"join":null,"leave":null},
                {"set_data":null},
                {"emit":{"rooms":null,"except":null,"event":"hi","args":null,"attachments":null,
                    "key":null,"volatile":null}}]}"#,
        )
        .unwrap();
        let [
            SocketOperation::Join(rooms, None),
            SocketOperation::Nothing,
            SocketOperation::SetData(data),
            SocketOperation::Emit(emit),
        ] = &event_response.operations[..]
        else {
            panic!("{event_response:?}");
        };
        assert!(rooms.len() == 1 && data.get() == "null" && emit.args.0 == "[]" && !emit.volatile);
        let two = r#"{"operations":[{"join":["a"],"leave":["b"]}]}"#;
        let wrong = serde_json::from_str::<EventResponse>(two).unwrap_err();
        assert!(wrong.to_string().contains("expected: one"), "{wrong}");
    }

    #[test]
    fn rooms_may_be_numbers() {
        let by_number = r#"{"operations":[{"join":[42]},{"emit":{"rooms":[42],"event":"hi"}}]}"#;
        let event_response: EventResponse = serde_json::from_str(by_number).unwrap();
        let [
            SocketOperation::Join(rooms, None),
            SocketOperation::Emit(emit),
        ] = &event_response.operations[..]
        else {
            panic!("{event_response:?}");
        };
        assert_eq!(
            (rooms, &emit.rooms),
            (&vec!["42".to_owned()], &Some(vec!["42".to_owned()]))
        );
    }

    #[test]
    fn one_response_type_can_serve_both_connects_and_events() {
        let both = r#"{"identity":null,"accept":null,"data":null,"recovery":null,"reject":null,
            "operations":[],"answer":null,"error":null}"#;
        assert!(serde_json::from_str::<ConnectResponse>(both).is_ok());
        assert!(serde_json::from_str::<EventResponse>(both).is_ok());
        let misplaced = r#"{"reject":{"message":"too late"}}"#;
        assert!(serde_json::from_str::<EventResponse>(misplaced).is_err());
    }

    #[test]
    fn names_may_be_numbers_and_an_empty_identity_is_absent() {
        for (given, identity) in [("\"\"", None), ("42", Some("42")), ("42.0", Some("42"))] {
            let body = format!(r#"{{"identity":{given},"recovery":""}}"#);
            let admitted: ConnectResponse = serde_json::from_str(&body).unwrap();
            assert_eq!(admitted.identity.as_deref(), identity);
        }
        let body = r#"{"operations":[{"emit":{"event":1,"key":2}},[],null],
            "error":{"code":404,"message":"no"}}"#;
        let response: EventResponse = serde_json::from_str(body).unwrap();
        let [SocketOperation::Emit(emit)] = &response.operations[..] else {
            panic!("{response:?}");
        };
        assert_eq!((&*emit.event, emit.key.as_deref()), ("1", Some("2")));
        assert_eq!(response.error.unwrap().code, "404");
    }

    #[test]
    fn an_empty_starting_point_of_a_join_is_not_absent() {
        let join = serde_json::from_str(r#"{"join": ["a"], "after": ""}"#).unwrap();
        assert!(matches!(join, SocketOperation::Join(_, Some(at)) if at.is_empty()));
    }
}
