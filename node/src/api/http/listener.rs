//! The API port's listener, which limits the number of connections. A few spare connections beyond
//! the limit serve one request each. Further connections wait in the kernel's backlog.
//!
//! The connections count in the pool `connections`. Above a quarter of that pool, or in its last
//! eighth, they are spare too. Only the same few spare connections may wait for their response, so
//! a flood of callers leaves the memory to clients. A response that lasts, such as a stream, has a
//! limit of its own. A spare connection's upload ends if it stalls while further callers wait.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use roomcast_platform::edge::{TcpListener, TcpStream};
use roomcast_platform::listener::accept;
use roomcast_platform::memory::{Memory, Reservation};
use roomcast_platform::tls::TlsPort;
use roomcast_platform::{metrics, process};
use roomcast_types::limits;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The connections that the API port keeps alive. This exceeds what stream consumers and backends
/// can hold. An eighth more serve one request each, so callers' pools cannot lock out an operator.
pub(crate) const CONNECTIONS_MAX: usize = 1024;

/// Below this memory limit, proportionally fewer spare connections may wait for their response.
/// One that uploads through TLS takes about 100 KiB, and together they get 1/40 of the limit.
const ALL_SPARE_FROM_BYTES: usize = 512 << 20;

/// The owner of the connections in the pool.
const OWNER: &str = "API connections";

/// A TCP listener with a connection limit.
#[derive(Debug)]
pub(crate) struct ApiListener {
    inner: TcpListener,
    /// One permit per open connection. The semaphore is never closed.
    permits: Arc<Semaphore>,
    /// The last permits, whose connections are not kept alive.
    spare: usize,
    /// Spare connections hold its permits until their response begins. It is never closed either.
    unanswered: Arc<Semaphore>,
    /// A connection whose file descriptor is this number or higher is dropped.
    files_max: RawFd,
    /// The port's certificate, or `None` for plaintext.
    tls: Option<TlsPort>,
    /// The pools in which the connections count.
    pub(super) memory: Arc<Memory>,
}

impl ApiListener {
    /// Wraps a bound listener.
    #[must_use]
    pub(crate) fn new(inner: TcpListener, connections_max: usize) -> Self {
        let spare = (connections_max / 8).min(Semaphore::MAX_PERMITS - connections_max);
        Self {
            inner,
            permits: Arc::new(Semaphore::new(connections_max + spare)),
            spare,
            unanswered: Arc::new(Semaphore::new(spare.max(1))),
            files_max: process::api_files_max(),
            tls: None,
            memory: Memory::unlimited(),
        }
    }

    /// Enables TLS if `tls` is `Some`.
    #[must_use]
    pub(crate) fn secured(self, tls: Option<TlsPort>) -> Self {
        Self { tls, ..self }
    }

    /// Counts the connections in a node's pools.
    pub(crate) fn within(self, memory: &Arc<Memory>) -> Self {
        let memory = Arc::clone(memory);
        Self { memory, ..self }
    }

    pub(super) fn tls(&self) -> Option<TlsPort> {
        self.tls.clone()
    }

    /// Waits for the permits, then accepts the next connection.
    pub(super) async fn accept(&self) -> (Permitted, SocketAddr) {
        let acquire = async |permits: &Arc<Semaphore>, count: usize| {
            let permit = Arc::clone(permits).acquire_many_owned(count as u32).await;
            permit.expect("the semaphore is never closed")
        };
        let permit = acquire(&self.permits, 1).await;
        let limit = self.memory.limit().max(limits::MEMORY_LIMIT_MIN as usize);
        let weight = ALL_SPARE_FROM_BYTES.div_ceil(limit).min(self.spare.max(1));
        let unanswered = acquire(&self.unanswered, weight).await;
        loop {
            let (stream, remote) = accept(&self.inner).await;
            if stream.as_raw_fd() < self.files_max {
                let pool = &self.memory.connections;
                let tls_bytes = usize::from(self.tls.is_some()) * limits::TLS_CONNECTION_BYTES;
                let memory = pool.charge(OWNER, limits::API_CONNECTION_BYTES + tls_bytes);
                let is_spare = self.permits.available_permits() < self.spare
                    || pool.held_by(OWNER) > pool.capacity() / 4
                    || limits::is_in_connections_reserve(pool.free(), pool.capacity());
                if is_spare {
                    metrics::overloads("api_connections").increment(1);
                }
                let permitted = Permitted {
                    stream,
                    spare: is_spare.then_some(unanswered),
                    _permit: permit,
                    _memory: memory,
                };
                return (permitted, remote);
            }
            tracing::debug!(%remote, "dropping an API connection: too many open files");
        }
    }
}

/// Marks the requests of a spare connection.
#[derive(Debug, Clone)]
pub(super) struct SpareRequest {
    unanswered: Arc<Semaphore>,
    weight: usize,
}

impl SpareRequest {
    pub(super) fn of(permit: &OwnedSemaphorePermit) -> Self {
        Self {
            unanswered: Arc::clone(permit.semaphore()),
            weight: permit.num_permits(),
        }
    }

    /// Whether further callers must wait until a spare connection has its response.
    pub(super) fn blocks_callers(&self) -> bool {
        self.unanswered.available_permits() < self.weight
    }
}

/// A connection that releases its permit and its memory when it is dropped.
#[derive(Debug)]
pub(crate) struct Permitted {
    stream: TcpStream,
    /// Is set if the connection must close soon. Drop it when the first response begins.
    pub(super) spare: Option<OwnedSemaphorePermit>,
    _permit: OwnedSemaphorePermit,
    _memory: Reservation,
}

impl AsyncRead for Permitted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut (&mut self.stream).take(limits::ONE_READ_BYTES_MAX)).poll_read(cx, buf)
    }
}

impl AsyncWrite for Permitted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, buffers)
    }

    /// Without vectored writes, hyper copies a response into a buffer that never shrinks.
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn connections_count_in_the_pool_and_a_quarter_of_it_stays_alive() {
        let memory = Memory::new(16 << 20, true);
        let bound = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = bound.local_addr().unwrap();
        let listener = ApiListener::new(bound, CONNECTIONS_MAX).within(&memory);
        let kept = memory.connections.capacity() / 4 / limits::API_CONNECTION_BYTES;
        let mut connections = Vec::new();
        for number in 1..=kept + 2 {
            let caller = TcpStream::connect(address).await.unwrap();
            let (accepted, _) = listener.accept().await;
            assert_eq!(accepted.spare.is_some(), number > kept);
            assert_eq!(
                memory.connections.used(),
                number * limits::API_CONNECTION_BYTES
            );
            connections.push((caller, accepted));
        }
        drop(connections);
        assert_eq!(memory.connections.used(), 0);
    }

    #[tokio::test]
    async fn callers_wait_in_the_backlog_until_a_spare_connection_has_its_response() {
        let memory = Memory::new(256 << 20, true);
        let _clients = memory
            .connections
            .charge("/a", memory.connections.capacity() / 8 * 7);
        let bound = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = bound.local_addr().unwrap();
        let listener = ApiListener::new(bound, 32).within(&memory);
        // Of the four permits, each connection needs two with this little memory.
        let mut callers = Vec::new();
        for _ in 0..3 {
            callers.push(TcpStream::connect(address).await.unwrap());
        }
        let (mut first, _) = listener.accept().await;
        let _second = listener.accept().await;
        let mut third = listener.accept().boxed();
        assert!((&mut third).now_or_never().is_none());
        first.spare = None;
        third.await;
    }
}
