//! [`Subscription`]: reads a socket's inbox, joins the rooms in each new session and saves the
//! checkpoint.
//!
//! The checkpoint changes only when the application polls, so it always matches what the
//! application has received. Tasks renew the room tokens and restore the status.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::{fmt, io};

use futures_util::future::{BoxFuture, Fuse, FusedFuture};
use futures_util::{FutureExt, Stream, StreamExt};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::error::ConnectError;
use crate::event::Notice;
use crate::inbox::Entry;
use crate::pubsub::{JoinOptions, PubsubError};
use crate::resume::SessionNumber;
use crate::socket::{Inbox, Socket};
use crate::state::DisconnectReason;
use crate::subscription::first_join::FirstJoin;
use crate::subscription::join::{Join, JoinResult, Permits, TokenProvider};
use crate::subscription::position::Target;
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
    /// Whether the first connect is a gap unless it recovers a session.
    pub(super) expects_session: bool,
    /// How many events of each room a join without a starting point replays.
    pub(super) last: u32,
    /// The sources of room tokens, by room.
    pub(super) providers: BTreeMap<String, TokenProvider>,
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
    joining: BTreeMap<Target, BoxFuture<'static, JoinResult>>,
    first_join: Option<FirstJoin>,
    /// A task for each joined token room. If it ends, the room must be joined again.
    renewals: BTreeMap<Target, AbortOnDropHandle<()>>,
    restoring_status: Option<AbortOnDropHandle<Result<(), PubsubError>>>,
    permits: Arc<Permits>,
    /// Fires once if a gap has waited too long for the joins of token rooms.
    gap_deadline: Option<Fuse<BoxFuture<'static, ()>>>,
}

impl Subscription {
    pub(super) fn new(
        socket: Socket,
        inbox: Inbox,
        checkpoint: Checkpoint,
        settings: Settings,
    ) -> Self {
        let first_join = (checkpoint.starts_live() && settings.last == 0)
            .then(|| FirstJoin::new(checkpoint.rooms(&Target::Plain)));
        Self {
            socket,
            inbox: Some(inbox),
            settings,
            checkpoint,
            session: None,
            peeked: None,
            unsaved: 0,
            saving: None,
            joining: BTreeMap::new(),
            first_join,
            renewals: BTreeMap::new(),
            restoring_status: None,
            permits: Arc::default(),
            gap_deadline: None,
        }
    }

    /// Waits until the socket has connected, joined the rooms and set its status. It can return
    /// earlier if items are waiting to be read. The client keeps trying while no endpoint is
    /// reachable. Cancel safe.
    ///
    /// # Errors
    /// See [`SubscriptionError`]. A gap is left for the stream.
    pub async fn ready(&mut self) -> Result<(), SubscriptionError> {
        poll_fn(|cx| self.poll_ready(cx))
            .await
            .inspect_err(|_| self.end())?;
        self.commit().await
    }

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), SubscriptionError>> {
        while self.session.is_none() || !self.checkpoint.is_joined() || self.is_preparing() {
            if self.has_item() {
                // The replay of one join can precede the other acknowledgements.
                ready!(self.poll_save(cx))?;
                self.finish_requests(cx)?;
                let can_receive = |session| self.socket.core().can_receive(session, cx);
                if self.is_preparing() && self.session.is_some_and(can_receive) {
                    return Poll::Pending;
                }
                break;
            }
            if self.inbox.is_none() {
                let error = ConnectError::Disconnected(DisconnectReason::ClientDisconnect);
                return Poll::Ready(Err(error.into()));
            }
            ready!(self.poll_step(cx))?;
        }
        Poll::Ready(Ok(()))
    }

    /// Whether the status or one of several joins is unacknowledged.
    fn is_preparing(&self) -> bool {
        let has_token_rooms = !self.settings.providers.is_empty();
        self.restoring_status.is_some() || has_token_rooms && !self.joining.is_empty()
    }

    fn end(&mut self) {
        if let Some(first) = self.first_join.take() {
            first.undo(self.socket.core());
        }
        self.inbox = None;
        self.joining.clear();
        self.renewals.clear();
        self.restoring_status = None;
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

    /// Marks the last item as handled and saves the checkpoint. A durable subscriber also
    /// acknowledges the item to the server. Requesting the next item has the same effect, so call
    /// this only before you stop reading.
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
        if let Some(first) = &mut self.first_join {
            first.start(self.socket.core());
        }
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
        // Both must run before the peeked event is delivered.
        if self.finish_requests(cx)? | self.skip_early_event() {
            return self.poll_save(cx);
        }
        if self.has_item() {
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_save(cx))?;
        match self.peeked.take() {
            Some(entry) => self.on_state(entry)?,
            None if is_closed => self.end(),
            None => match self.lost_targets(cx) {
                lost if lost.is_empty() => return Poll::Pending,
                lost => self.rejoin(lost),
            },
        }
        Poll::Ready(Ok(()))
    }

    /// Returns whether the session has started in the rooms, so that its join is not needed.
    fn finish_first_join(&mut self, session: SessionNumber) -> bool {
        let first = self.first_join.as_mut();
        let Some(joined) = first.and_then(|it| it.result(self.socket.core(), session)) else {
            return false;
        };
        self.first_join = None;
        // The join is sent only at its first poll.
        self.joining.remove(&Target::Plain);
        self.checkpoint.on_joined(Target::Plain, joined);
        self.unsaved += 1;
        true
    }

    fn skip_early_event(&mut self) -> bool {
        let first = self.first_join.as_ref();
        first.is_some_and(|first| self.peeked.take_if(|it| first.is_early(it)).is_some())
    }

    /// Applies the results of the joins and of the status. Returns whether there were any.
    fn finish_requests(&mut self, cx: &mut Context<'_>) -> Result<bool, SubscriptionError> {
        let Some(session) = self.session else {
            return Ok(false);
        };
        let is_granted = self.finish_first_join(session);
        let joins = take_finished(&mut self.joining, cx);
        let has_joined = is_granted || !joins.is_empty();
        for (target, result) in joins {
            let (joined, token) = result.map_err(SubscriptionError::Join)?;
            self.first_join.take_if(|_| target == Target::Plain);
            self.socket
                .core()
                .note_joined(self.checkpoint.rooms(&target));
            self.checkpoint.on_joined(target.clone(), joined);
            self.start_renewal(session, target, token);
            // Without a saved starting point, a restart would skip the first events.
            self.unsaved += 1;
        }
        let status = self.restoring_status.as_mut().map(|it| it.poll_unpin(cx));
        let Some(Poll::Ready(status)) = status else {
            return Ok(has_joined);
        };
        self.restoring_status = None;
        match status {
            Ok(Err(error)) => Err(SubscriptionError::Status(error)),
            // The task is cancelled only if the runtime shuts down.
            Ok(Ok(())) | Err(_) => Ok(true),
        }
    }

    fn on_state(&mut self, entry: Entry) -> Result<(), ConnectError> {
        match (entry.notice, entry.session) {
            (Notice::Connected(now), Some((session, pid))) => {
                self.checkpoint
                    .on_connected(&now, pid, self.settings.expects_session);
                self.unsaved += 1;
                let previous = self.session.replace(session);
                if previous != Some(session) {
                    self.first_join.take_if(|_| previous.is_some());
                    self.start_session(session);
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

    fn start_session(&mut self, session: SessionNumber) {
        self.gap_deadline.take_if(|it| it.is_terminated());
        if self.socket.core().status.get().is_some() {
            let task = tokio::spawn(self.socket.pubsub().patient().restore_status(session));
            self.restoring_status = Some(AbortOnDropHandle::new(task));
        }
        for target in self.checkpoint.targets() {
            match self.checkpoint.position(&target).is_joined() {
                // An earlier process has joined.
                true => self.start_renewal(session, target, None),
                false => self.start_join(session, target),
            }
        }
    }

    fn join(&self, session: SessionNumber, target: &Target) -> Join {
        Join {
            permits: self.permits.clone(),
            socket: self.socket.clone(),
            session,
            rooms: self.checkpoint.rooms(target),
            provider: match target {
                Target::Plain => None,
                Target::TokenRoom(room) => self.settings.providers.get(room).cloned(),
            },
        }
    }

    fn start_join(&mut self, session: SessionNumber, target: Target) {
        let options = match &self.checkpoint.position(&target).after {
            Some(offset) => JoinOptions::new().after(offset),
            None => JoinOptions::new().last(self.settings.last),
        };
        let join = self.join(session, &target).run(options);
        self.renewals.remove(&target);
        self.joining.insert(target, join.boxed());
    }

    fn start_renewal(&mut self, session: SessionNumber, target: Target, token: Option<String>) {
        if target != Target::Plain {
            let task = tokio::spawn(self.join(session, &target).renew(token));
            self.renewals.insert(target, AbortOnDropHandle::new(task));
        }
    }

    /// Records the gap of a removal, and joins the rooms again.
    fn rejoin(&mut self, targets: BTreeSet<Target>) {
        let Some(session) = self.session else { return };
        for target in targets {
            self.checkpoint.on_removed(target.clone());
            self.gap_deadline.take_if(|it| it.is_terminated());
            self.start_join(session, target);
        }
    }

    /// The joins whose token was not renewed, or whose rooms a resume has not listed.
    fn lost_targets(&mut self, cx: &mut Context<'_>) -> BTreeSet<Target> {
        // The next connect shows whether the session still exists.
        if self.session.is_none() || self.socket.id().is_none() {
            return BTreeSet::new();
        }
        let mut lost: BTreeSet<_> = take_finished(&mut self.renewals, cx).into_keys().collect();
        if let Some(listed) = self.socket.core().take_resumed_rooms() {
            let checkpoint = &self.checkpoint;
            lost.extend(checkpoint.targets().into_iter().filter(|target| {
                checkpoint.position(target).is_joined()
                    && checkpoint
                        .rooms(target)
                        .iter()
                        .any(|it| !listed.contains(it))
            }));
        }
        lost
    }

    /// The joins that a message undoes, if it is the node's notice of a removal.
    fn removed_by(&self, Message { event, meta, .. }: &Message) -> BTreeSet<Target> {
        let target = |room: &String| self.checkpoint.target_of(room);
        // An event to one of the rooms comes from the application.
        let is_from_node =
            |meta: &Meta| meta.is_from_server() && meta.rooms.iter().all(|it| target(it).is_none());
        if matches!(event.name.as_str(), "left" | "roomcast:left")
            && meta.as_ref().is_some_and(is_from_node)
            && let Ok((rooms,)) = event.decode::<(Vec<String>,)>()
        {
            return rooms.iter().filter_map(target).collect();
        }
        BTreeSet::new()
    }

    /// Reports a gap early, so that one room without a token cannot hide the loss in the others.
    /// The gap stays in the checkpoint, and is reported again after the last join.
    fn overdue_gap(&mut self, cx: &mut Context<'_>) -> Option<Gap> {
        let is_waiting = !self.settings.providers.is_empty() && !self.joining.is_empty();
        let Some(gap) = self.checkpoint.gap.as_ref().filter(|_| is_waiting) else {
            self.gap_deadline = None;
            return None;
        };
        let start = || {
            sleep(self.socket.core().retry_policy.timeout)
                .boxed()
                .fuse()
        };
        let deadline = self.gap_deadline.get_or_insert_with(start);
        deadline.poll_unpin(cx).is_ready().then(|| Gap {
            reason: gap.reason.clone(),
            rooms_complete: false,
        })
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
        // A backend has joined the socket with a starting point that is no longer retained, or the
        // node has skipped an event. The API can publish this name too, with an offset.
        if event.name == "roomcast:gap" && meta.as_ref().is_some_and(|it| it.offset.is_none()) {
            let reason = event.args.first().and_then(|gap| gap["reason"].as_str());
            let gap = Gap {
                reason: reason.unwrap_or("dropped").to_owned(),
                rooms_complete: false,
            };
            return Some(Err(gap.into()));
        }
        let message = Message {
            event,
            meta,
            json: entry.json,
        };
        self.rejoin(self.removed_by(&message));
        Some(Ok(message))
    }
}

impl Stream for Subscription {
    type Item = Result<Message, SubscriptionError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while self.inbox.is_some() {
            let step = self
                .poll_step(cx)
                .map(|it| it.inspect_err(|_| self.end()))?;
            if let Some(gap) = self.overdue_gap(cx) {
                return Poll::Ready(Some(Err(gap.into())));
            }
            ready!(step);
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

/// Polls all futures, and removes those that have finished.
fn take_finished<F: Future + Unpin>(
    futures: &mut BTreeMap<Target, F>,
    cx: &mut Context<'_>,
) -> BTreeMap<Target, F::Output> {
    let mut finished = BTreeMap::new();
    futures.retain(|target, future| {
        let Poll::Ready(output) = future.poll_unpin(cx) else {
            return true;
        };
        finished.insert(target.clone(), output);
        false
    });
    finished
}
