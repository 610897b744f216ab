//! Many sockets in one room that count their deliveries in a tally shared with the publisher.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use roomcast_cluster_tests::load::socket::LeanSocket;
use roomcast_cluster_tests::load::tally::{Tally, seq_of};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The name of the room.
pub(crate) const ROOM: &str = "bench";
/// Connects in flight.
const CONNECTING: usize = 64;
/// An unacknowledged join is retried a few times at this interval, because socketioxide ignores
/// events that arrive before its connection handler has run.
const JOINED_WITHIN: Duration = Duration::from_secs(1);
const JOINS_MAX: usize = 10;
/// One in this many sockets measures the delivery latency.
const SAMPLED: usize = 50;

/// How a socket opens its WebSocket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectMode {
    /// The socket begins with a WebSocket.
    WebSocket,
    /// The socket begins with a WebSocket that has a small receive buffer.
    Narrow,
    /// The socket begins with polling at one node, and upgrades at the next.
    Polling,
    /// The socket begins with a WebSocket, and asks for event metadata.
    WithMeta,
}

/// Connects `count` sockets over the nodes in turn, each in `room`.
///
/// # Errors
/// When a socket is rejected.
pub(crate) async fn connect(
    nodes: &[SocketAddr],
    mode: ConnectMode,
    count: usize,
    room: &str,
) -> io::Result<Vec<LeanSocket>> {
    connect_to_rooms(nodes, mode, count, &[room.to_owned()]).await
}

/// Connects sockets to several rooms in turn.
///
/// # Errors
/// When a socket is rejected.
pub(crate) async fn connect_to_rooms(
    nodes: &[SocketAddr],
    mode: ConnectMode,
    count: usize,
    rooms: &[String],
) -> io::Result<Vec<LeanSocket>> {
    let attempts = (0..count).map(|number| async move {
        let node = |number: usize| nodes[number % nodes.len()];
        let mut socket = match mode {
            ConnectMode::WebSocket => LeanSocket::connect(node(number)).await?,
            ConnectMode::WithMeta => {
                LeanSocket::connect_with(node(number), r#"{"meta":true}"#)
                    .await?
                    .0
            }
            ConnectMode::Narrow => LeanSocket::connect_narrow(node(number)).await?,
            ConnectMode::Polling => {
                LeanSocket::connect_by_polling(node(number), node(number + 1)).await?
            }
        };
        join(&mut socket, &rooms[number % rooms.len()]).await?;
        Ok(socket)
    });
    let sockets: Vec<io::Result<LeanSocket>> = stream::iter(attempts)
        .buffer_unordered(CONNECTING)
        .collect()
        .await;
    sockets.into_iter().collect()
}

async fn join(socket: &mut LeanSocket, room: &str) -> io::Result<()> {
    for _ in 0..JOINS_MAX {
        if let Ok(joined) = timeout(JOINED_WITHIN, socket.join(room)).await {
            return joined;
        }
    }
    Err(io::Error::other("a join is not answered"))
}

/// Lets the sockets receive until the set is dropped.
#[must_use]
pub(crate) fn listen(sockets: Vec<LeanSocket>, tally: &Arc<Tally>) -> JoinSet<()> {
    let mut listeners = JoinSet::new();
    for (number, socket) in sockets.into_iter().enumerate() {
        listeners.spawn(receive(socket, Arc::clone(tally), number % SAMPLED == 0));
    }
    listeners
}

/// Lets the sockets read one byte per second until the set is dropped.
#[must_use]
pub(crate) fn sip(sockets: Vec<LeanSocket>, tally: &Arc<Tally>) -> JoinSet<()> {
    let mut sipping = JoinSet::new();
    for mut socket in sockets {
        let tally = Arc::clone(tally);
        sipping.spawn(async move {
            while socket.sip().await.is_ok() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            tally.faults.fetch_add(1, Ordering::Relaxed);
        });
    }
    sipping
}

async fn receive(mut socket: LeanSocket, tally: Arc<Tally>, sampled: bool) {
    let mut next = None;
    loop {
        let read = socket.read(|payload| {
            let Some(seq) = seq_of(payload) else { return };
            if next.is_some_and(|next| seq < next || tally.is_one_room && seq != next) {
                tally.faults.fetch_add(1, Ordering::Relaxed);
            }
            next = Some(seq + 1);
            tally.received(seq, sampled);
        });
        if read.await.is_err() {
            tally.faults.fetch_add(1, Ordering::Relaxed);
            return;
        }
    }
}
