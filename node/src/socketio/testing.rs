//! Test helpers for `socketio` and the handlers built on it: a real one-node cluster on loopback,
//! and clients that send literal packets over an in-memory connection.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roomcast_cluster::{Cluster, Startup};
use roomcast_engine::WebSocketConnection;
use roomcast_engine::{Acceptor, Engine, EngineConfig, Handshake};
use roomcast_engine::{OutboxLimits, SessionHandle, Sid};
use roomcast_proto::socketio::Parser;
use roomcast_raft::Timings;
use roomcast_testkit::wait::until_within;
pub(crate) use roomcast_testkit::wire::Wire;
use roomcast_types::ids::Entropy;
use tempfile::TempDir;

use super::{Clients, Door, Namespaces};

/// The timeout for every wait. It is far longer than any wait should take.
const LIMIT: Duration = Duration::from_secs(20);
/// The buffer of a client's connection. It is small, so that backpressure shows.
const PIPE_BYTES: usize = 4096;
/// The maximum event size of the test nodes.
pub(crate) const EVENT_BYTES_MAX: usize = 100_000;

/// A cluster of one node.
pub(crate) struct Node {
    pub(crate) cluster: Arc<Cluster>,
    engine: Arc<Engine>,
    _dir: TempDir,
}

impl Node {
    /// Starts a node that serves `namespaces`, and waits for its lease.
    pub(crate) async fn start(namespaces: Namespaces) -> Self {
        Self::start_speaking(Parser::Json, namespaces).await
    }

    /// Like `start`, with the given parser.
    pub(crate) async fn start_speaking(parser: Parser, namespaces: Namespaces) -> Self {
        Self::start_adjusted(namespaces, |start| start.parser = parser).await
    }

    /// Like `start`, with the given Engine.IO settings.
    pub(crate) async fn start_with(namespaces: Namespaces, config: EngineConfig) -> Self {
        Self::start_as(namespaces, config, |_| ()).await
    }

    /// Like `start`, with several Raft groups.
    pub(crate) async fn start_with_groups(namespaces: Namespaces, groups: u32) -> Self {
        let node = Self::start_adjusted(namespaces, |start| start.consensus.groups = groups).await;
        let has_all = |node: &Self| node.cluster.groups().iter().all(|it| it.holds_lease());
        node.until("all leases", has_all).await;
        node
    }

    /// Like `start`, with other settings of the cluster.
    pub(crate) async fn start_adjusted(
        namespaces: Namespaces,
        adjust: impl FnOnce(&mut Startup),
    ) -> Self {
        Self::start_as(namespaces, EngineConfig::standard(), adjust).await
    }

    async fn start_as(
        namespaces: Namespaces,
        config: EngineConfig,
        adjust: impl FnOnce(&mut Startup),
    ) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let peer = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let entropy = Entropy::from_seed(1);
        let mut start = Startup::single_node(dir.path(), peer);
        start.consensus.groups = 1;
        start.settings.event_bytes_max = EVENT_BYTES_MAX as u32;
        start.entropy = entropy.clone();
        start.consensus.entropy = entropy.clone();
        start.consensus.timings = Timings {
            heartbeat: Duration::from_millis(20),
            election_min: Duration::from_millis(50),
            election_max: Duration::from_millis(100),
            install_snapshot: LIMIT,
        };
        adjust(&mut start);
        let cluster = Cluster::join(start).await.unwrap();
        let clients = Clients::new(Arc::clone(&cluster), namespaces);
        let door = Arc::new(Door::default());
        door.unlock(clients);
        let engine = Arc::new(Engine::new(1, config, entropy, door));
        let node = Self {
            cluster,
            engine,
            _dir: dir,
        };
        node.until("a lease", |node| node.cluster.has_lease()).await;
        node
    }

    /// Waits until the condition holds.
    pub(crate) async fn until(&self, what: &str, is: impl Fn(&Self) -> bool) {
        until_within(LIMIT, what, || is(self)).await;
    }

    /// Returns the number of connected sessions in the replicated state.
    pub(crate) fn connected(&self) -> u64 {
        self.cluster.groups()[0].view().counts().connected as u64
    }

    /// Returns the acceptor of Engine.IO connections.
    pub(crate) fn acceptor(&self) -> &dyn Acceptor {
        self.engine.acceptor()
    }

    /// Returns the Engine.IO server.
    pub(crate) fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    /// Opens a connection and reads its OPEN packet.
    pub(crate) async fn client(&self) -> Wire {
        self.client_with(handshake()).await
    }

    /// Like `client`, with the handshake of another client library.
    pub(crate) async fn client_with(&self, newcomer: impl Into<roomcast_engine::Newcomer>) -> Wire {
        let newcomer = newcomer.into();
        let (client, server) = tokio::io::duplex(PIPE_BYTES);
        let (read, write) = tokio::io::split(server);
        let connection = WebSocketConnection {
            read,
            write,
            received: Bytes::new(),
            deflate: None,
        };
        let engine = Arc::clone(&self.engine);
        tokio::spawn(async move { engine.open_websocket(connection, newcomer).await });
        Wire::in_memory(client).await.unwrap()
    }

    /// Opens a connection, connects to `/` and reads the CONNECT response.
    pub(crate) async fn joined(&self) -> Wire {
        let mut wire = self.client().await;
        wire.send("40").await;
        let connect = wire.next().await;
        assert!(connect.starts_with(r#"40{"sid":"#), "{connect}");
        wire
    }

    /// Stops Raft, so that nothing writes to the data directory while it is removed.
    pub(crate) async fn end(self) {
        self.cluster.consensus().shutdown().await;
    }
}

/// Returns the handshake of a client that requests close codes.
pub(crate) fn handshake() -> Handshake {
    let remote = ([127, 0, 0, 1], 1).into();
    let query = vec![("roomcast".to_owned(), "1".to_owned())];
    Handshake::new(query, &http::HeaderMap::new(), remote)
}

/// A session whose outbox takes `frames_max` frames and is never written.
pub(crate) fn session(frames_max: usize) -> SessionHandle {
    let limits = OutboxLimits {
        bytes_max: 1 << 20,
        frames_max,
    };
    let sid = Sid::generate(1, &Entropy::from_seed(1));
    SessionHandle::new(sid, limits, Arc::default(), None)
}

/// Drains a session's outbox and returns the packet texts.
pub(crate) fn texts(session: &SessionHandle) -> Vec<String> {
    let mut batch = std::collections::VecDeque::new();
    session.outbox().try_take(&mut batch, 0);
    let texts = batch.iter().map(|frames| frames.packets().0.to_vec());
    texts.map(|text| String::from_utf8(text).unwrap()).collect()
}
