//! A queue whose lanes keep their order, and share the service by cost.
//!
//! This is start-time fair queuing. Each lane has a *turn* in virtual time. The earliest turn is
//! served, and the item's cost postpones the lane's next turn. A new lane begins at the current
//! time, so an idle lane saves no credit.

#[cfg(test)]
mod tests;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

/// The name of a lane.
pub(super) trait Key: Ord + Clone {
    /// Whether the lane's turn is always at the start of virtual time.
    fn is_urgent(&self) -> bool;
}

/// What waits in a lane.
pub(super) trait Item {
    /// The least cost of an item, in bytes.
    const COST_MIN: usize;

    /// The item's size, which must not change while it waits.
    fn bytes(&self) -> usize;
}

/// Selects the items of one [`FairQueue::take`].
pub(super) trait Rule<K, T> {
    /// Whether a lane's items wait for the earlier items of all other lanes.
    fn is_barrier(&self, lane: &K) -> bool;

    /// Decides on the next item of a lane that holds `lane_bytes`, including that item.
    fn examine(&mut self, item: &T, lane_bytes: usize) -> Verdict;

    /// The most items that the rule will take.
    fn count_max(&self) -> usize;
}

/// A rule's decision on one item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Take,
    /// The lane keeps its turn for the next call, and the other lanes continue.
    SkipLane,
    /// The lane keeps its turn, and the call ends.
    Stop,
}

/// What [`FairQueue::sift`] knows of an item's lane.
#[derive(Debug)]
pub(super) struct LaneProgress<'a, S> {
    /// The bytes that the lane held before the call.
    pub(super) bytes: usize,
    /// The bytes that were taken from the lane while the item waited.
    pub(super) served_bytes: usize,
    pub(super) state: &'a mut S,
}

/// A lane's place in the order of service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    time: u64,
    /// Breaks ties. No two lanes have the same value.
    arrival: u64,
}

impl Turn {
    fn of(key: &impl Key, time: u64, arrival: u64) -> Self {
        let time = if key.is_urgent() { 0 } else { time };
        Self { time, arrival }
    }
}

/// Items of type `T` in lanes named by `K`. Each lane has a state `S`, which ends with its last
/// item.
#[derive(Debug)]
pub(super) struct FairQueue<K, T, S> {
    /// No lane is empty.
    lanes: BTreeMap<K, Lane<T, S>>,
    /// Each lane has one turn.
    turns: BTreeMap<Turn, K>,
    /// The virtual time of the last turn, in bytes.
    time: u64,
    arrivals: u64,
}

#[derive(Debug)]
struct Lane<T, S> {
    waiting: VecDeque<Waiting<T>>,
    bytes: usize,
    /// The bytes that have been taken.
    served: usize,
    state: S,
}

#[derive(Debug)]
struct Waiting<T> {
    arrival: u64,
    /// The lane's `served` at the arrival.
    served: usize,
    item: T,
}

impl<K, T, S> Default for FairQueue<K, T, S> {
    fn default() -> Self {
        Self {
            lanes: BTreeMap::new(),
            turns: BTreeMap::new(),
            time: 0,
            arrivals: 0,
        }
    }
}

impl<K: Key, T: Item, S: Default> FairQueue<K, T, S> {
    /// Iterates over all items, lane by lane.
    pub(super) fn items(&self) -> impl Iterator<Item = &T> {
        let waiting = self.lanes.values().flat_map(|lane| &lane.waiting);
        waiting.map(|it| &it.item)
    }

    /// Iterates over the next item of each lane.
    pub(super) fn heads(&self) -> impl Iterator<Item = &T> {
        self.lanes.values().map(|lane| &lane.waiting[0].item)
    }

    /// Appends an item to a lane. If the lane exists, `admits` gets its bytes and its state, and
    /// can reject the item, which is then returned.
    #[must_use]
    pub(super) fn push(
        &mut self,
        key: K,
        item: T,
        admits: impl FnOnce(usize, &S) -> bool,
    ) -> Option<T> {
        self.arrivals += 1;
        let lane = match self.lanes.entry(key) {
            Entry::Occupied(lane) => {
                let lane = lane.into_mut();
                if !admits(lane.bytes, &lane.state) {
                    return Some(item);
                }
                lane
            }
            Entry::Vacant(place) => {
                let turn = Turn::of(place.key(), self.time, self.arrivals);
                self.turns.insert(turn, place.key().clone());
                place.insert(Lane {
                    waiting: VecDeque::new(),
                    bytes: 0,
                    served: 0,
                    state: S::default(),
                })
            }
        };
        lane.bytes += item.bytes();
        lane.waiting.push_back(Waiting {
            arrival: self.arrivals,
            served: lane.served,
            item,
        });
        None
    }

    /// Offers the items to a rule in the order of service. Returns those that it takes, in the
    /// order of their arrival.
    pub(super) fn take(&mut self, rule: &mut impl Rule<K, T>) -> Vec<T> {
        let (mut taken, mut skipped) = (Vec::<Waiting<T>>::new(), Vec::new());
        // The next turn of a lane without a rival, which thus needs no insertion into `turns`.
        let mut only: Option<(Turn, K)> = None;
        while let Some((turn, key)) = only.take().or_else(|| self.turns.pop_first()) {
            let is_blocked = rule.is_barrier(&key) && self.has_earlier_than(&key);
            let lane = self.lanes.get_mut(&key).expect("each turn has a lane");
            let next = &lane.waiting[0].item;
            let verdict = match is_blocked {
                true => Verdict::SkipLane,
                false => rule.examine(next, lane.bytes),
            };
            if verdict != Verdict::Take {
                skipped.push((turn, key));
                if verdict == Verdict::Stop {
                    break;
                }
                continue;
            }
            if taken.is_empty() {
                taken.reserve_exact(rule.count_max());
            }
            let bytes = next.bytes();
            let cost = bytes.max(T::COST_MIN) as u64;
            (lane.bytes, lane.served) = (lane.bytes - bytes, lane.served + bytes);
            self.time = self.time.max(turn.time);
            taken.extend(lane.waiting.pop_front());
            if let Some(next) = lane.waiting.front() {
                let turn = Turn::of(&key, self.time + cost, next.arrival);
                match self.turns.is_empty() {
                    true => only = Some((turn, key)),
                    false => drop(self.turns.insert(turn, key)),
                }
            } else {
                // New lanes begin at the current time, and must not starve the others.
                self.time += cost.div_ceil(self.lanes.len() as u64);
                self.lanes.remove(&key);
            }
        }
        self.turns.extend(skipped);
        debug_assert_eq!(self.turns.len(), self.lanes.len());
        taken.sort_unstable_by_key(|it| it.arrival);
        taken.into_iter().map(|it| it.item).collect()
    }

    fn has_earlier_than(&self, key: &K) -> bool {
        let arrival = self.lanes[key].waiting[0].arrival;
        let mut lanes = self.lanes.values();
        lanes.any(|lane| lane.waiting[0].arrival < arrival)
    }

    /// Passes each item to `keep`. An item that `keep` returns stays in its place.
    pub(super) fn sift(&mut self, mut keep: impl FnMut(T, LaneProgress<'_, S>) -> Option<T>) {
        for lane in self.lanes.values_mut() {
            let bytes = std::mem::take(&mut lane.bytes);
            for _ in 0..lane.waiting.len() {
                let waiting = lane.waiting.pop_front().expect("the lane has this length");
                let progress = LaneProgress {
                    bytes,
                    served_bytes: lane.served - waiting.served,
                    state: &mut lane.state,
                };
                if let Some(item) = keep(waiting.item, progress) {
                    lane.bytes += item.bytes();
                    lane.waiting.push_back(Waiting {
                        arrival: waiting.arrival,
                        served: waiting.served,
                        item,
                    });
                }
            }
        }
        self.lanes.retain(|_, lane| !lane.waiting.is_empty());
        self.turns.retain(|_, key| self.lanes.contains_key(key));
    }
}
