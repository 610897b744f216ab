//! Short-lived clients that exercise the lifecycle stream. Each connects, joins and leaves some
//! rooms, may recover from a cut, and then ends its session or lets it expire. Its actions go to
//! the lifecycle oracle, and the events that it receives are ignored.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use roomcast_testkit::proxy::{Proxy, Route};
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::client::Client;
use crate::oracle::lifecycle::{Change, Lifecycle};
use crate::reference::User;
use crate::subscriber::ClientKind;

/// A client that has not connected by this deadline gives up.
const CONNECTED_WITHIN: Duration = Duration::from_secs(15);
/// The timeout of a join or leave, which is not retried.
const ASK_WAIT: Duration = Duration::from_secs(4);
/// The time that a node gets to read a DISCONNECT.
const FAREWELL: Duration = Duration::from_millis(300);
/// The deadline for the last client to leave.
const OVER_WITHIN: Duration = Duration::from_secs(60);
/// The maximum number of rooms that one client joins.
const ROOMS_MAX: usize = 3;

/// How clients behave.
#[derive(Debug, Clone)]
pub struct ChurnSpec {
    /// The kind of client.
    pub client_kind: ClientKind,
    /// The user that all clients belong to.
    pub user: User,
    /// Rooms to choose from.
    pub rooms: Vec<String>,
    /// Nodes.
    pub upstreams: Vec<SocketAddr>,
    /// The seed of the random choices.
    pub seed: u64,
}

/// A task that runs clients one after another.
#[derive(Debug)]
pub struct Churn {
    stop: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Churn {
    /// Starts the first client.
    #[must_use]
    pub fn start(spec: ChurnSpec, lifecycle: &Lifecycle) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let (stopped, lifecycle) = (Arc::clone(&stop), lifecycle.clone());
        let task = tokio::spawn(async move {
            let mut rng = StdRng::seed_from_u64(spec.seed);
            while !stopped.load(Ordering::Relaxed) {
                run_client(&spec, &lifecycle, &mut rng).await;
            }
        });
        Self { stop, task }
    }

    /// Starts no more clients, and waits until the last one has left.
    ///
    /// # Panics
    /// On timeout.
    pub async fn finish(self) {
        self.stop.store(true, Ordering::Relaxed);
        let over = timeout(OVER_WITHIN, self.task).await;
        assert!(
            matches!(over, Ok(Ok(()))),
            "a client does not leave: {over:?}"
        );
    }
}

async fn run_client(spec: &ChurnSpec, lifecycle: &Lifecycle, rng: &mut StdRng) {
    let proxy = Proxy::start(spec.upstreams.clone(), Route::RoundRobin).await;
    let proxy = proxy.expect("a proxy can listen");
    let number = lifecycle.client(&spec.user.name);
    let (kind, tap) = (spec.client_kind.clone(), lifecycle.tap(number));
    let opened = spec.user.open(kind, proxy.addr(), tap).await;
    let (client, _login) = opened.expect("a tunnel can listen");
    let mut watch = client.watch();
    let connected = watch.wait_for(|state| state.connected);
    let is_here = matches!(timeout(CONNECTED_WITHIN, connected).await, Ok(Ok(_)));
    lifecycle.unanswered(proxy.carried_count().saturating_sub(usize::from(is_here)));
    if is_here {
        let churn_client = ChurnClient {
            client: &client,
            lifecycle,
            number,
        };
        churn_client.walk(spec, rng).await;
    }
    lifecycle.closing(number);
    let vanishes = rng.random_bool(0.3);
    if vanishes {
        proxy.route(Route::Nowhere);
        proxy.cut();
    }
    client.close().await;
    sleep(FAREWELL).await;
}

/// A connected client.
struct ChurnClient<'a> {
    client: &'a Client,
    lifecycle: &'a Lifecycle,
    number: usize,
}

impl ChurnClient<'_> {
    async fn walk(&self, spec: &ChurnSpec, rng: &mut StdRng) {
        let count = rng.random_range(0..=ROOMS_MAX);
        for room in spec.rooms.choose_multiple(rng, count) {
            self.change(Change::Join, room).await;
            match rng.random_range(0..4) {
                0 => self.change(Change::Leave, room).await,
                1 => self.client.cut().await,
                2 => {
                    self.change(Change::Leave, room).await;
                    self.change(Change::Join, room).await;
                }
                _ => {}
            }
            sleep(Duration::from_millis(rng.random_range(0..1_000))).await;
        }
    }

    async fn change(&self, change: Change, room: &str) {
        let session = self.client.state().fresh;
        let name = match change {
            Change::Join => "join",
            Change::Leave => "leave",
        };
        self.lifecycle.asking(self.number, change, room);
        let answer = self.client.ask(name, vec![json!(room)], ASK_WAIT).await;
        if let Ok(offset) = answer.and_then(|reply| reply.offset()) {
            let session = (self.number, session);
            self.lifecycle.answered(session, change, room, offset);
        }
    }
}
