//! The JSON request bodies, and their conversion to the protobuf messages.

use roomcast_proto::api;
use roomcast_proto::api::revoke_request::Whose;
use serde::Deserialize;

use super::text::{Raw, decoded, into_text};
use crate::config::parse;
use crate::socketio::Refusal;
use crate::spelling::{self, Name, Names};

/// The JSON names of the delivery classes.
#[derive(Deserialize, Default)]
#[serde(rename_all = "snake_case")]
enum Class {
    #[default]
    Logged = api::Class::Logged as isize,
    Volatile = api::Class::Volatile as isize,
    Transient = api::Class::Transient as isize,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Publish {
    #[serde(default, deserialize_with = "spelling::optional")]
    namespace: String,
    #[serde(default)]
    rooms: Names,
    #[serde(default, deserialize_with = "spelling::optional")]
    except: Names,
    event: Name,
    args: Option<Raw>,
    #[serde(default, deserialize_with = "spelling::optional")]
    attachments: Vec<String>,
    #[serde(default, deserialize_with = "spelling::name")]
    key: Option<String>,
    #[serde(default, deserialize_with = "spelling::optional")]
    class: Class,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PublishBatch {
    pub(super) publishes: Vec<Publish>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EmitWithAck {
    #[serde(default, deserialize_with = "spelling::optional")]
    namespace: String,
    #[serde(default)]
    rooms: Names,
    #[serde(default, deserialize_with = "spelling::optional")]
    except: Names,
    event: Name,
    args: Option<Raw>,
    #[serde(default, deserialize_with = "spelling::optional")]
    attachments: Vec<String>,
    #[serde(default, deserialize_with = "spelling::count")]
    timeout_ms: Option<u32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ServerSideEmit {
    #[serde(default, deserialize_with = "spelling::optional")]
    namespace: String,
    event: Name,
    args: Option<Raw>,
    #[serde(default, deserialize_with = "spelling::switch")]
    with_ack: bool,
    #[serde(default, deserialize_with = "spelling::count")]
    timeout_ms: Option<u32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SocketsJoin {
    #[serde(default, deserialize_with = "spelling::optional")]
    namespace: String,
    #[serde(default)]
    rooms: Names,
    #[serde(default, deserialize_with = "spelling::optional")]
    except: Names,
    join: Names,
    after: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SocketsLeave {
    #[serde(default, deserialize_with = "spelling::optional")]
    namespace: String,
    #[serde(default)]
    rooms: Names,
    #[serde(default, deserialize_with = "spelling::optional")]
    except: Names,
    leave: Names,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DisconnectSockets {
    #[serde(default, deserialize_with = "spelling::optional")]
    namespace: String,
    #[serde(default)]
    rooms: Names,
    #[serde(default, deserialize_with = "spelling::optional")]
    except: Names,
    #[serde(default, deserialize_with = "spelling::switch")]
    close: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SetData {
    #[serde(default, deserialize_with = "spelling::optional")]
    namespace: String,
    socket: String,
    data: Option<Raw>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Revoke {
    #[serde(default, deserialize_with = "spelling::name")]
    identity: Option<String>,
    #[serde(default, deserialize_with = "spelling::name")]
    token: Option<String>,
    /// A duration in the configuration syntax, such as `24h`.
    #[serde(rename = "for", default, deserialize_with = "spelling::optional")]
    kept: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LiftRevocation {
    #[serde(default, deserialize_with = "spelling::name")]
    identity: Option<String>,
    #[serde(default, deserialize_with = "spelling::name")]
    token: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeleteEvent {
    #[serde(default, deserialize_with = "spelling::optional")]
    namespace: String,
    offset: String,
}

fn whose<T>(identity: Option<T>, token: Option<T>) -> Result<T, Refusal> {
    let whose = identity.xor(token);
    whose.ok_or_else(|| Refusal::invalid("exactly one of identity and token is required"))
}

fn event(
    Name(name): Name,
    args: Option<Raw>,
    attachments: &[String],
) -> Result<Option<api::Event>, Refusal> {
    Ok(Some(api::Event {
        name,
        args: into_text(args),
        attachments: decoded(attachments)?,
    }))
}

fn target(Names(rooms): Names, Names(except): Names) -> Option<api::Target> {
    Some(api::Target { rooms, except })
}

impl TryFrom<Publish> for api::PublishRequest {
    type Error = Refusal;

    fn try_from(publish: Publish) -> Result<Self, Refusal> {
        Ok(Self {
            namespace: publish.namespace,
            target: target(publish.rooms, publish.except),
            event: event(publish.event, publish.args, &publish.attachments)?,
            class: publish.class as i32,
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
            timeout_ms: emit.timeout_ms.unwrap_or(0),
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
            timeout_ms: emit.timeout_ms.unwrap_or(0),
        })
    }
}

impl From<SocketsJoin> for api::SocketsJoinRequest {
    fn from(join: SocketsJoin) -> Self {
        Self {
            namespace: join.namespace,
            target: target(join.rooms, join.except),
            rooms: join.join.0,
            after: join.after,
        }
    }
}

impl From<SocketsLeave> for api::SocketsLeaveRequest {
    fn from(leave: SocketsLeave) -> Self {
        Self {
            namespace: leave.namespace,
            target: target(leave.rooms, leave.except),
            rooms: leave.leave.0,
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
