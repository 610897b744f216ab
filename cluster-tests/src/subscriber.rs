//! A subscriber that reports to the oracle. It is a client of any kind behind its own proxy. Like
//! an application, it joins its rooms again whenever it gets a new session.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_testkit::proxy::{Proxy, Route};
use roomcast_testkit::wait::{ensure, eventually};
use serde_json::{Map, Value, json};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::client::{AskError, Client, Event, Signal, State, Tap};
use crate::external::{ExternalDriver, ExternalSpec};
use crate::offset::Offset;
use crate::oracle::Oracle;
use crate::payload::{self, EVENT};
use crate::raw::{RawClient, RawSpec};
use crate::reference::{Login, User};
use crate::sdk::SdkSocket;

/// The timeout of one attempt to join or leave.
const ASK_WAIT: Duration = Duration::from_secs(6);
/// Pause after a failed attempt.
const ASK_PAUSE: Duration = Duration::from_millis(100);
/// The polling interval of wait loops.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// The deadline for joining all rooms, even while the test injects node faults.
const READY_WITHIN: Duration = Duration::from_secs(30);

/// A kind of client.
#[derive(Debug, Clone)]
pub enum ClientKind {
    /// A third-party client, over WebSocket.
    External(Arc<ExternalDriver>),
    /// A third-party client, with manager options that override the driver's.
    ExternalWith(Arc<ExternalDriver>, Map<String, Value>),
    /// Our Rust client.
    Sdk,
    /// The harness's own raw client.
    Raw,
}

/// The options of a subscriber.
#[derive(Clone)]
pub struct SubscriberSpec {
    /// Shown in faults.
    pub name: String,
    /// The kind of client.
    pub client_kind: ClientKind,
    /// The namespace, with its leading slash.
    pub namespace: String,
    /// The rooms that every new session joins.
    pub rooms: Vec<String>,
    /// CONNECT's payload.
    pub auth: Map<String, Value>,
    /// Nodes.
    pub upstreams: Vec<SocketAddr>,
    /// The node for the first connection.
    pub route: Route,
    /// A tap that sees every signal before the oracle does.
    pub witness: Option<Tap>,
}

impl std::fmt::Debug for SubscriberSpec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SubscriberSpec")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// A subscriber. Dropping it stops its client.
#[derive(Debug)]
pub struct Subscriber {
    /// Shown in faults.
    pub name: String,
    /// The proxy between the client and the nodes.
    pub proxy: Proxy,
    /// The client.
    pub client: Client,
    /// The subscriber's number in the oracle.
    pub number: usize,
    /// Whether the client recovers its session when it reconnects.
    pub resumes: bool,
    /// Set by [`Subscriber::sign_in`].
    pub login: Option<Login>,
    oracle: Oracle,
    wanted: Arc<Mutex<BTreeSet<String>>>,
    /// The number of the last session that has joined all its rooms.
    subscribed: watch::Receiver<u64>,
    keeper: JoinHandle<()>,
}

impl ClientKind {
    /// Whether this kind of client recovers its session when it reconnects.
    #[must_use]
    pub fn resumes(&self) -> bool {
        match self {
            Self::External(driver) | Self::ExternalWith(driver, _) => driver.package().resumes(),
            Self::Sdk | Self::Raw => true,
        }
    }

    /// Opens a client for a namespace, with a CONNECT payload.
    pub async fn open(
        self,
        addr: SocketAddr,
        (namespace, auth): (&str, Map<String, Value>),
        tap: Tap,
    ) -> Client {
        let namespace = namespace.to_owned();
        let mut official_auth = auth.clone();
        if !self.resumes() {
            // The oracle needs offsets, which clients without recovery receive only on request.
            official_auth.insert("recovery".to_owned(), Value::Bool(true));
        }
        let spec = |options| ExternalSpec {
            addr,
            namespace: namespace.clone(),
            auth: official_auth.clone(),
            options,
        };
        match self {
            Self::External(driver) => Client::External(driver.open(spec(Map::new()), tap).await),
            Self::ExternalWith(driver, options) => {
                Client::External(driver.open(spec(options), tap).await)
            }
            Self::Sdk => Client::Sdk(SdkSocket::start(addr, &namespace, auth, tap)),
            Self::Raw => Client::Raw(RawClient::start(
                RawSpec {
                    endpoints: vec![addr],
                    namespace,
                    auth,
                },
                tap,
            )),
        }
    }
}

impl Subscriber {
    /// Connects and joins, and waits for both.
    ///
    /// # Errors
    /// When the proxy cannot listen.
    ///
    /// # Panics
    /// When it is not ready in time.
    pub async fn connect(spec: SubscriberSpec, oracle: &Oracle) -> io::Result<Self> {
        let subscriber = Self::start(spec, oracle).await?;
        subscriber.wait_ready().await;
        Ok(subscriber)
    }

    /// As [`Subscriber::connect`], without waiting.
    ///
    /// # Errors
    /// When the proxy cannot listen.
    pub async fn start(spec: SubscriberSpec, oracle: &Oracle) -> io::Result<Self> {
        let proxy = Proxy::start(spec.upstreams, spec.route).await?;
        let number = oracle.subscriber(&spec.name);
        let tap = tap(oracle.clone(), number, spec.witness);
        let resumes = spec.client_kind.resumes();
        let seen = (spec.namespace.as_str(), spec.auth);
        let client = spec.client_kind.open(proxy.addr(), seen, tap).await;
        let mut subscriber = Self::keep(spec.name, spec.rooms, proxy, client, number, oracle);
        subscriber.resumes = resumes;
        Ok(subscriber)
    }

    /// Like [`Subscriber::connect`], for a user of the reference deployment.
    ///
    /// # Errors
    /// When the proxy cannot listen.
    ///
    /// # Panics
    /// When it is not ready in time.
    pub async fn sign_in(
        user: &User,
        client_kind: ClientKind,
        (upstreams, route): (Vec<SocketAddr>, Route),
        rooms: Vec<String>,
        oracle: &Oracle,
    ) -> io::Result<Self> {
        let proxy = Proxy::start(upstreams, route).await?;
        let number = oracle.subscriber(&user.name);
        let tap = tap(oracle.clone(), number, None);
        let (client, login) = user.open(client_kind, proxy.addr(), tap).await?;
        let mut subscriber = Self::keep(user.name.clone(), rooms, proxy, client, number, oracle);
        subscriber.login = Some(login);
        subscriber.wait_ready().await;
        Ok(subscriber)
    }

    /// Subscribes to another namespace on the connection of a third-party client. The new
    /// subscriber's proxy is unused.
    ///
    /// # Errors
    /// When the proxy cannot listen.
    ///
    /// # Panics
    /// When `other` is not a third-party client, or the subscriber is not ready in time.
    pub async fn connect_multiplexed(
        other: &Self,
        driver: &Arc<ExternalDriver>,
        namespace: &str,
        rooms: Vec<String>,
        oracle: &Oracle,
    ) -> io::Result<Self> {
        let Client::External(socket) = &other.client else {
            panic!("{} is not a third-party client", other.name)
        };
        let name = format!("{} in {namespace}", other.name);
        let number = oracle.subscriber(&name);
        let tap = tap(oracle.clone(), number, None);
        let client = Client::External(driver.open_beside(socket, namespace, tap).await);
        let proxy = Proxy::start(Vec::new(), Route::Nowhere).await?;
        let subscriber = Self::keep(name, rooms, proxy, client, number, oracle);
        subscriber.wait_ready().await;
        Ok(subscriber)
    }

    fn keep(
        name: String,
        rooms: Vec<String>,
        proxy: Proxy,
        client: Client,
        number: usize,
        oracle: &Oracle,
    ) -> Self {
        let wanted = Arc::new(Mutex::new(BTreeSet::from_iter(rooms)));
        let (report, subscribed) = watch::channel(0);
        let keeper = RoomJoiner {
            client: client.clone(),
            number,
            oracle: oracle.clone(),
            wanted: Arc::clone(&wanted),
            report,
        };
        let keeper = tokio::spawn(keeper.run());
        Self {
            name,
            proxy,
            client,
            number,
            resumes: true,
            login: None,
            oracle: oracle.clone(),
            wanted,
            subscribed,
            keeper,
        }
    }

    /// Waits until the current session has joined all rooms.
    ///
    /// # Panics
    /// When that takes too long.
    pub async fn wait_ready(&self) {
        eventually(READY_WITHIN, LOOK_EVERY, || async {
            // Check both together: a ready session can lose its connection and reconnect.
            let state = self.client.state();
            let is_ready = state.connected && state.fresh == *self.subscribed.borrow();
            ensure(is_ready, format!("{} is not ready: {state:?}", self.name))
        })
        .await;
    }

    /// Waits until the client has recovered its session `resumes` times.
    ///
    /// # Panics
    /// On timeout, or when the client gets a new session.
    pub async fn wait_resumed(&self, resumes: u64, within: Duration) -> State {
        let what = format!("{} resumed {resumes} times", self.name);
        let test =
            |state: &State| state.connected && (state.recovered >= resumes || state.fresh > 1);
        let state = self.client.wait_for(&what, within, test).await;
        assert!(
            state.fresh == 1,
            "{}: a resume was refused: {state:?}",
            self.name
        );
        state
    }

    /// Waits until at least `count` events have arrived.
    ///
    /// # Panics
    /// When they do not in time.
    pub async fn wait_received(&self, count: usize, within: Duration) {
        eventually(within, Duration::from_millis(10), || async {
            let (have, state) = (self.oracle.received_count(self.number), self.client.state());
            let error = format!("{} has {have} of {count} events: {state:?}", self.name);
            ensure(have >= count, error)
        })
        .await;
    }

    /// Joins another room, in this and all later sessions.
    pub async fn join(&self, room: &str) {
        self.wanted.lock().insert(room.to_owned());
        join(&self.client, &self.oracle, self.number, room).await;
    }

    /// Leaves a room permanently. Returns false if the leave was not acknowledged or the session
    /// changed.
    pub async fn leave(&self, room: &str) -> bool {
        self.wanted.lock().remove(room);
        let session = self.client.state().fresh;
        self.oracle.leaving(self.number, room);
        let reply = self.client.ask("leave", vec![json!(room)], ASK_WAIT).await;
        let Ok(offset) = reply.and_then(|reply| reply.offset()) else {
            return false;
        };
        self.oracle.left(self.number, session, room, offset);
        true
    }

    /// Ends the session permanently. Keep the proxy until the node has read the disconnect.
    pub async fn close(&self) {
        self.oracle.closing(self.number);
        self.client.close().await;
    }

    /// Drops the connection without a DISCONNECT, and never reconnects.
    pub async fn vanish(&self) {
        self.proxy.route(Route::Nowhere);
        self.proxy.cut();
        self.close().await;
    }

    /// The rooms that the subscriber should be in.
    #[must_use]
    pub fn rooms(&self) -> Vec<String> {
        self.wanted.lock().iter().cloned().collect()
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.keeper.abort();
    }
}

/// Reports signals to the oracle in the order of their arrival.
fn tap(oracle: Oracle, number: usize, witness: Option<Tap>) -> Tap {
    Arc::new(move |signal: &Signal| {
        if let Some(witness) = &witness {
            witness(signal);
        }
        match signal {
            Signal::Connected {
                id,
                recovered: false,
                ..
            } => {
                oracle.fresh(number, id);
            }
            Signal::Event(event) if event.name == EVENT => hear(&oracle, number, event),
            _ => {}
        }
    })
}

fn hear(oracle: &Oracle, number: usize, event: &Event) {
    let offset = event.offset.as_deref().and_then(Offset::parse);
    match (payload::check(&event.args), offset) {
        (Some(id), Some(offset)) => oracle.received(number, id, offset),
        _ => oracle.corrupted(number),
    }
}

/// Joins the rooms in every new session.
struct RoomJoiner {
    client: Client,
    number: usize,
    oracle: Oracle,
    wanted: Arc<Mutex<BTreeSet<String>>>,
    report: watch::Sender<u64>,
}

impl RoomJoiner {
    async fn run(self) {
        let mut watch = self.client.watch();
        let mut done = 0;
        loop {
            let waited = watch
                .wait_for(|state| state.connected && state.fresh != done)
                .await;
            let Ok(session) = waited.map(|state| state.fresh) else {
                return;
            };
            let rooms: Vec<String> = self.wanted.lock().iter().cloned().collect();
            for room in rooms {
                join(&self.client, &self.oracle, self.number, &room).await;
            }
            if self.client.state().fresh == session {
                done = session;
                self.report.send_replace(done);
            }
        }
    }
}

/// Joins a room, and retries until a join succeeds within one session.
async fn join(client: &Client, oracle: &Oracle, number: usize, room: &str) {
    loop {
        let session = client.state().fresh;
        oracle.joining(number, room);
        match client.join(room, ASK_WAIT).await {
            Ok(offset) if client.state().fresh == session => {
                oracle.joined(number, session, room, offset);
                return;
            }
            Ok(_) | Err(AskError::Call(_)) => {}
            Err(AskError::Refused(code)) if is_temporary(&code) => {}
            Err(error) => {
                eprintln!("subscriber {number} cannot join {room}: {error}");
            }
        }
        sleep(ASK_PAUSE).await;
    }
}

/// Whether an error code is a temporary failure, so that the call may succeed later.
#[must_use]
pub fn is_temporary(code: &str) -> bool {
    matches!(
        code,
        "unavailable" | "overloaded" | "rate_limited" | "unknown_outcome" | "timeout"
    )
}
