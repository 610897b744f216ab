//! Tests backends that connect to one node and serve the sockets of all nodes. Sockets are shared
//! among backends and reassigned, but never lost.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use roomcast_client::{Args, Client, Notice, Socket, SocketOptions};
use roomcast_cluster_tests::backend::{KEEP, NAMESPACE, TAKE, TestBackend};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_proto::api::backend_client::BackendClient;
use roomcast_proto::api::{self, from_backend, to_backend};
use roomcast_testkit::wait::until;
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// The deadline of every wait.
const LIMIT: Duration = Duration::from_secs(30);
/// The deadline for an acknowledgement. It covers a backend's death and its successor's start.
const ANSWER: Duration = Duration::from_secs(25);
/// Clients per node.
const CLIENTS: usize = 4;
/// Acknowledged events per client before a failure, and again after it.
const ROUNDS: usize = 20;

/// A client that sends numbers, each after the acknowledgement of the previous one.
struct Sender {
    client: Client,
    seen: Arc<Seen>,
    sending: JoinHandle<()>,
}

#[derive(Default)]
struct Seen {
    /// The numbers that were acknowledged.
    acknowledged: Mutex<BTreeSet<u64>>,
    /// The codes of error acknowledgements.
    refused: Mutex<Vec<String>>,
    /// How often the socket was disconnected.
    disconnects: AtomicU64,
    connected: AtomicBool,
}

impl Sender {
    /// Starts sending numbers, beginning with `first`.
    fn start(addr: SocketAddr, first: u64) -> Self {
        let url = format!("ws://{addr}");
        let client = Client::builder([url]).build().unwrap();
        let (socket, mut inbox) = client.socket(NAMESPACE, SocketOptions::default()).unwrap();
        let seen = Arc::new(Seen::default());
        let hearing = Arc::clone(&seen);
        tokio::spawn(async move {
            while let Some(notice) = inbox.recv().await {
                match notice {
                    Notice::Connected(_) => hearing.connected.store(true, Ordering::Release),
                    Notice::Disconnected { .. } => {
                        hearing.disconnects.fetch_add(1, Ordering::AcqRel);
                    }
                    _ => {}
                }
            }
        });
        let sending = tokio::spawn(send(socket, Arc::clone(&seen), first));
        Self {
            client,
            seen,
            sending,
        }
    }

    fn count(&self) -> usize {
        self.seen.acknowledged.lock().len()
    }

    async fn end(&self) {
        self.sending.abort();
        self.client.close().await;
    }
}

async fn send(socket: Socket, seen: Arc<Seen>, first: u64) {
    while !seen.connected.load(Ordering::Acquire) {
        sleep(Duration::from_millis(10)).await;
    }
    for number in first.. {
        let args = Args::new().json(Value::from(number));
        if let Ok(answer) = socket.emit_with_ack(TAKE, args, ANSWER).await {
            let answer = answer.values().first().cloned().unwrap_or_default();
            if answer == number {
                seen.acknowledged.lock().insert(number);
            } else {
                let code = answer["error"]["code"].as_str().unwrap_or("?").to_owned();
                seen.refused.lock().push(code);
            }
        }
        sleep(Duration::from_millis(5)).await;
    }
}

/// Three nodes whose clients wait for backends.
async fn cluster() -> Cluster {
    Cluster::start(&spec()).await.unwrap()
}

fn spec() -> ClusterSpec {
    ClusterSpec::new(3).setting("backends", "/app=app")
}

fn senders(cluster: &Cluster, nodes: &[usize]) -> Vec<Sender> {
    let clients = cluster.clients();
    let subscribers = nodes.iter().flat_map(|node| [clients[*node]; CLIENTS]);
    let firsts = (0..).map(|turn| turn * 1_000_000);
    let senders = subscribers
        .zip(firsts)
        .map(|(addr, first)| Sender::start(addr, first));
    senders.collect()
}

fn apis(cluster: &Cluster, first: usize) -> Vec<SocketAddr> {
    let mut apis: Vec<_> = cluster.addrs.iter().map(|addrs| addrs.api).collect();
    apis.rotate_left(first);
    apis
}

/// Waits until every client has received further acknowledgements.
async fn all_go_on(senders: &[Sender]) {
    let before: Vec<usize> = senders.iter().map(Sender::count).collect();
    until("every client is answered", || {
        let mut counts = senders.iter().zip(&before);
        counts.all(|(sender, before)| sender.count() >= before + ROUNDS)
    })
    .await;
}

/// Asserts that a backend received every acknowledged number, and that all error codes mean an
/// unknown outcome.
fn nothing_is_lost(senders: &[Sender], backends: &[&TestBackend]) {
    let taken: BTreeSet<u64> = backends
        .iter()
        .flat_map(|backend| backend.with(|record| record.taken.clone()))
        .collect();
    for sender in senders {
        let acknowledged = sender.seen.acknowledged.lock().clone();
        let lost: Vec<_> = acknowledged.difference(&taken).collect();
        assert!(lost.is_empty(), "acknowledged and lost: {lost:?}");
        let refused = sender.seen.refused.lock().clone();
        assert!(
            refused.iter().all(|code| code == "unknown_outcome"),
            "{refused:?}"
        );
        assert!(refused.len() <= 1, "one may be under way: {refused:?}");
        assert_eq!(
            sender.seen.disconnects.load(Ordering::Acquire),
            0,
            "a socket was lost"
        );
    }
}

async fn end(senders: Vec<Sender>) {
    for sender in senders {
        timeout(LIMIT, sender.end()).await.unwrap();
    }
}

#[tokio::test]
async fn a_backend_at_one_node_serves_the_sockets_of_all() {
    let cluster = cluster().await;
    let backend = TestBackend::start(apis(&cluster, 0));
    let senders = senders(&cluster, &[0, 1, 2]);
    all_go_on(&senders).await;
    nothing_is_lost(&senders, &[&backend]);
    backend.with(|record| {
        let sockets: BTreeSet<_> = record.connected.iter().map(|(id, _)| id).collect();
        assert_eq!(sockets.len(), senders.len());
        assert!(record.connected.iter().all(|(_, known)| !known));
        let offsets: BTreeSet<_> = record.offsets.iter().collect();
        assert_eq!(offsets.len(), senders.len(), "each join has its offset");
    });
    end(senders).await;
}

#[tokio::test]
async fn two_backends_share_the_sockets_and_one_takes_over_when_the_other_is_killed() {
    let cluster = cluster().await;
    let first = TestBackend::start(apis(&cluster, 0));
    let second = TestBackend::start(apis(&cluster, 1));
    until("both are welcome", || {
        let welcome = |backend: &TestBackend| backend.with(|record| !record.welcomes.is_empty());
        welcome(&first) && welcome(&second)
    })
    .await;
    let senders = senders(&cluster, &[0, 1, 2]);
    all_go_on(&senders).await;
    let shares = [&first, &second].map(|backend| backend.with(|record| record.connected.clone()));
    assert_eq!(
        shares[0].len() + shares[1].len(),
        senders.len(),
        "{shares:?}"
    );
    assert!(shares.iter().all(|share| !share.is_empty()), "{shares:?}");
    first.kill();
    until("the other has all of them", || {
        second.with(|record| record.connected.len() == senders.len())
    })
    .await;
    all_go_on(&senders).await;
    nothing_is_lost(&senders, &[&first, &second]);
    let known: BTreeSet<String> = second.with(|record| {
        let known = record.connected.iter().filter(|(_, known)| *known);
        known.map(|(id, _)| id.clone()).collect()
    });
    let had: BTreeSet<String> = shares[0].iter().map(|(id, _)| id.clone()).collect();
    assert_eq!(known, had, "told as known, once each");
    end(senders).await;
}

/// Kills the node that a backend is connected to, and asserts that the sockets of the other nodes
/// lose nothing.
async fn kill_the_backends_node(mut cluster: Cluster, node: usize, others: &[usize]) {
    let backend = TestBackend::start(apis(&cluster, node));
    let senders = senders(&cluster, others);
    all_go_on(&senders).await;
    cluster.nodes[node].kill9().unwrap();
    until("it is welcome elsewhere", || {
        backend.with(|record| record.welcomes.len() > 1)
    })
    .await;
    all_go_on(&senders).await;
    nothing_is_lost(&senders, &[&backend]);
    backend.with(|record| {
        let known = record.connected.iter().filter(|(_, known)| *known);
        let known: BTreeSet<_> = known.map(|(id, _)| id).collect();
        assert_eq!(known.len(), senders.len(), "each is bound anew");
    });
    end(senders).await;
}

#[tokio::test]
async fn sockets_on_other_nodes_keep_working_when_the_backends_node_is_killed() {
    kill_the_backends_node(cluster().await, 0, &[1, 2]).await;
}

#[tokio::test]
async fn a_backend_works_through_a_thin_gateway_and_for_its_sockets() {
    let spec = ClusterSpec::new(1).gateways(2).flag("--groups", "1");
    let spec = spec.setting("backends", "/app=app");
    let cluster = Cluster::start(&spec).await.unwrap();
    kill_the_backends_node(cluster, 1, &[0, 2]).await;
}

#[tokio::test]
async fn no_outcome_is_unknown_when_the_backends_node_is_drained() {
    let cluster = cluster().await;
    let backend = TestBackend::start(apis(&cluster, 0));
    let senders = senders(&cluster, &[1, 2]);
    all_go_on(&senders).await;
    cluster.nodes[0].terminate().unwrap();
    until("it is welcome elsewhere", || {
        backend.with(|record| record.welcomes.len() > 1)
    })
    .await;
    all_go_on(&senders).await;
    nothing_is_lost(&senders, &[&backend]);
    for sender in &senders {
        let refused = sender.seen.refused.lock().clone();
        assert!(refused.is_empty(), "open calls are waited for: {refused:?}");
    }
    end(senders).await;
}

#[tokio::test]
async fn a_timed_out_call_from_another_node_frees_its_window_slot() {
    let spec = spec().flag("--backend-call-timeout", "1s");
    let cluster = Cluster::start(&spec).await.unwrap();
    let backend = TestBackend::with_window(apis(&cluster, 0), 1);
    let url = format!("ws://{}", cluster.clients()[1]);
    let client = Client::builder([url]).build().unwrap();
    let (socket, mut inbox) = client.socket(NAMESPACE, SocketOptions::default()).unwrap();
    let connected = timeout(LIMIT, inbox.recv()).await.unwrap();
    assert!(matches!(connected, Some(Notice::Connected(_))));
    for number in 0..3_u64 {
        let kept = socket
            .emit_with_ack(KEEP, Args::new(), ANSWER)
            .await
            .unwrap();
        assert_eq!(kept.values()[0]["error"]["code"], "timeout");
        let args = Args::new().json(Value::from(number));
        let taken = socket.emit_with_ack(TAKE, args, ANSWER).await.unwrap();
        assert_eq!(taken.values()[0], number);
    }
    backend.with(|record| assert_eq!(record.taken.len(), 3));
    client.close().await;
}

/// Sends messages on a new stream. Returns the errors of its operations and of the stream itself.
async fn errors_of(api: SocketAddr, messages: Vec<from_backend::Message>) -> Vec<String> {
    let mut client = BackendClient::connect(format!("http://{api}"))
        .await
        .unwrap();
    let messages = messages.into_iter().map(Some);
    let sent = stream::iter(messages.map(|message| api::FromBackend { message }));
    let responses = client.serve(sent.chain(stream::pending())).await;
    let (mut responses, mut errors) = (responses.unwrap().into_inner(), Vec::new());
    loop {
        match timeout(LIMIT, responses.message()).await.unwrap() {
            Ok(response) => {
                if let Some(to_backend::Message::Result(result)) = response.unwrap().message
                    && let Some(api::result::Outcome::Error(error)) = result.outcome
                {
                    errors.push(error.message);
                }
            }
            Err(status) => return [errors, vec![status.message().to_owned()]].concat(),
        }
    }
}

#[tokio::test]
async fn a_backends_lists_and_names_are_limited_where_they_enter() {
    let spec = ClusterSpec::new(1).setting("backends", "/app=app");
    let cluster = Cluster::start(&spec).await.unwrap();
    let (address, long) = (cluster.addrs[0].api, "x".repeat(100_000));
    let hello = |namespace: &str, events| {
        let namespaces = vec![api::Registration {
            namespace: namespace.to_owned(),
            events: vec![String::new(); events],
            open: true,
            ..Default::default()
        }];
        from_backend::Message::Hello(api::Hello {
            namespaces,
            ..Default::default()
        })
    };
    let errors = errors_of(address, vec![hello(NAMESPACE, 300_000)]).await;
    assert!(errors[0].contains("items together"), "{errors:?}");
    let errors = errors_of(address, vec![hello(&long, 0)]).await;
    assert_eq!(errors, ["a namespace must have at most 1024 bytes"]);

    let emit = |room: &str, name: &str, key: &str| {
        let mut emit = api::operation::Emit::default();
        emit.target.get_or_insert_default().rooms = vec![room.to_owned()];
        emit.event.get_or_insert_default().name = name.to_owned();
        emit.key = Some(key.to_owned());
        from_backend::Message::Operation(api::Operation {
            number: 1,
            what: Some(api::operation::What::Emit(emit)),
            ..Default::default()
        })
    };
    let many = from_backend::Message::Operations(api::Operations {
        operations: vec![api::Operation::default(); 20_000],
        retry: false,
    });
    let emits = [(&*long, "e", "k"), ("r", &long, "k"), ("r", "e", &long)];
    let emits = emits.map(|(room, name, key)| emit(room, name, key));
    let messages = [vec![hello(NAMESPACE, 0)], emits.into(), vec![many]].concat();
    let errors = errors_of(address, messages).await;
    let expected = ["a room name", "the event's name", "key must", "the lists"];
    assert_eq!(errors.len(), expected.len(), "{errors:?}");
    for (error, start) in errors.iter().zip(expected) {
        assert!(error.starts_with(start), "{error}");
    }
}
