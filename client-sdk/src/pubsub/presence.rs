//! [`Presence`]: a task that keeps a room's member list current, across reconnects.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::{broadcast, watch};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::backoff::Backoff;
use crate::event::Args;
use crate::pubsub::roster::{PresenceMember, Roster, Update};
use crate::pubsub::{ErrorCode, Pubsub, PubsubError, RETRY_BACKOFF};
use crate::socket::Socket;
use crate::state::ConnectionState;

/// The maximum number of unapplied diffs. After more, the client subscribes again.
const DIFFS_MAX: usize = 64;

/// The live member list of a room. Dropping it ends the subscription.
#[derive(Debug)]
pub struct Presence {
    latest: watch::Receiver<Latest>,
    _task: AbortOnDropHandle<()>,
    _registration: Registration,
}

#[derive(Debug)]
struct Latest {
    members: Vec<PresenceMember>,
    /// Why the list is no longer updated.
    error: Option<PubsubError>,
}

impl Presence {
    /// The members, ordered by id. While the socket reconnects, this is the last known list.
    pub fn members(&self) -> Vec<PresenceMember> {
        self.latest.borrow().members.clone()
    }

    /// Waits until the list has changed since the previous call. Cancel safe.
    ///
    /// # Errors
    /// The list is no longer updated, because the socket is permanently disconnected or the server
    /// rejected the subscription after a reconnect.
    pub async fn changed(&mut self) -> Result<(), PubsubError> {
        self.latest.changed().await.map_err(|_| {
            let stopped = || PubsubError::new(ErrorCode::Unavailable, "the client has stopped");
            self.latest.borrow().error.clone().unwrap_or_else(stopped)
        })
    }
}

impl Pubsub {
    /// Subscribes to the member list of a room. The room's `presence` events then update that list,
    /// and do not reach the inbox.
    ///
    /// # Errors
    /// See [`Pubsub::join`]. [`ErrorCode::Invalid`] if this socket already has a [`Presence`] for
    /// the room.
    pub async fn presence(&self, room: &str) -> Result<Presence, PubsubError> {
        let (sender, diffs) = broadcast::channel(DIFFS_MAX);
        if !self.socket.core().route_presence(room, sender) {
            let message = format!("this socket already has a Presence for room {room:?}");
            return Err(PubsubError::new(ErrorCode::Invalid, message));
        }
        let registration = Registration {
            socket: self.socket.clone(),
            room: room.to_owned(),
        };
        let mut tracker = Tracker {
            pubsub: self.clone(),
            room: room.to_owned(),
            state: self.socket.state(),
            diffs,
            roster: Roster::default(),
            retry_after: None,
        };
        tracker.subscribe().await?;
        tracker.pubsub = tracker.pubsub.patient();
        let members = tracker.roster.members();
        let (output, latest) = watch::channel(Latest {
            members,
            error: None,
        });
        let task = tokio::spawn(async move {
            let error = tracker.run(&output).await;
            // Receivers are woken by the drop of the sender.
            output.send_if_modified(|latest| {
                latest.error = Some(error);
                false
            });
        });
        Ok(Presence {
            latest,
            _task: AbortOnDropHandle::new(task),
            _registration: registration,
        })
    }
}

/// Ends the subscription when dropped.
#[derive(Debug)]
struct Registration {
    socket: Socket,
    room: String,
}

impl Drop for Registration {
    fn drop(&mut self) {
        // A subscription also ends with its connection.
        self.socket
            .emit("presence", [json!(self.room), json!({"end": true})])
            .ok();
        self.socket.core().unroute_presence(&self.room);
    }
}

struct Tracker {
    pubsub: Pubsub,
    room: String,
    state: watch::Receiver<ConnectionState>,
    diffs: broadcast::Receiver<Value>,
    roster: Roster,
    /// The retry time in the last response.
    retry_after: Option<Duration>,
}

impl Tracker {
    /// Updates `output` until a permanent error occurs.
    async fn run(&mut self, output: &watch::Sender<Latest>) -> PubsubError {
        loop {
            let diff = tokio::select! {
                diff = self.diffs.recv() => diff.ok(),
                _ = self.state.changed() => None,
            };
            let diff = diff.and_then(|diff| serde_json::from_value(diff).ok());
            if !diff.is_some_and(|diff| self.roster.apply(diff))
                && let Err(error) = self.subscribe_with_retry().await
            {
                return error;
            }
            let members = self.roster.members();
            if output.borrow().members != members {
                output.send_modify(|latest| latest.members = members);
            }
        }
    }

    async fn subscribe_with_retry(&mut self) -> Result<(), PubsubError> {
        let mut backoff = Backoff::new(RETRY_BACKOFF);
        loop {
            self.pubsub.connected_session().await?;
            match self.subscribe().await {
                Err(error) if error.is_temporary() => {
                    sleep(backoff.delay_after(self.retry_after, rand::random())).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// Requests the changes since the roster's offset, or else all pages.
    async fn subscribe(&mut self) -> Result<(), PubsubError> {
        self.state.mark_unchanged();
        self.diffs = self.diffs.resubscribe();
        // After a failure between two pages, the next attempt starts with an empty roster.
        let mut roster = std::mem::take(&mut self.roster);
        let options = roster
            .exact_at()
            .map_or(json!({}), |after| json!({"after": after}));
        let mut first = self.request(options).await?;
        let mut next = first.next.take();
        roster.start(first);
        while let Some(start) = next {
            let mut page = self.request(json!({"page": start})).await?;
            next = page.next.take();
            roster.add_page(page);
        }
        self.roster = roster;
        Ok(())
    }

    async fn request(&mut self, options: Value) -> Result<Update, PubsubError> {
        let args = Args::from([json!(self.room), options]);
        let (response, retry_after) = self.pubsub.attempt(None, "presence", args).await;
        self.retry_after = retry_after;
        response?.decode()
    }
}
