//! The accept loop, which responds with 503 to connections over the limit.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;

use futures_util::FutureExt;
use roomcast_platform::edge::{TcpListener, TcpStream};
use roomcast_platform::listener::accept;
pub use roomcast_platform::listener::bind;
use roomcast_platform::process;
use roomcast_platform::shutdown::Tasks;
use roomcast_types::limits;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::debug;

use super::respond;
use super::waiting::{Waiter, Waiting};

/// Limits the number of concurrent connections.
#[derive(Debug, Clone)]
pub(super) struct ConnectionLimit {
    /// One permit per connection.
    served: Arc<Semaphore>,
    /// One permit per connection that is being sent a 503.
    refusing: Arc<Semaphore>,
    /// A connection with this file descriptor or a higher one is also over the limit. The remaining
    /// descriptors are reserved for the Raft log and for peers.
    files_max: RawFd,
}

impl ConnectionLimit {
    pub(super) fn new(connections_max: usize) -> Self {
        Self {
            served: Arc::new(Semaphore::new(connections_max)),
            refusing: Arc::new(Semaphore::new(limits::REFUSALS_IN_FLIGHT_MAX)),
            files_max: process::client_files_max(),
        }
    }

    /// Acquires a permit for the connection, unless it is over a limit.
    fn try_acquire(&self, stream: &TcpStream) -> Option<OwnedSemaphorePermit> {
        let has_file = stream.as_raw_fd() < self.files_max;
        let permit = Arc::clone(&self.served).try_acquire_owned().ok();
        permit.filter(|_| has_file)
    }
}

/// An accepted connection with its permit.
#[derive(Debug)]
pub(super) struct Accepted {
    pub(super) stream: TcpStream,
    pub(super) remote: SocketAddr,
    /// Held while the connection counts against the limit.
    pub(super) permit: OwnedSemaphorePermit,
    pub(super) waiter: Waiter,
}

/// Accepts connections until shutdown and spawns `serve` for each. A connection over the limit
/// receives a 503 and is counted by `on_reject`.
pub(super) async fn accept_loop<S, F>(
    listener: TcpListener,
    limit: ConnectionLimit,
    waiting: Arc<Waiting>,
    tasks: Tasks,
    serve: S,
    on_reject: impl Fn(),
) where
    S: Fn(Accepted) -> F,
    F: Future<Output = ()> + Send + 'static,
{
    loop {
        let (stream, remote) = tokio::select! {
            biased;
            () = tasks.stopping() => return,
            accepted = waiting.room().then(|()| accept(&listener)) => accepted,
        };
        match limit.try_acquire(&stream) {
            Some(permit) => {
                tasks.spawn(serve(Accepted {
                    stream,
                    remote,
                    permit,
                    waiter: waiting.enter(),
                }));
            }
            None => {
                on_reject();
                reject(stream, &limit, &tasks);
            }
        }
    }
}

/// Sends a 503, or just drops the connection if too many rejections are in flight.
fn reject(stream: TcpStream, limit: &ConnectionLimit, tasks: &Tasks) {
    let Ok(permit) = Arc::clone(&limit.refusing).try_acquire_owned() else {
        return;
    };
    tasks.spawn(async move {
        let _permit = permit;
        let send_503 = close_with(stream, respond::OVER_LIMIT);
        if let Ok(Err(error)) = tokio::time::timeout(limits::CLOSE_LINGER_DEADLINE, send_503).await
        {
            debug!(%error, "failed to send 503 to a connection over the limit");
        }
    });
}

/// Responds to a connection without parsing its request. The caller applies a timeout.
pub(super) async fn close_with(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    response: &[u8],
) -> io::Result<()> {
    stream.write_all(response).await?;
    stream.shutdown().await?;
    linger(stream).await
}

/// Discards input until the peer closes. Closing with unread bytes would send a TCP reset, which
/// can destroy the response. The caller applies a timeout.
pub(super) async fn linger(mut stream: impl AsyncRead + Unpin) -> io::Result<()> {
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    Ok(())
}
