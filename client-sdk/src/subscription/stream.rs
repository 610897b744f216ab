//! [`Subscription`]: reads a socket's inbox, joins the rooms in each new session and saves the
//! checkpoint.
//!
//! There is no task. All work happens when the application polls, so the checkpoint always matches
//! what the application has received.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::{fmt, io};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream, StreamExt};
use tokio::time::sleep;

use crate::backoff::Backoff;
use crate::error::ConnectError;
use crate::event::Notice;
use crate::inbox::Entry;
use crate::pubsub::{ErrorCode, Joined, Pubsub, PubsubError, RETRY_BACKOFF};
use crate::resume::SessionNumber;
use crate::socket::{Inbox, Socket};
use crate::state::DisconnectReason;
use crate::subscription::store::DynStore;
use crate::subscription::{Checkpoint, Gap, Message, SubscriptionError};
use crate::typed::Meta;

/// The builder's settings that the stream needs.
#[derive(Default)]
pub(super) struct Settings {
    pub(super) store: Option<Arc<dyn DynStore>>,
    /// How many handled events may be unsaved when the next one is delivered.
    pub(super) unsaved_max: usize,
    /// Whether a save also acknowledges the events to the server.
    pub(super) sends_acks: bool,
    /// Whether the application supplied a resume token.
    pub(super) expects_session: bool,
}

/// A [`Stream`] of a namespace's events, once each and in order. If that cannot be guaranteed, the
/// stream yields [`SubscriptionError::Gap`] and continues.
///
/// An item counts as handled when you request the next one, so do not read ahead with combinators
/// such as `buffered`. Keep reading: a full inbox stops the whole client from reading.
#[must_use = "a subscription joins its rooms only while it is polled"]
pub struct Subscription {
    socket: Socket,
    /// `None` after the stream has ended.
    inbox: Option<Inbox>,
    settings: Settings,
    checkpoint: Checkpoint,
    /// The session that the checkpoint describes. `None` before the first connect.
    session: Option<SessionNumber>,
    /// Taken from the inbox, but not yet part of the checkpoint.
    peeked: Option<Entry>,
    /// The number of changes to the checkpoint since the last save.
    unsaved: usize,
    saving: Option<BoxFuture<'static, io::Result<()>>>,
    joining: Option<BoxFuture<'static, Result<Joined, PubsubError>>>,
}

impl Subscription {
    pub(super) fn new(
        socket: Socket,
        inbox: Inbox,
        checkpoint: Checkpoint,
        settings: Settings,
    ) -> Self {
        Self {
            socket,
            inbox: Some(inbox),
            settings,
            checkpoint,
            session: None,
            peeked: None,
            unsaved: 0,
            saving: None,
            joining: None,
        }
    }

    /// Waits until the socket has connected and joined the rooms, or until an item is available.
    /// The client keeps trying while no endpoint is reachable. Cancel safe.
    ///
    /// # Errors
    /// See [`SubscriptionError`]. A gap is left for the stream.
    pub async fn ready(&mut self) -> Result<(), SubscriptionError> {
        while !(self.has_item() || self.session.is_some() && self.checkpoint.is_joined()) {
            if self.inbox.is_none() {
                return Err(ConnectError::Disconnected(DisconnectReason::ClientDisconnect).into());
            }
            poll_fn(|cx| self.poll_step(cx))
                .await
                .inspect_err(|_| self.inbox = None)?;
        }
        self.commit().await
    }

    /// The next item of the stream; `None` after the client was closed. Cancel safe.
    pub async fn recv(&mut self) -> Option<Result<Message, SubscriptionError>> {
        self.next().await
    }

    /// The number of items that have arrived, and that [`Self::recv`] has not returned yet.
    pub fn buffered(&self) -> usize {
        let is_peeked = self.peeked.as_ref().is_some_and(Entry::is_event);
        let ready = usize::from(is_peeked) + usize::from(self.checkpoint.has_gap());
        ready + self.socket.core().unread_events()
    }

    /// The position after the last item that you have received. For exactly-once processing across
    /// crashes, write it in the same transaction as the item's effects.
    pub fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// Marks the last item as handled and saves the checkpoint. Call it before the process exits.
    ///
    /// # Errors
    /// [`SubscriptionError::Store`].
    pub async fn commit(&mut self) -> Result<(), SubscriptionError> {
        poll_fn(|cx| self.poll_save(cx)).await
    }

    fn poll_save(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), SubscriptionError>> {
        if self.unsaved == 0 {
            return Poll::Ready(Ok(()));
        }
        if let Some(store) = &self.settings.store {
            let start = || store.clone().save_boxed(self.checkpoint.clone());
            let saved = ready!(self.saving.get_or_insert_with(start).poll_unpin(cx));
            self.saving = None;
            saved.map_err(SubscriptionError::Store)?;
        }
        self.unsaved = 0;
        if let Some(session) = self.session.filter(|_| self.settings.sends_acks) {
            let core = self.socket.core();
            let is_reported = self.checkpoint.is_joined() && !self.checkpoint.has_gap();
            let confirmation = || is_reported.then(|| core.take_loss_offset()).flatten();
            if let Some(offset) = self.checkpoint.offset.clone().or_else(confirmation) {
                core.report_handled(session, &offset);
            }
        }
        Poll::Ready(Ok(()))
    }

    fn has_item(&self) -> bool {
        self.checkpoint.has_gap() || self.peeked.as_ref().is_some_and(Entry::is_event)
    }

    /// Finishes a save, applies the result of the join or a change of state, or finds an item.
    fn poll_step(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), SubscriptionError>> {
        // The checkpoint must not change during a save.
        if self.saving.is_some() || self.unsaved > self.settings.unsaved_max {
            return self.poll_save(cx);
        }
        // The inbox is read first, so that an event cannot overtake the join's acknowledgement.
        let mut is_closed = false;
        if let (None, Some(inbox)) = (&self.peeked, &mut self.inbox)
            && let Poll::Ready(entry) = inbox.poll_entry(cx)
        {
            is_closed = entry.is_none();
            self.peeked = entry;
        }
        if let Some(Poll::Ready(joined)) = self.joining.as_mut().map(|join| join.poll_unpin(cx)) {
            self.joining = None;
            // The list can be older than the join.
            self.socket.core().take_resumed_rooms();
            self.checkpoint
                .on_joined(joined.map_err(SubscriptionError::Join)?);
            // Without a saved starting point, a restart would skip the first events.
            self.unsaved += 1;
            return self.poll_save(cx);
        }
        if self.has_item() {
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_save(cx))?;
        match self.peeked.take() {
            Some(entry) => self.on_state(entry)?,
            None if is_closed => self.inbox = None,
            None if self.was_removed_while_away() => self.rejoin(),
            None => return Poll::Pending,
        }
        Poll::Ready(Ok(()))
    }

    fn on_state(&mut self, entry: Entry) -> Result<(), ConnectError> {
        match (entry.notice, entry.session) {
            (Notice::Connected(now), Some((session, pid))) => {
                self.checkpoint
                    .on_connected(&now, pid, self.settings.expects_session);
                self.unsaved += 1;
                if self.session.replace(session) != Some(session) && !self.checkpoint.is_joined() {
                    self.start_join(session);
                }
                Ok(())
            }
            (Notice::ConnectError { data }, _) => Err(ConnectError::Rejected(data)),
            (Notice::Disconnected { reason }, _)
                if reason.is_final() && reason != DisconnectReason::ClientDisconnect =>
            {
                Err(ConnectError::Disconnected(reason))
            }
            _ => Ok(()),
        }
    }

    fn start_join(&mut self, session: SessionNumber) {
        let rooms = self.checkpoint.rooms.iter().cloned().collect();
        let after = self.checkpoint.after.clone();
        self.joining = Some(join(self.socket.pubsub(), session, rooms, after).boxed());
    }

    /// Records the gap of a removal, and joins the rooms again.
    fn rejoin(&mut self) {
        if let Some(session) = self.session {
            self.checkpoint.on_removed();
            self.start_join(session);
        }
    }

    fn was_removed_while_away(&self) -> bool {
        // Before the first connect is read, the list must stay for the next step.
        let is_joined = self.session.is_some() && self.checkpoint.is_joined();
        let rooms = is_joined.then(|| self.socket.core().take_resumed_rooms());
        rooms
            .flatten()
            .is_some_and(|rooms| !self.checkpoint.rooms.is_subset(&rooms))
    }

    /// Whether a message is the node's notice that the socket was removed from one of the rooms.
    fn is_removal(&self, Message { event, meta, .. }: &Message) -> bool {
        let is_ours = |room: &str| self.checkpoint.rooms.contains(room);
        // An event to one of the rooms comes from the application.
        let is_from_node =
            |meta: &Meta| meta.origin == "server" && !meta.rooms.iter().any(|room| is_ours(room));
        matches!(event.name.as_str(), "left" | "roomcast:left")
            && meta.as_ref().is_some_and(is_from_node)
            && event
                .decode::<(Vec<String>,)>()
                .is_ok_and(|(rooms,)| rooms.iter().any(|room| is_ours(room)))
    }

    fn take_item(&mut self) -> Option<Result<Message, SubscriptionError>> {
        if let Some(gap) = self.checkpoint.take_gap() {
            return Some(Err(gap.into()));
        }
        let entry = self.peeked.take_if(|entry| entry.is_event())?;
        let Notice::Event(mut event) = entry.notice else {
            return None;
        };
        let meta = entry.has_meta.then(|| event.take_meta()).flatten();
        let offset = entry.mark.as_ref().map(|(_, offset)| &**offset);
        self.checkpoint.on_event(offset, meta.as_ref());
        // A backend has joined the socket with a starting point that is no longer retained.
        if event.name == "roomcast:gap" && entry.has_meta {
            let gap = Gap {
                reason: "dropped".to_owned(),
                rooms_complete: false,
            };
            return Some(Err(gap.into()));
        }
        let message = Message {
            event,
            meta,
            json: entry.json,
        };
        if self.is_removal(&message) {
            self.rejoin();
        }
        Some(Ok(message))
    }
}

impl Stream for Subscription {
    type Item = Result<Message, SubscriptionError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while self.inbox.is_some() {
            ready!(self.poll_step(cx)).inspect_err(|_| self.inbox = None)?;
            if let Some(item) = self.take_item() {
                self.unsaved += 1;
                return Poll::Ready(Some(item));
            }
        }
        Poll::Ready(None)
    }
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription")
            .field("socket", &self.socket)
            .field("checkpoint", &self.checkpoint)
            .finish_non_exhaustive()
    }
}

/// Retries the join of one session. If that session is lost, the stream drops this future.
async fn join(
    pubsub: Pubsub,
    session: SessionNumber,
    rooms: Vec<String>,
    mut after: Option<String>,
) -> Result<Joined, PubsubError> {
    let mut backoff = Backoff::new(RETRY_BACKOFF);
    loop {
        let (joined, retry_after) = pubsub
            .join_in(Some(session), &rooms, after.as_deref())
            .await;
        match joined {
            // Without the `history` permission, the subscription continues after a gap.
            Err(error) if error.code == ErrorCode::Forbidden && after.is_some() => after = None,
            Err(error) if error.is_temporary() => {
                sleep(backoff.delay_after(retry_after, rand::random())).await;
            }
            outcome => return outcome,
        }
    }
}
