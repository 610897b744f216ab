//! Socket.IO v5 over Engine.IO sessions, and the interface that applications are written on.
//!
//! In reading order:
//! - what an application writes: a handler, most easily a namespace of typed functions, and a gate
//!   that sees each client before it has a session;
//! - what it is given: one socket, or the whole cluster; ways to reach many sockets; operations on
//!   the log, and how they end; clients' answers; what it may keep, follow and read;
//! - how packets get to it: a connection's client and the namespaces that are open, what a client
//!   brings with a connect, who needs a token and for how long it counts, the connect itself, what
//!   is said to whom it turns away, and who goes first, the places of the connection's sockets and
//!   the events that wait in each, handlers that panic, the event `ack`, and moves to other nodes.

mod handler;

mod arguments;
mod namespace;

mod gate;

mod io;
mod socket;

mod broadcast;
mod revocation;
mod selected;
mod server_side;
mod target;

mod operation;
mod refusal;
mod traced;

mod ack;
mod answers;
mod asker;

mod extensions;
mod follow;
mod query;
mod roster;

mod client;
mod namespaces;

mod auth;
mod token_renewal;

mod connect;
mod turns;

mod slot;
mod slots;

mod caught;

mod acknowledged;

mod moving;

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub(crate) use crate::adapter::UnloggedClass;
pub use crate::adapter::{Answer, Answers, ServerAnswers};
pub use crate::auth::Revocation;
pub use ack::Ack;
pub use arguments::{ArgumentError, Binary};
pub(crate) use broadcast::Class;
pub use broadcast::{Broadcast, Unlogged};
pub use client::{Clients, Door};
pub use extensions::Extensions;
pub use follow::{Follow, FollowOptions, Followed, What};
pub use gate::Gate;
pub(crate) use handler::ServedBy;
pub use handler::{
    Admission, ConnectRequest, Decision, Event, ExpiredSession, Handler, Known, Recovery,
    Rejection, RoomSet, SharedHandler, Unadmitted,
};
pub use io::Io;
pub use namespace::{
    Call, Connect, ConnectHandler, ConnectNext, DisconnectHandler, EventHandler, EventNext,
    ExpireHandler, FromEvent, FromFn, FromFnLayer, IntoOutcome, Namespace, NamespaceError, Next,
    Outcome, Reply, Routes, ServerHandler, from_fn,
};
pub use namespaces::{Namespaces, Opener};
pub use operation::{Operation, OperationError};
pub(crate) use operation::{OperationResult, Place};
pub use query::{HistoryFrom, HistoryPage, RemoteSocket};
pub(crate) use refusal::refused;
pub use refusal::{Code, Refusal};
pub(crate) use socket::WeakSocket;
pub use socket::{Question, Socket};
pub use target::{Rooms, Target};
