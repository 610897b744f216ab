//! The Socket.IO side of one Engine.IO connection: reassembles packets and routes each to its
//! namespace's socket.

use std::future::ready;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::HeaderMap;
use roomcast_cluster::{Application, Cluster, Disconnection, connect_response};
use roomcast_engine::account::UploadPart;
use roomcast_engine::moving::{Adopted, Departed};
use roomcast_engine::{
    Acceptor, CloseReason, Denied, Handler, Handshake, Message, Refused, SessionHandle,
};
use roomcast_platform::edge;
use roomcast_platform::late::Late;
use roomcast_platform::logging::LogThrottle;
use roomcast_platform::metrics;
use roomcast_platform::rates::{Bucket, Rate};
use roomcast_proto::DecodeError;
use roomcast_proto::socketio::{Assembled, Decoder, Limits, Packet, args, v2};
use roomcast_types::limits;
use serde_json::json;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep};

use super::capacity::{ConnectionCapacity, CountedConnection};
use super::cursor::AckAllowance;
use super::slot::{HandlerInput, Slot, Slots};
use super::unfinished::UnfinishedSockets;
use super::wrong_parser;
use crate::auth::namespace_query;
use crate::client_port::user_at;
use crate::config::LiveDocument;
use crate::socketio::Answer;
use crate::socketio::connect::Connecting;
use crate::socketio::connect::errors::connection_full;
use crate::socketio::connect::late::Opened;
use crate::socketio::connect::memory::reserve_auth;
use crate::socketio::connect::queue::ConnectQueue;
use crate::socketio::handler::callbacks::SharedCallbacks;
use crate::socketio::handler::gate::Gate;
use crate::socketio::handler::namespaces::Namespaces;
use crate::socketio::handler::{Event, Rejection, Unadmitted};
use crate::socketio::refusal::{Code, Refusal};
use crate::socketio::socket::Socket;
use crate::socketio::socket::ack::Ack;

static NOT_SERVED: LogThrottle = LogThrottle::new();

/// The error for a namespace that nothing serves, as the Node.js Socket.IO server words it.
pub(crate) const INVALID_NAMESPACE: &str = "Invalid namespace";

/// The main namespace.
pub(super) const MAIN: &str = "/";

/// The state that all Socket.IO connections of a node share.
#[derive(Debug)]
pub struct Clients {
    cluster: Arc<Cluster>,
    pub(crate) namespaces: Namespaces,
    /// The rate limit for CONNECT packets per connection, if any.
    connects: Option<Rate>,
    /// Prioritizes resumes when many clients connect at once.
    connect_queue: Arc<ConnectQueue>,
    capacity: Arc<ConnectionCapacity>,
    unfinished: UnfinishedSockets,
}

impl Clients {
    /// Serves `namespaces` through `cluster`.
    #[must_use]
    pub fn new(cluster: Arc<Cluster>, namespaces: Namespaces) -> Arc<Self> {
        Self::limited(cluster, namespaces, None, usize::MAX)
    }

    /// Like [`Clients::new`], with a rate limit for the CONNECT packets of each connection, and
    /// the number of connections that customers share.
    pub(crate) fn limited(
        cluster: Arc<Cluster>,
        namespaces: Namespaces,
        connects: Option<Rate>,
        sessions_max: usize,
    ) -> Arc<Self> {
        let clients = Arc::new(Self {
            capacity: ConnectionCapacity::new(sessions_max, &cluster.memory().connections),
            cluster,
            namespaces,
            connects,
            connect_queue: Arc::default(),
            unfinished: UnfinishedSockets::default(),
        });
        let application: Arc<dyn Application> = Arc::<Self>::clone(&clients);
        let events = clients.cluster.server_events();
        events.serve(Arc::downgrade(&application));
        clients
    }

    pub(crate) fn cluster(&self) -> Arc<Cluster> {
        Arc::clone(&self.cluster)
    }

    /// The maximum size of a packet with its attachments: an event, plus the name, target and key
    /// that a publish adds.
    fn packet_bytes_max(&self) -> usize {
        self.cluster.event_bytes_max() + limits::PACKET_OVERHEAD_BYTES_MAX
    }
}

/// The [`Acceptor`] for Engine.IO connections. It rejects all clients until the node has joined a
/// cluster and calls [`Door::unlock`].
#[derive(Debug, Default)]
pub struct Door {
    clients: Late<Arc<Clients>>,
    gate: Option<Gate>,
    /// The node's document. `None` in tests that assemble a node without documents.
    live: Option<LiveDocument>,
}

impl Door {
    /// Admits clients only while a document is in effect, and makes the maximum message size follow
    /// the cluster's current maximum event size.
    #[must_use]
    pub(crate) fn following(self, live: LiveDocument) -> Self {
        Self {
            live: Some(live),
            ..self
        }
    }

    /// Creates an acceptor that passes each handshake to `gate`, if there is one.
    #[must_use]
    pub(crate) fn behind(gate: Option<Gate>) -> Self {
        Self {
            gate,
            ..Self::default()
        }
    }

    /// Starts to accept clients.
    pub fn unlock(&self, clients: Arc<Clients>) {
        self.clients.set(clients);
    }

    /// Waits for the handlers of all closed connections. The caller limits the time.
    pub(crate) async fn wait_for_handlers(&self) {
        if let Some(clients) = self.clients.get() {
            clients.unfinished.wait().await;
        }
    }
}

impl Acceptor for Door {
    fn admit(&self) -> Result<(), Refused> {
        let live = self.live.as_ref();
        let reason = match self.clients.get() {
            None => "this node is waiting for its cluster",
            Some(clients) if !clients.cluster.has_lease() => "no quorum",
            Some(_) if live.is_some_and(|it| it.get().is_none()) => "this node has no document",
            Some(_) if live.is_some_and(|it| it.for_admission().is_none()) => "no quorum",
            Some(clients) if clients.connect_queue.is_full() => {
                "too many clients are connecting at once"
            }
            Some(_) => return Ok(()),
        };
        Err(Refused {
            retry_after_s: limits::RETRY_AFTER_S,
            reason: reason.into(),
        })
    }

    fn allow<'a>(&'a self, handshake: &'a Handshake) -> BoxFuture<'a, Result<HeaderMap, Denied>> {
        match &self.gate {
            None => ready(Ok(HeaderMap::new())).boxed(),
            Some(gate) => gate.check(handshake).boxed(),
        }
    }

    fn max_payload(&self, configured: usize) -> usize {
        match self.clients.get() {
            Some(clients) if self.live.is_some() => {
                clients.cluster.event_bytes_max() + limits::MESSAGE_FRAMING_BYTES
            }
            _ => configured,
        }
    }

    fn open(&self, handshake: Handshake, session: SessionHandle) -> Box<dyn Handler> {
        let clients = self
            .clients
            .get()
            .expect("`admit` accepts no client before `unlock`");
        if let Some(user) = user_at(handshake.remote.ip()) {
            session.account().set_user(user);
        }
        let mut client = ClientConnection::new(clients, handshake, session);
        client.opened = Opened::now(&clients.cluster);
        if client.session.sid().is_eio3()
            && let Err(reason) = client.connect_implicitly()
        {
            client.session.close(reason);
        }
        Box::new(client)
    }

    fn adopt(&self, state: Bytes, session: SessionHandle) -> Option<Adopted> {
        self.clients.get()?.adopt(state, session)
    }
}

pub(crate) struct ClientConnection {
    pub(crate) clients: Arc<Clients>,
    pub(crate) session: SessionHandle,
    pub(crate) handshake: Arc<Handshake>,
    pub(crate) decoder: Decoder,
    pub(crate) slots: Arc<Slots>,
    counted: Arc<CountedConnection>,
    /// One permit per CONNECT in progress.
    connects_in_progress: Arc<Semaphore>,
    /// This connection's token bucket for [`Clients::connects`].
    connects: Bucket,
    acks: AckAllowance,
    pub(crate) opened: Opened,
    /// Whether the client has left a namespace, or may have done so on another node.
    pub(crate) has_left: bool,
    /// Whether the main namespace was acknowledged without a socket.
    pub(crate) is_main_deferred: bool,
}

#[async_trait]
impl Handler for ClientConnection {
    async fn on_message(&mut self, message: Message) -> Result<(), CloseReason> {
        let message_bytes = message.len();
        let was_pending = self.decoder.is_pending();
        if !was_pending && !self.session.is_in_namespace() {
            wrong_parser::reject(&self.session, self.clients.cluster.parser(), &message);
        }
        let assembled = match message {
            Message::Text(text) if self.session.sid().is_eio3() => {
                v2::request(text).and_then(|text| self.decoder.text(text))
            }
            Message::Text(text) => self.decoder.text(text),
            Message::Binary(data) => self.decoder.binary(data),
        };
        match self.decoder.take_mended_count() {
            0 => {}
            count => metrics::json_mended().increment(count),
        }
        if let (Ok(None), Some((bytes, missing))) = (&assembled, self.decoder.progress()) {
            // The last attachment announces its own size.
            let expected = if missing > 1 {
                self.clients.packet_bytes_max()
            } else {
                bytes
            };
            let account = self.session.account();
            let received = account.receive(UploadPart::Packet, bytes, expected).await;
            return received.map_err(|_| CloseReason::Overloaded);
        }
        if was_pending {
            self.session.account().complete(UploadPart::Packet);
        }
        let handled = match assembled {
            Ok(None) => Ok(()),
            Ok(Some(Assembled::Whole {
                packet,
                attachments,
            })) => self.packet(packet, attachments).await,
            Ok(Some(Assembled::TooLarge { packet, .. })) => {
                let bytes_max = self.clients.packet_bytes_max();
                let message = format!("an event may have at most {bytes_max} bytes");
                self.reject_event(&packet, &Refusal::new(Code::TooLarge, message))
            }
            Ok(Some(Assembled::Refused { packet, error })) => {
                self.reject_event(&packet, &Refusal::new(Code::Invalid, error.to_string()))
            }
            Err(error) => {
                tracing::debug!(%error, "closing a session that sent a malformed packet");
                Err(violation())
            }
        };
        if was_pending {
            self.session.account().release(UploadPart::Packet);
        }
        handled?;
        // A message that waited before it was handled would be lost if the transport closed.
        self.session.account().take_turn(message_bytes).await;
        Ok(())
    }

    fn take_exemption(&mut self) -> bool {
        std::mem::take(&mut self.acks.is_exempt)
    }

    async fn on_arrived(&mut self, message_count: u64) -> Result<(), CloseReason> {
        for socket in self.slots.all().iter().filter_map(|slot| slot.socket()) {
            let progress = socket.group.fanned_out();
            socket.local.ponged(message_count, progress);
        }
        Ok(())
    }

    async fn depart(&mut self) -> Option<Departed> {
        self.leave().await
    }

    fn is_quiet(&self) -> bool {
        self.is_quiescent()
    }

    fn has_backlog(&self) -> bool {
        self.slots.all().iter().any(|slot| slot.is_handling())
    }

    async fn on_close(&mut self, reason: CloseReason) {
        if reason == CloseReason::Draining {
            // The disconnect would overtake the operations of queued events.
            let deadline = Instant::now() + limits::DRAIN_HANDLERS_DEADLINE;
            while self.has_backlog() && Instant::now() < deadline {
                Box::pin(sleep(limits::DRAIN_STEP)).await;
            }
        }
        // Even a parse error keeps the sessions, because a proxy can damage or truncate a frame.
        for slot in self.slots.all() {
            slot.end(Disconnection::Away, reason.disconnect_reason());
        }
    }
}

impl ClientConnection {
    pub(crate) fn new(
        clients: &Arc<Clients>,
        handshake: Handshake,
        session: SessionHandle,
    ) -> Self {
        Self {
            clients: Arc::clone(clients),
            session,
            handshake: Arc::new(handshake),
            decoder: Decoder::new(
                clients.cluster.parser(),
                Limits::SERVER,
                clients.packet_bytes_max(),
            ),
            slots: Arc::default(),
            counted: clients.capacity.open(),
            connects_in_progress: Arc::new(Semaphore::new(limits::NAMESPACES_PER_SESSION_MAX)),
            connects: Bucket::default(),
            acks: AckAllowance::default(),
            opened: Opened::default(),
            has_left: false,
            is_main_deferred: false,
        }
    }

    async fn packet(&mut self, packet: Packet, attachments: Vec<Bytes>) -> Result<(), CloseReason> {
        match packet {
            Packet::Connect { namespace, auth } => self.connect(namespace.as_str(), auth).await,
            Packet::Event {
                ref namespace,
                id,
                ref data,
                ..
            } => {
                if self.is_deferred(namespace.as_str()) {
                    Box::pin(self.connect(MAIN, None)).await?;
                }
                let Some(slot) = self.slot(namespace.as_str())? else {
                    return Ok(());
                };
                let name = args::event_name(data).map_err(|_| violation())?;
                let mut args = match args::split(data) {
                    Ok(args) => args,
                    Err(error @ DecodeError::TooManyArguments { .. }) => {
                        let refusal = Refusal::new(Code::Invalid, error.to_string());
                        return self.reject_event(&packet, &refusal);
                    }
                    Err(_) => return Err(violation()),
                };
                let is_numeric = !args.remove(0).starts_with(b"\"");
                let event = Event {
                    name,
                    args,
                    attachments,
                };
                self.acks
                    .examine(&event, id.is_some(), || self.session.pushed_count());
                let event = HandlerInput::Event {
                    event,
                    ack: id,
                    is_numeric,
                };
                slot.dispatch(event, self.session.account()).await;
                Ok(())
            }
            Packet::Ack {
                namespace,
                id,
                data,
                ..
            } => {
                self.acknowledged(namespace.as_str(), id, Answer { data, attachments })
                    .await;
                Ok(())
            }
            Packet::Disconnect { namespace } => {
                // Some clients leave a namespace that never admitted them.
                self.has_left = true;
                if let Some(slot) = self.slots.remove(namespace.as_str()) {
                    let reason = "client namespace disconnect";
                    slot.end(Disconnection::ByClient { reason }, reason);
                }
                Ok(())
            }
            Packet::ConnectError { .. } => Err(violation()),
        }
    }

    /// Passes on a client's acknowledgement, which may arrive after it has left the namespace. The
    /// client controls the ID, so only an ID that it was sent counts, and only once. A backend
    /// checks the IDs of its channel itself.
    async fn acknowledged(&self, namespace: &str, id: u64, ack: Answer) {
        let Some(slot) = self.slots.get(namespace) else {
            return;
        };
        let Some(Socket { local, .. }) = slot.socket() else {
            // A socket that is moving here may have a channel.
            return slot
                .dispatch(HandlerInput::ChannelAck { id, ack }, self.session.account())
                .await;
        };
        if let Some(request) = local.take_ack_request(id) {
            let Answer { data, attachments } = ack;
            let ack = roomcast_cluster::AckArguments { data, attachments };
            self.clients.cluster.route_ack(request, local.id, ack);
        } else if local.channel().is_some() {
            slot.dispatch(HandlerInput::ChannelAck { id, ack }, self.session.account())
                .await;
        }
    }

    /// Rejects an event, and tells the client if it requested an acknowledgement.
    fn reject_event(&self, packet: &Packet, refusal: &Refusal) -> Result<(), CloseReason> {
        let slot = self.slot(packet.namespace().as_str())?;
        let socket = slot.and_then(|slot| slot.socket());
        if let (Packet::Event { id: Some(id), .. }, Some(socket)) = (packet, socket) {
            Ack::new(socket.local, *id).refuse(refusal);
        }
        Ok(())
    }

    /// Returns the slot of a namespace that the client is connected to. A packet for any other
    /// namespace is a protocol violation, unless the client may have sent it before it left.
    fn slot(&self, namespace: &str) -> Result<Option<Arc<Slot>>, CloseReason> {
        match self.slots.get(namespace) {
            None if !self.has_left && !self.is_deferred(namespace) => Err(violation()),
            slot => Ok(slot),
        }
    }

    fn is_deferred(&self, namespace: &str) -> bool {
        self.is_main_deferred && namespace == MAIN && self.slots.get(MAIN).is_none()
    }

    async fn connect(&mut self, namespace: &str, auth: Option<Bytes>) -> Result<(), CloseReason> {
        self.throttle_connect().await;
        let known = self.slots.get(namespace);
        if let Some(slot) = known.filter(|slot| !slot.is_over()) {
            return self.connect_again(&slot, auth.as_deref());
        }
        if self.slots.is_full() {
            metrics::connects("connection_full").increment(1);
            return self.reject(namespace, &connection_full());
        }
        // The handshake has admitted the connection's first socket.
        let pool = &self.session.account().memory().connections;
        if pool.free() == 0 && !self.slots.all().is_empty() {
            metrics::overloads(pool.name()).increment(1);
            return Err(CloseReason::Overloaded);
        }
        // A connect keeps running even if the client leaves the namespace, so their number is
        // bounded here. No packets are read while this waits.
        let permit = Arc::clone(&self.connects_in_progress).acquire_owned().await;
        self.start_connect(namespace, auth, permit.ok())
    }

    /// Handles a CONNECT to a namespace that the client is already in.
    ///
    /// The JavaScript library sends no DISCONNECT while its CONNECT is unanswered, as in React's
    /// strict mode. One response can serve both packets only if they are equal, and if the client
    /// cannot have discarded events. Otherwise the connection closes, and the client resumes.
    fn connect_again(&self, slot: &Slot, auth: Option<&[u8]>) -> Result<(), CloseReason> {
        let socket = slot.socket();
        let may_have_discarded = socket.is_some() && self.session.client().is_javascript();
        // The server connects a Socket.IO 2 client to the main namespace without a request.
        if !self.handshake.is_eio3() && (may_have_discarded || !slot.has_auth(auth)) {
            return Err(violation());
        }
        if let Some(Socket { local, group, .. }) = socket {
            local.send_now(&local.connect_frames(None, false, &group.numbering()));
        }
        Ok(())
    }

    /// Spawns a connect that holds `permit`, or rejects it if nothing serves the namespace.
    pub(crate) fn start_connect(
        &mut self,
        namespace: &str,
        auth: Option<Bytes>,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<(), CloseReason> {
        // Without a document no namespace is known, and a rejection would be final.
        if !self.clients.namespaces.admits_clients() {
            metrics::connects("unavailable").increment(1);
            return Err(CloseReason::NoQuorum);
        }
        let Some(handler) = self.clients.namespaces.find(namespace) else {
            NOT_SERVED.count(namespace, |namespace, count| {
                tracing::warn!(
                    namespace,
                    count,
                    "clients rejected: the document has no policy, backend or webhook for their \
                     namespace"
                );
            });
            metrics::connects("no_namespace").increment(1);
            return self.reject(namespace, &Rejection::new(INVALID_NAMESPACE));
        };
        let connecting = self.connecting(namespace, handler);
        connecting.slot.set_auth(auth.as_deref());
        let text = auth.as_deref().unwrap_or_default();
        let memory = reserve_auth(text, self.session.account());
        let memory = match memory.inspect_err(|_| connecting.slot.fail()) {
            Ok(memory) => memory,
            Err(Unadmitted::Rejected(rejection)) => return self.reject(namespace, &rejection),
            Err(Unadmitted::Later) => return Err(CloseReason::Overloaded),
        };
        let auth = auth.map(|auth| match self.session.sid().is_eio3() {
            true => {
                namespace_query::reconcile(auth, &self.handshake, connecting.authenticator.as_ref())
            }
            false => Ok(auth),
        });
        let auth = match auth.transpose() {
            Ok(auth) => auth,
            Err(conflict) => {
                metrics::connects("rejected").increment(1);
                connecting.slot.fail();
                let data = json!({ "code": "token_invalid" });
                let rejection = Rejection::new(conflict.to_string()).with_data(data);
                return self.reject(namespace, &rejection);
            }
        };
        edge::spawn(async move {
            connecting.run(auth, memory).await;
            drop(permit);
        });
        Ok(())
    }

    /// Delays a client that sends CONNECT packets too fast. No packets are read from it meanwhile.
    async fn throttle_connect(&mut self) {
        let Some(rate) = self.clients.connects else {
            return;
        };
        let pause = self.connects.take(rate, 1, Instant::now());
        if !pause.is_zero() {
            metrics::limits_reached("connects_per_connection").increment(1);
            sleep(pause).await;
        }
    }

    /// Sends a CONNECT_ERROR for a namespace. The connection stays open.
    fn reject(&self, namespace: &str, rejection: &Rejection) -> Result<(), CloseReason> {
        rejection.note(namespace, None);
        let messages = rejection.messages(self.clients.cluster.parser(), namespace);
        let pushed = self
            .session
            .try_push(&connect_response(&self.session, messages));
        pushed.map_err(|_| CloseReason::SlowConsumer)
    }

    /// Creates the slot for a socket that is about to connect.
    pub(crate) fn connecting(&mut self, namespace: &str, handler: SharedCallbacks) -> Connecting {
        let namespace: Arc<str> = namespace.into();
        let pool = &self.session.account().memory().connections;
        let memory = pool.charge(&namespace, limits::SOCKET_BYTES);
        let unfinished = self.clients.unfinished.add();
        let slot = Slot::connecting(Arc::clone(&handler), &self.slots, memory, unfinished);
        self.slots.insert(Arc::clone(&namespace), Arc::clone(&slot));
        Connecting {
            cluster: Arc::clone(&self.clients.cluster),
            session: self.session.clone(),
            handshake: Arc::clone(&self.handshake),
            authenticator: self.clients.namespaces.authenticator().cloned(),
            requires_subscriber_identity: self.clients.namespaces.requires_subscriber_identity,
            customer: handler
                .customer(&namespace)
                .map(|it| (it, Arc::clone(&self.counted))),
            opened_at: self.opened.entry(self.clients.cluster.group_of(&namespace)),
            namespace,
            handler,
            slot,
            connect_queue: Arc::clone(&self.clients.connect_queue),
        }
    }
}

/// Counts a violation of the Socket.IO protocol, and returns the reason to close with.
fn violation() -> CloseReason {
    metrics::protocol_errors("socketio").increment(1);
    CloseReason::Violation
}
