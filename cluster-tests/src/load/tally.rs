//! Counts the deliveries to a room, and limits the events in flight.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::latencies::Latencies;

/// The prefix of each event.
const EVENT_PREFIX: &[u8] = b"42[\"m\",";
/// The maximum number of events in flight, a power of two.
const RING: usize = 4096;

/// Whether an event counts among those in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permit {
    /// The event holds a permit.
    Held,
    /// The event holds no permit, so none is released.
    None,
}

/// The counters that a room's sockets and its publisher share.
#[derive(Debug)]
pub struct Tally {
    started: Instant,
    /// Events received by all sockets together.
    pub deliveries: AtomicU64,
    /// Sockets whose connection ended, or that received events out of order.
    pub faults: AtomicU64,
    /// Permits for events that not all sockets have received yet.
    pub places: Semaphore,
    /// For each slot, the number of sockets that have yet to receive its event.
    missing: Vec<AtomicU32>,
    /// For each slot, when its event was sent, in microseconds since `started`.
    sent_us: Vec<AtomicU64>,
    /// Delivery latencies in microseconds.
    latencies_us: Mutex<Vec<u32>>,
    /// Whether latencies are recorded.
    pub sampling: AtomicBool,
    /// Sockets that receive each event.
    sockets: u32,
    /// Whether each socket receives all events, not only those of its room.
    pub is_one_room: bool,
}

impl Tally {
    /// A tally for `sockets` sockets in one room, and at most `places` events in flight.
    #[must_use]
    pub fn new(sockets: usize, places: usize) -> Arc<Self> {
        Arc::new(Self::empty(sockets, places))
    }

    /// A tally for many rooms of `members` sockets each, and at most `places` events in flight.
    #[must_use]
    pub fn of_rooms(members: usize, places: usize) -> Arc<Self> {
        Arc::new(Self {
            is_one_room: false,
            ..Self::empty(members, places)
        })
    }

    fn empty(sockets: usize, places: usize) -> Self {
        Self {
            started: Instant::now(),
            deliveries: AtomicU64::new(0),
            faults: AtomicU64::new(0),
            places: Semaphore::new(places),
            missing: (0..RING).map(|_| AtomicU32::new(0)).collect(),
            sent_us: (0..RING).map(|_| AtomicU64::new(0)).collect(),
            latencies_us: Mutex::default(),
            sampling: AtomicBool::new(false),
            sockets: u32::try_from(sockets).unwrap_or(u32::MAX),
            is_one_room: true,
        }
    }

    fn now_us(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Records an event before it is sent. Its permit, if any, is released when all sockets have
    /// received it.
    pub fn sent(&self, seq: u64, place: Permit) {
        let slot = slot(seq);
        let missing = match place {
            Permit::Held => self.sockets,
            Permit::None => u32::MAX,
        };
        self.missing[slot].store(missing, Ordering::Relaxed);
        self.sent_us[slot].store(self.now_us(), Ordering::Relaxed);
    }

    /// Records a delivery, and its latency if the socket is `sampled`.
    pub fn received(&self, seq: u64, sampled: bool) {
        self.deliveries.fetch_add(1, Ordering::Relaxed);
        let slot = slot(seq);
        if sampled && self.sampling.load(Ordering::Relaxed) {
            let age = self
                .now_us()
                .saturating_sub(self.sent_us[slot].load(Ordering::Relaxed));
            self.latencies_us
                .lock()
                .push(u32::try_from(age).unwrap_or(u32::MAX));
        }
        if self.missing[slot].fetch_sub(1, Ordering::Relaxed) == 1 {
            self.places.add_permits(1);
        }
    }

    /// Takes the latencies recorded so far.
    #[must_use]
    pub fn take_latencies(&self) -> Latencies {
        Latencies::new(std::mem::take(&mut *self.latencies_us.lock()))
    }

    /// The number of missing deliveries after `events` events.
    #[must_use]
    pub fn missing(&self, events: u64) -> u64 {
        (events * u64::from(self.sockets)).saturating_sub(self.deliveries.load(Ordering::Relaxed))
    }
}

fn slot(seq: u64) -> usize {
    usize::try_from(seq % RING as u64).unwrap_or(0)
}

/// The number right after the event's name.
#[must_use]
pub fn seq_of(payload: &[u8]) -> Option<u64> {
    let digits = payload
        .strip_prefix(EVENT_PREFIX)?
        .iter()
        .take_while(|byte| byte.is_ascii_digit());
    Some(digits.fold(0, |seq, digit| seq * 10 + u64::from(digit - b'0')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_permit_is_released_when_all_sockets_have_received_the_event() {
        assert_eq!(seq_of(b"42[\"m\",120,\"xx\",\"a.b.c\"]"), Some(120));
        assert_eq!(seq_of(b"430[{}]"), None);
        let tally = Tally::new(2, 1);
        tally.places.acquire().await.unwrap().forget();
        tally.sent(120, Permit::Held);
        tally.received(120, true);
        assert_eq!(tally.places.available_permits(), 0);
        tally.received(120, true);
        assert_eq!(tally.places.available_permits(), 1);
        tally.sent(121, Permit::None);
        tally.received(121, true);
        tally.received(121, true);
        assert_eq!(tally.places.available_permits(), 1);
        assert_eq!(tally.deliveries.load(Ordering::Relaxed), 4);
    }
}
