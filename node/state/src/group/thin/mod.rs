//! Thin gateways, which hold only their own sessions (docs/internals/design.md, "Gateways").
//!
//! - `journal`: what apply records about an entry in addition to its effects.
//! - `update`: what one entry means for one gateway, and its encoding.
//! - `copies`: the changes to a gateway's copies of its sessions.
//! - `router`: a replica's recent updates for all gateways.
//! - `page`: one message from a replica to a gateway.
//! - `local`: the state on a node, which is either whole or thin.

mod copies;
mod journal;
mod local;
mod page;
mod router;
mod update;

pub(crate) use journal::{Journal, Touch};
pub use local::LocalState;
pub use page::{Header, Mark, Page, SettingOrigin};
pub use router::Router;
pub use update::{EntryEffects, Update};
