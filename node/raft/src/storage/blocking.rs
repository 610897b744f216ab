//! Keeps disk I/O off the threads of the async runtime.

use std::io;

use roomcast_platform::edge;

/// Runs disk I/O on a blocking thread. After start-up, writes use `DirectoryWrites` instead.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    edge::spawn_blocking(work).await.map_err(io::Error::other)?
}
