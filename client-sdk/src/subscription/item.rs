//! The messages and errors that a subscription yields.

use std::io;
use std::ops::Deref;

use serde::{Deserialize, Serialize};

use crate::error::{ClientError, ConnectError};
use crate::event::Event;
use crate::pubsub::PubsubError;
use crate::typed::Meta;

/// An event with its metadata. It dereferences to the [`Event`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Message {
    /// The event. Its arguments are exactly the publisher's.
    pub event: Event,
    /// `None` if the server sends no metadata.
    pub meta: Option<Meta>,
    pub(super) json: String,
}

impl Message {
    /// The JSON array that the server sent: the name, the arguments, and then any metadata and
    /// offset. Use it for numbers that do not fit 64 bits, which [`Event::args`] rounds.
    pub fn raw_json(&self) -> &str {
        &self.json
    }
}

impl Deref for Message {
    type Target = Event;

    fn deref(&self) -> &Event {
        &self.event
    }
}

/// The subscription could not continue exactly where it had stopped.
///
/// The socket is in the subscription's rooms again. Other rooms ended with the old session.
/// Only a durable subscriber keeps them after `rooms_changed`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("the resume failed ({reason}); {}", self.consequence())]
#[non_exhaustive]
pub struct Gap {
    /// The server's [reason](crate::ResumeReport::reason), `unknown` if the server gave none,
    /// `rooms_changed` if the checkpoint was saved with other rooms, or `removed` if the server had
    /// removed the socket from one of them or a room token was not renewed in time. It is
    /// `other_identity` if a provider has returned another user, and `undeliverable` if the node
    /// has skipped one event that this client had failed to receive. It is `unexpected_arguments`
    /// if [`Handlers`](crate::Handlers) has skipped one event that its handler cannot read, and
    /// `handler_failed` if a handler has failed on a client's event.
    pub reason: String,
    /// If true, all events of the subscription's rooms are replayed, and only private or
    /// namespace-wide events may be missing. If false, reload your state.
    pub rooms_complete: bool,
}

impl Gap {
    fn consequence(&self) -> &'static str {
        match self.rooms_complete {
            true => "all events of the rooms are replayed, but other events may be missing",
            false => "events may be missing",
        }
    }
}

/// An error of a [`Subscription`](crate::Subscription). The stream continues after a gap, and ends
/// after any other error.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SubscriptionError {
    /// Events may have been missed.
    #[error(transparent)]
    Gap(#[from] Gap),
    /// The socket could not be created.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The server rejected or disconnected the socket.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The server rejected the join.
    #[error("cannot join the rooms: {0}")]
    Join(PubsubError),
    /// The server rejected the status.
    #[error("cannot set the status: {0}")]
    Status(PubsubError),
    /// The checkpoint could not be loaded or saved.
    #[error("the offset store failed: {0}")]
    Store(io::Error),
    /// One of the [`Handlers`](crate::Handlers) returned an error.
    #[error("a handler failed: {0}")]
    Handler(Box<dyn std::error::Error + Send + Sync>),
}
