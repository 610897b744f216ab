//! A session's use of the node's memory: its owner in the pools, and its upload in progress.
//!
//! An upload reserves its whole size at once. Half-received uploads therefore cannot deadlock.
//! Only attachments after a large text enlarge a reservation. If the pool stays full meanwhile, the
//! upload counts as stalled.

use std::sync::Arc;

use parking_lot::Mutex;
use roomcast_platform::admission::RunningWork;
use roomcast_platform::limiter::User;
use roomcast_platform::memory::{Memory, Pace, Reservation, UploadGrant, UploadRejected};
use roomcast_types::limits;
use tokio::time::{Instant, sleep};

use super::frames::Frames;

/// The owner of a session's memory until its client is admitted to a namespace.
const NO_NAMESPACE: &str = "new connections";

/// The bytes of a message that cost as much CPU time as a small event.
const UNIT_BYTES: usize = 4096;

/// What a connection may queue even if `deliveries` is full. It is small beside the connection.
pub(crate) const SMALL_BACKLOG_BYTES: usize = limits::BURST_BYTES / 8;

/// A part of an upload.
#[derive(Debug, Clone, Copy)]
pub enum UploadPart {
    /// A WebSocket message, or the body of a POST.
    Message,
    /// Earlier messages that the handler keeps until their packet is complete.
    Packet,
}

/// The memory of one session.
#[derive(Debug)]
pub struct Account {
    memory: Arc<Memory>,
    opened: Instant,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    namespace: Option<Arc<str>>,
    user: Option<User>,
    upload: Option<Box<Upload>>,
    is_waiting: bool,
    /// Whether an upload has waited for memory since the heartbeat last asked.
    has_waited: bool,
    /// The units that have counted as the work of a new client.
    first_units: u16,
}

#[derive(Debug, Default)]
struct Upload {
    /// Indexed by [`UploadPart`].
    parts: [Option<Progress>; 2],
    granted: Option<UploadGrant>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Progress {
    received: usize,
    expected: usize,
    /// Whether the part waits for the handler, and not for the client.
    is_complete: bool,
}

/// What an upload must wait for.
enum Need {
    Nothing,
    Reservation { received: usize, expected: usize },
    Growth,
}

impl Account {
    pub(crate) fn new(memory: Arc<Memory>) -> Self {
        let (opened, state) = (Instant::now(), Mutex::default());
        Self {
            memory,
            opened,
            state,
        }
    }

    /// The node's pools.
    pub fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Makes a namespace the owner of the session's further reservations.
    pub fn set_owner(&self, namespace: &Arc<str>) {
        self.state.lock().namespace = Some(Arc::clone(namespace));
    }

    /// Makes the session's further uploads count for a user.
    pub fn set_user(&self, user: User) {
        self.state.lock().user = Some(user);
    }

    /// The owner of the session's reservations.
    pub fn owner(&self) -> Arc<str> {
        let namespace = self.state.lock().namespace.clone();
        namespace.unwrap_or_else(|| NO_NAMESPACE.into())
    }

    /// Counts a connect, a join or a replay against further handshakes, if it is among the first.
    pub fn first_work(&self, units: usize) -> Option<RunningWork> {
        let mut state = self.state.lock();
        let units = units.min((limits::NEW_CLIENT_UNITS - state.first_units).into());
        state.first_units += units as u16;
        drop(state);
        let is_new = units > 0 && self.opened.elapsed() < limits::NEW_CLIENT_TIME;
        is_new.then(|| self.memory.admission.handshakes.charge(units))
    }

    /// Waits until the node has CPU time for more input, after a message of this size.
    pub async fn take_turn(&self, bytes: usize) {
        let turns = &self.memory.admission.turns;
        turns.take(1 + bytes / UNIT_BYTES, || self.owner()).await;
    }

    /// Counts frames in `deliveries` until they are dropped, once for all of their recipients.
    pub fn charge(&self, frames: &Frames) {
        let bytes = frames.len() + limits::QUEUE_ITEM_BYTES;
        frames.reserve_once(|| self.memory.deliveries.charge(&self.owner(), bytes));
    }

    /// Whether frames that cannot be dropped may be charged above the pool's capacity, for a socket
    /// that already holds `held` bytes. The overdraft is as large as the pool.
    pub fn may_overdraw(&self, held: usize, frames: &Frames) -> bool {
        let pool = &self.memory.deliveries;
        held + frames.len() <= SMALL_BACKLOG_BYTES
            || frames.is_nearly_reserved()
            || pool.used() / 2 < pool.capacity()
    }

    /// Counts large frames in `deliveries`, if they fit into their owner's share or have a `grant`.
    pub fn try_charge(&self, frames: &Frames, grant: Option<Reservation>) -> bool {
        if frames.len() <= SMALL_BACKLOG_BYTES {
            return true;
        }
        let (pool, bytes) = (&self.memory.deliveries, frames.own_bytes());
        let Some(mut memory) = grant.or_else(|| pool.try_reserve(&self.owner(), bytes)) else {
            return false;
        };
        memory.resize(bytes);
        frames.reserve_once(|| memory);
        true
    }

    /// Records that `received` of at most `expected` bytes have arrived. Waits for memory when the
    /// upload outgrows its allowance. After a cancellation, repeat the call or release the part.
    ///
    /// # Errors
    /// The node has no memory for the wait. Close the session.
    pub async fn receive(
        &self,
        part: UploadPart,
        received: usize,
        expected: usize,
    ) -> Result<(), UploadRejected> {
        let progress = Progress {
            received,
            expected,
            is_complete: false,
        };
        let (received, bytes) = loop {
            match self.record(part, progress) {
                Need::Nothing => return Ok(()),
                Need::Growth => Box::pin(sleep(limits::READ_PAUSE_MIN)).await,
                Need::Reservation { received, expected } => break (received, expected),
            }
        };
        let (owner, user) = (self.owner(), self.state.lock().user);
        let mut reserving = Box::pin(self.memory.reserve_upload(&owner, user, received, bytes));
        let grant = std::future::poll_fn(|cx| {
            let polled = reserving.as_mut().poll(cx);
            let state = &mut *self.state.lock();
            state.is_waiting = polled.is_pending();
            state.has_waited |= state.is_waiting;
            polled
        })
        .await?;
        if let Some(upload) = &mut self.state.lock().upload {
            upload.granted = Some(grant);
        }
        Ok(())
    }

    fn record(&self, part: UploadPart, progress: Progress) -> Need {
        let mut state = self.state.lock();
        let upload = state.upload.get_or_insert_default();
        upload.parts[part as usize] = Some(progress);
        let [message, packet] = upload.parts.map(Option::unwrap_or_default);
        // The packet includes a complete message.
        let earlier = if message.is_complete {
            0
        } else {
            packet.received
        };
        let received = packet.received.max(earlier + message.received);
        let expected = packet.expected.max(earlier + message.expected);
        let Some(UploadGrant {
            reservation, pace, ..
        }) = &mut upload.granted
        else {
            return match received < limits::UPLOAD_ALLOWANCE_BYTES {
                true => Need::Nothing,
                false => Need::Reservation { received, expected },
            };
        };
        pace.advance_to(received);
        let is_full = expected > reservation.amount() && self.memory.requests.free() == 0;
        match (is_full, part) {
            (false, _) => reservation.resize(expected),
            (true, UploadPart::Packet) => reservation.resize(received),
            (true, UploadPart::Message) => return Need::Growth,
        }
        Need::Nothing
    }

    /// Records that a part has arrived completely.
    pub fn complete(&self, part: UploadPart) {
        if let Some(upload) = &mut self.state.lock().upload
            && let Some(progress) = &mut upload.parts[part as usize]
        {
            progress.is_complete = true;
        }
    }

    /// Records that a part was handled or abandoned.
    pub fn release(&self, part: UploadPart) {
        let state = &mut *self.state.lock();
        state.is_waiting = false;
        let Some(upload) = &mut state.upload else {
            return;
        };
        upload.parts[part as usize] = None;
        match (upload.parts, &mut upload.granted) {
            ([None, None], _) => state.upload = None,
            // The time that the node took for the part does not count against the client.
            ([Some(rest), _] | [_, Some(rest)], Some(grant)) => {
                grant.pace = Pace::starting_at(rest.received);
            }
            _ => {}
        }
    }

    /// Whether reading has paused for memory since the last call.
    pub(crate) fn take_has_waited(&self) -> bool {
        let state = &mut *self.state.lock();
        std::mem::replace(&mut state.has_waited, state.is_waiting)
    }

    /// Whether other work needs the memory of an upload that the client does not continue.
    pub(crate) fn is_stalled(&self) -> bool {
        self.state.lock().upload.as_ref().is_some_and(|upload| {
            upload.parts.iter().flatten().all(|part| !part.is_complete)
                && upload.granted.as_ref().is_some_and(|grant| {
                    grant.pace.is_stalled() && self.memory.is_upload_in_the_way(grant)
                })
        })
    }
}
