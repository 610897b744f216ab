//! Parses the fields of a CONNECT payload that the server itself interprets.
//!
//! These are the session to resume, the client's recovery preference, and its durable subscriber.

use bytes::Bytes;
use roomcast_cluster::{MARKER_PID_PREFIX, PLAIN_PID_PREFIX};
use roomcast_engine::Handshake;
use roomcast_proto::command::{self, resume};
use roomcast_proto::socketio::tree;
use roomcast_types::ids::Pid;
use roomcast_types::limits;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::errors::invalid_subscriber;
use super::failure::ConnectFailure;
use crate::socketio::handler::Recovery;
use crate::socketio::rooms::join_replay::to_command;
use crate::spelling::{self, Name};

/// The value of `auth.ack` with which only the `ack` event advances the cursor.
const MANUAL: &str = "manual";
/// The value of `auth.ack` with which an event counts as handled when the client has received it.
const RECEIVED: &str = "received";

/// The parsed payload of a CONNECT packet.
#[derive(Debug, PartialEq)]
pub(super) struct ConnectPayload {
    /// The part that is passed to the application.
    pub(super) auth: Value,
    /// The session that the client wants to resume, if any.
    pub(super) previous: Option<PreviousSession>,
    /// The value of `roomcast:join`.
    pub(super) named_rooms: Option<Value>,
    /// Whether the client wants recovery.
    pub(super) preference: RecoveryPreference,
    /// The durable subscriber that the client connects as.
    pub(super) subscriber: Option<Subscriber>,
    /// Whether only the `ack` event advances the cursor.
    pub(super) manual: bool,
    /// Whether the client asks for event metadata.
    pub(super) meta: bool,
    /// Whether the client's previous connection had offsets, if its `pid` shows that.
    pub(super) had_offsets: Option<bool>,
}

/// A durable subscriber, as named by its client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Subscriber {
    /// The name, which is unique per namespace and identity.
    pub(super) name: String,
    /// Whether the client asks to end the subscriber.
    pub(super) end: bool,
}

/// A client's reference to a previous session.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct PreviousSession {
    /// `None` if the client sent no valid `pid`.
    pub(super) pid: Option<Pid>,
    pub(super) offset: Option<resume::Offset>,
    /// The event within the replay of the join at `offset`.
    pub(super) replayed: Option<command::Position>,
}

/// A client's recovery preference, from `auth.recovery` or the handshake's query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecoveryPreference {
    /// `recovery: true` or `recovery=1`.
    Asked,
    /// `recovery: false` or `recovery=0`. This overrides a request in the other place.
    Declined,
    /// No preference. The client may not know about recovery.
    Unsaid,
}

impl RecoveryPreference {
    fn read(auth: &Map<String, Value>, handshake: &Handshake) -> Self {
        let given = read_switch("recovery", auth, handshake);
        if given.contains(&Some(false)) {
            Self::Declined
        } else if given.contains(&Some(true)) {
            Self::Asked
        } else {
            Self::Unsaid
        }
    }

    /// Whether the client gets a `pid` and offsets. `uses_offsets` says whether its library
    /// supports them, judging by the handshake.
    pub(super) fn is_granted(self, recovery: Recovery, uses_offsets: bool) -> bool {
        match recovery {
            Recovery::Offered => self == Self::Asked || self == Self::Unsaid && uses_offsets,
            Recovery::Always => self != Self::Declined,
            Recovery::OptIn => self == Self::Asked,
            Recovery::Off => false,
        }
    }
}

impl ConnectPayload {
    /// Parses the client's `auth`, and removes `pid`, `offset` and `roomcast:join` from it.
    pub(super) fn read(auth: Option<Bytes>, handshake: &Handshake) -> Result<Self, ConnectFailure> {
        let mut auth = match auth.map(|auth| tree::read(&auth)) {
            Some(Ok(Value::Object(auth))) => auth,
            _ => Map::new(),
        };
        let (offset, replayed) = read_offset(optional(auth.remove("offset")));
        let presented = optional(auth.remove("pid"));
        let text = presented.as_str().unwrap_or_default();
        let plain = text.strip_prefix(PLAIN_PID_PREFIX);
        let pid = Pid::parse(plain.unwrap_or(text));
        let had_offsets = plain.map(|_| false).or(pid.map(|_| true));
        let subscriber = read_subscriber(&auth).map_err(|message| ConnectFailure::Rejected {
            rejection: invalid_subscriber(message),
            identity: None,
        })?;
        let ends = subscriber.as_ref().is_some_and(|it| it.end);
        let is_subscriber = subscriber.is_some() && !ends;
        let names_session = !presented.is_null() && !text.starts_with(MARKER_PID_PREFIX);
        // A durable subscriber can resume by name alone.
        let previous = (is_subscriber || names_session && !ends).then_some(PreviousSession {
            pid,
            offset,
            replayed,
        });
        let manual = auth.get("ack").is_some_and(|ack| ack == MANUAL);
        let preference = match RecoveryPreference::read(&auth, handshake) {
            RecoveryPreference::Unsaid if subscriber.is_some() => RecoveryPreference::Asked,
            preference => preference,
        };
        Ok(Self {
            meta: read_switch("meta", &auth, handshake).contains(&Some(true)),
            named_rooms: Some(optional(auth.remove("roomcast:join"))).filter(|it| !it.is_null()),
            auth: Value::Object(auth),
            previous,
            preference,
            subscriber,
            manual,
            had_offsets,
        })
    }
}

/// Returns `null` for every spelling of an absent field.
fn optional(field: Option<Value>) -> Value {
    field.filter(|it| it != "").unwrap_or_default()
}

/// Reads a switch from `auth` and from the query. Any other value belongs to the application.
fn read_switch(name: &str, auth: &Map<String, Value>, handshake: &Handshake) -> [Option<bool>; 2] {
    [
        auth.get(name)
            .and_then(|it| spelling::optional_switch(it).ok()?),
        handshake.query(name).and_then(spelling::parse_switch),
    ]
}

/// Reads `auth.subscriber`, and validates `auth.ack` and `auth.end` only if it is present. Other
/// applications may use those two fields for their own purposes.
fn read_subscriber(auth: &Map<String, Value>) -> Result<Option<Subscriber>, String> {
    let Name(name) = match auth.get("subscriber") {
        None | Some(Value::Null) => return Ok(None),
        Some(name) => {
            Name::deserialize(name).map_err(|_| "auth.subscriber is not a string or a number")?
        }
    };
    let bytes_max = limits::SUBSCRIBER_NAME_BYTES_MAX;
    if name.is_empty() || name.len() > bytes_max {
        return Err(format!("auth.subscriber must have 1 to {bytes_max} bytes"));
    }
    let end = auth.get("end").map_or(Ok(false), spelling::switch);
    let end = end.map_err(|_| "auth.end is not a boolean")?;
    let ack = auth.get("ack").and_then(Value::as_str);
    if !end && !matches!(ack, Some(MANUAL | RECEIVED)) {
        return Err(format!(
            "a durable subscriber must set auth.ack: \"{MANUAL}\" keeps each event until the \
             client emits `ack`, and \"{RECEIVED}\" only until the client has received it"
        ));
    }
    Ok(Some(Subscriber { name, end }))
}

fn read_offset(value: Value) -> (Option<resume::Offset>, Option<command::Position>) {
    match value
        .as_str()
        .and_then(|text| text.parse().ok())
        .map(to_command)
    {
        Some((offset, replayed)) => (Some(resume::Offset::Known(offset)), replayed),
        None if value.is_null() => (None, None),
        None => (Some(resume::Offset::Unreadable(true)), None),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(auth: &str, query: &[(&str, &str)]) -> ConnectPayload {
        let query = query
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        let remote = ([127, 0, 0, 1], 1).into();
        let handshake = Handshake::new(query.collect(), &http::HeaderMap::new(), remote);
        ConnectPayload::read(Some(Bytes::copy_from_slice(auth.as_bytes())), &handshake).unwrap()
    }

    fn previous(auth: &str) -> Option<PreviousSession> {
        read(auth, &[]).previous
    }

    #[test]
    fn a_subscriber_must_state_how_it_acknowledges_unless_it_ends() {
        for (fields, is_valid) in [
            (r#""ack":"manual""#, true),
            (r#""ack":"received""#, true),
            (r#""end":true"#, true),
            (r#""end":false"#, false),
            (r#""ack":null"#, false),
            (r#""ack":"""#, false),
            (r#""ack":"pong""#, false),
        ] {
            let auth = format!(r#"{{"subscriber":"s",{fields}}}"#);
            let payload = ConnectPayload::read(Some(auth.into()), &handshake());
            assert_eq!(payload.is_ok(), is_valid, "{fields}");
        }
    }

    #[test]
    fn an_empty_string_or_null_names_no_rooms() {
        let named = |value| read(&format!(r#"{{"roomcast:join":{value}}}"#), &[]).named_rooms;
        assert_eq!([r#""""#, "null"].map(named), [None, None]);
        assert_eq!(named(r#""lobby""#), Some(json!("lobby")));
    }

    #[test]
    fn a_resume_requires_a_pid_and_not_just_an_offset() {
        let pid = Pid([1; 16]);
        let text = pid.reveal();
        let known = resume::Offset::Known(command::Offset {
            epoch: 35,
            index: 36,
            op: 1,
        });
        let unreadable = resume::Offset::Unreadable(true);
        for (auth, expected) in [
            (format!(r#"{{"pid":"{text}"}}"#), Some((Some(pid), None))),
            (
                format!(r#"{{"pid":"{text}","offset":null}}"#),
                Some((Some(pid), None)),
            ),
            (
                format!(r#"{{"pid":"{text}","offset":"z.10.1"}}"#),
                Some((Some(pid), Some(known))),
            ),
            (
                format!(r#"{{"pid":"{text}","offset":"z.10"}}"#),
                Some((Some(pid), Some(unreadable))),
            ),
            (
                format!(r#"{{"pid":"{text}","offset":7}}"#),
                Some((Some(pid), Some(unreadable))),
            ),
            (r#"{"pid":"short"}"#.into(), Some((None, None))),
            (r#"{"pid":7}"#.into(), Some((None, None))),
            (r#"{"pid":null,"offset":"z.10.1"}"#.into(), None),
            (r#"{"offset":"z.10.1"}"#.into(), None),
            ("{}".into(), None),
        ] {
            let expected = expected.map(|(pid, offset)| PreviousSession {
                pid,
                offset,
                replayed: None,
            });
            assert_eq!(previous(&auth), expected, "{auth}");
        }
    }

    #[test]
    fn middlewares_see_the_auth_without_the_bearer_secret() {
        let payload = read(r#"{"pid":"p","offset":"o","token":"t","n":[1]}"#, &[]);
        assert_eq!(payload.auth, json!({ "token": "t", "n": [1] }));
        assert_eq!(
            ConnectPayload::read(None, &handshake()).unwrap().auth,
            json!({})
        );
        let cut = read(r#"{"pid":"p","name":"Ada \ud83c","n":1e999}"#, &[]);
        assert_eq!(cut.auth, json!({ "name": "Ada \u{fffd}", "n": null }));
        assert!(cut.previous.is_some());
    }

    fn handshake() -> Handshake {
        let remote = ([127, 0, 0, 1], 1).into();
        Handshake::new(Vec::new(), &http::HeaderMap::new(), remote)
    }

    #[test]
    fn recovery_depends_on_the_namespace_mode_and_the_client_preference() {
        const OPT_IN: bool = true;
        for (auth, query, always, opt_in) in [
            ("{}", &[][..], true, false),
            (r#"{"recovery":true}"#, &[], true, OPT_IN),
            (r#"{"recovery":false}"#, &[], false, false),
            (r#"{"recovery":"false"}"#, &[], false, false),
            ("{}", &[("recovery", "0")], false, false),
            ("{}", &[("recovery", "1")], true, OPT_IN),
            ("{}", &[("recovery", "yes")], true, false),
            (r#"{"recovery":true}"#, &[("recovery", "0")], false, false),
            (r#"{"recovery":false}"#, &[("recovery", "1")], false, false),
        ] {
            let preference = read(auth, query).preference;
            for uses_offsets in [false, true] {
                let granted = |recovery| preference.is_granted(recovery, uses_offsets);
                assert_eq!(granted(Recovery::Always), always, "{auth} {query:?}");
                assert_eq!(granted(Recovery::OptIn), opt_in, "{auth} {query:?}");
                let offered = opt_in || always && uses_offsets;
                assert_eq!(granted(Recovery::Offered), offered, "{auth} {query:?}");
                assert!(!granted(Recovery::Off));
            }
        }
    }

    #[test]
    fn a_pid_shows_whether_its_client_had_offsets() {
        let pid = Pid([1; 16]);
        for (prefix, had_offsets, session) in [
            ("", Some(true), Some(Some(pid))),
            ("~", Some(false), Some(Some(pid))),
            ("~~", Some(false), None),
            ("other", None, Some(None)),
        ] {
            let payload = read(&format!(r#"{{"pid":"{prefix}{}"}}"#, pid.reveal()), &[]);
            assert_eq!(payload.had_offsets, had_offsets, "{prefix}");
            assert_eq!(payload.previous.map(|of| of.pid), session, "{prefix}");
        }
    }
}
