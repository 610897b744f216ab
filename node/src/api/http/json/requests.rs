//! The JSON request bodies, and their conversion to the protobuf messages.

use roomcast_proto::api;
use roomcast_proto::api::revoke_request::Whose;
use serde::Deserialize;

use super::text::{Raw, decoded, into_text};
use crate::config::parse;
use crate::socketio::Refusal;

/// The JSON names of the delivery classes.
#[derive(Deserialize)]
#[serde(remote = "api::Class", rename_all = "snake_case")]
enum Class {
    Logged,
    Volatile,
    Transient,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Publish {
    #[serde(default)]
    namespace: String,
    #[serde(default)]
    rooms: Vec<String>,
    #[serde(default)]
    except: Vec<String>,
    event: String,
    args: Option<Raw>,
    #[serde(default)]
    attachments: Vec<String>,
    key: Option<String>,
    #[serde(default, with = "Class")]
    class: api::Class,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PublishBatch {
    pub(super) publishes: Vec<Publish>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EmitWithAck {
    #[serde(default)]
    namespace: String,
    #[serde(default)]
    rooms: Vec<String>,
    #[serde(default)]
    except: Vec<String>,
    event: String,
    args: Option<Raw>,
    #[serde(default)]
    attachments: Vec<String>,
    #[serde(default)]
    timeout_ms: u32,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ServerSideEmit {
    #[serde(default)]
    namespace: String,
    event: String,
    args: Option<Raw>,
    #[serde(default)]
    with_ack: bool,
    #[serde(default)]
    timeout_ms: u32,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SocketsJoin {
    #[serde(default)]
    namespace: String,
    #[serde(default)]
    rooms: Vec<String>,
    #[serde(default)]
    except: Vec<String>,
    join: Vec<String>,
    after: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SocketsLeave {
    #[serde(default)]
    namespace: String,
    #[serde(default)]
    rooms: Vec<String>,
    #[serde(default)]
    except: Vec<String>,
    leave: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DisconnectSockets {
    #[serde(default)]
    namespace: String,
    #[serde(default)]
    rooms: Vec<String>,
    #[serde(default)]
    except: Vec<String>,
    #[serde(default)]
    close: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SetData {
    #[serde(default)]
    namespace: String,
    socket: String,
    data: Option<Raw>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Revoke {
    identity: Option<String>,
    token: Option<String>,
    /// A duration in the configuration syntax, such as `24h`.
    #[serde(rename = "for")]
    kept: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LiftRevocation {
    identity: Option<String>,
    token: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeleteEvent {
    #[serde(default)]
    namespace: String,
    offset: String,
}

fn whose<T>(identity: Option<T>, token: Option<T>) -> Result<T, Refusal> {
    let whose = identity.xor(token);
    whose.ok_or_else(|| Refusal::invalid("exactly one of identity and token is required"))
}

fn event(
    name: String,
    args: Option<Raw>,
    attachments: &[String],
) -> Result<Option<api::Event>, Refusal> {
    Ok(Some(api::Event {
        name,
        args: into_text(args),
        attachments: decoded(attachments)?,
    }))
}

fn target(rooms: Vec<String>, except: Vec<String>) -> Option<api::Target> {
    Some(api::Target { rooms, except })
}

impl TryFrom<Publish> for api::PublishRequest {
    type Error = Refusal;

    fn try_from(publish: Publish) -> Result<Self, Refusal> {
        Ok(Self {
            namespace: publish.namespace,
            target: target(publish.rooms, publish.except),
            event: event(publish.event, publish.args, &publish.attachments)?,
            class: publish.class.into(),
            key: publish.key,
        })
    }
}

impl TryFrom<EmitWithAck> for api::EmitWithAckRequest {
    type Error = Refusal;

    fn try_from(emit: EmitWithAck) -> Result<Self, Refusal> {
        Ok(Self {
            namespace: emit.namespace,
            target: target(emit.rooms, emit.except),
            event: event(emit.event, emit.args, &emit.attachments)?,
            timeout_ms: emit.timeout_ms,
        })
    }
}

impl TryFrom<ServerSideEmit> for api::ServerSideEmitRequest {
    type Error = Refusal;

    fn try_from(emit: ServerSideEmit) -> Result<Self, Refusal> {
        Ok(Self {
            namespace: emit.namespace,
            event: event(emit.event, emit.args, &[])?,
            with_ack: emit.with_ack,
            timeout_ms: emit.timeout_ms,
        })
    }
}

impl From<SocketsJoin> for api::SocketsJoinRequest {
    fn from(join: SocketsJoin) -> Self {
        Self {
            namespace: join.namespace,
            target: target(join.rooms, join.except),
            rooms: join.join,
            after: join.after,
        }
    }
}

impl From<SocketsLeave> for api::SocketsLeaveRequest {
    fn from(leave: SocketsLeave) -> Self {
        Self {
            namespace: leave.namespace,
            target: target(leave.rooms, leave.except),
            rooms: leave.leave,
        }
    }
}

impl From<DisconnectSockets> for api::DisconnectSocketsRequest {
    fn from(disconnect: DisconnectSockets) -> Self {
        Self {
            namespace: disconnect.namespace,
            target: target(disconnect.rooms, disconnect.except),
            close: disconnect.close,
        }
    }
}

impl TryFrom<Revoke> for api::RevokeRequest {
    type Error = Refusal;

    fn try_from(revoke: Revoke) -> Result<Self, Refusal> {
        let whose = whose(
            revoke.identity.map(Whose::Identity),
            revoke.token.map(Whose::Token),
        )?;
        let for_s = match revoke.kept.as_deref().map(parse::duration) {
            None => 0,
            Some(Some(time)) if time.as_secs() > 0 => time.as_secs(),
            Some(_) => {
                return Err(Refusal::invalid(
                    "for is not a valid duration; expected: 90m, 24h, 30d or similar",
                ));
            }
        };
        Ok(Self {
            whose: Some(whose),
            for_s,
        })
    }
}

impl TryFrom<LiftRevocation> for api::LiftRevocationRequest {
    type Error = Refusal;

    fn try_from(lift: LiftRevocation) -> Result<Self, Refusal> {
        use api::lift_revocation_request::Whose::{Identity, Token};
        let whose = whose(lift.identity.map(Identity), lift.token.map(Token))?;
        Ok(Self { whose: Some(whose) })
    }
}

impl From<DeleteEvent> for api::DeleteEventRequest {
    fn from(DeleteEvent { namespace, offset }: DeleteEvent) -> Self {
        Self { namespace, offset }
    }
}

impl From<SetData> for api::SetDataRequest {
    fn from(set: SetData) -> Self {
        Self {
            namespace: set.namespace,
            socket: set.socket,
            data: into_text(set.data),
        }
    }
}
