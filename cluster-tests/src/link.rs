//! A TCP load balancer without sticky sessions, whose connections can be cut, frozen or made
//! half-open. With one upstream, it is a link between a client and a node.
//!
//! The link never inspects its traffic, and loses bytes only when a connection is cut.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::tcp::OwnedReadHalf;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// The buffer size of each direction while frozen, in addition to the kernel's buffers.
const BUFFER_BYTES: usize = 16 * 1024;
/// A node that does not accept a connection in this time counts as down.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Where new connections go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// To each upstream in turn, skipping those that refuse the connection.
    RoundRobin,
    /// Only to this upstream.
    Only(usize),
    /// Connections are accepted and closed immediately.
    Nowhere,
}

/// The state of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Bytes flow.
    Open,
    /// Both ends are open, but no bytes flow.
    Frozen,
    /// The client's end is closed. The node's end stays open and discards what it receives.
    HalfOpen,
    /// Both ends are closed.
    Cut,
}

#[derive(Debug)]
struct Connection {
    upstream: usize,
    mode: watch::Sender<Mode>,
}

#[derive(Debug)]
struct Shared {
    upstreams: Vec<SocketAddr>,
    route: Mutex<Route>,
    /// Counts round-robin choices.
    turn: AtomicUsize,
    /// The connections with at least one open end, oldest first.
    connections: Mutex<BTreeMap<u64, Connection>>,
    /// The total number of connections so far.
    carried: AtomicUsize,
}

/// A running link. Dropping it closes its connections.
#[derive(Debug)]
pub struct Link {
    addr: SocketAddr,
    shared: Arc<Shared>,
    accepting: JoinHandle<()>,
}

impl Link {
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

impl Drop for Link {
    fn drop(&mut self) {
        self.accepting.abort();
        self.set_all(Mode::Cut);
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    for number in 0u64.. {
        let Ok((client, _)) = listener.accept().await else {
            sleep(Duration::from_millis(20)).await;
            continue;
        };
        tokio::spawn(serve(number, client, Arc::clone(&shared)));
    }
}

async fn serve(number: u64, client: TcpStream, shared: Arc<Shared>) {
    let Some((upstream, server)) = connect(&shared).await else {
        return;
    };
    shared.carried.fetch_add(1, Ordering::Relaxed);
    let (mode, watched) = watch::channel(Mode::Open);
    shared
        .connections
        .lock()
        .insert(number, Connection { upstream, mode });
    // Do not delay small frames. If a socket is already closed, the next read reports that.
    let _gone = client
        .set_nodelay(true)
        .and_then(|()| server.set_nodelay(true))
        .is_err();
    let (client_read, client_write) = client.into_split();
    let (server_read, server_write) = server.into_split();
    let up = pump(client_read, server_write, watched.clone());
    let down = pump(server_read, client_write, watched.clone());
    let ((client_read, server_write), (mut server_read, client_write)) = tokio::join!(up, down);
    let last = *watched.borrow();
    if last == Mode::HalfOpen {
        drop((client_read, client_write));
        drain(&mut server_read, watched).await;
        drop(server_write);
    }
    shared.connections.lock().remove(&number);
}

/// Connects to the upstream that the route selects, if any.
async fn connect(shared: &Shared) -> Option<(usize, TcpStream)> {
    let route = *shared.route.lock();
    let count = shared.upstreams.len();
    let candidates: Vec<usize> = match route {
        Route::Nowhere => Vec::new(),
        Route::Only(index) => vec![index],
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

/// Copies one direction until it ends, and returns both halves.
pub(crate) async fn pump<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    mut from: R,
    mut to: W,
    mut mode: watch::Receiver<Mode>,
) -> (R, W) {
    let mut buffer = vec![0; BUFFER_BYTES];
    while open(&mut mode).await {
        let count = tokio::select! {
            biased;
            () = ended(&mut mode) => break,
            count = from.read(&mut buffer) => count.unwrap_or(0),
        };
        if count == 0 {
            // A frozen link also delays the end of the stream.
            if open(&mut mode).await {
                let _already_gone = to.shutdown().await.is_err();
            }
            break;
        }
        if !open(&mut mode).await {
            break;
        }
        let writing = async {
            to.write_all(&buffer[..count]).await?;
            to.flush().await
        };
        let written = tokio::select! {
            biased;
            () = ended(&mut mode) => false,
            written = writing => written.is_ok(),
        };
        if !written {
            break;
        }
    }
    (from, to)
}

/// Waits while the connection is frozen. Returns false if the connection must end.
async fn open(mode: &mut watch::Receiver<Mode>) -> bool {
    let now = mode.wait_for(|mode| *mode != Mode::Frozen).await;
    now.is_ok_and(|mode| *mode == Mode::Open)
}

/// Resolves when the connection must end.
async fn ended(mode: &mut watch::Receiver<Mode>) {
    let over = mode
        .wait_for(|mode| matches!(mode, Mode::Cut | Mode::HalfOpen))
        .await;
    drop(over);
}

/// Discards what the node sends until it closes, like the network of a dead client.
async fn drain(from: &mut OwnedReadHalf, mut mode: watch::Receiver<Mode>) {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let count = tokio::select! {
            biased;
            _ = mode.wait_for(|mode| *mode == Mode::Cut) => return,
            count = from.read(&mut buffer) => count,
        };
        if !matches!(count, Ok(1..)) {
            return;
        }
    }
}

#[cfg(test)]
mod tests;
