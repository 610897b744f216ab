//! The [`Engine`], which opens sessions and owns the state that they share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use roomcast_platform::memory::Memory;
use roomcast_platform::metrics;
use roomcast_proto::engineio::{OpenPacket, Transport};
use roomcast_types::ids::{Entropy, NodeId};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;
use tracing::debug;

use super::client::Newcomer;
use super::config::EngineConfig;
use super::counters::Counters;
use super::error::RequestError;
use super::frames::Frames;
use super::handler::{Acceptor, Handler};
use super::heartbeat::Heartbeat;
use super::outbox::Outbox;
use super::polling::{Polling, PollingLink, PollingSink, PollingSource};
use super::rate_limit::RateLimiter;
use super::registry::Registry;
use super::session::SessionHandle;
use super::session_task::SessionTask;
use super::sid::Sid;
use super::websocket::{WebSocketSink, WebSocketSource};
use super::wire::{Framing, PayloadForm, WebSocketConnection, WireOptions};
use super::write_pacer::WritePacer;

/// A node's Engine.IO server: opens sessions and owns the state that they share.
pub struct Engine {
    /// The node ID that is encoded in every sid. 0 until the node has an ID.
    node: AtomicU64,
    /// Source of the random part of sids.
    entropy: Entropy,
    config: EngineConfig,
    wire: WireOptions,
    pacer: Option<Arc<WritePacer>>,
    memory: Arc<Memory>,
    registry: Arc<Registry>,
    counters: Arc<Counters>,
    /// The upper layer.
    acceptor: Arc<dyn Acceptor>,
    /// The common origin of all heartbeat steps.
    heartbeat_origin: Instant,
}

impl Engine {
    /// Creates an engine without sessions.
    #[must_use]
    pub fn new(
        node: NodeId,
        config: EngineConfig,
        entropy: Entropy,
        acceptor: Arc<dyn Acceptor>,
    ) -> Self {
        Self {
            node: AtomicU64::new(node),
            entropy,
            config,
            wire: WireOptions::default(),
            pacer: None,
            memory: Memory::unlimited(),
            registry: Arc::new(Registry::new()),
            counters: Arc::new(Counters::default()),
            acceptor,
            heartbeat_origin: Instant::now(),
        }
    }

    /// Makes the sessions draw on a node's memory.
    #[must_use]
    pub fn with_memory(self, memory: Arc<Memory>) -> Self {
        Self { memory, ..self }
    }

    /// The pools that the sessions draw on.
    #[must_use]
    pub fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Enables optional wire formats.
    #[must_use]
    pub fn with_wire(self, wire: WireOptions) -> Self {
        let pacer = WritePacer::new(wire.write_interval);
        Self {
            wire,
            pacer,
            ..self
        }
    }

    /// The optional wire formats that handshakes may select.
    #[must_use]
    pub fn wire(&self) -> WireOptions {
        self.wire
    }

    /// The node's sessions by id.
    #[must_use]
    pub fn registry(&self) -> &Arc<Registry> {
        &self.registry
    }

    /// Statistics of the node's sessions.
    #[must_use]
    pub fn counters(&self) -> &Arc<Counters> {
        &self.counters
    }

    /// The upper layer, which admits sessions and provides their handlers.
    #[must_use]
    pub fn acceptor(&self) -> &dyn Acceptor {
        &*self.acceptor
    }

    /// Opens a WebSocket session, and returns the future that runs it until it closes. That future
    /// holds no handshake state.
    pub fn open_websocket<R, W>(
        &self,
        connection: WebSocketConnection<R, W>,
        client: Newcomer,
    ) -> impl Future<Output = ()> + use<R, W>
    where
        R: AsyncRead + Unpin + Send,
        W: AsyncWrite + Unpin + Send + 'static,
    {
        let (handle, handler) = self.open(Transport::WebSocket, client);
        let max_payload = self.max_payload();
        let framing = Framing::new(handle.sid(), connection.deflate);
        let heartbeat = self.heartbeat(handle.sid());
        let task = SessionTask {
            handle,
            source: WebSocketSource::new(
                connection.read,
                max_payload,
                &connection.received,
                framing,
            ),
            sink: WebSocketSink::new(connection.write, framing).shared(),
            handler,
            rate_limiter: RateLimiter::with_limits(self.config.intake),
            registry: Arc::clone(&self.registry),
        };
        task.run(heartbeat)
    }

    /// Opens a polling session and returns it with the future that runs it. The first GET returns
    /// the OPEN packet.
    pub fn open_polling<C: Into<Newcomer>>(
        self: &Arc<Self>,
        client: C,
    ) -> (Polling, impl Future<Output = ()> + Send + use<C>) {
        let (handle, handler) = self.open(Transport::Polling, client.into());
        let polling = Polling::of(handle.clone()).expect("a session opened on polling has a link");
        let heartbeat = self.heartbeat(handle.sid());
        let task = SessionTask {
            source: PollingSource::new(handle.clone()),
            sink: PollingSink::new(handle.clone(), self.max_payload()),
            handle,
            handler,
            rate_limiter: RateLimiter::with_limits(self.config.intake),
            registry: Arc::clone(&self.registry),
        };
        (polling, task.run(heartbeat))
    }

    /// Looks up a session that is still on polling.
    ///
    /// # Errors
    /// [`RequestError::Unknown`] and [`RequestError::Upgraded`].
    pub fn polling(&self, sid: &Sid) -> Result<Polling, RequestError> {
        match self.registry.get(sid) {
            Some(session) => Polling::of(session).ok_or(RequestError::Upgraded),
            None if self.registry.has_moved(sid) => Err(RequestError::Upgraded),
            None => Err(RequestError::Unknown),
        }
    }

    /// Upgrades a polling session to WebSocket if the client confirms, and otherwise closes the
    /// WebSocket. Returns when the upgrade is decided, not when the session ends.
    pub async fn upgrade_polling<R, W>(
        &self,
        polling: &Polling,
        connection: WebSocketConnection<R, W>,
    ) where
        R: AsyncRead + Unpin + Send + 'static,
        W: AsyncWrite + Unpin + Send + 'static,
    {
        let (max_payload, outbox) = (self.max_payload(), self.new_outbox());
        polling.upgrade(connection, max_payload, outbox).await;
    }

    /// The node ID that is encoded in this engine's sids.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.node.load(Ordering::Relaxed)
    }

    /// Sets the node ID. The node accepts no sessions before it has one.
    pub fn set_node(&self, node: NodeId) {
        self.node.store(node, Ordering::Relaxed);
    }

    /// Maximum size of a client's payload, in bytes.
    #[must_use]
    pub fn max_payload(&self) -> usize {
        self.acceptor.max_payload(self.config.max_payload)
    }

    /// Creates the heartbeat for a session that opens now.
    pub(super) fn heartbeat(&self, sid: Sid) -> Heartbeat {
        match sid.is_eio3() {
            false => Heartbeat::new(self.heartbeat_origin, Instant::now(), &self.config),
            true => Heartbeat::reversed(self.heartbeat_origin, Instant::now(), &self.config),
        }
    }

    pub(crate) fn new_outbox(&self) -> Outbox {
        Outbox::new(self.config.outbox, Arc::clone(&self.memory)).paced_by(self.pacer.clone())
    }

    pub(crate) fn config(&self) -> &EngineConfig {
        &self.config
    }

    fn open(&self, transport: Transport, client: Newcomer) -> (SessionHandle, Box<dyn Handler>) {
        let Newcomer { handshake, kind } = client;
        let sid = Sid::generate(self.node(), &self.entropy).with_eio3(handshake.is_eio3());
        let link = match transport {
            Transport::Polling => Some(PollingLink::new(PayloadForm::of(&handshake))),
            Transport::WebSocket => None,
        };
        let counters = Arc::clone(&self.counters);
        let handle = SessionHandle::with_outbox(sid, self.new_outbox(), counters, link);
        handle.set_client(kind);
        let client = if sid.is_eio3() { "eio3" } else { kind.label() };
        metrics::clients(client).increment(1);
        let remote = handshake.remote;
        debug!(?sid, %remote, transport = transport.name(), client, "session opened");
        handle
            .try_push(&Frames::text(self.open_packet(sid, transport)))
            .expect("an empty outbox accepts a small frame");
        self.registry.insert(&handle);
        self.counters.session_opened();
        let handler = self.acceptor.open(handshake, handle.clone());
        (handle, handler)
    }

    /// Builds the OPEN packet. A WebSocket session is offered no upgrades.
    fn open_packet(&self, sid: Sid, transport: Transport) -> bytes::Bytes {
        let upgrades = match transport {
            Transport::Polling => vec![Transport::WebSocket.name().to_owned()],
            Transport::WebSocket => Vec::new(),
        };
        OpenPacket {
            sid: sid.reveal(),
            upgrades,
            ping_interval_ms: millis(self.config.ping_interval),
            ping_timeout_ms: millis(self.config.ping_timeout),
            max_payload: self.max_payload() as u64,
        }
        .encode()
    }
}

fn millis(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl std::fmt::Debug for Engine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Engine")
            .field("node", &self.node)
            .field("sessions", &self.registry.count())
            .finish_non_exhaustive()
    }
}
