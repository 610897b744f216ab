//! Groups without a log. A gateway has the state of each group in memory, as every replica does: a
//! replica sends it the state and then each entry that is committed. It has no vote and no files.
//! What it proposes goes to the leader, and what it wants of the history other nodes read for it.
//! (docs/design.md, "Gateways".)
//!
//! In reading order: what a replica sends; what a gateway has of a group; how it gets that, and
//! from whom; the gateway as a whole; how it detects that its cluster was replaced.

mod feed;

mod followed;
mod recent;

mod pull;
mod sources;

mod gateway;
mod replaced;

pub(super) use feed::Feed;
pub(super) use gateway::Gateway;
pub use gateway::gateway_id;
