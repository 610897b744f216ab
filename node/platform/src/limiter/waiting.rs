//! The requests that wait for a limiter, and how they are woken.
//!
//! The fairness rule decides which release can help a request:
//!
//! - **Owners that have a capacity in common take turns.** Any release can help any of them. The
//!   releasing task grants the requests that fit, so that the heaviest owner cannot overtake them.
//! - **An owner with a share of its own waits for its own releases**, which therefore cost nothing
//!   for each other owner that waits. One task is woken at a time, and asks again. It can thus
//!   charge the work that it waited for before the next task asks.

use std::borrow::Borrow;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tokio::sync::{Notify, oneshot};

use super::{Holdings, Limiter, Owner, Permit};

/// A limiter uses either `queues` and `turns`, or `releases`.
#[derive(Debug)]
pub(super) struct Waiting<O: Owner + ?Sized> {
    /// The requests of each owner, oldest first. No queue is empty.
    queues: BTreeMap<O::Key, VecDeque<Request<O>>>,
    /// The keys of `queues`, in the order in which they are served.
    turns: VecDeque<O::Key>,
    /// Wakes an owner's tasks. It exists from the first wait until the owner holds nothing.
    releases: BTreeMap<O::Key, Arc<Notify>>,
}

#[derive(Debug)]
struct Request<O: Owner + ?Sized> {
    amount: usize,
    reply: oneshot::Sender<Permit<O>>,
}

impl<O: Owner + ?Sized> Default for Waiting<O> {
    fn default() -> Self {
        Self {
            queues: BTreeMap::new(),
            turns: VecDeque::new(),
            releases: BTreeMap::new(),
        }
    }
}

impl<O: Owner + ?Sized> Waiting<O> {
    /// Whether a request waits for its turn, and is not cancelled.
    pub(super) fn has_live_request(&self) -> bool {
        let mut requests = self.queues.values().flatten();
        requests.any(|request| !request.reply.is_closed())
    }

    fn enqueue(&mut self, owner: &O, amount: usize) -> oneshot::Receiver<Permit<O>> {
        let key = owner.key_in(&self.queues);
        let queue = self.queues.entry(key).or_insert_with_key(|key| {
            self.turns.push_back(key.clone());
            VecDeque::new()
        });
        if queue.len() == queue.capacity() {
            queue.retain(|request| !request.reply.is_closed());
        }
        let (reply, granted) = oneshot::channel();
        queue.push_back(Request { amount, reply });
        granted
    }

    /// The requests that take memory, including cancelled ones, and the owners' notifiers.
    #[cfg(test)]
    pub(super) fn entries(&self) -> usize {
        self.queues.values().flatten().count() + self.releases.len()
    }
}

impl<O: Owner + ?Sized> Limiter<O> {
    /// Whether an owner has waited for a share of its own since it last held nothing.
    pub(crate) fn has_waited(&self, owner: &O) -> bool {
        self.holdings.lock().waiting.releases.contains_key(owner)
    }

    /// Whether [`Self::has_waited`] holds for any owner.
    pub(crate) fn has_waiting_owner(&self) -> bool {
        !self.holdings.lock().waiting.releases.is_empty()
    }

    pub(super) async fn reserve_in_turn(self: &Arc<Self>, owner: &O, amount: usize) -> Permit<O> {
        let granted = {
            let holdings = &mut *self.holdings.lock();
            let is_first = !holdings.waiting.queues.contains_key(owner);
            if is_first && self.admits(holdings.held_by(owner), amount) {
                return self.grant(holdings, owner, amount);
            }
            let granted = holdings.waiting.enqueue(owner, amount);
            // The requests before this one may have been cancelled.
            self.serve_turns(holdings);
            granted
        };
        self.limit.row.count_excess();
        granted.await.expect("only cancelled requests are dropped")
    }

    pub(super) async fn reserve_after_own_release(
        self: &Arc<Self>,
        owner: &O,
        amount: usize,
    ) -> Permit<O> {
        loop {
            let released = {
                let holdings = &mut *self.holdings.lock();
                let held = holdings.held_by(owner);
                if self.admits(held, amount) {
                    let permit = self.grant(holdings, owner, amount);
                    self.wake_next_of(holdings, owner, held + amount);
                    return permit;
                }
                let key = owner.key_in(&holdings.held);
                Arc::clone(holdings.waiting.releases.entry(key).or_default()).notified_owned()
            };
            self.limit.row.count_excess();
            // Boxed, because few callers wait.
            Box::pin(released).await;
        }
    }

    /// Continues the requests that a release has helped. Its owner now holds `held` units.
    pub(super) fn wake(self: &Arc<Self>, holdings: &mut Holdings<O>, owner: &O, held: usize) {
        if self.limit.row.fairness.has_common_capacity() {
            self.serve_turns(holdings);
        } else if held > 0 {
            self.wake_next_of(holdings, owner, held);
        } else if let Some(released) = holdings.waiting.releases.remove(owner) {
            released.notify_waiters();
        }
    }

    fn wake_next_of(&self, holdings: &Holdings<O>, owner: &O, held: usize) {
        if let Some(released) = holdings.waiting.releases.get(owner)
            && self.admits(held, 1)
        {
            released.notify_one();
        }
    }

    /// Grants the waiting requests that fit, one per owner and turn.
    pub(super) fn serve_turns(self: &Arc<Self>, holdings: &mut Holdings<O>) {
        let mut passed = 0;
        // If an owner that holds nothing gets no unit, no other owner does.
        while passed < holdings.waiting.turns.len() && self.admits(0, 1) {
            let waiting = &mut holdings.waiting;
            let key = waiting.turns.pop_front().expect("an owner is waiting");
            let owner: &O = key.borrow();
            let mut queue = waiting.queues.remove(owner).unwrap_or_default();
            let is_due = |request: &Request<O>| {
                request.reply.is_closed() || self.admits(holdings.held_by(owner), request.amount)
            };
            passed += 1;
            if queue.front().is_some_and(is_due)
                && let Some(Request { amount, reply }) = queue.pop_front()
            {
                passed = 0;
                if let Err(mut cancelled) = reply.send(self.grant(holdings, owner, amount)) {
                    // An empty permit does not take the lock when it is dropped.
                    self.change(holdings, &key, std::mem::take(&mut cancelled.amount), 0);
                }
            }
            if !queue.is_empty() {
                holdings.waiting.queues.insert(key.clone(), queue);
                holdings.waiting.turns.push_back(key);
            }
        }
    }

    /// Panics if an owner has not exactly one turn, or if its oldest request could be granted.
    #[cfg(test)]
    pub(super) fn assert_waiting_is_justified(&self, holdings: &Holdings<O>) {
        let waiting = &holdings.waiting;
        let mut turns = Vec::from_iter(&waiting.turns);
        turns.sort();
        assert_eq!(turns, Vec::from_iter(waiting.queues.keys()));
        for (key, queue) in &waiting.queues {
            let oldest = queue.front().expect("no queue is empty");
            assert!(!self.admits(holdings.held_by(key.borrow()), oldest.amount));
        }
        for key in waiting.releases.keys() {
            assert!(holdings.held_by(key.borrow()) > 0, "a release will follow");
        }
    }
}
