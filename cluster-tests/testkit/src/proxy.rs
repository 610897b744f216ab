//! A TCP proxy whose connections can be cut, frozen, partitioned or made half-open. With several
//! upstreams, it is a load balancer without sticky sessions.
//!
//! - `stream`: copies one direction of a connection.

mod stream;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};

use stream::drain;
pub use stream::{Mode, Verdict, delayed, pump};

/// A node that does not accept a connection in this time counts as down.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Where new connections go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// To each upstream in turn, skipping those that refuse the connection.
    RoundRobin,
    /// To a random upstream, which this seed determines.
    Random(u64),
    /// Only to this upstream.
    Only(usize),
    /// Connections are accepted and closed immediately.
    Nowhere,
}

#[derive(Debug)]
struct Connection {
    upstream: usize,
    mode: watch::Sender<Mode>,
}

/// Inspects the chunks of one direction of one connection.
pub type Filter = Box<dyn FnMut(&[u8]) -> Verdict + Send>;

struct Shared {
    upstreams: Vec<SocketAddr>,
    route: Mutex<Route>,
    is_partitioned: watch::Sender<bool>,
    new_filter: Mutex<Box<dyn FnMut() -> Filter + Send>>,
    /// Counts round-robin and random choices.
    turn: AtomicUsize,
    /// The connections with at least one open end, oldest first.
    connections: Mutex<BTreeMap<u64, Connection>>,
    /// The total number of connections so far.
    carried: AtomicUsize,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared")
            .field("route", &self.route)
            .field("connections", &self.connections)
            .finish_non_exhaustive()
    }
}

/// A running proxy. Dropping it closes its connections.
#[derive(Debug)]
pub struct Proxy {
    addr: SocketAddr,
    shared: Arc<Shared>,
    accepting: JoinHandle<()>,
}

impl Proxy {
    /// Listens on a free loopback port.
    ///
    /// # Errors
    /// When no port can be bound.
    pub async fn start(upstreams: Vec<SocketAddr>, route: Route) -> io::Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        let addr = listener.local_addr()?;
        let shared = Arc::new(Shared {
            upstreams,
            route: Mutex::new(route),
            is_partitioned: watch::Sender::new(false),
            new_filter: Mutex::new(Box::new(|| Box::new(|_| Verdict::Forward))),
            turn: AtomicUsize::new(0),
            connections: Mutex::default(),
            carried: AtomicUsize::new(0),
        });
        let accepting = tokio::spawn(accept(listener, Arc::clone(&shared)));
        Ok(Self {
            addr,
            shared,
            accepting,
        })
    }

    /// The address to which clients connect.
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Sets the route of new connections. Open connections are unaffected.
    pub fn route(&self, route: Route) {
        *self.shared.route.lock() = route;
    }

    /// Calls `new_filter` for each direction of new connections.
    pub fn filter(&self, new_filter: impl FnMut() -> Filter + Send + 'static) {
        *self.shared.new_filter.lock() = Box::new(new_filter);
    }

    /// Begins or ends a partition, during which traffic is dropped and new connections wait. A
    /// direction that has lost data stays dead, as after a long partition.
    pub fn partition(&self, is_partitioned: bool) {
        self.shared.is_partitioned.send_replace(is_partitioned);
    }

    /// Closes both ends of all connections, without any protocol-level close.
    pub fn cut(&self) {
        self.set_all(Mode::Cut);
    }

    /// Stalls all connections without notifying either end.
    pub fn freeze(&self) {
        self.set_all(Mode::Frozen);
    }

    /// Resumes frozen connections without loss.
    pub fn thaw(&self) {
        self.set_all(Mode::Open);
    }

    /// Closes the client's end of all connections, and keeps the node's end open.
    pub fn half_open(&self) {
        self.set_all(Mode::HalfOpen);
    }

    /// The upstream of the newest connection that is open at both ends.
    #[must_use]
    pub fn upstream(&self) -> Option<usize> {
        let connections = self.shared.connections.lock();
        let whole = |c: &&Connection| matches!(*c.mode.borrow(), Mode::Open | Mode::Frozen);
        connections
            .values()
            .rev()
            .find(whole)
            .map(|connection| connection.upstream)
    }

    /// Connections that have reached an upstream so far.
    #[must_use]
    pub fn carried_count(&self) -> usize {
        self.shared.carried.load(Ordering::Relaxed)
    }

    /// Node ends that are still open although their client is gone.
    #[must_use]
    pub fn half_open_count(&self) -> usize {
        let connections = self.shared.connections.lock();
        connections
            .values()
            .filter(|c| *c.mode.borrow() == Mode::HalfOpen)
            .count()
    }

    /// Sets the mode of all connections. A connection that has lost its client never reopens.
    fn set_all(&self, mode: Mode) {
        for connection in self.shared.connections.lock().values() {
            connection.mode.send_if_modified(|now| {
                let change = *now != mode
                    && (matches!(*now, Mode::Open | Mode::Frozen) || mode == Mode::Cut);
                if change {
                    *now = mode;
                }
                change
            });
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepting.abort();
        self.set_all(Mode::Cut);
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    for number in 0u64.. {
        let Ok((client, _)) = listener.accept().await else {
            sleep(Duration::from_millis(20)).await;
            continue;
        };
        connections.spawn(serve(number, client, Arc::clone(&shared)));
        while connections.try_join_next().is_some() {}
    }
}

async fn serve(number: u64, client: TcpStream, shared: Arc<Shared>) {
    let mut is_partitioned = shared.is_partitioned.subscribe();
    drop(is_partitioned.wait_for(|is| !is).await);
    let Some((upstream, server)) = connect(&shared).await else {
        return;
    };
    shared.carried.fetch_add(1, Ordering::Relaxed);
    let (mode, watched) = watch::channel(Mode::Open);
    let connection = Connection {
        upstream,
        mode: mode.clone(),
    };
    shared.connections.lock().insert(number, connection);
    // Do not delay small frames. If a socket is already closed, the next read reports that.
    let _gone = client
        .set_nodelay(true)
        .and_then(|()| server.set_nodelay(true))
        .is_err();
    let (client_read, client_write) = client.into_split();
    let (server_read, server_write) = server.into_split();
    let up = pump(client_read, server_write, &mode, filter(&shared));
    let down = pump(server_read, client_write, &mode, filter(&shared));
    let ((client_read, server_write), (mut server_read, client_write)) = tokio::join!(up, down);
    let last = *watched.borrow();
    if last == Mode::HalfOpen {
        drop((client_read, client_write));
        drain(&mut server_read, watched).await;
        drop(server_write);
    }
    shared.connections.lock().remove(&number);
}

/// Creates the filter of one direction. A partition takes precedence over the test's filter.
fn filter(shared: &Shared) -> impl FnMut(&[u8]) -> Verdict + Send + use<> {
    let is_partitioned = shared.is_partitioned.subscribe();
    let mut filter = shared.new_filter.lock()();
    move |chunk| match *is_partitioned.borrow() {
        true => Verdict::Hang,
        false => filter(chunk),
    }
}

/// Connects to the upstream that the route selects, if any.
async fn connect(shared: &Shared) -> Option<(usize, TcpStream)> {
    let route = *shared.route.lock();
    let count = shared.upstreams.len();
    let candidates: Vec<usize> = match route {
        Route::Nowhere => Vec::new(),
        Route::Only(index) => vec![index],
        Route::Random(seed) => {
            let turn = shared.turn.fetch_add(1, Ordering::Relaxed) as u64;
            vec![StdRng::seed_from_u64(seed ^ (turn << 32)).random_range(0..count)]
        }
        Route::RoundRobin => {
            let first = shared.turn.fetch_add(1, Ordering::Relaxed);
            (first..first + count).map(|turn| turn % count).collect()
        }
    };
    for index in candidates {
        let attempt = TcpStream::connect(shared.upstreams[index]);
        if let Ok(Ok(stream)) = timeout(CONNECT_TIMEOUT, attempt).await {
            return Some((index, stream));
        }
    }
    None
}

#[cfg(test)]
mod tests;
