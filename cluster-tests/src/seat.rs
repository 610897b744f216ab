//! A seat is a subscriber that reports to the oracle. It is a client of any kind behind its own
//! link. Like an application, it joins its rooms again whenever it gets a new session.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Map, Value, json};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::client::{AskError, Client, Event, Signal, State, Tap};
use crate::link::{Link, Route};
use crate::offset::Offset;
use crate::oracle::Oracle;
use crate::payload::{self, EVENT};
use crate::raw::{RawClient, RawSpec};
use crate::sdk::SdkSocket;
use crate::stock::{StockDriver, StockSpec};

/// The timeout of one attempt to join or leave.
const ASK_WAIT: Duration = Duration::from_secs(6);
/// Pause after a failed attempt.
const ASK_PAUSE: Duration = Duration::from_millis(100);
/// The polling interval of wait loops.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// The deadline for joining all rooms, even while the test injects node faults.
const SEATED_WITHIN: Duration = Duration::from_secs(30);

/// A kind of client.
#[derive(Debug, Clone)]
pub enum Make {
    /// A third-party client, over WebSocket.
    Stock(Arc<StockDriver>),
    /// A third-party client, with manager options that override the driver's.
    StockWith(Arc<StockDriver>, Map<String, Value>),
    /// Our Rust client.
    Sdk,
    /// The harness's own raw client.
    Raw,
}

/// The options of a seat.
#[derive(Clone)]
pub struct SeatSpec {
    /// Shown in faults.
    pub name: String,
    /// The kind of client.
    pub make: Make,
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

impl std::fmt::Debug for SeatSpec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SeatSpec")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// A subscriber. Dropping it stops its client.
#[derive(Debug)]
pub struct Seat {
    /// Shown in faults.
    pub name: String,
    /// The proxy between the client and the nodes.
    pub link: Link,
    /// The client.
    pub client: Client,
    /// The subscriber's number in the oracle.
    pub number: usize,
    /// Whether the client recovers its session when it reconnects.
    pub resumes: bool,
    oracle: Oracle,
    wanted: Arc<Mutex<BTreeSet<String>>>,
    /// The number of the last session that has joined all its rooms.
    seated: watch::Receiver<u64>,
    keeper: JoinHandle<()>,
}

impl Make {
    /// Whether this kind of client recovers its session when it reconnects.
    #[must_use]
    pub fn resumes(&self) -> bool {
        match self {
            Self::Stock(driver) | Self::StockWith(driver, _) => driver.package().resumes(),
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
        let mut stock_auth = auth.clone();
        if !self.resumes() {
            // The oracle needs offsets, which clients without recovery receive only on request.
            stock_auth.insert("recovery".to_owned(), Value::Bool(true));
        }
        let stock = |options| StockSpec {
            addr,
            namespace: namespace.clone(),
            auth: stock_auth.clone(),
            options,
        };
        match self {
            Self::Stock(driver) => Client::Stock(driver.open(stock(Map::new()), tap).await),
            Self::StockWith(driver, options) => {
                Client::Stock(driver.open(stock(options), tap).await)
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

impl Seat {
    /// Connects and joins, and waits for both.
    ///
    /// # Errors
    /// When the link cannot listen.
    ///
    /// # Panics
    /// When it is not seated in time.
    pub async fn take(spec: SeatSpec, oracle: &Oracle) -> io::Result<Self> {
        let seat = Self::start(spec, oracle).await?;
        seat.wait_seated().await;
        Ok(seat)
    }

    /// As [`Seat::take`], without waiting.
    ///
    /// # Errors
    /// When the link cannot listen.
    pub async fn start(spec: SeatSpec, oracle: &Oracle) -> io::Result<Self> {
        let link = Link::start(spec.upstreams, spec.route).await?;
        let number = oracle.subscriber(&spec.name);
        let tap = tap(oracle.clone(), number, spec.witness);
        let resumes = spec.make.resumes();
        let seen = (spec.namespace.as_str(), spec.auth);
        let client = spec.make.open(link.addr(), seen, tap).await;
        let mut seat = Self::keep(spec.name, spec.rooms, link, client, number, oracle);
        seat.resumes = resumes;
        Ok(seat)
    }

    /// Takes a seat in another namespace on the connection of a third-party client's seat. The new
    /// seat's link is unused.
    ///
    /// # Errors
    /// When the link cannot listen.
    ///
    /// # Panics
    /// When `other` is not a third-party client, or the seat is not ready in time.
    pub async fn take_beside(
        other: &Self,
        driver: &Arc<StockDriver>,
        namespace: &str,
        rooms: Vec<String>,
        oracle: &Oracle,
    ) -> io::Result<Self> {
        let Client::Stock(socket) = &other.client else {
            panic!("{} is no stock client", other.name)
        };
        let name = format!("{} in {namespace}", other.name);
        let number = oracle.subscriber(&name);
        let tap = tap(oracle.clone(), number, None);
        let client = Client::Stock(driver.open_beside(socket, namespace, tap).await);
        let link = Link::start(Vec::new(), Route::Nowhere).await?;
        let seat = Self::keep(name, rooms, link, client, number, oracle);
        seat.wait_seated().await;
        Ok(seat)
    }

    fn keep(
        name: String,
        rooms: Vec<String>,
        link: Link,
        client: Client,
        number: usize,
        oracle: &Oracle,
    ) -> Self {
        let wanted = Arc::new(Mutex::new(BTreeSet::from_iter(rooms)));
        let (report, seated) = watch::channel(0);
        let keeper = Keeper {
            client: client.clone(),
            number,
            oracle: oracle.clone(),
            wanted: Arc::clone(&wanted),
            report,
        };
        let keeper = tokio::spawn(keeper.run());
        Self {
            name,
            link,
            client,
            number,
            resumes: true,
            oracle: oracle.clone(),
            wanted,
            seated,
            keeper,
        }
    }

    /// Waits until the current session has joined all rooms.
    ///
    /// # Panics
    /// When that takes too long.
    pub async fn wait_seated(&self) {
        // Check both together: a seated session can lose its connection and reconnect.
        let seated = async {
            loop {
                let state = self.client.state();
                if state.connected && state.fresh == *self.seated.borrow() {
                    return;
                }
                sleep(LOOK_EVERY).await;
            }
        };
        let waited = tokio::time::timeout(SEATED_WITHIN, seated).await;
        assert!(
            waited.is_ok(),
            "{} is not seated: {:?}",
            self.name,
            self.client.state()
        );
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
        let waited = tokio::time::timeout(within, async {
            while self.oracle.received_count(self.number) < count {
                sleep(Duration::from_millis(10)).await;
            }
        });
        let arrived = waited.await.is_ok();
        let have = self.oracle.received_count(self.number);
        assert!(
            arrived,
            "{} has {have} of {count} events: {:?}",
            self.name,
            self.client.state()
        );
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

    /// Ends the session permanently. Keep the link until the node has read the disconnect.
    pub async fn close(&self) {
        self.oracle.closing(self.number);
        self.client.close().await;
    }

    /// Drops the connection without a DISCONNECT, and never reconnects.
    pub async fn vanish(&self) {
        self.link.route(Route::Nowhere);
        self.link.cut();
        self.close().await;
    }

    /// The rooms that the seat should be in.
    #[must_use]
    pub fn rooms(&self) -> Vec<String> {
        self.wanted.lock().iter().cloned().collect()
    }
}

impl Drop for Seat {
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
struct Keeper {
    client: Client,
    number: usize,
    oracle: Oracle,
    wanted: Arc<Mutex<BTreeSet<String>>>,
    report: watch::Sender<u64>,
}

impl Keeper {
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
            Err(AskError::Refused(code)) if is_passing(&code) => {}
            Err(error) => {
                eprintln!("subscriber {number} cannot join {room}: {error}");
            }
        }
        sleep(ASK_PAUSE).await;
    }
}

/// Whether an error code is a temporary failure, so that the call may succeed later.
#[must_use]
pub fn is_passing(code: &str) -> bool {
    matches!(
        code,
        "unavailable" | "overloaded" | "rate_limited" | "unknown_outcome" | "timeout"
    )
}
