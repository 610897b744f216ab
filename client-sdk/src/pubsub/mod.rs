//! The client for the server's built-in `pubsub` handler, which provides rooms without a backend.
//!
//! - [`operations`]: the requests.
//! - [`answer`]: the responses.
//! - [`error`]: the errors and their codes.

mod answer;
mod error;
mod operations;

pub use answer::{History, LoggedEvent, Member, Members, Published};
pub use error::{ErrorCode, PubsubError};
pub use operations::{HistoryQuery, MembersQuery, Publish, Pubsub};
