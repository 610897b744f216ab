//! Resumable snapshot transfers between nodes.
//!
//! - `outgoing`: the sender.
//! - `incoming`: the receiver.
//! - `partial`: the part that has been received so far.
//!
//! The sender offers a snapshot and continues at the receiver's offset. Received data survives the
//! connection, so every attempt makes progress, even on a slow or unreliable network.

mod outgoing;

mod incoming;

mod partial;

pub(super) use incoming::Incoming;
pub(super) use outgoing::Outgoing;
pub(super) use partial::PartialSnapshot;
