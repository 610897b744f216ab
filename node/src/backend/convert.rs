//! Converts between the server's types and the messages of the backend stream.

use roomcast_cluster::CollectedAcks;
use roomcast_engine::{Handshake, header_text};
use roomcast_proto::api::{self, EmitWithAckResponse, PublishResponse, handshake::Pair, result};
use roomcast_proto::socketio::{args, tree};
use roomcast_types::limits;
use serde_json::Value;

use crate::api::messages;
use crate::auth::jwt::Claims;
use crate::socketio::{Admission, Completed, Recovery, Refusal, Rejection, Socket};

const FORWARDED_PROTO: &str = "x-forwarded-proto";

/// Converts a client's Engine.IO handshake. A node that terminates TLS reports that as a proxy
/// does, unless an earlier proxy has already reported the client's scheme.
pub(super) fn handshake(handshake: &Handshake, terminates_tls: bool) -> api::Handshake {
    let query = handshake.query.iter().map(|(name, value)| Pair {
        name: name.clone(),
        value: value.clone(),
    });
    let headers = handshake.headers.iter().map(|(name, value)| Pair {
        name: name.as_str().to_owned(),
        value: header_text(value).into_owned(),
    });
    let adds_scheme = terminates_tls && !handshake.headers.contains_key(FORWARDED_PROTO);
    let scheme = adds_scheme.then(|| Pair {
        name: FORWARDED_PROTO.to_owned(),
        value: "https".to_owned(),
    });
    api::Handshake {
        query: query.collect(),
        headers: headers.chain(scheme).collect(),
        remote: handshake.remote.to_string(),
    }
}

/// Describes a local socket from this node's replica.
pub(super) fn remote_socket(socket: &Socket) -> api::RemoteSocket {
    let data = socket.raw_data();
    api::RemoteSocket {
        id: socket.id().to_owned(),
        identity: socket.identity().map(str::to_owned),
        data: data.map_or_else(String::new, |data| data.get().to_owned()),
        rooms: socket.rooms(),
        connected: !socket.local.is_stopped(),
    }
}

/// Returns a client's `auth` as JSON, or an empty string if it sent none.
pub(super) fn auth(auth: &Value) -> String {
    match auth {
        Value::Null => String::new(),
        auth => auth.to_string(),
    }
}

/// Returns a token's claims as JSON.
pub(super) fn claims(claims: &Claims) -> String {
    Value::Object(claims.all().clone()).to_string()
}

/// Converts a backend's decision about a connect. Returns `None` if the decision is missing, if
/// its data or room prefix is too long, or if its data is not valid JSON.
pub(super) fn decision(admission: api::Admission) -> Option<Result<Admission, Rejection>> {
    use api::admission::{Decision, Recovery as Requested};
    match admission.decision? {
        Decision::Accept(accept) => {
            let recovery = match accept.recovery() {
                Requested::Offered => Recovery::Offered,
                Requested::OptIn => Recovery::OptIn,
                Requested::Off => Recovery::Off,
                Requested::Always => Recovery::Always,
            };
            if accept.data.len() > limits::MEMBER_DATA_BYTES_MAX
                || accept.room_prefix.len() > limits::NAME_BYTES_MAX
            {
                return None;
            }
            Some(Ok(Admission {
                identity: accept.identity.filter(|identity| !identity.is_empty()),
                data: json(&accept.data)?,
                recovery,
            }))
        }
        Decision::Reject(reject) => Some(Err(Rejection {
            message: reject.message,
            data: json(&reject.data)?,
        })),
        // The caller retries with another backend instead.
        Decision::Unread(_) => None,
    }
}

/// Parses optional JSON. Returns `Some(None)` for an empty string and `None` for invalid JSON.
fn json(text: &str) -> Option<Option<Value>> {
    match text {
        "" => Some(None),
        text => tree::read(text.as_bytes()).ok().map(Some),
    }
}

/// Validates an event whose name may be a JSON number.
pub(super) fn payload(
    event: Option<api::Event>,
    is_numeric: bool,
) -> Result<messages::EventArguments, Refusal> {
    let number = event
        .as_ref()
        .filter(|_| is_numeric)
        .map(|event| event.name.clone());
    let mut payload = messages::payload(event)?;
    if let Some(number) = number {
        let invalid = || Refusal::invalid("the event's name is not a number");
        number
            .parse::<serde_json::Number>()
            .map_err(|_| invalid())?;
        let parts = args::split(&payload.json);
        let mut parts = parts.map_err(|error| Refusal::invalid(error.to_string()))?;
        parts[0] = number.into();
        payload.json = args::join(&parts);
    }
    Ok(payload)
}

/// Converts the result of a logged operation.
pub(super) fn published(result: Result<Completed, Refusal>) -> result::Outcome {
    match result {
        Ok(done) => result::Outcome::Done(PublishResponse {
            offset: done.offset.to_string(),
            duplicate: done.is_duplicate,
            complete: done.joined.map(|joined| joined.complete),
        }),
        Err(refusal) => result::Outcome::Error(messages::error_of(&refusal)),
    }
}

/// Converts the result of an emit with acknowledgement.
pub(super) fn answered(answers: Result<CollectedAcks, Refusal>) -> result::Outcome {
    match answers {
        Ok(answers) => {
            let answers: EmitWithAckResponse = messages::answers(answers);
            result::Outcome::Answers(answers)
        }
        Err(refusal) => result::Outcome::Error(messages::error_of(&refusal)),
    }
}
