//! The thin state of a gateway: only its own sessions (docs/internals/design.md, "Gateways").
//!
//! - `journal`: what apply records about an entry in addition to its effects.
//! - `update`: what one entry means for one gateway, and its encoding.
//! - `copies`: the changes to a gateway's copies of its sessions.
//! - `router`: a replica's recent updates for all gateways.
//! - `page`: one message from a replica to a gateway.
//! - `local`: the state on a node, which is either whole or thin.
//!
//! A gateway applies no entries. Every member keeps a routing table that says which gateways
//! have connected sessions in each room. After each entry, the member splits the effects into one
//! *update* per gateway that the entry concerns. The gateway uses its updates to keep a copy of
//! each of its sessions, which its handlers read.
//!
//! - **Updates hold no payloads.** The member adds those from its log. Updates are retained for 10
//!   seconds, or for the lease if that is longer. All groups share 1/32 of the memory limit for
//!   them. Above that, the gateway that has the most updates loses its oldest ones.
//! - **A gateway never skips an update.** If no member has its next update, the gateway starts
//!   again without sessions. It closes its sockets in that group, and their clients resume. A
//!   member that has restarted or installed a snapshot lacks the earlier updates.
//! - **Marks replace the other entries.** A mark tells the gateway that no other entry up to a
//!   position concerns it.
//! - **A header carries the small parts of the state:** the settings, the feature level, the
//!   gateways' addresses and the session counts. The document and the fences follow it after a
//!   change. A new gateway receives only this header, and the
//!   IDs of private rooms that version 0.1.0 created. Those IDs have no check value.
//! - **Presence costs one query for all rooms.** A mark says when any session last changed. The
//!   gateway then asks for the changes of all rooms that it watches.
//! - **Idle streams share one query.** After a mark, the gateway asks which topics were active, and
//!   wakes only their streams.

mod copies;
mod journal;
mod local;
mod page;
mod router;
mod update;

pub use crate::sessions::copied_room_bytes;
pub(crate) use journal::{Journal, Touch};
pub use local::LocalState;
pub use page::{Header, Mark, Page};
pub use router::Router;
pub use update::{EntryEffects, Update};
