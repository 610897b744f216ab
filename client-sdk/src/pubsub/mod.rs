//! The client for the server's built-in `pubsub` handler, which provides rooms without a backend.
//!
//! - [`operations`]: the requests.
//! - [`join`]: the options of a join.
//! - [`status`]: sets and restores the status.
//! - [`retry`]: publishes that are retried.
//! - [`presence`]: live member lists.
//! - [`roster`]: applies the changes of a member list.
//! - [`response`]: the responses.
//! - [`error`]: the errors and their codes.

mod error;
mod join;
mod operations;
mod presence;
mod response;
mod retry;
mod roster;
mod status;

pub use error::{ErrorCode, PubsubError};
pub use join::JoinOptions;
pub use operations::{HistoryQuery, MembersQuery, Publish, Pubsub};
pub use presence::Presence;
pub use response::{History, Joined, LoggedEvent, Member, Members, Published};
pub(crate) use retry::RETRY_BACKOFF;
pub use roster::PresenceMember;
pub(crate) use status::Statuses;
