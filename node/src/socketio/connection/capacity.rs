//! Keeps one customer from taking all connections of a node.
//!
//! A handshake names no namespace, so a connection counts for a customer from its first admitted
//! connect. It counts until it closes, because it stays open after the client leaves the namespace.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;
use roomcast_platform::limiter::{Customer, Limiter, Permit, table};
use roomcast_platform::memory::Pool;
use roomcast_types::limits;

/// The connections of a node, in total and by customer.
#[derive(Debug)]
pub(crate) struct ConnectionCapacity {
    sessions_max: usize,
    /// The pool `connections`, which can fill before `sessions_max` is reached.
    memory: Arc<Pool>,
    open: AtomicUsize,
    customers: Arc<Limiter<Customer>>,
}

/// Counts one connection until it is dropped.
#[derive(Debug)]
pub(crate) struct CountedConnection {
    capacity: Arc<ConnectionCapacity>,
    customers: Mutex<Vec<Permit<Customer>>>,
}

impl ConnectionCapacity {
    pub(crate) fn new(sessions_max: usize, memory: &Arc<Pool>) -> Arc<Self> {
        Arc::new(Self {
            sessions_max,
            memory: Arc::clone(memory),
            open: AtomicUsize::new(0),
            customers: table::CONNECTIONS_PER_CUSTOMER.limiter_from(sessions_max),
        })
    }

    pub(crate) fn open(self: &Arc<Self>) -> Arc<CountedConnection> {
        self.open.fetch_add(1, Relaxed);
        Arc::new(CountedConnection {
            capacity: Arc::clone(self),
            customers: Mutex::default(),
        })
    }

    /// How many more connections of the present average size are available to be shared.
    fn free(&self) -> usize {
        let open = self.open.load(Relaxed);
        let average = self.memory.used() / open.max(1);
        let reserve = self.memory.capacity() / limits::SOCKET_RESERVE_DIVISOR;
        let (free, capacity) = (self.memory.free(), self.memory.capacity());
        let by_memory = free.saturating_sub(reserve) / average.max(1);
        let by_memory = by_memory.div_ceil(limits::connection_share_divisor(free, capacity));
        by_memory.min(self.sessions_max.saturating_sub(open))
    }
}

impl CountedConnection {
    /// Counts a pending connect. Returns `None` if the customer would exceed its share.
    pub(crate) fn reserve(&self, customer: Customer) -> Option<Permit<Customer>> {
        let is_new = !is_among(&self.customers.lock(), customer);
        let capacity = &self.capacity;
        let amount = usize::from(is_new);
        capacity
            .customers
            .try_reserve_measured(capacity.free(), &customer, amount)
    }

    /// Counts the connection for the customer of an attached socket, even above its share.
    pub(crate) fn assign(&self, customer: Customer) {
        let mut own = self.customers.lock();
        if own.len() < limits::NAMESPACES_PER_SESSION_MAX && !is_among(&own, customer) {
            own.reserve_exact(1);
            own.push(self.capacity.customers.charge(&customer, 1));
        }
    }
}

fn is_among(permits: &[Permit<Customer>], customer: Customer) -> bool {
    permits.iter().any(|permit| *permit.owner() == customer)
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
        // The others have a smaller share of the last eighth of the memory.
        for (sessions_max, bytes, expected) in
            [(100, 1 << 30, [80, 16, 3]), (100_000, 1016, [80, 8, 4])]
        {
            let pool = Pool::new(&table::CONNECTIONS, bytes);
            let capacity = ConnectionCapacity::new(sessions_max, &pool);
            let connect = |customer: Customer| {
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
                let held = [1, 2, 3]
                    .map(Customer::new)
                    .map(|customer| Vec::from_iter((0..200).map_while(|_| connect(customer))));
                assert_eq!(held.each_ref().map(Vec::len), expected);
            }
        }
    }

    #[test]
    fn busy_customers_leave_memory_for_growth_and_for_a_quiet_one() {
        for customers in [2, 3, 50] {
            let pool = Pool::new(&table::CONNECTIONS, 100_000);
            let capacity = ConnectionCapacity::new(100_000, &pool);
            let connect = |customer| {
                let (connection, memory) = (capacity.open(), pool.charge("any", 10));
                drop(connection.reserve(Customer::new(customer))?);
                connection.assign(Customer::new(customer));
                Some((connection, memory))
            };
            let _busy =
                Vec::from_iter((0..20_000).filter_map(|turn| connect(1 + turn % customers)));
            let tenth = pool.capacity() / 10;
            assert!((tenth..2 * tenth).contains(&pool.free()), "{customers}");
            let _growth = pool.charge("API connections", pool.capacity() / 16);
            let quiet = Vec::from_iter((0..20).map_while(|_| connect(customers + 1)));
            assert_eq!(quiet.len(), 20, "{customers}");
        }
    }

    #[test]
    fn pending_connects_count_towards_the_share() {
        let capacity = ConnectionCapacity::new(100, &Pool::new(&table::CONNECTIONS, 1 << 30));
        let open = Vec::from_iter((0..90).map(|_| capacity.open()));
        let pending = Vec::from_iter(open.iter().map(|it| it.reserve(Customer::new(1))));
        assert_eq!(pending.iter().flatten().count(), 40);
    }
}
