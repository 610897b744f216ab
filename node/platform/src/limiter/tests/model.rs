//! Applies random requests, releases and cancellations to a limiter and to a list of permits.

use std::marker::PhantomData;
use std::sync::Arc;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::oneshot;

use crate::limiter::fairness::Fairness;
use crate::limiter::limit::{ExcessMetric, Row, Size};
use crate::limiter::{Limit, Limiter, Permit, User};

/// Few owners, so that each reaches its share.
const OWNERS: u64 = 4;

/// The reference. It recomputes everything from the permits that exist.
struct Model {
    fairness: Fairness,
    capacity: usize,
    permits: Vec<Permit<User>>,
}

impl Model {
    fn held_by(&self, owner: User) -> usize {
        let own = self
            .permits
            .iter()
            .filter(|permit| *permit.owner() == owner);
        own.map(Permit::amount).sum()
    }

    fn used(&self) -> usize {
        self.permits.iter().map(Permit::amount).sum()
    }

    fn admits(&self, owner: User, amount: usize) -> bool {
        let (held, used, capacity) = (self.held_by(owner), self.used(), self.capacity);
        let is_fair = if held == 0 {
            used < capacity
        } else {
            held + amount + 4 * (used + amount) <= 4 * capacity
        };
        match self.fairness {
            Fairness::Each => held + amount <= capacity,
            Fairness::Fraction(divisor) => (held + amount - 1) * divisor < capacity,
            Fairness::Fair => is_fair,
            Fairness::FairUpTo(max) => is_fair && (held == 0 || held + amount <= max),
            Fairness::FairAfterUse => {
                held + amount == 1 || held + amount + 4 * used <= 4 * capacity
            }
        }
    }
}

/// Runs one random history. A waiting request is polled only after it has been woken, so a lost
/// wake-up leaves a request that the model admits.
fn check(limit: &'static Limit<User>, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let (fairness, capacity) = (limit.row.fairness, random.random_range(1..40));
    let limiter = Limiter::new(limit, capacity);
    let mut model = Model {
        fairness,
        capacity,
        permits: Vec::new(),
    };
    let mut requests = FuturesUnordered::new();
    // Dropping a sender cancels its request.
    let mut waiting: Vec<(User, oneshot::Sender<()>)> = Vec::new();
    for _ in 0..200 {
        let owner = User(random.random_range(0..OWNERS));
        let amount = random.random_range(1..6);
        let index = random.random_range(0..model.permits.len().max(1));
        match random.random_range(0..10) {
            0 => model.permits.push(limiter.charge(&owner, amount)),
            1 | 2 => {
                let permit = limiter.try_reserve(&owner, amount);
                assert_eq!(permit.is_some(), model.admits(owner, amount), "{seed}");
                model.permits.extend(permit);
            }
            3 | 4 => {
                let (cancel, cancelled) = oneshot::channel();
                let limiter = Arc::clone(&limiter);
                waiting.push((owner, cancel));
                requests.push(async move {
                    tokio::select! {
                        biased;
                        _ = cancelled => None,
                        permit = limiter.reserve(&owner, 1) => Some(permit),
                    }
                });
            }
            5 if !waiting.is_empty() => drop(waiting.remove(index % waiting.len())),
            6 if !model.permits.is_empty() => model.permits[index].resize(amount - 1),
            _ if !model.permits.is_empty() => drop(model.permits.swap_remove(index)),
            _ => {}
        }
        // The cancellation can coincide with a release, which has already woken the request.
        if !waiting.is_empty() && random.random_ratio(1, 8) {
            waiting.remove(0);
        }
        // One poll does not reach every woken request.
        for _ in 0..=2 * requests.len() {
            let finished = requests.next().now_or_never().flatten().flatten();
            model.permits.extend(finished);
        }
        waiting.retain(|(_, cancel)| !cancel.is_closed());
        for (owner, _) in &waiting {
            assert!(!model.admits(*owner, 1), "{fairness:?}, seed {seed}");
        }
        limiter.assert_invariants();
        assert_eq!(limiter.used(), model.used());
        assert_eq!(limiter.held_by(&owner), model.held_by(owner));
        assert_eq!(limiter.is_used_up(&owner), !model.admits(owner, 1));
    }
    drop((requests, model));
    assert_eq!(limiter.used(), 0);
    assert_eq!(limiter.holdings.lock().waiting.entries(), 0);
}

#[test]
fn every_rule_agrees_with_the_model_and_forgets_no_waiter() {
    const fn with(fairness: Fairness) -> Limit<User> {
        let row = Row {
            name: "model",
            metric: ExcessMetric::ByCaller(""),
            counts: "",
            capacity: Size::Derived(|max| max, ""),
            fairness,
            action: "",
            file: "",
        };
        let owner = PhantomData;
        Limit { row, owner }
    }
    static LIMITS: [Limit<User>; 5] = [
        with(Fairness::Each),
        with(Fairness::Fraction(3)),
        with(Fairness::Fair),
        with(Fairness::FairUpTo(7)),
        with(Fairness::FairAfterUse),
    ];
    for limit in &LIMITS {
        (0..200).for_each(|seed| check(limit, seed));
    }
}
