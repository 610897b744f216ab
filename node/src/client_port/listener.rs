//! Accepting clients: a limit with a polite answer.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::debug;

use super::respond;
use roomcast_base::listener::accept;
pub use roomcast_base::listener::bind;
use roomcast_base::process;
use roomcast_base::shutdown::Tasks;
use roomcast_core::limits;

/// Limits of the connections that are served at once.
#[derive(Debug, Clone)]
pub(super) struct ConnectionLimit {
    /// One permit per connection.
    served: Arc<Semaphore>,
    /// One permit per connection that is being told of the limit.
    refusing: Arc<Semaphore>,
    /// A connection that is this file or a later one is over the limit, too: what is left belongs
    /// to the log and to the other nodes.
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

    /// A place for a connection, if there is one.
    fn place(&self, stream: &TcpStream) -> Option<OwnedSemaphorePermit> {
        let has_file = stream.as_raw_fd() < self.files_max;
        let permit = Arc::clone(&self.served).try_acquire_owned().ok();
        permit.filter(|_| has_file)
    }
}

/// A connection with its place under the limit.
#[derive(Debug)]
pub(super) struct Accepted {
    pub(super) stream: TcpStream,
    pub(super) remote: SocketAddr,
    /// Held while the connection counts against the limit.
    pub(super) permit: OwnedSemaphorePermit,
}

/// Accepts until told to stop. `serve` is spawned for each connection; one over the limit is
/// answered with 503 and counted by `refused`.
pub(super) async fn accept_loop<S, F>(
    listener: TcpListener,
    limit: ConnectionLimit,
    tasks: Tasks,
    serve: S,
    refused: impl Fn(),
) where
    S: Fn(Accepted) -> F,
    F: Future<Output = ()> + Send + 'static,
{
    loop {
        let (stream, remote) = tokio::select! {
            biased;
            () = tasks.stopping() => return,
            accepted = accept(&listener) => accepted,
        };
        match limit.place(&stream) {
            Some(permit) => {
                tasks.spawn(serve(Accepted {
                    stream,
                    remote,
                    permit,
                }));
            }
            None => {
                refused();
                refuse(stream, &limit, &tasks);
            }
        }
    }
}

/// Tells a connection that there is no place, or drops it when too many are being told.
fn refuse(mut stream: TcpStream, limit: &ConnectionLimit, tasks: &Tasks) {
    let Ok(permit) = Arc::clone(&limit.refusing).try_acquire_owned() else {
        return;
    };
    tasks.spawn(async move {
        let _permit = permit;
        let tell = async {
            stream.write_all(respond::OVER_LIMIT).await?;
            stream.shutdown().await?;
            // The request is read and dropped: closing over unread bytes would reset the answer
            // away.
            let mut rest = [0; 512];
            while stream.read(&mut rest).await? > 0 {}
            io::Result::Ok(())
        };
        if let Ok(Err(error)) = tokio::time::timeout(limits::CLOSE_LINGER_DEADLINE, tell).await {
            debug!(%error, "refused connection failed");
        }
    });
}
