//! The client for the server's built-in `pubsub` handler, which provides rooms without a backend.
//!
//! - [`operations`]: the requests.
//! - [`response`]: the responses.
//! - [`error`]: the errors and their codes.

mod error;
mod operations;
mod response;

pub use error::{ErrorCode, PubsubError};
pub use operations::{HistoryQuery, MembersQuery, Publish, Pubsub};
pub use response::{History, LoggedEvent, Member, Members, Published};
