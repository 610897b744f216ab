//! The `presence` event, which returns a room's members and then streams changes as a chain of
//! diffs.
//!
//! - `room`: the members and subscribers of one room.
//! - `responses`: the member pages and changes that a subscription starts with.
//! - `permits`: the limits on subscriptions and requests.
//! - `memory`: the memory of one room.
//! - `diff`: the net change between two log positions.
//!
//! `docs/reference/events.md` describes the protocol. Diffs are not logged, so a client that does
//! not read may lose some. It detects the gap from the offsets and subscribes again. A subscription
//! ends with the socket's connection.
//!
//! Each node runs one task per subscribed room. It gets the room's net changes from a read that all
//! rooms of the Raft group share (`node/cluster/src/group/rosters/`), so a burst of changes costs
//! one diff per interval, whatever its size. The task sleeps until its room changes, a request
//! arrives or a subscriber disconnects.

mod room;

mod diff;
mod memory;
mod permits;
mod responses;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use memory::RoomMemory;
use parking_lot::Mutex;
use permits::{PresenceLimits, UserPermits};
use responses::{Responses, Start};
use room::{Audience, Request, Room, Subscribe};
use roomcast_platform::edge;
use roomcast_platform::limiter::{NamespaceKey, Permit};
use roomcast_platform::metrics;
use roomcast_types::ids::SocketId;
use roomcast_types::limits;
use serde::Deserialize;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio::task::coop::consume_budget;
use tokio::time::{MissedTickBehavior, sleep, timeout};

use super::authorizer::Authorizer;
use super::reply::{Refusal, reply};
use super::request::{self, parse_offset, room_name};
use crate::socketio::{Ack, Event, Io, OperationError, Socket};
use crate::spelling;

/// Namespace and room.
type Key = (String, String);

/// Serves `presence` subscriptions on this node. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct Presence {
    subscriptions: Arc<Mutex<Subscriptions>>,
    /// Decides which subscribers may still get diffs. `None` keeps all of them.
    authorizer: Option<Authorizer>,
}

/// A request, with its part of the user's share of requests. It is boxed, because each room's
/// channel allocates space for 32 items.
type Queued = Box<(Request, UserPermits)>;

#[derive(Debug, Default)]
struct Subscriptions {
    /// The request channel of each room's task, and the room's slot.
    rooms: BTreeMap<Key, (mpsc::Sender<Queued>, Permit<NamespaceKey>)>,
    limits: PresenceLimits,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct Options {
    #[serde(default, deserialize_with = "spelling::optional")]
    after: Option<String>,
    #[serde(default, deserialize_with = "spelling::optional")]
    page: Option<String>,
    #[serde(default, deserialize_with = "spelling::switch")]
    end: bool,
}

impl Presence {
    /// Ends subscriptions when the policy no longer allows them.
    pub(super) fn with_authorizer(self, authorizer: Authorizer) -> Self {
        let authorizer = Some(authorizer);
        Self { authorizer, ..self }
    }

    /// Handles a `presence` event for any room. The caller must authorize the request.
    pub async fn answer(&self, socket: &Socket, event: &Event, ack: Option<Ack>) {
        self.respond_to(Audience::Any, socket, event, ack).await;
    }

    /// Handles a `presence` event for a room that the socket is a member of. Other rooms are
    /// `forbidden`.
    ///
    /// The subscription ends when the socket leaves the room, after the diff that reports this.
    pub async fn answer_member(&self, socket: &Socket, event: &Event, ack: Option<Ack>) {
        // A join may be pending: clients need not wait for its acknowledgement before they
        // subscribe.
        let joined = async {
            while !socket.operations_completed() {
                sleep(limits::PRESENCE_INTERVAL / 10).await;
            }
        };
        let _late = timeout(limits::PRESENCE_JOIN_DEADLINE, joined).await;
        self.respond_to(Audience::Members, socket, event, ack).await;
    }

    async fn respond_to(
        &self,
        audience: Audience,
        socket: &Socket,
        event: &Event,
        ack: Option<Ack>,
    ) {
        match read(event) {
            Err(refusal) => reply(ack, Err(refusal)),
            Ok((room, Options { end: true, .. })) => self.end(socket, &room, ack),
            Ok((room, options)) => {
                // Without an acknowledgement, the client would not know where the diffs start.
                let Some(ack) = ack else { return };
                match start(socket, options).await {
                    Ok(start) => {
                        let socket = socket.clone();
                        self.subscribe(
                            &room,
                            Subscribe {
                                socket,
                                ack,
                                start,
                                audience,
                            },
                        );
                    }
                    Err(refusal) => reply(Some(ack), Err(refusal)),
                }
            }
        }
    }

    fn subscribe(&self, room: &str, subscribe: Subscribe) {
        let socket = &subscribe.socket.clone();
        let key = (socket.namespace().to_owned(), room.to_owned());
        let mut subscriptions = self.subscriptions.lock();
        let permits = match subscriptions.limits.reserve_subscription(socket, &key) {
            Ok(permits) => permits,
            Err(refusal) => return reply(Some(subscribe.ack), Err(refusal)),
        };
        let Some(share) = subscriptions.limits.reserve_request(socket) else {
            return Room::reject(Request::Subscribe(subscribe), OperationError::Overloaded);
        };
        if !subscriptions.rooms.contains_key(&key) {
            let (io, limits) = (socket.io(), &mut subscriptions.limits);
            let slot = limits.reserve_room(socket);
            let reserved = slot.and_then(|slot| Ok((slot, limits.reserve_memory(&io)?)));
            let (slot, memory) = match reserved {
                Ok(reserved) => reserved,
                Err(refusal) => return reply(Some(subscribe.ack), Err(refusal)),
            };
            metrics::presence_rooms().increment(1.0);
            let sender = self.spawn(key.clone(), io, memory);
            subscriptions.rooms.insert(key.clone(), (sender, slot));
        }
        let queued = Box::new((Request::Subscribe(subscribe), share));
        let sent = subscriptions.rooms[&key].0.try_send(queued);
        match sent {
            Ok(()) => subscriptions.limits.add(socket, key, permits),
            Err(TrySendError::Full(queued)) => {
                Room::reject(queued.0, OperationError::Overloaded);
            }
            Err(TrySendError::Closed(queued)) => {
                // The room's task has panicked. The next request starts a new task.
                subscriptions.close(&key);
                Room::reject(queued.0, OperationError::Unavailable);
            }
        }
    }

    /// Starts a room's task.
    fn spawn(&self, key: Key, io: Io, memory: RoomMemory) -> mpsc::Sender<Queued> {
        let (sender, requests) = mpsc::channel(limits::PRESENCE_REQUESTS_MAX);
        let presence = self.clone();
        let room = Room::new(io, key.1.clone(), self.authorizer.clone(), memory);
        edge::spawn(async move { presence.serve(key, room, requests).await });
        sender
    }

    /// Runs a room's task. Requests are handled between two diffs.
    async fn serve(&self, key: Key, mut room: Room, mut requests: mpsc::Receiver<Queued>) {
        let mut ticks = tokio::time::interval(limits::PRESENCE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let first = tokio::select! {
                biased;
                first = requests.recv() => first,
                () = room.changed() => None,
            };
            ticks.tick().await;
            // Take the requests before reading the state, so that a response includes everything
            // that its client has already seen.
            let rest = std::iter::from_fn(|| requests.try_recv().ok());
            let pending: Vec<_> = first
                .into_iter()
                .chain(rest)
                .map(|queued| *queued)
                .collect();
            let caught_up = room.catch_up(!pending.is_empty()).await;
            let mut responses = Responses::default();
            for (request, _share) in pending {
                match caught_up {
                    Ok(()) => room.take(request, &mut responses).await,
                    Err(failure) => room.take_without_members(request, failure),
                }
                consume_budget().await;
            }
            let ended = room.ended();
            if !ended.is_empty() {
                let mut subscriptions = self.subscriptions.lock();
                ended
                    .iter()
                    .for_each(|connection_id| subscriptions.limits.remove(connection_id, &key));
            }
            if room.is_idle() {
                let mut subscriptions = self.subscriptions.lock();
                if requests.is_empty() {
                    return subscriptions.close(&key);
                }
            }
        }
    }

    /// Ends a subscription. The room's task sends the acknowledgement, so no diff follows it.
    fn end(&self, socket: &Socket, room: &str, ack: Option<Ack>) {
        let key = (socket.namespace().to_owned(), room.to_owned());
        let connection_id = socket.connection_id();
        let mut subscriptions = self.subscriptions.lock();
        let request = Request::End { connection_id, ack };
        let Some(share) = subscriptions.limits.reserve_request(socket) else {
            return Room::reject(request, OperationError::Overloaded);
        };
        let request = Box::new((request, share));
        let unsent = match subscriptions.rooms.get(&key) {
            Some((sender, _)) => sender.try_send(request).err(),
            None => Some(TrySendError::Closed(request)),
        };
        match unsent {
            Some(TrySendError::Full(queued)) => {
                return Room::reject(queued.0, OperationError::Overloaded);
            }
            // The room has no subscribers.
            Some(TrySendError::Closed(queued)) => queued.0.ended(),
            None => {}
        }
        subscriptions.limits.remove(&connection_id, &key);
    }
}

impl Subscriptions {
    fn close(&mut self, key: &Key) {
        self.rooms.remove(key);
        metrics::presence_rooms().decrement(1.0);
    }
}

fn read(event: &Event) -> Result<(String, Options), Refusal> {
    let room = room_name(event)?;
    let options: Options = request::options(event)?;
    let given = [options.after.is_some(), options.page.is_some(), options.end];
    if given.iter().filter(|given| **given).count() > 1 {
        return Err(Refusal::invalid(
            "only one of after, page and end may be given",
        ));
    }
    Ok((room, options))
}

/// Determines the first response to a subscription.
async fn start(socket: &Socket, options: Options) -> Result<Start, Refusal> {
    if let Some(page) = options.page {
        let page = SocketId::parse(&page)
            .ok_or_else(|| Refusal::invalid("page is not a valid socket ID"))?;
        return Ok(Start::Members(Some(page)));
    }
    let Some(after) = options.after else {
        return Ok(Start::Members(None));
    };
    let after = parse_offset(&after)?.event();
    match socket.io().has_applied(after).await {
        true => Ok(Start::Since(after)),
        false => Err(Refusal::from(OperationError::Unavailable)),
    }
}

#[cfg(test)]
impl Presence {
    /// Whether there are no subscriptions.
    pub(super) fn is_empty(&self) -> bool {
        let subscriptions = self.subscriptions.lock();
        subscriptions.rooms.is_empty() && subscriptions.limits.is_empty()
    }
}
