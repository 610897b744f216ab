//! The load of one customer that uses many identities and its API token, and ignores retry times.

use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_cluster_tests::cluster::NodeAddrs;
use serde_json::{Value, json};
use tokio::runtime::Builder;
use tokio::task::{spawn_blocking, yield_now};
use tokio::time::{Instant, sleep};

use super::TEXT_BYTES;
use super::outcomes::{Outcome, Outcomes, call};
use super::setup::{NOISY, NOISY_TOKEN, ROOM, namespace_of};
use super::user::User;
use crate::load::api::Api;

const CLIENTS: usize = 64;
const API_CALLERS: usize = 12;
/// The requests that a client sends before it waits. A socket may watch this many rooms.
const WINDOW: usize = 32;
/// The connections that each client keeps open for their presence subscriptions.
const WATCHERS: usize = 32;
const BATCH: usize = 200;
const ROOMS_PER_PUBLISH: usize = 1_000;
const LARGE_BYTES: usize = 900_000;
const LARGE_ROOM: &str = "chat:large";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Abuse {
    Publishes,
    LargeEvents,
    History,
    NewRooms,
    PresenceRooms,
    Joins,
    UnknownEvents,
    Connects,
    Subscribers,
    Forbidden,
    Foreign,
}

/// The phases in their order. `History` reads the events of `LargeEvents`.
pub(super) const ABUSES: [(&str, Abuse); 11] = [
    ("publishes", Abuse::Publishes),
    ("large events", Abuse::LargeEvents),
    ("history", Abuse::History),
    ("new rooms", Abuse::NewRooms),
    ("presence rooms", Abuse::PresenceRooms),
    ("joins", Abuse::Joins),
    ("unknown events", Abuse::UnknownEvents),
    ("connects", Abuse::Connects),
    ("subscribers", Abuse::Subscribers),
    ("forbidden requests", Abuse::Forbidden),
    ("foreign namespaces", Abuse::Foreign),
];

struct Load {
    abuse: Abuse,
    customers: usize,
    source: Option<Ipv4Addr>,
    outcomes: Mutex<Outcomes>,
}

/// Runs one phase on its own thread, so that the measured clients do not wait for its tasks.
pub(super) async fn run(
    abuse: Abuse,
    nodes: Vec<NodeAddrs>,
    customers: usize,
    source: Option<Ipv4Addr>,
    period: Duration,
) -> io::Result<Outcomes> {
    let phase = move || -> io::Result<Outcomes> {
        let outcomes = Mutex::default();
        let load = Arc::new(Load {
            abuse,
            customers,
            source,
            outcomes,
        });
        let runtime = Builder::new_current_thread().enable_all().build()?;
        // Dropping the runtime ends these tasks.
        runtime.block_on(async {
            for node in nodes.iter().cycle().take(CLIENTS) {
                tokio::spawn(Arc::clone(&load).run_client(node.client));
            }
            for node in nodes.iter().cycle().take(API_CALLERS) {
                tokio::spawn(Arc::clone(&load).run_caller(node.api));
            }
            sleep(period).await;
        });
        Ok(std::mem::take(&mut *load.outcomes.lock()))
    };
    spawn_blocking(phase).await?
}

impl Load {
    async fn run_client(self: Arc<Self>, node: SocketAddr) {
        let mut watchers = VecDeque::new();
        loop {
            let mut client = User::new(NOISY, unique());
            client.connector.source = self.source;
            if let Err(code) = self.use_connection(&mut client, node).await {
                self.outcomes.lock().fail("connection", &code);
            } else if self.abuse == Abuse::PresenceRooms {
                watchers.truncate(WATCHERS - 1);
                watchers.push_front(client);
            }
            yield_now().await;
        }
    }

    async fn use_connection(&self, client: &mut User, node: SocketAddr) -> Outcome {
        match self.abuse {
            Abuse::Subscribers => {
                client.auth["subscriber"] = json!(format!("s{}", unique()));
                client.auth["ack"] = json!("received");
            }
            Abuse::Foreign => client.namespace = self.foreign_namespace(),
            _ => {}
        }
        let started = Instant::now();
        client.connect(node).await?;
        match self.abuse {
            Abuse::Connects | Abuse::Subscribers | Abuse::Foreign => {
                self.outcomes.lock().add("connection", started, Ok(()));
                return client.join().await;
            }
            Abuse::PresenceRooms => return self.send_window(client).await,
            Abuse::Publishes => client.join().await?,
            _ => {}
        }
        while client.is_connected() {
            self.send_window(client).await?;
        }
        Ok(())
    }

    async fn send_window(&self, client: &mut User) -> Outcome {
        let count = match self.abuse {
            Abuse::LargeEvents => 1,
            Abuse::NewRooms => 4,
            _ => WINDOW,
        };
        let started = Instant::now();
        for _ in 0..count {
            client.emit(&self.event()).await?;
        }
        for _ in 0..count {
            let outcome = client.acknowledgement().await;
            self.outcomes.lock().add("event", started, outcome);
        }
        Ok(())
    }

    fn event(&self) -> Value {
        match self.abuse {
            Abuse::History => json!(["history", LARGE_ROOM, { "last": 100 }]),
            Abuse::PresenceRooms => json!(["presence", new_room()]),
            Abuse::Joins => json!(["join", new_room()]),
            Abuse::UnknownEvents => json!(["nothing"]),
            _ => json!(["publish", self.rooms(), "text", self.text()]),
        }
    }

    async fn run_caller(self: Arc<Self>, node: SocketAddr) {
        let api = Api::new(node).with_token(NOISY_TOKEN);
        loop {
            let (path, body) = self.api_request();
            let started = Instant::now();
            let outcome = call(&api, &path, body.as_ref()).await;
            self.outcomes.lock().add("API", started, outcome);
            yield_now().await;
        }
    }

    fn api_request(&self) -> (String, Option<Value>) {
        let own = namespace_of(NOISY);
        let get = |path: &str| (format!("/v1/{path}&namespace={own}"), None::<Value>);
        let post = |path: &str, body: Value| (format!("/v1/{path}"), Some(body));
        let publish = |namespace: &str| {
            let (rooms, text) = (self.rooms(), self.text());
            json!({ "namespace": namespace, "rooms": rooms, "event": "text", "args": [text] })
        };
        match self.abuse {
            Abuse::Publishes | Abuse::Subscribers => {
                let publishes = vec![publish(&own); BATCH];
                post("publish-batch", json!({ "publishes": publishes }))
            }
            Abuse::LargeEvents | Abuse::NewRooms => post("publish", publish(&own)),
            Abuse::History => get(&format!("history?room={LARGE_ROOM}&last=100")),
            Abuse::PresenceRooms | Abuse::Joins => get("rooms?limit=1000"),
            Abuse::Connects | Abuse::UnknownEvents => get("sockets?all=true&limit=1000"),
            Abuse::Forbidden => post("snapshot", json!({})),
            Abuse::Foreign => post("publish", publish(&self.foreign_namespace())),
        }
    }

    fn rooms(&self) -> Vec<String> {
        match self.abuse {
            Abuse::NewRooms => (0..ROOMS_PER_PUBLISH).map(|_| new_room()).collect(),
            Abuse::LargeEvents => vec![LARGE_ROOM.to_owned()],
            Abuse::Forbidden => vec!["staff".to_owned()],
            _ => vec![ROOM.to_owned()],
        }
    }

    fn text(&self) -> String {
        match self.abuse {
            Abuse::LargeEvents => "x".repeat(LARGE_BYTES),
            _ => "x".repeat(TEXT_BYTES),
        }
    }

    /// Half of these namespaces belong to other customers, and the others do not exist.
    fn foreign_namespace(&self) -> String {
        namespace_of(rand::random_range(1..=2 * self.customers))
    }
}

fn new_room() -> String {
    format!("chat:{}", unique())
}

fn unique() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}
