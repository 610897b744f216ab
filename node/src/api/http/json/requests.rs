//! The JSON request bodies, and their conversion to the protobuf messages. Their doc comments
//! appear in the OpenAPI document.

use roomcast_proto::api;
use roomcast_proto::api::revoke_request::Whose;
use serde::Deserialize;

use super::text::{Raw, decoded, into_text};
#[cfg(test)]
use crate::api::http::tests::schemas;
use crate::config::parse;
use crate::socketio::Refusal;
use crate::spelling::{self, Name, Names};

/// The delivery class.
#[derive(Deserialize, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
enum Class {
    #[default]
    Logged = api::Class::Logged as isize,
    Volatile = api::Class::Volatile as isize,
    Transient = api::Class::Transient as isize,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Publish {
    #[serde(default, deserialize_with = "spelling::given_namespace")]
    #[cfg_attr(test, schemars(with = "schemas::Namespace"))]
    namespace: String,
    #[serde(default, deserialize_with = "spelling::optional")]
    #[cfg_attr(test, schemars(with = "schemas::Target"))]
    rooms: Names,
    /// Selects every socket of the namespace. Either this or `rooms` is required.
    #[serde(default, deserialize_with = "spelling::switch")]
    all: bool,
    #[serde(default, deserialize_with = "spelling::optional")]
    #[cfg_attr(test, schemars(with = "schemas::Except"))]
    except: Names,
    #[cfg_attr(test, schemars(with = "schemas::EventName"))]
    event: Name,
    #[cfg_attr(test, schemars(default, with = "schemas::Args"))]
    args: Option<Raw>,
    #[serde(default, deserialize_with = "spelling::optional")]
    #[cfg_attr(test, schemars(with = "schemas::Attachments"))]
    attachments: Vec<String>,
    #[serde(default, deserialize_with = "spelling::name")]
    #[cfg_attr(test, schemars(with = "schemas::Key"))]
    key: Option<String>,
    /// logged: delivered in log order, and replayed to clients that recover their session.
    /// volatile: dropped if it cannot be written immediately. transient: not logged, and delivered
    /// in the order of this node's emits.
    #[serde(default, deserialize_with = "spelling::optional")]
    class: Class,
    /// Publishes on behalf of this user. Readers get the sender with the origin "server" and an
    /// empty socket ID.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "OnBehalfOf"))]
    sender: Option<OnBehalfOf>,
    /// For a retry with a key: the milliseconds since the first attempt whose outcome is unknown.
    /// If the cluster may have forgotten the key since then, the retry fails with `key_expired`.
    #[serde(default, deserialize_with = "spelling::count")]
    #[cfg_attr(test, schemars(with = "u32"))]
    age_ms: Option<u32>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct OnBehalfOf {
    #[cfg_attr(test, schemars(with = "String"))]
    identity: Name,
    /// Any JSON of at most 4,096 bytes, like the `data` claim of the user's token.
    data: Option<Raw>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct PublishBatch {
    #[cfg_attr(test, schemars(length(max = roomcast_types::limits::PUBLISH_BATCH_MAX)))]
    pub(super) publishes: Vec<Publish>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct EmitWithAck {
    #[serde(default, deserialize_with = "spelling::given_namespace")]
    #[cfg_attr(test, schemars(with = "schemas::Namespace"))]
    namespace: String,
    #[serde(default, deserialize_with = "spelling::optional")]
    #[cfg_attr(test, schemars(with = "schemas::Target"))]
    rooms: Names,
    /// Selects every socket of the namespace. Either this or `rooms` is required.
    #[serde(default, deserialize_with = "spelling::switch")]
    all: bool,
    #[serde(default, deserialize_with = "spelling::optional")]
    #[cfg_attr(test, schemars(with = "schemas::Except"))]
    except: Names,
    #[cfg_attr(test, schemars(with = "schemas::EventName"))]
    event: Name,
    #[cfg_attr(test, schemars(default, with = "schemas::Args"))]
    args: Option<Raw>,
    #[serde(default, deserialize_with = "spelling::optional")]
    #[cfg_attr(test, schemars(with = "schemas::Attachments"))]
    attachments: Vec<String>,
    #[serde(default, deserialize_with = "spelling::count")]
    #[cfg_attr(test, schemars(with = "schemas::Timeout"))]
    timeout_ms: Option<u32>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ServerSideEmit {
    #[serde(default, deserialize_with = "spelling::given_namespace")]
    #[cfg_attr(test, schemars(with = "schemas::Namespace"))]
    namespace: String,
    #[cfg_attr(test, schemars(with = "schemas::EventName"))]
    event: Name,
    #[cfg_attr(test, schemars(default, with = "schemas::Args"))]
    args: Option<Raw>,
    /// Wait for the acknowledgements of the other nodes.
    #[serde(default, deserialize_with = "spelling::switch")]
    with_ack: bool,
    #[serde(default, deserialize_with = "spelling::count")]
    #[cfg_attr(test, schemars(with = "schemas::Timeout"))]
    timeout_ms: Option<u32>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct SocketsJoin {
    #[serde(default, deserialize_with = "spelling::given_namespace")]
    #[cfg_attr(test, schemars(with = "schemas::Namespace"))]
    namespace: String,
    #[serde(default, deserialize_with = "spelling::optional")]
    #[cfg_attr(test, schemars(with = "schemas::Target"))]
    rooms: Names,
    /// Selects every socket of the namespace. Either this or `rooms` is required.
    #[serde(default, deserialize_with = "spelling::switch")]
    all: bool,
    #[serde(default, deserialize_with = "spelling::optional")]
    #[cfg_attr(test, schemars(with = "schemas::Except"))]
    except: Names,
    #[cfg_attr(test, schemars(with = "schemas::SomeRooms"))]
    join: Names,
    /// The sockets first receive the retained events of the joined rooms after this offset. An
    /// empty text replays nothing, and counts as incomplete.
    #[cfg_attr(test, schemars(with = "Option<schemas::After>"))]
    after: Option<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct SocketsLeave {
    #[serde(default, deserialize_with = "spelling::given_namespace")]
    #[cfg_attr(test, schemars(with = "schemas::Namespace"))]
    namespace: String,
    #[serde(default, deserialize_with = "spelling::optional")]
    #[cfg_attr(test, schemars(with = "schemas::Target"))]
    rooms: Names,
    /// Selects every socket of the namespace. Either this or `rooms` is required.
    #[serde(default, deserialize_with = "spelling::switch")]
    all: bool,
    #[serde(default, deserialize_with = "spelling::optional")]
    #[cfg_attr(test, schemars(with = "schemas::Except"))]
    except: Names,
    #[cfg_attr(test, schemars(with = "schemas::SomeRooms"))]
    leave: Names,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct DisconnectSockets {
    #[serde(default, deserialize_with = "spelling::given_namespace")]
    #[cfg_attr(test, schemars(with = "schemas::Namespace"))]
    namespace: String,
    #[serde(default, deserialize_with = "spelling::optional")]
    #[cfg_attr(test, schemars(with = "schemas::Target"))]
    rooms: Names,
    /// Selects every socket of the namespace. Either this or `rooms` is required.
    #[serde(default, deserialize_with = "spelling::switch")]
    all: bool,
    #[serde(default, deserialize_with = "spelling::optional")]
    #[cfg_attr(test, schemars(with = "schemas::Except"))]
    except: Names,
    /// Also close the underlying connections.
    #[serde(default, deserialize_with = "spelling::switch")]
    close: bool,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct SetData {
    #[serde(default, deserialize_with = "spelling::given_namespace")]
    #[cfg_attr(test, schemars(with = "schemas::Namespace"))]
    namespace: String,
    #[cfg_attr(test, schemars(with = "schemas::SocketId"))]
    socket: String,
    /// Any JSON of at most 4,096 bytes. Absent or null clears the data.
    data: Option<Raw>,
}

/// Exactly one of identity and token is required.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Revoke {
    /// Revoke all tokens of this identity that were issued up to and including the current second.
    /// All its sessions end, and their tokens are revoked too.
    #[serde(default, deserialize_with = "spelling::name")]
    identity: Option<String>,
    /// Revoke the token with this ID (`jti`). A whole JWT stands for its `jti`.
    #[serde(default, deserialize_with = "spelling::name")]
    token: Option<String>,
    /// The minimum time for which the revocation lasts. It always lasts as long as a token can
    /// (`jwt_lifetime_max`). Maximum: 366d.
    #[serde(rename = "for", default, deserialize_with = "spelling::optional")]
    #[cfg_attr(test, schemars(example = &"24h"))]
    kept: Option<String>,
    /// For an identity: revoke only its tokens up to and including this `iat`, in Unix seconds, and
    /// end only their sessions. It copies an entry of `revocations`.
    #[serde(default)]
    issued_through: Option<u64>,
}

/// Exactly one of identity and token is required.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct LiftRevocation {
    #[serde(default, deserialize_with = "spelling::name")]
    identity: Option<String>,
    /// The ID (`jti`) of the token, or the whole JWT.
    #[serde(default, deserialize_with = "spelling::name")]
    token: Option<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct DeleteEvent {
    #[serde(default, deserialize_with = "spelling::given_namespace")]
    #[cfg_attr(test, schemars(with = "schemas::Namespace"))]
    namespace: String,
    #[cfg_attr(test, schemars(with = "schemas::RequestOffset"))]
    offset: String,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct RenewTokens {
    #[serde(default, deserialize_with = "spelling::given_namespace")]
    #[cfg_attr(test, schemars(with = "schemas::Namespace"))]
    namespace: String,
    /// The user whose clients are asked.
    #[cfg_attr(test, schemars(with = "String"))]
    identity: Name,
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

fn target(all: bool, Names(rooms): Names, Names(except): Names) -> Option<api::Target> {
    Some(api::Target { rooms, except, all })
}

impl TryFrom<Publish> for api::PublishRequest {
    type Error = Refusal;

    fn try_from(publish: Publish) -> Result<Self, Refusal> {
        Ok(Self {
            namespace: publish.namespace,
            target: target(publish.all, publish.rooms, publish.except),
            event: event(publish.event, publish.args, &publish.attachments)?,
            class: publish.class as i32,
            key: publish.key,
            age_ms: publish.age_ms.unwrap_or(0),
            sender: publish.sender.map(|user| api::Sender {
                id: String::new(),
                identity: Some(user.identity.0),
                data: into_text(user.data),
            }),
        })
    }
}

impl TryFrom<EmitWithAck> for api::EmitWithAckRequest {
    type Error = Refusal;

    fn try_from(emit: EmitWithAck) -> Result<Self, Refusal> {
        Ok(Self {
            namespace: emit.namespace,
            target: target(emit.all, emit.rooms, emit.except),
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

impl From<RenewTokens> for api::RenewTokensRequest {
    fn from(renew: RenewTokens) -> Self {
        Self {
            namespace: renew.namespace,
            identity: renew.identity.0,
        }
    }
}

impl From<SocketsJoin> for api::SocketsJoinRequest {
    fn from(join: SocketsJoin) -> Self {
        Self {
            namespace: join.namespace,
            target: target(join.all, join.rooms, join.except),
            rooms: join.join.0,
            after: join.after,
        }
    }
}

impl From<SocketsLeave> for api::SocketsLeaveRequest {
    fn from(leave: SocketsLeave) -> Self {
        Self {
            namespace: leave.namespace,
            target: target(leave.all, leave.rooms, leave.except),
            rooms: leave.leave.0,
        }
    }
}

impl From<DisconnectSockets> for api::DisconnectSocketsRequest {
    fn from(disconnect: DisconnectSockets) -> Self {
        Self {
            namespace: disconnect.namespace,
            target: target(disconnect.all, disconnect.rooms, disconnect.except),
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
            issued_through: revoke.issued_through,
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
    fn from(delete: DeleteEvent) -> Self {
        Self {
            namespace: delete.namespace,
            offset: delete.offset,
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_all_selects_the_whole_namespace() {
        let read = |body: &str| {
            let request = serde_json::from_str::<DisconnectSockets>(body).unwrap();
            crate::api::messages::target(api::DisconnectSocketsRequest::from(request).target)
        };
        for body in [
            "{}",
            r#"{"rooms":[]}"#,
            r#"{"rooms":null}"#,
            r#"{"except":"a"}"#,
            r#"{"all":false}"#,
            r#"{"all":true,"rooms":"a"}"#,
        ] {
            assert!(read(body).is_err(), "{body}");
        }
        let everyone = crate::Target::everyone();
        for body in [r#"{"all":true}"#, r#"{"all":true,"rooms":null}"#] {
            assert_eq!(read(body).unwrap(), everyone);
        }
        assert_eq!(read(r#"{"rooms":"a"}"#).unwrap(), crate::Target::to("a"));
    }

    #[test]
    fn a_namespace_may_be_absent_but_not_null_or_empty() {
        let read = |body: &str| serde_json::from_str::<DisconnectSockets>(body);
        assert!(read("{}").is_ok() && read(r#"{"namespace":"/"}"#).is_ok());
        assert!(read(r#"{"namespace":null}"#).is_err() && read(r#"{"namespace":""}"#).is_err());
    }
}
