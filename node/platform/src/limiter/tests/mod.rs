//! Tests of the limiter.
//!
//! - `model`: random requests, compared with a simple reference.
//! - `generated_pages`: the manual's tables.

mod generated_pages;
mod model;

use tokio::time::{sleep, timeout};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn heavy_owners_leave_space_for_a_light_one() {
    let pool = Limiter::new(&table::REQUESTS, 1000);
    let fill = |owner| Vec::from_iter(std::iter::from_fn(|| pool.try_reserve(owner, 10)));
    let held = ["a", "b", "c"].map(fill);
    assert_eq!(held.each_ref().map(Vec::len), [80, 16, 3]);
    assert_eq!(pool.heaviest(), Some(("a".into(), 800)));
    let giant = pool.try_reserve("d", 5000).unwrap();
    assert!(pool.try_reserve("e", 1).is_none());
    drop((held, giant));
    assert_eq!(
        (pool.used(), pool.heaviest()),
        (0, Some(("d".into(), 5000)))
    );
}

#[tokio::test(start_paused = true)]
async fn waiting_owners_take_turns_and_cancelled_requests_hold_nothing() {
    let pool = Limiter::new(&table::REQUESTS, 100);
    let all = pool.charge("x", 100);
    for _ in 0..100 {
        assert!(timeout(SECOND, pool.reserve("a", 1)).await.is_err());
    }
    assert!(pool.holdings.lock().waiting.entries() < 10);
    let mut tasks = tokio::task::JoinSet::new();
    for owner in ["b", "b", "b", "a", "c"] {
        let pool = Arc::clone(&pool);
        tasks.spawn(async move {
            let _held = pool.reserve(owner, 100).await;
            assert_eq!(pool.used(), 100);
            sleep(SECOND).await;
            owner
        });
    }
    sleep(SECOND).await;
    drop(all);
    assert!(tasks.join_all().await[..3].contains(&"c"));
    pool.assert_invariants();
    assert_eq!(pool.used() + pool.holdings.lock().waiting.entries(), 0);
}

#[test]
fn a_lone_owner_gets_all_of_its_slots_and_leaves_some_for_others() {
    for (limiter, per_owner, others) in [
        (table::GATEWAY_QUERIES.limiter(), 32, 8),
        (table::STREAMS.limiter_from(70 << 20), 256, 256),
        (table::STREAMS.limiter_from(24 << 20), 141, 36),
        (table::PRESENCE_ROOMS.limiter_from(0), 4096, 1024),
        (table::PRESENCE_ROOMS.limiter_from(1 << 30), 4096, 10_000),
    ] {
        let reserve = |namespace: &str| limiter.try_reserve(&NamespaceKey::new(namespace), 1);
        let mut held = Vec::from_iter((0..5000).map_while(|_| reserve("/evil")));
        assert_eq!(held.len(), per_owner);
        held.extend((0..others).map_while(|number| reserve(&format!("/{number}"))));
        assert_eq!(held.len(), per_owner + others);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_user_at_the_limit_waits_and_no_waiter_is_forgotten() {
    let (calls, eve) = (Limiter::new(&table::CALLS_PER_USER, 3), User::new("eve"));
    let large = calls.charge(&eve, 5);
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..20 {
        let calls = Arc::clone(&calls);
        tasks.spawn(async move {
            let _permit = calls.reserve(&eve, 1).await;
            assert!(calls.held_by(&eve) <= 3);
            sleep(SECOND).await;
        });
    }
    assert!(timeout(SECOND, calls.reserve(&eve, 1)).await.is_err());
    assert!(calls.is_used_up(&eve) && calls.try_reserve(&eve, 1).is_none());
    assert!(calls.try_reserve(&User::new("ada"), 1).is_some());
    drop(large);
    timeout(8 * SECOND, tasks.join_all()).await.unwrap();
    calls.assert_invariants();
    assert_eq!(calls.used() + calls.holdings.lock().waiting.entries(), 0);
}

/// `rooms_per_namespace` relies on this to be exceeded by at most one request.
#[tokio::test(start_paused = true)]
async fn a_woken_task_charges_its_work_before_the_next_task_of_its_owner_asks() {
    let (operations, eve) = (Limiter::new(&table::OPERATIONS_PER_USER, 10), User(1));
    let full = operations.charge(&eve, 10);
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..10 {
        let operations = Arc::clone(&operations);
        tasks.spawn(async move {
            drop(operations.reserve(&eve, 1).await);
            let _work = operations.charge(&eve, 10);
            assert_eq!(operations.held_by(&eve), 10);
            sleep(SECOND).await;
        });
    }
    sleep(SECOND).await;
    drop(full);
    timeout(11 * SECOND, tasks.join_all()).await.unwrap();
}

#[test]
fn a_customer_gets_one_connection_and_then_four_times_the_measured_rest() {
    let connections = table::CONNECTIONS_PER_CUSTOMER.limiter_from(100);
    let acme = Customer::new("acme");
    let _first = connections.try_reserve_measured(0, &acme, 1).unwrap();
    assert!(connections.try_reserve_measured(0, &acme, 0).is_some());
    assert!(connections.try_reserve_measured(0, &acme, 1).is_none());
    assert!(connections.try_reserve_measured(1, &acme, 3).is_some());
    assert!(connections.try_reserve_measured(1, &acme, 4).is_none());
}
