//! Servers, clients and an in-memory offset store.

use std::io;
use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_client::{
    BackoffOptions, Checkpoint, Client, ClientOptions, Gap, Message, OffsetStore, Socket,
    Subscription, SubscriptionBuilder, SubscriptionError, Transports,
};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::ports::loopback;
use roomcast_cluster_tests::prerequisite::installed;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// The deadline of every wait.
pub(super) const LIMIT: Duration = Duration::from_secs(90);
pub(super) const TRANSPORTS: [Transports; 3] = [
    Transports::WebSocket,
    Transports::Polling,
    Transports::Upgrade,
];

#[track_caller]
pub(super) fn soon<F: Future>(future: F) -> impl Future<Output = F::Output> {
    let caller = std::panic::Location::caller();
    let limited = tokio::time::timeout(LIMIT, future);
    async move {
        limited
            .await
            .unwrap_or_else(|_| panic!("timed out at {caller}"))
    }
}

pub(super) async fn nodes(spec: ClusterSpec) -> Cluster {
    let cluster = Cluster::start(&spec).await.unwrap();
    cluster.wait_all_ready().await.unwrap();
    cluster
}

/// Starts npm `socket.io`. It runs until the child is dropped.
pub(super) async fn socket_io() -> (Child, SocketAddr) {
    installed("cluster-tests/bench/peers/socketio/node_modules").unwrap();
    let mut command = Command::new("node");
    command.arg(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/bench/peers/socketio/recovery.mjs"
    ));
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let port = soon(lines.next_line())
        .await
        .unwrap()
        .expect("run `make interop` first");
    (child, loopback(port.parse().unwrap()))
}

/// A client that reconnects within milliseconds.
pub(super) fn client(addr: SocketAddr, transports: Transports) -> Client {
    let options = ClientOptions {
        backoff: BackoffOptions {
            initial: Duration::from_millis(5),
            max: Duration::from_millis(50),
            jitter: 0.5,
        },
        query: vec![("client".to_owned(), rand::random::<u64>().to_string())],
        ..ClientOptions::default()
    };
    Client::builder([format!("http://{addr}")])
        .options(options)
        .transports(transports)
        .build()
        .unwrap()
}

pub(super) async fn ready(builder: SubscriptionBuilder) -> (Socket, Subscription) {
    let (socket, mut events) = builder.open().await.unwrap();
    soon(events.ready()).await.unwrap();
    (socket, events)
}

pub(super) async fn message(events: &mut Subscription) -> Message {
    soon(events.recv()).await.unwrap().unwrap()
}

pub(super) async fn gap(events: &mut Subscription) -> Gap {
    match soon(events.recv()).await {
        Some(Err(SubscriptionError::Gap(gap))) => gap,
        other => panic!("{other:?} instead of a gap"),
    }
}

/// Publishes a text as the event `chat`, and returns its offset.
pub(super) async fn say(socket: &Socket, room: &str, text: &str) -> String {
    let published = socket.pubsub().publish_with_retry(room, "chat", text).await;
    published.unwrap().offset.unwrap_or_default()
}

#[derive(Clone, Default)]
pub(super) struct MemoryStore(Arc<Mutex<Option<Checkpoint>>>);

impl OffsetStore for MemoryStore {
    async fn load(&self) -> io::Result<Option<Checkpoint>> {
        Ok(self.0.lock().clone())
    }

    async fn save(&self, checkpoint: &Checkpoint) -> io::Result<()> {
        tokio::task::yield_now().await;
        *self.0.lock() = Some(checkpoint.clone());
        Ok(())
    }
}
