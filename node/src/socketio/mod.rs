//! Socket.IO protocol 5 on top of Engine.IO, and the API that applications are written against.
//!
//! What an application implements:
//! - `handler`: the callbacks that serve a namespace.
//! - `namespace`: builds a handler from typed functions and middlewares.
//! - `arguments`: converts event arguments between Rust types and JSON.
//!
//! What a handler is given:
//! - `socket`: one connected socket.
//! - `io`: a namespace across the whole cluster.
//! - `emit`: sends and deletes events.
//! - `rooms`: reads members, history and event streams.
//! - `revocation`: makes, lists and lifts revocations across the cluster.
//! - `fences`: closes, opens and purges namespaces, and moves them between cells.
//! - `operation`: a write to the replicated log, and its errors.
//! - `refusal`: the error for a rejected event.
//!
//! How packets reach a handler:
//! - `connect`: authenticates, admits and attaches a socket.
//! - `connection`: routes a connection's packets to its sockets.

mod arguments;
mod connect;
pub(crate) mod connection;
mod emit;
mod fences;
mod handler;
mod io;
mod namespace;
mod operation;
mod refusal;
mod revocation;
pub(crate) mod rooms;
mod socket;

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub use arguments::{Answer, Answers, ArgumentError, Binary};
pub(crate) use connect::checks::TokenPolicy;
pub(crate) use connection::client::INVALID_NAMESPACE;
pub(crate) use connection::client::{Clients, Door};
pub(crate) use connection::open_work::{OpenWork, WorkGuard};
pub(crate) use connection::slot::HandlerInput;
pub(crate) use emit::broadcast::EventClass;
pub use emit::broadcast::{Broadcast, Unlogged};
pub use emit::target::{Audience, Rooms, Target};
pub(crate) use handler::callbacks::{Callbacks, ConnectAttempt, SharedCallbacks, callbacks};
pub(crate) use handler::gate::Gate;
pub(crate) use handler::named_rooms::{GrantedRooms, NamedRooms, RoomGranter};
pub use handler::namespaces::Namespaces;
pub(crate) use handler::namespaces::Resolver;
pub use handler::{
    Admission, ConnectRequest, Decision, Event, ExpiredSession, Handler, Known, Recovery,
    Rejection, RoomSet, SharedHandler, Unadmitted,
};
pub(crate) use handler::{ChannelOptions, ServedBy};
pub use io::Io;
pub use namespace::{
    Call, Connect, ConnectHandler, ConnectNext, DisconnectHandler, EventHandler, EventNext,
    ExpireHandler, FromEvent, FromFn, FromFnLayer, IntoOutcome, Namespace, NamespaceError, Next,
    Outcome, Reply, Routes, ServerHandler, from_fn,
};
pub(crate) use operation::{AckTiming, Completed, OperationResult};
pub use operation::{Operation, OperationError};
pub use refusal::{Code, Refusal};
pub(crate) use refusal::{error_ack, error_json, error_reason, retry_after_ms};
pub use revocation::ActiveRevocation;
pub use roomcast_cluster::{Joined, ServerAnswers};
pub use rooms::follow::{Follow, FollowOptions, Followed, What};
pub(crate) use rooms::history::{HistoryEntries, HistoryQuery};
pub use rooms::history::{HistoryFrom, HistoryPage};
pub(crate) use rooms::join_replay::replay_request;
pub use rooms::logged_event::LoggedEvent;
pub use rooms::query::RemoteSocket;
pub(crate) use socket::WeakSocket;
pub use socket::ack::Ack;
pub(crate) use socket::ack::SharedArguments;
pub(crate) use socket::event_context::has_numeric_name;
pub use socket::extensions::Extensions;
pub(crate) use socket::move_notice::MoveNotice;
pub use socket::{Question, Socket};

pub use crate::auth::Revocation;
pub(crate) use roomcast_cluster::{RoomWatch, UnloggedClass, WatchFailure};
