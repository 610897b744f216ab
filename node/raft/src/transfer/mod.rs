//! Resumable snapshot transfers between nodes.
//!
//! - `outgoing`: the sender.
//! - `partial`: the part that the receiver, `service::snapshot`, has stored so far.
//!
//! The sender offers a snapshot and continues at the receiver's offset. Received data survives the
//! connection, so every attempt makes progress, even on a slow or unreliable network.
//!
//! The sender prefers the snapshot in transit to a newer one. It also retains the log after that
//! snapshot until the receiver has caught up, unless its disk has no space. Otherwise a transfer
//! over a slow link would restart repeatedly.
//!
//! If the receiver's log already contains a snapshot's last entry, the receiver commits that entry
//! instead of installing the snapshot. Its clients then miss no events.

mod outgoing;
mod partial;

pub(crate) use outgoing::Outgoing;
pub(crate) use partial::{Offered, PartialSnapshot, TransferId};
