//! The JSON response bodies, converted from the protobuf messages. Their doc comments appear in the
//! OpenAPI document.

use roomcast_proto::api;
use roomcast_proto::api::publish_batch_response::outcome::Outcome;
use serde::Serialize;

use super::text::{Raw, encoded, non_empty, optional, raw};
#[cfg(test)]
use crate::api::http::tests::schemas;
use crate::api::operations::RoomSizesPage;

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Published {
    ok: bool,
    /// The event's offset, or `None` if the event is not logged.
    #[cfg_attr(test, schemars(with = "Option<schemas::Offset>"))]
    offset: Option<String>,
    /// The key was used before. The offset is that of the first event.
    duplicate: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Outcomes {
    ok: bool,
    outcomes: Vec<OutcomeOf>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(untagged)]
enum OutcomeOf {
    Published(Published),
    Refused(Refused),
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Refused {
    #[cfg_attr(test, schemars(extend("const" = false)))]
    ok: bool,
    error: ErrorOf,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct ErrorOf {
    /// A machine-readable error code.
    code: String,
    /// A human-readable description.
    message: String,
    /// How long to wait before a retry. Present if the code is `overloaded`.
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_ms: Option<u32>,
    /// With the code `overloaded`, `memory_full` means that the namespace has no memory left, so
    /// that another node would reject the request too.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "String"))]
    reason: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Applied {
    ok: bool,
    #[cfg_attr(test, schemars(with = "schemas::Offset"))]
    offset: String,
    /// For a join with `after`: whether every event after that offset was still retained.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "bool"))]
    complete: Option<bool>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(in crate::api::http) struct Done {
    ok: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Revocations {
    ok: bool,
    revocations: Vec<Revocation>,
    next: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct Revocation {
    identity: Option<String>,
    /// The ID (`jti`) of the token.
    token: Option<String>,
    /// For an identity: the latest `iat` that is revoked, in Unix seconds.
    issued_through: Option<u64>,
    expires_in_s: u64,
    /// False if the Raft groups disagree, because a request is in progress or has failed.
    complete: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Answers {
    ok: bool,
    answers: Vec<Answer>,
    #[cfg_attr(test, schemars(with = "Vec<schemas::SocketId>"))]
    missing: Vec<String>,
    /// Those of `missing` that did acknowledge. The node had no memory for their acknowledgements.
    #[cfg_attr(test, schemars(with = "Vec<schemas::SocketId>"))]
    omitted: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct Answer {
    #[cfg_attr(test, schemars(with = "schemas::SocketId"))]
    socket: String,
    #[cfg_attr(test, schemars(with = "Vec<Raw>"))]
    args: Raw,
    attachments: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct ServerAnswers {
    ok: bool,
    answers: Vec<ServerAnswer>,
    missing: Vec<u64>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct ServerAnswer {
    node_id: u64,
    #[cfg_attr(test, schemars(with = "Vec<Raw>"))]
    args: Raw,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Sockets {
    ok: bool,
    sockets: Vec<Socket>,
    /// The `after` value for the next page, or null on the last page.
    next: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct Socket {
    #[cfg_attr(test, schemars(with = "schemas::SocketId"))]
    id: String,
    identity: Option<String>,
    /// Any JSON.
    data: Option<Raw>,
    rooms: Vec<String>,
    /// False while the socket is disconnected but its session is recoverable.
    connected: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Members {
    ok: bool,
    count: u64,
    members: Vec<Member>,
    next: Option<String>,
    #[cfg_attr(test, schemars(with = "schemas::Offset"))]
    offset: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct Member {
    #[cfg_attr(test, schemars(with = "schemas::SocketId"))]
    id: String,
    away: bool,
    /// When the member entered its current state, in Unix milliseconds by the leader's clock.
    since: u64,
    identity: Option<String>,
    /// Any JSON.
    data: Option<Raw>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Rooms {
    ok: bool,
    rooms: Vec<Room>,
    next: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct Room {
    name: String,
    /// The number of members, including disconnected but recoverable ones.
    count: u64,
    /// The number of retained events. Needs `events=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "u64"))]
    events: Option<u64>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct History {
    ok: bool,
    events: Vec<Logged>,
    /// False if and only if an event of this room after the start of the page is no longer
    /// retained.
    complete: bool,
    /// More events follow this page. With `before`, older events precede it.
    more: bool,
    /// The offset at which the next page or a live stream starts. With `before`, the next value of
    /// `before`.
    offset: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct StoredEvent {
    ok: bool,
    #[serde(flatten)]
    event: Logged,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct Logged {
    #[cfg_attr(test, schemars(with = "schemas::Offset"))]
    offset: String,
    event: String,
    #[cfg_attr(test, schemars(with = "Vec<Raw>"))]
    args: Raw,
    attachments: Vec<String>,
    /// The event's time in Unix milliseconds by the leader's clock. For display only.
    at: u64,
    /// All target rooms of the event.
    rooms: Vec<String>,
    /// The rooms whose members the event excludes.
    except: Vec<String>,
    #[cfg_attr(test, schemars(extend("enum" = ["client", "server"])))]
    origin: String,
    /// The client that published the event, as it was at that time. With the origin "server", it is
    /// the user on whose behalf the server has published.
    sender: Option<Sender>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub(super) struct Sender {
    id: String,
    identity: Option<String>,
    /// Any JSON.
    data: Option<Raw>,
}

impl From<api::Sender> for Sender {
    fn from(sender: api::Sender) -> Self {
        Self {
            id: sender.id,
            identity: sender.identity,
            data: optional(sender.data),
        }
    }
}

impl From<api::PublishResponse> for Published {
    fn from(published: api::PublishResponse) -> Self {
        Self {
            ok: true,
            offset: non_empty(published.offset),
            duplicate: published.duplicate,
        }
    }
}

impl From<api::PublishBatchResponse> for Outcomes {
    fn from(batch: api::PublishBatchResponse) -> Self {
        let outcomes = batch.outcomes.into_iter();
        let outcomes = outcomes.filter_map(|outcome| outcome.outcome);
        Self {
            ok: true,
            outcomes: outcomes.map(OutcomeOf::from).collect(),
        }
    }
}

impl From<Outcome> for OutcomeOf {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Published(published) => Self::Published(published.into()),
            Outcome::Error(api::Error {
                code,
                message,
                retry_after_ms,
                reason,
            }) => Self::Refused(Refused {
                ok: false,
                error: ErrorOf {
                    code,
                    message,
                    retry_after_ms,
                    reason,
                },
            }),
        }
    }
}

impl From<api::OperationResponse> for Applied {
    fn from(applied: api::OperationResponse) -> Self {
        Self {
            ok: true,
            offset: applied.offset,
            complete: applied.complete,
        }
    }
}

impl From<api::RevocationsResponse> for Revocations {
    fn from(page: api::RevocationsResponse) -> Self {
        let revocations = page.revocations.into_iter().map(|it| Revocation {
            identity: it.identity,
            token: it.token,
            issued_through: it.issued_through,
            expires_in_s: it.expires_in_s,
            complete: it.complete,
        });
        Self {
            ok: true,
            revocations: revocations.collect(),
            next: non_empty(page.next),
        }
    }
}

impl From<()> for Done {
    fn from((): ()) -> Self {
        Self { ok: true }
    }
}

impl From<api::EmitWithAckResponse> for Answers {
    fn from(answers: api::EmitWithAckResponse) -> Self {
        let given = answers.answers.into_iter().map(|ack| Answer {
            socket: ack.socket,
            args: raw(ack.args),
            attachments: encoded(&ack.attachments),
        });
        Self {
            ok: true,
            answers: given.collect(),
            missing: answers.missing,
            omitted: answers.omitted,
        }
    }
}

impl From<api::ServerSideEmitResponse> for ServerAnswers {
    fn from(answers: api::ServerSideEmitResponse) -> Self {
        let given = answers.answers.into_iter().map(|ack| ServerAnswer {
            node_id: ack.node_id,
            args: raw(ack.args),
        });
        Self {
            ok: true,
            answers: given.collect(),
            missing: answers.missing,
        }
    }
}

impl From<api::FetchSocketsResponse> for Sockets {
    fn from(page: api::FetchSocketsResponse) -> Self {
        let sockets = page.sockets.into_iter().map(|socket| Socket {
            id: socket.id,
            identity: socket.identity,
            data: optional(socket.data),
            rooms: socket.rooms,
            connected: socket.connected,
        });
        Self {
            ok: true,
            sockets: sockets.collect(),
            next: non_empty(page.next),
        }
    }
}

impl From<api::MembersResponse> for Members {
    fn from(page: api::MembersResponse) -> Self {
        let members = page.members.into_iter().map(|member| Member {
            id: member.id,
            away: member.away,
            since: member.since,
            identity: member.identity,
            data: optional(member.data),
        });
        Self {
            ok: true,
            count: page.count,
            members: members.collect(),
            next: non_empty(page.next),
            offset: page.offset,
        }
    }
}

impl From<api::RoomsResponse> for Rooms {
    fn from(page: api::RoomsResponse) -> Self {
        let rooms = page.rooms.into_iter().map(|room| Room {
            name: room.name,
            count: room.count,
            events: None,
        });
        Self {
            ok: true,
            rooms: rooms.collect(),
            next: non_empty(page.next),
        }
    }
}

impl From<RoomSizesPage> for Rooms {
    fn from(page: RoomSizesPage) -> Self {
        let rooms = page.rooms.into_iter().map(|(name, members, events)| Room {
            name: name.to_string(),
            count: members as u64,
            events: Some(events as u64),
        });
        Self {
            ok: true,
            rooms: rooms.collect(),
            next: non_empty(page.next),
        }
    }
}

impl From<api::history_response::Logged> for Logged {
    fn from(logged: api::history_response::Logged) -> Self {
        let event = logged.event.unwrap_or_default();
        Self {
            offset: logged.offset,
            event: event.name,
            args: raw(event.args),
            attachments: encoded(&event.attachments),
            at: logged.at,
            rooms: logged.rooms,
            except: logged.except,
            origin: logged.origin,
            sender: logged.sender.map(Sender::from),
        }
    }
}

impl From<api::history_response::Logged> for StoredEvent {
    fn from(logged: api::history_response::Logged) -> Self {
        Self {
            ok: true,
            event: logged.into(),
        }
    }
}

impl From<api::HistoryResponse> for History {
    fn from(page: api::HistoryResponse) -> Self {
        Self {
            ok: true,
            events: page.events.into_iter().map(Logged::from).collect(),
            complete: page.complete,
            more: page.more,
            offset: page.offset,
        }
    }
}
