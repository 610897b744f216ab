//! A round-robin TCP load balancer without sticky sessions. Each connection goes to the next ready
//! node. An unreachable node is skipped, and the client does not notice.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use roomcast_platform::edge::{TcpListener, TcpStream};
use roomcast_platform::listener::accept;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, copy};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The connection limit. At the limit, new connections wait in the kernel's backlog.
const CONNECTIONS_MAX: usize = 10_000;
/// How long a node has to accept a connection before the next node is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long one direction may stay open after the other has closed.
const HALF_CLOSED_MAX: Duration = Duration::from_secs(60);

/// A node behind the load balancer.
#[derive(Debug)]
pub(crate) struct Backend {
    /// The node's client port.
    pub(crate) address: SocketAddr,
    /// The last result of `/readyz`. Nodes that are not ready are still tried, last: if no node is
    /// ready, a node's 503 tells the client more than a closed connection does.
    ready: AtomicBool,
}

impl Backend {
    /// A node that is not known to be ready yet.
    #[must_use]
    pub(crate) const fn new(address: SocketAddr) -> Self {
        Self {
            address,
            ready: AtomicBool::new(false),
        }
    }

    /// The last result of the node's `/readyz`.
    pub(crate) fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Relaxed)
    }

    /// Records the node's readiness, and returns whether it changed.
    pub(crate) fn set_ready(&self, ready: bool) -> bool {
        self.ready.swap(ready, Ordering::Relaxed) != ready
    }
}

/// The load balancer. Start it with [`Balancer::run`].
#[derive(Debug, Clone)]
pub(crate) struct Balancer {
    backends: Arc<[Backend]>,
    /// Counts connections. The next node is this count modulo the number of ready nodes.
    counter: Arc<AtomicUsize>,
}

impl Balancer {
    /// Creates a load balancer for `backends`.
    #[must_use]
    pub(crate) fn new(backends: Arc<[Backend]>) -> Self {
        Self {
            backends,
            counter: Arc::new(AtomicUsize::new(0)),
        }
    }

    /// Serves until `stop`, then closes all open connections.
    pub(crate) async fn run(&self, listener: TcpListener, stop: CancellationToken) {
        let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let connections = TaskTracker::new();
        let accepting = async {
            loop {
                let permit = Arc::clone(&permits).acquire_owned().await;
                let permit = permit.expect("the semaphore is never closed");
                let (client, _) = accept(&listener).await;
                let (balancer, stop) = (self.clone(), stop.clone());
                connections.spawn(async move {
                    tokio::select! {
                        biased;
                        () = stop.cancelled() => {}
                        () = balancer.proxy(client) => {}
                    }
                    drop(permit);
                });
            }
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = accepting => {}
        }
        connections.close();
        connections.wait().await;
    }

    /// Proxies one client connection until it closes.
    async fn proxy(&self, client: TcpStream) {
        let Some(node) = self.connect().await else {
            tracing::warn!("no node accepts connections");
            return;
        };
        if let Err(error) = node.set_nodelay(true) {
            tracing::debug!(%error, "cannot set TCP_NODELAY");
        }
        if let Err(error) = exchange(client, node).await {
            tracing::debug!(%error, "a proxied connection failed");
        }
    }

    async fn connect(&self) -> Option<TcpStream> {
        for backend in self.order() {
            match tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(backend.address)).await {
                Ok(Ok(stream)) => return Some(stream),
                Ok(Err(error)) => tracing::debug!(%error, node = %backend.address, "node skipped"),
                Err(_) => tracing::debug!(node = %backend.address,
                    "node skipped: connect timed out"),
            }
        }
        None
    }

    /// The ready nodes in round-robin order, followed by the others.
    fn order(&self) -> Vec<&Backend> {
        let counter = self.counter.fetch_add(1, Ordering::Relaxed);
        let (mut ready, mut others): (Vec<_>, Vec<_>) =
            self.backends.iter().partition(|backend| backend.is_ready());
        for list in [&mut ready, &mut others] {
            let count = list.len().max(1);
            list.rotate_left(counter % count);
        }
        ready.append(&mut others);
        ready
    }
}

/// Copies data in both directions. An end of stream is forwarded, and the other direction stays
/// open for a limited time. An error in either direction closes both.
async fn exchange(client: TcpStream, node: TcpStream) -> io::Result<()> {
    let (from_client, to_client) = client.into_split();
    let (from_node, to_node) = node.into_split();
    let up = pump(from_client, to_node);
    let down = pump(from_node, to_client);
    tokio::pin!(up, down);
    let rest = tokio::select! {
        biased;
        ended = &mut down => { ended?; tokio::time::timeout(HALF_CLOSED_MAX, up).await }
        ended = &mut up => { ended?; tokio::time::timeout(HALF_CLOSED_MAX, down).await }
    };
    rest.unwrap_or_else(|elapsed| Err(elapsed.into()))
}

async fn pump(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    copy(&mut from, &mut to).await?;
    to.shutdown().await
}

#[cfg(test)]
mod tests;
