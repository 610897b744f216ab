//! Many sockets in one room that count their deliveries in a tally shared with the publisher.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use roomcast_cluster_tests::http::{self, Answer};
use roomcast_load::connector::Connector;
use roomcast_load::packet::{NumberedEvents, field};
use roomcast_load::socket::LeanSocket;
use roomcast_load::tally::{Member, Tally};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::users::Users;

/// The name of the room. The policy of the reference deployment allows the prefix.
pub(crate) const ROOM: &str = "chat:bench";
/// The name of each event.
pub(crate) const EVENT: &str = "m";
/// Connects in flight.
const CONNECTING: usize = 64;
/// An unacknowledged join is retried a few times at this interval, because socketioxide ignores
/// events that arrive before its connection handler has run.
const JOINED_WITHIN: Duration = Duration::from_secs(1);
const JOINS_MAX: usize = 10;
/// The receive buffer of a narrow socket. The kernel doubles this size.
const NARROW_BYTES: u32 = 4 * 1024;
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
    /// The socket begins with a WebSocket, names its room in the connect, and sends no `join`.
    NamingRoom,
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
    connect_to_rooms(None, nodes, mode, count, &[room.to_owned()]).await
}

/// Connects sockets to several rooms in turn. With `users`, they sign in over a WebSocket.
///
/// # Errors
/// When a socket is rejected.
pub(crate) async fn connect_to_rooms(
    users: Option<&Users>,
    nodes: &[SocketAddr],
    mode: ConnectMode,
    count: usize,
    rooms: &[String],
) -> io::Result<Vec<LeanSocket>> {
    let attempts = (0..count).map(|number| async move {
        let node = |number: usize| nodes[number % nodes.len()];
        let room = &rooms[number % rooms.len()];
        if let Some(users) = users {
            return Ok((number, sign_in(users, node(number), mode, room).await?));
        }
        let (mut connector, mut auth) = (Connector::default(), String::new());
        match mode {
            ConnectMode::WebSocket | ConnectMode::Polling => {}
            ConnectMode::Narrow => connector.receive_buffer_bytes = Some(NARROW_BYTES),
            ConnectMode::WithMeta => auth = r#"{"meta":true}"#.to_owned(),
            ConnectMode::NamingRoom => auth = format!(r#"{{"roomcast:join":"{room}"}}"#),
        }
        let mut socket = match mode {
            ConnectMode::Polling => connect_by_polling(node(number), node(number + 1)).await?,
            _ => (LeanSocket::open(&connector, node(number), "/", &auth).await?).0,
        };
        if mode != ConnectMode::NamingRoom {
            join(&mut socket, room).await?;
        }
        io::Result::Ok((number, socket))
    });
    let mut sockets: Vec<_> = stream::iter(attempts)
        .buffer_unordered(CONNECTING)
        .try_collect()
        .await?;
    // `listen` derives a socket's room from its position.
    sockets.sort_unstable_by_key(|(number, _)| *number);
    Ok(sockets.into_iter().map(|(_, socket)| socket).collect())
}

async fn sign_in(
    users: &Users,
    node: SocketAddr,
    mode: ConnectMode,
    room: &str,
) -> io::Result<LeanSocket> {
    let mut auth = users.next_auth();
    if mode == ConnectMode::NamingRoom {
        auth["roomcast:join"] = room.into();
    }
    let (mut socket, _) = users.connect_with(node, &auth.to_string()).await?;
    if mode != ConnectMode::NamingRoom {
        socket.join(room).await?;
    }
    Ok(socket)
}

/// Connects over polling at one node and upgrades at another, like an unmodified client behind a
/// load balancer.
async fn connect_by_polling(first: SocketAddr, second: SocketAddr) -> io::Result<LeanSocket> {
    const POLLING: &str = "/socket.io/?EIO=4&transport=polling&roomcast=1";
    let body = |answer: Result<Answer, _>| match answer {
        Ok(Answer {
            status: 200, body, ..
        }) => Ok(body),
        other => Err(io::Error::other(format!("{other:?}"))),
    };
    let opened = body(http::get(first, POLLING).await)?;
    let sid = field(&opened, "sid").unwrap_or_default();
    let session = format!("{POLLING}&sid={sid}");
    body(http::post(second, &session, "40").await)?;
    let connected = body(http::get(second, &format!("{session}&t=first")).await)?;
    if !connected.starts_with("40{") {
        return Err(io::Error::other(connected));
    }
    LeanSocket::upgrade(second, sid).await
}

async fn join(socket: &mut LeanSocket, room: &str) -> io::Result<()> {
    let join = format!(r#"["join","{room}"]"#);
    for _ in 0..JOINS_MAX {
        socket.emit(&join).await?;
        // A slow server acknowledges an earlier attempt.
        if let Ok(joined) = timeout(JOINED_WITHIN, socket.acknowledgement(|_| ())).await {
            return joined;
        }
    }
    Err(io::Error::other("a join is not answered"))
}

/// Lets the sockets receive until the set is dropped.
#[must_use]
pub(crate) fn listen(sockets: Vec<LeanSocket>, tally: &Arc<Tally>) -> JoinSet<()> {
    let namespace = sockets.first().map_or("/", LeanSocket::namespace);
    let (mut listeners, events) = (
        JoinSet::new(),
        Arc::new(NumberedEvents::new(namespace, EVENT)),
    );
    for (number, socket) in sockets.into_iter().enumerate() {
        let member = Member::new(number, tally.rooms, number % SAMPLED == 0);
        listeners.spawn(receive(
            socket,
            Arc::clone(&events),
            Arc::clone(tally),
            member,
        ));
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
            tally.disconnected();
        });
    }
    sipping
}

async fn receive(
    mut socket: LeanSocket,
    events: Arc<NumberedEvents>,
    tally: Arc<Tally>,
    mut member: Member,
) {
    let mut heed = |message: &[u8]| {
        // There is one publisher, so its numbers give the order on any server.
        if let Some(seq) = events.delivery(message) {
            tally.received(&mut member, seq, Some(seq.into()));
        }
    };
    while socket.read(&mut heed).await.is_ok() {}
    tally.disconnected();
}
