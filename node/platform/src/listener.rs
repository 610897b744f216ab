//! TCP listeners that tolerate reconnect storms and temporary resource exhaustion.

use std::io;
use std::net::SocketAddr;

use roomcast_types::limits;
use tokio::task::coop::consume_budget;
use tokio::time::sleep;
use tracing::{debug, warn};

pub use crate::edge::bind;
use crate::edge::{TcpListener, TcpStream};

/// The additional part of tokio's task budget that a connection costs. A flood of connections then
/// lets other tasks run after every 32 of them.
const ACCEPT_COST: usize = 3;

/// Waits for the next connection, and retries after any error. Cancel safe.
pub async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    for _ in 0..ACCEPT_COST {
        consume_budget().await;
    }
    let (mut pause, longest_pause) = limits::ACCEPT_BACKOFF;
    loop {
        match listener.accept().await {
            // Send small frames immediately; the writer does its own coalescing.
            Ok((stream, remote)) => match stream.set_nodelay(true) {
                Ok(()) => return (stream, remote),
                Err(error) => debug!(%remote, %error, "an accepted connection is already closed"),
            },
            Err(error) if is_connection_error(&error) => {}
            Err(error) => {
                let (at, pause_ms) = (listener.local_addr().ok(), pause.as_millis() as u64);
                warn!(%error, ?at, pause_ms, "cannot accept connections");
                sleep(pause).await;
                pause = (pause * 2).min(longest_pause);
            }
        }
    }
}

/// Whether the error concerns one queued connection and not the listener.
fn is_connection_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::Interrupted
    )
}
