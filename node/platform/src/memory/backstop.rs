//! Stops new work near the memory limit, even if the pools report space.
//!
//! The pools count only what their users report. The backstop compares the process's resident
//! memory with its limit instead, so it also notices memory that nothing reports. Near the limit,
//! it reserves the free part of each pool. Work then waits or is rejected as with any full pool,
//! the heaviest owner first, and stalled transfers end.
//!
//! Measurements are periodic. The backstop therefore limits memory that grows with further work,
//! but not the copies that one admitted request causes.

use std::sync::Arc;
use std::time::Duration;

use super::{Memory, Pool, Reservation};

/// The owner of the backstop's reservations, as `roomcast status` shows it.
const OWNER: &str = "memory outside the pools";

/// The backstop begins to reserve when less than this fraction of the limit is free. A node whose
/// state and connections fill their parts has about that much left. It reserves all that it can
/// when half as much is free. The rest is for work that has been admitted.
const BEGIN_DIVISOR: u64 = 4;

/// The same for the pool `connections`. It is last, because a connection takes little memory, and
/// a user who cannot connect can do nothing else.
const CONNECTIONS_BEGIN_DIVISOR: u64 = 8;

/// Each pool keeps this fraction of its capacity. Replays and uploads therefore continue slowly,
/// even if the process never returns its memory.
const FLOOR_DIVISOR: usize = 16;

/// The fastest growth that a measurement must notice in time: what a 10 Gbit/s link delivers.
const GROWTH_BYTES_PER_SECOND: f64 = 1.25e9;

/// The shortest pause between measurements. One measurement takes about 20 µs.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The longest pause between measurements.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The reservations that keep the free parts of a node's pools unused.
#[derive(Debug)]
pub struct Backstop {
    /// Each pool, its reservation, and the divisor from which that grows.
    pools: [(Arc<Pool>, Reservation, u64); 5],
    /// It may grow until the backstop would begin to reject connections.
    paused_uploads: Arc<Pool>,
}

impl Backstop {
    /// Creates a backstop that has reserved nothing.
    #[must_use]
    pub fn new(memory: &Memory) -> Self {
        let reserve = |pool: &Arc<Pool>| {
            let divisor = match Arc::ptr_eq(pool, &memory.connections) {
                true => CONNECTIONS_BEGIN_DIVISOR,
                false => BEGIN_DIVISOR,
            };
            (Arc::clone(pool), pool.charge(OWNER, 0), divisor)
        };
        Self {
            pools: memory.pools().map(reserve),
            paused_uploads: Arc::clone(&memory.paused_uploads),
        }
    }

    /// Adjusts the reservations to a process that has `resident` of at most `limit` bytes. Returns
    /// the time until the next measurement is due.
    pub fn adjust(&mut self, resident: u64, limit: u64) -> Duration {
        let free = limit.saturating_sub(resident);
        for (pool, reservation, divisor) in &mut self.pools {
            let begin = (limit / *divisor).max(1);
            let pressure = (2.0 * begin.saturating_sub(free) as f64 / begin as f64).min(1.0);
            let used = pool.used() - reservation.amount();
            let kept = used.max(pool.capacity() / FLOOR_DIVISOR);
            let unused = pool.capacity().saturating_sub(kept);
            reservation.resize((unused as f64 * pressure) as usize);
        }
        let spare = free.saturating_sub(limit / CONNECTIONS_BEGIN_DIVISOR);
        let paused = &self.paused_uploads;
        paused.resize_from(paused.used().saturating_add(spare as usize));
        let seconds = free.saturating_sub(limit / BEGIN_DIVISOR) as f64 / GROWTH_BYTES_PER_SECOND;
        Duration::from_secs_f64(seconds.min(PAUSE_MAX.as_secs_f64())).max(PAUSE_MIN)
    }

    /// The bytes that the backstop has reserved in all pools.
    #[must_use]
    pub fn reserved_bytes(&self) -> usize {
        let reservations = self.pools.iter().map(|(_, reservation, _)| reservation);
        reservations.map(Reservation::amount).sum()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const LIMIT: u64 = 256 << 20;

    #[test]
    fn the_pools_are_untouched_until_three_quarters_of_the_limit_are_resident() {
        let memory = Memory::new(LIMIT, true);
        let mut backstop = Backstop::new(&memory);
        assert!(backstop.adjust(0, LIMIT) > 5 * PAUSE_MIN);
        assert_eq!(backstop.adjust(LIMIT / 4 * 3, LIMIT), PAUSE_MIN);
        assert_eq!(memory.pools().map(|pool| pool.used()), [0; 5]);
        assert_eq!(backstop.adjust(0, u64::MAX), PAUSE_MAX);
    }

    #[test]
    fn users_can_connect_after_other_work_has_stopped() {
        let memory = Memory::new(LIMIT, true);
        let mut backstop = Backstop::new(&memory);
        backstop.adjust(LIMIT / 8 * 7, LIMIT);
        let requests = &memory.requests;
        assert_eq!(requests.free(), requests.capacity() / FLOOR_DIVISOR);
        assert_eq!(memory.connections.used(), 0);
    }

    #[test]
    fn work_that_takes_twenty_times_its_reservation_stops_below_the_limit() {
        for holds_state in [true, false] {
            let memory = Memory::new(LIMIT, holds_state);
            let (mut backstop, mut admitted) = (Backstop::new(&memory), Vec::new());
            let resident = || 20 * memory.connections.held_by("/flood") as u64;
            while let Some(connection) = memory.connections.try_reserve("/flood", 8192) {
                admitted.push(connection);
                backstop.adjust(resident(), LIMIT);
            }
            assert!((LIMIT / 8 * 7..=LIMIT / 16 * 15).contains(&resident()));
            assert!(memory.connections.try_reserve("/quiet", 8192).is_some());
        }
    }

    #[tokio::test]
    async fn at_the_limit_little_work_continues_and_the_rest_follows_when_memory_returns() {
        let memory = Memory::new(LIMIT, true);
        let (mut backstop, pool) = (Backstop::new(&memory), &memory.reads);
        backstop.adjust(2 * LIMIT, LIMIT);
        let _first = pool.reserve("/a", pool.capacity() / 8).await;
        backstop.adjust(2 * LIMIT, LIMIT);
        let mut second = pool.reserve("/b", 1).boxed();
        assert!((&mut second).now_or_never().is_none() && pool.is_scarce());
        backstop.adjust(LIMIT / 2, LIMIT);
        assert!(second.now_or_never().is_some());
        assert_eq!(backstop.reserved_bytes(), 0);
    }
}
