//! Snapshots on their way between nodes. The sender offers one and goes on where the receiver
//! stands; what was received survives the connection it came over, so that every attempt brings a
//! transfer nearer to its end, however slow the network and however often it breaks.
//!
//! In reading order: the sender, the receiver, and what it has so far.

mod outgoing;

mod incoming;

mod arriving;

pub(super) use arriving::Arriving;
pub(super) use incoming::Incoming;
pub(super) use outgoing::{Outgoing, Sendings};
