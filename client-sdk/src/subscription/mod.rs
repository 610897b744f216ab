//! A stream of a namespace's events that joins its rooms, stores its position and reports gaps.
//!
//! - [`builder`]: the settings.
//! - [`stream`]: the stream, which reads the socket's inbox.
//! - [`item`]: the messages and errors that the stream yields.
//! - [`checkpoint`]: the position, and the rules that advance it.
//! - [`position`]: the part of the checkpoint that belongs to one join.
//! - [`join`]: retries a join, and renews its room token.
//! - [`first_join`]: replaces the first join with rooms in the CONNECT.
//! - [`store`]: saves the position across restarts.
//! - [`handlers`]: typed handlers on top of the stream.

mod builder;
mod checkpoint;
mod first_join;
mod handlers;
mod item;
mod join;
mod position;
mod store;
mod stream;

pub use builder::SubscriptionBuilder;
pub use checkpoint::Checkpoint;
pub use handlers::{HandlerResult, Handlers};
pub use item::{Gap, Message, SubscriptionError};
pub use store::{FileStore, OffsetStore};
pub use stream::Subscription;
