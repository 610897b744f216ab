//! Converts between this crate's types and the Socket.IO wire format, using the shared codecs.

use bytes::Bytes;
use roomcast_proto::socketio::args::RESERVED_EVENT_NAMES;
pub(crate) use roomcast_proto::socketio::tree::read_unbounded as read;
use roomcast_proto::socketio::{Limits, Namespace, encode, tree};
use serde_json::{Map, Value};

use crate::error::EmitError;
use crate::event::Args;
use crate::outgoing::{Outgoing, OutgoingKind};
use crate::state::ResumeReport;

/// Limits for what comes from a server.
pub(crate) fn limits(attachments_max: usize) -> Limits {
    Limits {
        attachments_max,
        json_depth_max: tree::CLIENT_DEPTH_MAX,
        ..Limits::CLIENT
    }
}

/// Encodes an EVENT, with an ack id if it is a request.
pub(crate) fn event(
    namespace: &Namespace,
    name: &str,
    args: Args,
    kind: OutgoingKind,
) -> Result<Outgoing, EmitError> {
    if RESERVED_EVENT_NAMES.contains(&name) {
        return Err(EmitError::ReservedName(name.to_owned()));
    }
    let (json, attachments) = args.prepend(name).encode();
    let id = match kind {
        OutgoingKind::Request { id, .. } => Some(id),
        OutgoingKind::Emit | OutgoingKind::Ack => None,
    };
    Ok(Outgoing {
        text: encode::event(namespace, json.as_bytes(), None, id, attachments.len()),
        attachments,
        kind,
    })
}

/// Encodes the ACK for the server's event `id`.
pub(crate) fn ack(namespace: &Namespace, id: u64, args: Args) -> Outgoing {
    let (json, attachments) = args.encode();
    Outgoing {
        text: encode::ack(namespace, id, json.as_bytes(), attachments.len()),
        attachments,
        kind: OutgoingKind::Ack,
    }
}

/// Encodes a CONNECT. As in the official clients, fields of `auth` override pid and offset.
pub(crate) fn connect(
    namespace: &Namespace,
    auth: &Map<String, Value>,
    pid: Option<&str>,
    offset: Option<&str>,
) -> Bytes {
    let mut payload = Map::new();
    for (key, value) in [("pid", pid), ("offset", offset)] {
        if let Some(value) = value {
            payload.insert(key.to_owned(), value.into());
        }
    }
    payload.extend(auth.clone());
    if payload.is_empty() {
        return encode::connect_request(namespace, None);
    }
    let json = Value::Object(payload).to_string();
    encode::connect_request(namespace, Some(json.as_bytes()))
}

/// Encodes a DISCONNECT.
pub(crate) fn disconnect(namespace: &Namespace) -> Bytes {
    encode::disconnect(namespace)
}

/// The payload of the server's CONNECT.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ConnectReply {
    /// The socket's id.
    pub(crate) sid: String,
    /// Absent when the session cannot be resumed.
    pub(crate) pid: Option<String>,
    /// Present after an attempted resume.
    pub(crate) resume: Option<ResumeReport>,
}

/// Reads the payload of the server's CONNECT; `None` if it has no sid.
pub(crate) fn connect_reply(payload: Option<&[u8]>) -> Option<ConnectReply> {
    let payload: Value = read(payload?).ok()?;
    let text = |value: &Value, key: &str| value.get(key)?.as_str().map(str::to_owned);
    let resume = payload.get("resume").map(|resume| ResumeReport {
        ok: resume.get("ok").and_then(Value::as_bool).unwrap_or(false),
        from: text(resume, "from"),
        reason: text(resume, "reason"),
    });
    Some(ConnectReply {
        sid: text(&payload, "sid")?,
        pid: text(&payload, "pid"),
        resume,
    })
}

/// Reads the array of an EVENT or an ACK.
pub(crate) fn arguments(data: &[u8]) -> Option<Vec<Value>> {
    read(data).ok()?.as_array_mut().map(std::mem::take)
}

/// Splits an EVENT payload into its name and its arguments.
pub(crate) fn event_parts(data: &[u8]) -> Option<(String, Vec<Value>)> {
    let mut values = arguments(data)?;
    if values.is_empty() {
        return None;
    }
    let name = match values.remove(0) {
        Value::String(name) => name,
        Value::Number(number) => number.to_string(),
        _ => return None,
    };
    Some((name, values))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn text(outgoing: &Outgoing) -> &str {
        std::str::from_utf8(&outgoing.text).unwrap()
    }

    #[test]
    fn events_and_acks_are_encoded_as_by_the_official_client() {
        let args = Args::new().json("a").binary(&b"x"[..]);
        let deadline = tokio::time::Instant::now();
        let request = OutgoingKind::Request { id: 7, deadline };
        let event = event(&Namespace::new("/n").unwrap(), "e", args, request).unwrap();
        assert_eq!(
            text(&event),
            r#"451-/n,7["e","a",{"_placeholder":true,"num":0}]"#
        );
        let answer = ack(&Namespace::ROOT, 3, json!("ok").into());
        assert_eq!(text(&answer), r#"433["ok"]"#);
    }

    #[test]
    fn the_applications_auth_goes_before_pid_and_offset() {
        let auth = json!({"offset": "mine", "token": "t"});
        let auth = auth.as_object().unwrap();
        let connect = connect(&Namespace::ROOT, auth, Some("p"), Some("o"));
        let expected = r#"40{"offset":"mine","pid":"p","token":"t"}"#;
        assert_eq!(connect, expected.as_bytes());
    }

    #[test]
    fn a_connect_without_auth_has_no_payload() {
        let connect = connect(&Namespace::new("/n").unwrap(), &Map::new(), None, None);
        assert_eq!(connect, &b"40/n,"[..]);
    }

    #[test]
    fn reserved_names_are_rejected() {
        let refused = event(
            &Namespace::ROOT,
            "disconnect",
            Args::new(),
            OutgoingKind::Emit,
        );
        assert!(matches!(refused, Err(EmitError::ReservedName(_))));
    }

    #[test]
    fn connect_replies_need_a_sid() {
        assert_eq!(connect_reply(None), None);
        assert_eq!(connect_reply(Some(b"{}")), None);
        let reply = br#"{"sid":"s","resume":{"ok":false,"reason":"expired"}}"#;
        let reply = connect_reply(Some(reply)).unwrap();
        assert_eq!(reply.pid, None);
        assert_eq!(reply.resume.unwrap().reason.as_deref(), Some("expired"));
    }
}
