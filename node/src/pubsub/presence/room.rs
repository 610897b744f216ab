//! The presence state of one room: its members as of the last diff, and its subscribers.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use roomcast_platform::metrics;
use roomcast_proto::offset::Offset;
use roomcast_state::queries::{RoomUpdate, RosterMember};
use roomcast_types::ids::SocketId;
use roomcast_types::json_object::JsonObject;
use roomcast_types::limits;
use tokio_util::task::AbortOnDropHandle;

use super::diff::{Diff, diff_fields};
use super::memory::RoomMemory;
use super::permits::no_memory;
use super::responses::{Listing, Responses, Start};
use crate::auth::policy::Rights;
use crate::pubsub::authorizer::{Authorizer, ConnectionId};
use crate::pubsub::reply::{Code, Refusal, reply};
use crate::socketio::{Ack, Io, MoveNotice, OperationError, RoomWatch, Socket, WatchFailure};

/// A client's request to a room's task.
#[derive(Debug)]
pub(super) enum Request {
    /// Start a subscription.
    Subscribe(Subscribe),
    /// End a subscription.
    End {
        connection_id: ConnectionId,
        ack: Option<Ack>,
    },
}

impl Request {
    /// Acknowledges an `End` request after the subscription has ended.
    pub(super) fn ended(self) {
        if let Self::End { ack, .. } = self {
            reply(ack, Ok(r#"[{"ok":true}]"#.to_owned()));
        }
    }
}

/// A request to subscribe to a room.
#[derive(Debug)]
pub(super) struct Subscribe {
    pub(super) socket: Socket,
    /// Carries the first response. Diffs start after it.
    pub(super) ack: Ack,
    pub(super) start: Start,
    pub(super) audience: Audience,
}

/// Which sockets may subscribe to a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Audience {
    /// Any socket.
    Any,
    /// The room's members, for as long as they are members.
    Members,
}

#[derive(Debug)]
struct Subscriber {
    socket: Socket,
    audience: Audience,
    /// Whether it has missed a diff. It gets no further diffs until it has been notified of the
    /// gap.
    behind: bool,
    _notice: MoveNotice,
    /// Wakes the room when the socket is gone.
    _waker: AbortOnDropHandle<()>,
}

/// A room that has presence subscribers on this node.
#[derive(Debug)]
pub(super) struct Room {
    io: Io,
    name: String,
    /// The members as of the last diff.
    members: BTreeMap<SocketId, RosterMember>,
    /// The sum of their [`RosterMember::bytes`].
    content_bytes: usize,
    /// The offset of the last diff.
    end: Offset,
    watch: RoomWatch,
    /// Whether `members` has been read from `watch`.
    is_read: bool,
    memory: RoomMemory,
    /// The offset of the last update and the number of members, for the subscribers that move to
    /// another node.
    latest: Arc<Mutex<(Offset, usize)>>,
    subscribers: BTreeMap<ConnectionId, Subscriber>,
    /// Connections whose subscription has ended or was rejected.
    ended: Vec<ConnectionId>,
    /// Decides which subscribers may still get diffs.
    authorizer: Option<Authorizer>,
}

impl Room {
    /// Creates a room whose members [`Self::catch_up`] will read.
    pub(super) fn new(
        io: Io,
        name: String,
        authorizer: Option<Authorizer>,
        memory: RoomMemory,
    ) -> Self {
        let end = Offset {
            epoch: 0,
            index: 0,
            op: 0,
        };
        Self {
            members: BTreeMap::new(),
            end,
            content_bytes: 0,
            watch: io.watch_room(&name, memory.pool()),
            is_read: false,
            memory,
            latest: Arc::new(Mutex::new((end, 0))),
            subscribers: BTreeMap::new(),
            ended: Vec::new(),
            authorizer,
            io,
            name,
        }
    }

    /// Whether the room has no subscribers.
    pub(super) fn is_idle(&self) -> bool {
        self.subscribers.is_empty()
    }

    /// Returns the connections that have disconnected, left the room or been rejected since the
    /// last call. Those that unsubscribed are not included.
    pub(super) fn ended(&mut self) -> Vec<ConnectionId> {
        std::mem::take(&mut self.ended)
    }

    /// Waits until [`Self::catch_up`] may have something to do.
    pub(super) async fn changed(&self) {
        if !self
            .subscribers
            .values()
            .any(|subscriber| subscriber.behind)
        {
            self.watch.changed().await;
        }
    }

    /// Sends a diff if the membership has changed, and drops subscribers that are gone. The members
    /// are current unless it fails.
    ///
    /// The node learns of changes with a delay. `has_requests` makes it ask.
    pub(super) async fn catch_up(&mut self, has_requests: bool) -> Result<(), WatchFailure> {
        let updated = self.update(has_requests).await;
        if updated == Err(WatchFailure::TooLarge) {
            self.give_up();
        }
        let (members, ended) = (&self.members, &mut self.ended);
        self.subscribers.retain(|connection_id, subscriber| {
            let has_gone = subscriber.socket.is_gone();
            let has_left = updated.is_ok()
                && subscriber.audience == Audience::Members
                && !members.contains_key(&connection_id.0);
            if has_gone || has_left {
                ended.push(*connection_id);
            }
            !(has_gone || has_left)
        });
        self.notify_lagging();
        self.memory.set(self.bytes(0));
        updated
    }

    /// Returns the memory of the room with so many more subscribers.
    fn bytes(&self, new_subscribers: usize) -> usize {
        let subscribers = self.subscribers.len() + new_subscribers;
        limits::PRESENCE_ROOM_BYTES
            + subscribers * limits::PRESENCE_SUBSCRIBER_BYTES
            + self.io.roster_bytes(self.members.len(), self.content_bytes)
    }

    /// Frees the members, and ends the subscriptions. A subscriber stays until it is notified.
    fn give_up(&mut self) {
        (self.members, self.content_bytes) = (BTreeMap::new(), 0);
        self.watch.forget_copy();
        self.is_read = false;
        let (name, ended) = (&self.name, &mut self.ended);
        self.subscribers.retain(|connection_id, subscriber| {
            subscriber.behind = !ask_to_resubscribe(&subscriber.socket, name, &self.latest);
            ended.extend((!subscriber.behind).then_some(*connection_id));
            subscriber.behind
        });
    }

    /// Drops subscribers that have lost the `presence` right since they subscribed. Their clients
    /// subscribe again and get `forbidden`, so they do not keep a stale list.
    fn drop_unpermitted(&mut self) {
        let Some(authorizer) = &self.authorizer else {
            return;
        };
        let (name, ended) = (&self.name, &mut self.ended);
        self.subscribers.retain(|connection_id, subscriber| {
            let may = authorizer.may_read(&subscriber.socket, name, Rights::PRESENCE);
            if !may {
                ask_to_resubscribe(&subscriber.socket, name, &self.latest);
                ended.push(*connection_id);
            }
            may
        });
    }

    /// Reads the changes of the members, and sends their diff.
    async fn update(&mut self, has_requests: bool) -> Result<(), WatchFailure> {
        if has_requests {
            self.watch.refresh().await?;
        }
        let units = self.subscribers.len() / limits::PRESENCE_ITEMS_PER_UNIT;
        self.io.take_turn(1 + units).await;
        let Some((now, update)) = self.watch.read().await? else {
            return Ok(());
        };
        let count = match &update {
            RoomUpdate::Changes(changes) => changes.len(),
            RoomUpdate::All(members) => members.len(),
        };
        if count >= limits::PRESENCE_ITEMS_PER_UNIT {
            self.io
                .take_turn(count / limits::PRESENCE_ITEMS_PER_UNIT)
                .await;
        }
        match (std::mem::replace(&mut self.is_read, true), update) {
            (false, RoomUpdate::All(members)) => {
                self.replace_members(by_id(members));
                self.end = now;
                if !self.memory.admit(self.bytes(0)) {
                    return Err(WatchFailure::TooLarge);
                }
            }
            (_, update) => {
                let diff = self.apply(update);
                if !self.memory.resize(self.bytes(0)) {
                    return Err(WatchFailure::TooLarge);
                }
                if !diff.is_empty() {
                    self.drop_unpermitted();
                    self.send_diff(diff, now);
                }
            }
        }
        *self.latest.lock() = (now, self.members.len());
        Ok(())
    }

    fn replace_members(&mut self, members: BTreeMap<SocketId, RosterMember>) {
        self.content_bytes = members.values().map(RosterMember::bytes).sum();
        self.members = members;
    }

    fn apply(&mut self, update: RoomUpdate) -> Diff {
        let mut diff = Diff::default();
        match update {
            RoomUpdate::Changes(changes) => {
                for (id, member) in changes {
                    diff.note(self.members.get(&id), member.as_ref());
                    self.content_bytes += member.as_ref().map_or(0, RosterMember::bytes);
                    let before = match member {
                        Some(member) => self.members.insert(id, member),
                        None => self.members.remove(&id),
                    };
                    self.content_bytes -= before.as_ref().map_or(0, RosterMember::bytes);
                }
            }
            // The changes are not known, so compare the full lists.
            RoomUpdate::All(members) => {
                let members = by_id(members);
                let before = self.members.values();
                let gone = before.filter(|member| !members.contains_key(&member.id));
                gone.for_each(|member| diff.note(Some(member), None));
                for (id, member) in &members {
                    diff.note(self.members.get(id), Some(member));
                }
                self.replace_members(members);
            }
        }
        diff
    }

    fn send_diff(&mut self, diff: Diff, end: Offset) {
        let mut object = diff_fields(&self.name, self.end, end, self.members.len());
        self.end = end;
        let kind = if diff.write(&mut object) {
            "full"
        } else {
            object.insert("more", true);
            "more"
        };
        self.send(object, kind, false);
    }

    /// Notifies subscribers that have missed a diff, without waiting for the next diff.
    fn notify_lagging(&mut self) {
        let mut subscribers = self.subscribers.values();
        if subscribers.any(|subscriber| subscriber.behind) {
            let object = gap_notice(&self.name, self.end, self.members.len());
            self.send(object, "more", true);
        }
    }

    /// Sends an event to the subscribers whose `behind` flag has the given value.
    fn send(&mut self, object: JsonObject, kind: &'static str, behind: bool) {
        let Ok(mut local_event) = self.io.local_event("presence", object) else {
            return;
        };
        metrics::presence_encodings().increment(1);
        let (subscribers, sent) = (self.subscribers.values_mut(), metrics::presence_diffs(kind));
        for subscriber in subscribers.filter(|subscriber| subscriber.behind == behind) {
            subscriber.behind = !local_event.send_to(&subscriber.socket);
            sent.increment(u64::from(!subscriber.behind));
        }
    }

    /// Handles a request. Called between two diffs, with the responses since the last one.
    pub(super) async fn take(&mut self, request: Request, responses: &mut Responses) {
        match request {
            Request::End { connection_id, .. } => {
                self.unsubscribe(&connection_id);
                request.ended();
            }
            Request::Subscribe(subscribe) => self.subscribe(subscribe, responses).await,
        }
    }

    fn unsubscribe(&mut self, connection_id: &ConnectionId) {
        self.subscribers.remove(connection_id);
        self.memory.set(self.bytes(0));
    }

    async fn subscribe(&mut self, subscribe: Subscribe, responses: &mut Responses) {
        let Subscribe {
            socket,
            ack,
            start,
            audience,
        } = subscribe;
        let connection_id = socket.connection_id();
        if audience == Audience::Members && !self.members.contains_key(&connection_id.0) {
            self.ended.push(connection_id);
            let refusal = Refusal::new(
                Code::Forbidden,
                "only members of a room may subscribe to its presence",
            );
            return reply(Some(ack), Err(refusal));
        }
        if !self.subscribers.contains_key(&connection_id) && !self.memory.admit(self.bytes(1)) {
            self.ended.push(connection_id);
            return reply(Some(ack), Err(no_memory()));
        }
        let listing = Listing {
            io: &self.io,
            room: &self.name,
            members: &self.members,
            end: self.end,
        };
        let response = responses.get(listing, start).await;
        // The socket can move after the acknowledgement has been sent.
        let (room, latest) = (self.name.clone(), Arc::clone(&self.latest));
        let notice = socket.before_move(move |socket| ask_to_resubscribe(socket, &room, &latest));
        // Send immediately, so that the response precedes the first diff.
        ack.send_shared(&response);
        if socket.is_gone() {
            self.ended.push(connection_id);
        } else {
            let subscriber = Subscriber {
                _waker: socket.wake_when_gone(&self.watch),
                socket,
                audience,
                behind: false,
                _notice: notice,
            };
            self.subscribers.insert(connection_id, subscriber);
        }
    }

    /// Handles a request while the members cannot be read.
    pub(super) fn take_without_members(&mut self, request: Request, failure: WatchFailure) {
        match request {
            Request::End { connection_id, .. } => {
                self.unsubscribe(&connection_id);
                request.ended();
            }
            Request::Subscribe(subscribe) => {
                let connection_id = subscribe.socket.connection_id();
                if !self.subscribers.contains_key(&connection_id) {
                    self.ended.push(connection_id);
                }
                let refusal = match failure {
                    WatchFailure::TooLarge => no_memory(),
                    WatchFailure::Read(_) => OperationError::Unavailable.into(),
                };
                reply(Some(subscribe.ack), Err(refusal));
            }
        }
    }

    /// Rejects a request that cannot be passed to a room's task.
    pub(super) fn reject(request: Request, error: OperationError) {
        let ack = match request {
            Request::Subscribe(subscribe) => Some(subscribe.ack),
            Request::End { ack, .. } => ack,
        };
        reply(ack, Err(Refusal::from(error)));
    }
}

/// Returns an empty diff with `more`, which tells a client to subscribe again.
fn gap_notice(room: &str, offset: Offset, count: usize) -> JsonObject {
    let mut object = diff_fields(room, offset, offset, count);
    object.insert("more", true);
    object
}

/// Sends a diff with `more`, and returns whether it was sent.
fn ask_to_resubscribe(socket: &Socket, room: &str, latest: &Mutex<(Offset, usize)>) -> bool {
    let (offset, count) = *latest.lock();
    let diff = gap_notice(room, offset, count);
    let is_sent = socket
        .io()
        .local_event("presence", diff)
        .is_ok_and(|mut event| event.send_to(socket));
    metrics::presence_diffs("more").increment(u64::from(is_sent));
    is_sent
}

fn by_id(members: Vec<RosterMember>) -> BTreeMap<SocketId, RosterMember> {
    let members = members.into_iter();
    members.map(|member| (member.id, member)).collect()
}
