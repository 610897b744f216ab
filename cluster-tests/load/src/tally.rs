//! Counts deliveries, and finds lost, repeated and reordered ones. An event takes memory only
//! until all members of its room have received it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::latencies::Latencies;

/// The memory for incomplete events. Beyond it, the oldest event's missing deliveries are lost.
const INCOMPLETE_BYTES_MAX: usize = 256 << 20;
/// The memory for an event, in addition to one bit per member.
const EVENT_BYTES: usize = 224;

/// Whether an event counts among those in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permit {
    /// The event holds a permit.
    Held,
    /// The event holds no permit, so none is released.
    None,
}

/// The totals of all sockets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// All deliveries, including faulty ones.
    pub deliveries: u64,
    /// Missing deliveries of events that were acknowledged, or that another member has received.
    pub missing: u64,
    /// Deliveries that were missing when their member was withdrawn, and could still have arrived.
    pub unverified: u64,
    /// Deliveries of an event that the socket already had, or that was not published to its room.
    pub repeated: u64,
    /// Events that arrived after a later event.
    pub reordered: u64,
    /// Connections that ended.
    pub disconnects: u64,
}

/// A receiving socket.
#[derive(Debug)]
pub struct Member {
    room: usize,
    /// The socket's number among the members of its room.
    index: usize,
    /// Whether its latencies are recorded.
    is_sampled: bool,
    newest: Option<u128>,
}

impl Member {
    /// Socket `number` of those that were assigned to `rooms` rooms in turn.
    #[must_use]
    pub fn new(number: usize, rooms: usize, is_sampled: bool) -> Self {
        Self {
            room: number % rooms,
            index: number / rooms,
            is_sampled,
            newest: None,
        }
    }
}

#[derive(Debug)]
struct Event {
    since: Instant,
    room: usize,
    /// One bit for each member that is no longer awaited.
    marks: Box<[u64]>,
    awaited: u64,
    /// Whether the server is known to have accepted the publish.
    is_confirmed: bool,
    position: Option<u128>,
    permit: Permit,
}

impl Event {
    fn awaits(&self, member: &Member) -> bool {
        let word = self.marks.get(member.index / 64);
        self.room == member.room && word.is_some_and(|word| word & (1 << (member.index % 64)) == 0)
    }

    /// Whether the member has received a later event. A resume would not replay this one.
    fn is_behind(&self, member: &Member) -> bool {
        self.position.is_some() && self.position < member.newest
    }

    /// Returns whether the member was still awaited.
    fn mark(&mut self, member: &Member) -> bool {
        if !self.awaits(member) {
            return false;
        }
        self.marks[member.index / 64] |= 1 << (member.index % 64);
        self.awaited -= 1;
        true
    }

    fn confirm(&mut self, position: Option<u128>, counts: &mut Counts) {
        self.position = self.position.or(position);
        if !std::mem::replace(&mut self.is_confirmed, true) {
            counts.missing += self.awaited;
        }
    }
}

#[derive(Debug, Default)]
struct State {
    incomplete: BTreeMap<u64, Event>,
    /// Events before this number may have been evicted.
    evicted_before: u64,
    has_publisher: bool,
    counts: Counts,
    latencies: Latencies,
}

/// The counters that publishers and receiving sockets share.
#[derive(Debug)]
pub struct Tally {
    /// Permits for events that not all members have received yet.
    pub places: Semaphore,
    /// The number of rooms.
    pub rooms: usize,
    sockets: usize,
    incomplete_max: usize,
    state: Mutex<State>,
}

impl Tally {
    /// A tally for `sockets` sockets in one room, and at most `places` events in flight.
    #[must_use]
    pub fn new(sockets: usize, places: usize) -> Arc<Self> {
        Self::of_rooms(sockets, 1, places)
    }

    /// A tally for sockets that are assigned to `rooms` rooms in turn.
    #[must_use]
    pub fn of_rooms(sockets: usize, rooms: usize, places: usize) -> Arc<Self> {
        Arc::new(Self {
            places: Semaphore::new(places),
            rooms,
            sockets,
            incomplete_max: INCOMPLETE_BYTES_MAX / (EVENT_BYTES + sockets / rooms / 8),
            state: Mutex::default(),
        })
    }

    /// Records an event before it is sent. Its latency counts from `since`. Its permit, if any, is
    /// released when all members have received it.
    pub fn sent(&self, seq: u64, room: usize, since: Instant, permit: Permit) {
        let members = self.sockets.saturating_sub(room).div_ceil(self.rooms);
        if members == 0 {
            return;
        }
        let marks = vec![0; members.div_ceil(64)].into();
        let event = Event {
            since,
            room,
            marks,
            awaited: members as u64,
            is_confirmed: false,
            position: None,
            permit,
        };
        let mut state = self.state.lock();
        state.has_publisher = true;
        if state.incomplete.len() >= self.incomplete_max
            && let Some((oldest, _)) = state.incomplete.pop_first()
        {
            state.evicted_before = state.evicted_before.max(oldest + 1);
        }
        state.incomplete.insert(seq, event);
    }

    /// Records that the server has accepted a publish, so all members must receive it.
    pub fn acknowledged(&self, seq: u64, position: Option<u128>) {
        let state = &mut *self.state.lock();
        if let Some(event) = state.incomplete.get_mut(&seq) {
            event.confirm(position, &mut state.counts);
        }
    }

    /// Records that the server has rejected a publish, so no member may receive it.
    pub fn rejected(&self, seq: u64) {
        let mut state = self.state.lock();
        if state
            .incomplete
            .get(&seq)
            .is_some_and(|event| !event.is_confirmed)
        {
            state.incomplete.remove(&seq);
        } else if seq >= state.evicted_before {
            state.counts.repeated += 1;
        }
    }

    /// Records a delivery. Each member must receive its events by ascending `position`.
    pub fn received(&self, member: &mut Member, seq: u64, position: Option<u128>) {
        let is_late = position.is_some() && position <= member.newest;
        member.newest = member.newest.max(position);
        let state = &mut *self.state.lock();
        let counts = &mut state.counts;
        counts.deliveries += 1;
        let Some(event) = state.incomplete.get_mut(&seq) else {
            // If the event was evicted or sent by another process, only its position is known.
            let is_complete = state.has_publisher && seq >= state.evicted_before;
            counts.repeated += u64::from(is_complete || is_late);
            return;
        };
        event.confirm(position, counts);
        if !event.mark(member) {
            counts.repeated += 1;
            return;
        }
        counts.missing -= 1;
        counts.reordered += u64::from(is_late);
        if member.is_sampled {
            state.latencies.record(event.since.elapsed());
        }
        if event.awaited == 0 {
            self.places
                .add_permits(usize::from(event.permit == Permit::Held));
            state.incomplete.remove(&seq);
        }
    }

    /// Whether a member lacks an accepted event that could still arrive in order.
    #[must_use]
    pub fn has_pending(&self, member: &Member) -> bool {
        let state = self.state.lock();
        let mut events = state.incomplete.values().rev();
        events.any(|event| event.is_confirmed && event.awaits(member) && !event.is_behind(member))
    }

    /// Stops waiting for a member. Gaps before its newest event stay missing. No event may be sent
    /// afterwards.
    pub fn withdraw(&self, member: &Member) {
        let state = &mut *self.state.lock();
        for event in state.incomplete.values_mut() {
            if !event.is_behind(member) && event.mark(member) && event.is_confirmed {
                state.counts.missing -= 1;
                state.counts.unverified += 1;
            }
        }
    }

    /// Records that the server has changed the order of one connection's publishes.
    pub fn reordered(&self) {
        self.state.lock().counts.reordered += 1;
    }

    /// Records the end of a connection.
    pub fn disconnected(&self) {
        self.state.lock().counts.disconnects += 1;
    }

    /// The totals so far.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.state.lock().counts
    }

    /// The sum of ended connections and of repeated or reordered deliveries.
    #[must_use]
    pub fn faults(&self) -> u64 {
        let counts = self.counts();
        counts.disconnects + counts.repeated + counts.reordered
    }

    /// Takes the latencies recorded so far.
    pub fn take_latencies(&self) -> Latencies {
        std::mem::take(&mut self.state.lock().latencies)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members<const N: usize>(rooms: usize) -> [Member; N] {
        std::array::from_fn(|number| Member::new(number, rooms, true))
    }

    #[test]
    fn a_permit_is_released_when_all_members_have_received_the_event() {
        let (tally, [mut first, mut stranger, mut second]) = (Tally::of_rooms(3, 2, 0), members(2));
        tally.sent(7, 0, Instant::now(), Permit::Held);
        assert_eq!(tally.counts().missing, 0, "its outcome is unknown");
        tally.received(&mut stranger, 7, Some(7));
        tally.received(&mut first, 7, Some(7));
        tally.received(&mut first, 7, Some(8));
        assert_eq!((tally.counts().missing, tally.counts().repeated), (1, 2));
        assert_eq!(tally.places.available_permits(), 0);
        tally.received(&mut second, 7, Some(7));
        assert_eq!(tally.places.available_permits(), 1);
        assert!(tally.state.lock().incomplete.is_empty());
        tally.sent(8, 0, Instant::now(), Permit::None);
        tally.received(&mut first, 8, Some(9));
        tally.received(&mut second, 8, Some(9));
        assert_eq!(tally.places.available_permits(), 1, "it held no permit");
    }

    #[test]
    fn only_the_events_after_a_withdrawn_members_newest_are_unverified() {
        let (tally, [mut gone, mut other]) = (Tally::new(2, 0), members(1));
        for (seq, position) in [(2, 10), (1, 20), (0, 30)] {
            tally.sent(seq, 0, Instant::now(), Permit::None);
            tally.received(&mut other, seq, Some(position));
        }
        tally.received(&mut gone, 1, Some(20));
        tally.withdraw(&gone);
        assert_eq!((tally.counts().missing, tally.counts().unverified), (1, 1));
    }

    #[test]
    fn evicted_events_stay_lost_and_are_not_repeated() {
        let (mut tally, [mut member]) = (Tally::new(1, 0), members(1));
        Arc::get_mut(&mut tally).unwrap().incomplete_max = 3;
        for seq in 0..10 {
            tally.sent(seq, 0, Instant::now(), Permit::None);
            tally.acknowledged(seq, None);
        }
        assert_eq!(tally.state.lock().incomplete.len(), 3);
        for seq in 0..9 {
            tally.received(&mut member, seq, Some(seq.into()));
        }
        tally.withdraw(&member);
        let counts = tally.counts();
        assert_eq!(
            (counts.missing, counts.unverified, tally.faults()),
            (7, 1, 0)
        );
    }
}
