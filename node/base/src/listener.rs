//! Listening for connections: a backlog for the return of a dead node's clients, and patience when
//! the system has run out of something.

use std::io;
use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::sleep;
use tracing::{debug, warn};

use roomcast_core::limits;

/// Binds a listener that can be bound again at once after a restart, with a long backlog.
///
/// # Errors
/// What the system says; the caller names the address.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    socket.set_reuseaddr(true)?;
    // Every connection inherits it.
    socket.set_send_buffer_size(limits::SEND_BUFFER_BYTES)?;
    socket.bind(address)?;
    socket.listen(limits::LISTEN_BACKLOG)
}

/// The next connection. Waits until there is one, whatever fails meanwhile. Cancel safe.
pub async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    let (mut pause, longest_pause) = limits::ACCEPT_BACKOFF;
    loop {
        match listener.accept().await {
            // Small frames leave at once; coalescing is the writer's work.
            Ok((stream, remote)) => match stream.set_nodelay(true) {
                Ok(()) => return (stream, remote),
                Err(error) => debug!(%remote, %error, "connection is gone already"),
            },
            Err(error) if is_of_one_connection(&error) => {}
            Err(error) => {
                let (at, pause_ms) = (listener.local_addr().ok(), pause.as_millis() as u64);
                warn!(%error, ?at, pause_ms, "cannot accept");
                sleep(pause).await;
                pause = (pause * 2).min(longest_pause);
            }
        }
    }
}

/// Errors of a connection that died in the queue, not of the listener.
fn is_of_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::Interrupted
    )
}
