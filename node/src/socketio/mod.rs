//! Socket.IO protocol 5 on top of Engine.IO, and the API that applications are written against.
//!
//! What an application implements:
//! - `handler`: the [`Handler`] trait, and the types of its admission decision.
//! - `namespace`: builds a handler from typed functions and middlewares.
//! - `namespaces`: maps namespace names to handlers.
//! - `arguments`: converts event arguments between Rust types and JSON.
//! - `gate`: the application's filter for Engine.IO handshakes.
//!
//! What a handler is given:
//! - `socket`: one connected socket.
//! - `io`: a namespace across the whole cluster.
//! - `broadcast`: emits to and operates on a selection of sockets.
//! - `target`: the recipients and the origin of an event.
//! - `operation`: a write to the replicated log, and its errors.
//! - `ack`: the acknowledgement of a client's event.
//! - `refusal`: the error for a rejected event.
//! - `extensions`: per-connection and application state.
//! - `query`: reads sockets, rooms and members.
//! - `history`: reads a room's events in pages.
//! - `join_replay`: joins with a starting point.
//! - `boundary`: offsets that lie between two events.
//! - `follow`: streams events and lifecycle records.
//! - `roster`: room snapshots for presence.
//! - `revocation`: makes, lists and lifts revocations across the cluster.
//! - `deletion`: deletes published events.
//! - `server_side`: events between the application's instances.
//!
//! How packets reach a handler:
//! - `client`: reassembles a connection's packets and routes them to sockets.
//! - `implicit_connect`: connects a Socket.IO 2 client to the main namespace.
//! - `connect_payload`: parses the payload of a CONNECT packet.
//! - `connect`: authenticates, admits and attaches a socket.
//! - `connect_errors`: the rejections of a connect.
//! - `admission`: the checks that a connect, a resume and a renewal share.
//! - `connect_queue`: lets resuming clients go before new ones.
//! - `slot`: passes one socket's events to its handler, in order.
//! - `user`: a socket's user, and that user's shares of the node's queues.
//! - `event_context`: attributes errors to the event being handled.
//! - `catch_panic`: contains panics in handlers.
//! - `cursor`: the built-in `ack` event.
//! - `token_renewal`: token expiry, and the built-in `token` event.
//! - `room_token`: joins a room with a room token.
//! - `move_notice`: notifies a client of subscriptions that a move ends.
//! - `moving`: moves a connection's sockets to another node.

mod arguments;
mod gate;
mod handler;
mod namespace;
mod namespaces;

mod ack;
pub(crate) mod boundary;
mod broadcast;
mod deletion;
mod extensions;
mod follow;
mod history;
mod io;
mod join_replay;
mod operation;
mod query;
mod refusal;
mod revocation;
mod roster;
mod server_side;
mod socket;
mod target;

mod admission;
mod catch_panic;
mod client;
mod connect;
mod connect_errors;
mod connect_payload;
mod connect_queue;
mod cursor;
mod event_context;
mod implicit_connect;
mod move_notice;
mod moving;
mod room_token;
mod slot;
mod token_renewal;
mod user;

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub use ack::Ack;
pub(crate) use admission::TokenPolicy;
pub use arguments::{ArgumentError, Binary};
pub(crate) use broadcast::Class;
pub use broadcast::{Broadcast, Unlogged};
#[doc(hidden)]
pub use client::{Clients, Door};
pub(crate) use event_context::has_numeric_name;
pub use extensions::Extensions;
pub use follow::{Follow, FollowOptions, Followed, What};
#[doc(hidden)]
pub use gate::Gate;
pub use handler::{
    Admission, ConnectRequest, Decision, Event, ExpiredSession, Handler, Known, Recovery,
    Rejection, RoomSet, SharedHandler, Unadmitted,
};
pub(crate) use handler::{CONNECTING, ChannelOptions, ServedBy};
pub(crate) use history::{HistoryEntries, HistoryQuery};
pub use history::{HistoryFrom, HistoryPage};
pub use io::Io;
pub use join_replay::Joined;
pub(crate) use join_replay::replay_request;
pub(crate) use move_notice::MoveNotice;
pub use namespace::{
    Call, Connect, ConnectHandler, ConnectNext, DisconnectHandler, EventHandler, EventNext,
    ExpireHandler, FromEvent, FromFn, FromFnLayer, IntoOutcome, Namespace, NamespaceError, Next,
    Outcome, Reply, Routes, ServerHandler, from_fn,
};
pub use namespaces::Namespaces;
#[doc(hidden)]
pub use namespaces::Opener;
pub(crate) use operation::{AckTiming, OperationResult};
pub use operation::{Operation, OperationError};
pub use query::RemoteSocket;
pub(crate) use refusal::error_ack;
pub use refusal::{Code, Refusal};
pub use revocation::ActiveRevocation;
pub(crate) use slot::Incoming;
pub(crate) use socket::WeakSocket;
pub use socket::{Question, Socket};
pub use target::{Rooms, Target};

pub use crate::adapter::{Answer, Answers, ServerAnswers};
pub(crate) use crate::adapter::{Source, UnloggedClass};
pub use crate::auth::Revocation;
