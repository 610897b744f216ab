//! The delivery state of a socket that this node owns.
//!
//! - `local`: the socket, and live delivery.
//! - `delivery`: the state that the socket's lock protects.
//! - `replay`: delivery during a catch-up.
//! - `quota`: limits on buffered frames.
//! - `reorder_buffer`: frames that wait for the replay.
//! - `acks`: acknowledgements to the client.
//! - `ack_requests`: events that the client has yet to acknowledge.
//! - `channel`: the state of a backend's channel to the socket.
//! - `packets`: delivers the packets of that channel.
//! - `notices`: CONNECT, and the node's own events.
//! - `removals`: the notice of a removal from rooms.
//! - `trials`: the events that a client may be unable to receive.
//! - `parser_limits`: the known limits of the JavaScript parser.
//! - `disconnect`: server-side disconnects.
//! - `receipt`: which events have reached the client.
//! - `encoded`: encodes an event once for all sockets.
//! - `payloads`: lets the different frames of a large event share its payload.
//! - `meta`: the metadata argument, and which sockets see senders.
//! - `unlogged`: transient, volatile and local events.
//! - `queue_shares`: divides a queue of these events among their senders.
//!
//! One lock protects all mutable state, so the switch from replay to live delivery neither skips
//! nor repeats an event.
//!
//! While its client keeps up, a socket is *live*: the fan-out puts events into its outbox. After a
//! resume, or once its outbox is full, it *catches up*: a dedicated task replays its events from
//! the Raft log. Meanwhile, frames that cannot be replayed are buffered in memory. Near the end of
//! the replay, live events are buffered too. An *ack request* is an event that expects an
//! acknowledgement.

mod ack_requests;
mod acks;
mod channel;
mod delivery;
mod disconnect;
pub(crate) mod encoded;
mod local;
pub(crate) mod meta;
mod notices;
mod packets;
pub(crate) mod parser_limits;
pub(crate) mod payloads;
pub(crate) mod queue_shares;
mod quota;
pub(crate) mod receipt;
mod removals;
mod reorder_buffer;
mod replay;
pub(crate) mod trials;
pub(crate) mod unlogged;

#[cfg(test)]
mod tests;

pub use ack_requests::PendingAck;
pub use channel::ChangedChannels;
pub use delivery::Frozen;
pub use disconnect::{DisconnectListener, Kick};
pub use local::LocalSocket;
pub(crate) use local::{CatchUps, SocketInfo};
pub use notices::{MARKER_PID_PREFIX, PLAIN_PID_PREFIX, SERVER_DISCONNECT};
pub use packets::PACKET_REQUEST;
pub use removals::SilentLeave;
pub(crate) use replay::{Advanced, Interrupted};
