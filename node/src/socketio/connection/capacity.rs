//! Keeps one customer from taking all connections of a node.
//!
//! A handshake names no namespace, so a connection counts for a customer from its first admitted
//! connect. It counts until it closes, because it stays open after the client leaves the namespace.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;
use roomcast_platform::memory::Pool;
use roomcast_platform::metrics;
use roomcast_platform::shares::{Charge, Shares, User};
use roomcast_types::limits;

/// The label in `roomcast_limits_reached_total`.
const LIMIT: &str = "connections_per_customer";

/// The connections of a node, in total and by customer.
#[derive(Debug)]
pub(crate) struct Capacity {
    sessions_max: usize,
    /// The pool `connections`, which can fill before `sessions_max` is reached.
    memory: Arc<Pool>,
    open: AtomicUsize,
    customers: Arc<Shares>,
}

/// Counts one connection until it is dropped.
#[derive(Debug)]
pub(crate) struct CountedConnection {
    capacity: Arc<Capacity>,
    customers: Mutex<Vec<(User, Charge)>>,
}

impl Capacity {
    pub(crate) fn new(sessions_max: usize, memory: &Arc<Pool>) -> Arc<Self> {
        Arc::new(Self {
            sessions_max,
            memory: Arc::clone(memory),
            open: AtomicUsize::new(0),
            customers: Shares::new(LIMIT, sessions_max),
        })
    }

    pub(crate) fn open(self: &Arc<Self>) -> Arc<CountedConnection> {
        self.open.fetch_add(1, Relaxed);
        Arc::new(CountedConnection {
            capacity: Arc::clone(self),
            customers: Mutex::default(),
        })
    }

    /// How many more connections of the present average size would fit.
    fn free(&self) -> usize {
        let open = self.open.load(Relaxed);
        let average = self.memory.used() / open.max(1);
        let reserve = self.memory.capacity() / limits::SOCKET_RESERVE_DIVISOR;
        let by_memory = self.memory.free().saturating_sub(reserve) / average.max(1);
        by_memory.min(self.sessions_max.saturating_sub(open))
    }
}

impl CountedConnection {
    /// Counts a pending connect. Returns `None` if the customer would exceed its share.
    pub(crate) fn reserve(&self, customer: User) -> Option<Charge> {
        let is_new = self.customers.lock().iter().all(|it| it.0 != customer);
        let all = &self.capacity.customers;
        let charge = all.charge(customer, usize::from(is_new));
        let held = all.used(customer) as u64;
        if held <= 1 || limits::is_within_share(held, self.capacity.free() as u64) {
            return Some(charge);
        }
        metrics::limits_reached(LIMIT).increment(1);
        None
    }

    /// Counts the connection for the customer of an attached socket, even above its share.
    pub(crate) fn assign(&self, customer: User) {
        let mut own = self.customers.lock();
        if own.len() < limits::NAMESPACES_PER_SESSION_MAX && own.iter().all(|it| it.0 != customer) {
            own.reserve_exact(1);
            own.push((customer, self.capacity.customers.charge(customer, 1)));
        }
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        self.capacity.open.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_customer_leaves_a_fifth_of_the_connections_or_of_their_memory() {
        for (sessions_max, bytes) in [(100, 1 << 30), (100_000, 1016)] {
            let pool = Pool::new("test", bytes);
            let capacity = Capacity::new(sessions_max, &pool);
            let connect = |customer: User| {
                let (connection, memory) = (capacity.open(), pool.charge("any", 10));
                // Two namespaces of a customer share the connection.
                for _ in 0..2 {
                    drop(connection.reserve(customer)?);
                    connection.assign(customer);
                }
                Some((connection, memory))
            };
            // The second round finds everything released.
            for _ in 0..2 {
                let held =
                    [1, 2, 3].map(|it| Vec::from_iter((0..200).map_while(|_| connect(User(it)))));
                assert_eq!(held.each_ref().map(Vec::len), [80, 16, 3]);
            }
        }
    }

    #[test]
    fn pending_connects_count_towards_the_share() {
        let capacity = Capacity::new(100, &Pool::new("test", 1 << 30));
        let open = Vec::from_iter((0..90).map(|_| capacity.open()));
        let pending = Vec::from_iter(open.iter().map(|it| it.reserve(User(1))));
        assert_eq!(pending.iter().flatten().count(), 40);
    }
}
