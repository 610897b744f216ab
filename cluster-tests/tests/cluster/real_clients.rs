//! Tests published client libraries, each behind a load balancer that sends every connection, or
//! every polling request, to the next node.
//!
//! The clients connect, join, and receive every event of three publishers once and in the same
//! order, with intact binary data. They reconnect when their node is killed: `socket.io-client`
//! recovers its session, and the others start a new one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_cluster_tests::client::{Client, Signal};
use roomcast_cluster_tests::external::{ExternalDriver, ExternalSpec};
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::offset::Offset;
use roomcast_cluster_tests::package::Package;
use roomcast_cluster_tests::payload::{Body, EVENT};
use roomcast_cluster_tests::publisher::{PublishSpec, Publisher};
use roomcast_cluster_tests::session::Session;
use roomcast_cluster_tests::subscriber::ClientKind;
use roomcast_testkit::proxy::{Proxy, Route};
use serde_json::{Map, Value, json};
use tokio::time::{Instant, sleep};

const LATER: Duration = Duration::from_secs(40);
/// Clients detect a dead node at the next request or frame, and reconnect within a second.
const BACK: Duration = Duration::from_secs(20);
/// The transports that a client is configured with.
type Transports = &'static [&'static str];
const POLLING: Transports = &["polling"];
const WEBSOCKET: Transports = &["websocket"];
const UPGRADE: Transports = &["polling", "websocket"];
/// Events per publisher in the tests that count arguments.
const COUNTED: u64 = 60;

/// Adds two clients of a package for every list of transports, and a raw client on each node.
async fn subscribed(package: Package, spec: &PublishSpec) -> Fixture {
    let mut fixture = Fixture::three().await.unwrap();
    let driver = ExternalDriver::of(package).unwrap();
    for node in 0..3 {
        fixture
            .subscribe(ClientKind::Raw, node, &["lobby"])
            .await
            .unwrap();
    }
    // When a node that only forwarded a GET dies, aiohttp silently repeats the GET and the first
    // response is lost. With polling alone, this client can therefore miss an event undetected.
    let lists: &[Transports] = match package {
        Package::PythonSocketio => &[WEBSOCKET, UPGRADE],
        _ => &[POLLING, WEBSOCKET, UPGRADE],
    };
    for node in 0..2 {
        for transports in lists {
            let options = [("transports".to_owned(), json!(transports))];
            let client_kind =
                ClientKind::ExternalWith(Arc::clone(&driver), options.into_iter().collect());
            let index = fixture
                .subscribe(client_kind, node, &["lobby"])
                .await
                .unwrap();
            fixture.subscribers[index].proxy.route(Route::RoundRobin);
        }
    }
    fixture.publish_everywhere(spec);
    fixture.wait_acked(60, LATER).await;
    fixture
}

/// Text and binary events.
fn mixed() -> PublishSpec {
    PublishSpec {
        bodies: vec![Body::Text(24), Body::Binary(1), Body::Binary(3_000)],
        ..PublishSpec::new("lobby")
    }
}

/// Kills each node in turn. Its clients reconnect with a recovered or a new session.
async fn kill_round(fixture: &mut Fixture) {
    for victim in 0..3 {
        fixture.cluster.nodes[victim].kill9().unwrap();
        fixture.wait_acked(60, LATER).await;
        fixture.cluster.restart(victim).await.unwrap();
        for subscriber in &fixture.subscribers {
            subscriber.wait_ready().await;
        }
        fixture.wait_acked(30, LATER).await;
    }
    for subscriber in &fixture.subscribers {
        let state = subscriber.client.state();
        assert!(
            state.connects > 1,
            "{} was never moved: {state:?}",
            subscriber.name
        );
        println!(
            "{}: {} connects, {} of them resumes; {:?}",
            subscriber.name, state.connects, state.recovered, state.disconnects
        );
    }
}

#[tokio::test]
#[ignore = "needs Node.js packages and Python packages"]
async fn the_official_client_misses_nothing_on_any_transport() {
    let mut fixture = subscribed(Package::SocketIoClient, &mixed()).await;
    kill_round(&mut fixture).await;
    fixture.finish("socket.io-client").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages and Python packages"]
async fn python_socketio_misses_nothing_while_connected_and_reconnects_as_a_new_session() {
    let mut fixture = subscribed(Package::PythonSocketio, &mixed()).await;
    kill_round(&mut fixture).await;
    fixture.finish("python-socketio").await;
}

/// Only text events, because this client drops the other arguments of an event with an attachment.
/// The pace is slow, because over polling the client treats each chunk of an HTTP body as a whole
/// payload, and long bodies arrive in several chunks.
#[tokio::test]
#[ignore = "needs Node.js packages, Python packages and rust_socketio"]
async fn rust_socketio_misses_nothing_while_connected_and_reconnects_as_a_new_session() {
    let spec = PublishSpec {
        pace: Some(Duration::from_millis(80)),
        ..PublishSpec::new("lobby")
    };
    let mut fixture = subscribed(Package::RustSocketio, &spec).await;
    kill_round(&mut fixture).await;
    fixture.finish("rust_socketio").await;
}

/// The arguments of the events `name` that a client received.
type Heard = Arc<Mutex<Vec<Value>>>;

/// Why a client receives no offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Plain {
    /// Its handshake shows that it cannot use them.
    Itself,
    /// It declines them in its query.
    Query,
    /// It declines them in `auth`.
    Auth,
}

const PLAIN: [Plain; 3] = [Plain::Itself, Plain::Query, Plain::Auth];

/// Connects a client without offsets through a load balancer, and joins `lobby`.
async fn plain_client(
    fixture: &Fixture,
    driver: &Arc<ExternalDriver>,
    transports: Transports,
    plain: Plain,
) -> (Proxy, Client, Heard) {
    let proxy = Proxy::start(fixture.cluster.clients(), Route::RoundRobin)
        .await
        .unwrap();
    let mut options = Map::from_iter([("transports".to_owned(), json!(transports))]);
    let mut auth = Map::new();
    match plain {
        Plain::Itself => {}
        Plain::Query => drop(options.insert("query".to_owned(), json!("?recovery=0"))),
        Plain::Auth => drop(auth.insert("recovery".to_owned(), json!(false))),
    }
    let heard = Heard::default();
    let ears = Arc::clone(&heard);
    let spec = ExternalSpec {
        auth,
        options,
        ..ExternalSpec::new(proxy.addr())
    };
    let tap = move |signal: &Signal| {
        if let Signal::Event(event) = signal {
            assert_eq!(event.offset, None, "{event:?}");
            ears.lock().push(json!([event.name, event.args]));
        }
    };
    let client = Client::External(driver.open(spec, Arc::new(tap)).await);
    client
        .wait_for("connected", BACK, |state| state.connected)
        .await;
    client.join("lobby", BACK).await.unwrap();
    (proxy, client, heard)
}

/// Runs three concurrent publishers whose arguments come from `make`. Returns the events in log
/// order.
async fn published(fixture: &Fixture, client_kind: fn(u64) -> Vec<Value>) -> Vec<Value> {
    let publish = |node: u64| {
        let index = usize::try_from(node).unwrap();
        let addr = fixture.cluster.addrs[index].client;
        async move {
            let mut writer = Session::open(addr, "", &json!({})).await.unwrap();
            let mut log = BTreeMap::<Offset, Value>::new();
            for number in 0..COUNTED {
                let args = client_kind(node * COUNTED + number);
                let sent = writer.publish(json!("lobby"), "counted", &args).await;
                log.insert(sent.unwrap(), json!(["counted", args]));
            }
            log
        }
    };
    let (mut log, second, third) = tokio::join!(publish(0), publish(1), publish(2));
    log.extend(second);
    log.extend(third);
    log.into_values().collect()
}

/// Asserts that no event is lost, duplicated or reordered, and that none has an extra argument.
async fn assert_heard(heard: &Heard, expected: &[Value], who: &str) {
    let deadline = Instant::now() + BACK;
    while heard.lock().len() < expected.len() && Instant::now() < deadline {
        sleep(Duration::from_millis(20)).await;
    }
    sleep(Duration::from_millis(200)).await;
    let heard = heard.lock();
    let differ = heard
        .iter()
        .zip(expected)
        .position(|(got, want)| got != want);
    let differ = differ.map(|at| (at, &heard[at], &expected[at]));
    assert_eq!((heard.len(), differ), (expected.len(), None), "{who}");
}

/// The Python handler of `counted` has two parameters, so a trailing offset is a `TypeError`.
#[tokio::test]
#[ignore = "needs Node.js packages and Python packages"]
async fn fixed_arity_handlers_get_no_offset_argument_without_recovery() {
    let fixture = Fixture::three().await.unwrap();
    let driver = ExternalDriver::of(Package::PythonSocketio).unwrap();
    let mut clients = Vec::new();
    for transports in [POLLING, WEBSOCKET, UPGRADE] {
        for plain in PLAIN {
            clients.push(plain_client(&fixture, &driver, transports, plain).await);
        }
    }
    let expected = published(&fixture, |number| vec![json!(number), json!("text")]).await;
    for (_, _, heard) in &clients {
        assert_heard(heard, &expected, "python-socketio").await;
    }
}

/// With a trailing offset, this client would misread the event. It also ends an attachment at the
/// byte 1e, the polling packet separator, so the test uses decimal digits.
#[tokio::test]
#[ignore = "needs Node.js packages and rust_socketio"]
async fn rust_socketio_gets_binary_events_intact_without_recovery() {
    let fixture = Fixture::three().await.unwrap();
    let driver = ExternalDriver::of(Package::RustSocketio).unwrap();
    let mut clients = Vec::new();
    for plain in PLAIN {
        clients.push(plain_client(&fixture, &driver, WEBSOCKET, plain).await);
    }
    let binary = |number: u64| vec![json!({ "$binary": format!("{number:08}00ff7f80") })];
    let expected = published(&fixture, binary).await;
    for (_, _, heard) in &clients {
        assert_heard(heard, &expected, "rust_socketio").await;
    }
}

/// Reads a room's whole history and counts the events by publisher and number.
async fn written(fixture: &Fixture, room: &str) -> BTreeMap<(u64, u64), usize> {
    let addr = fixture.cluster.addrs[0].client;
    let mut reader = Session::open(addr, "", &json!({})).await.unwrap();
    let mut counts = BTreeMap::new();
    let mut page = json!({ "limit": 500 });
    loop {
        let answer = reader
            .ask("history", &[json!(room), page.clone()])
            .await
            .unwrap();
        for event in answer["events"].as_array().unwrap() {
            assert_eq!(event["event"], json!(EVENT));
            let number = |at: usize| event["args"][at].as_u64().unwrap();
            *counts.entry((number(0), number(1))).or_default() += 1;
        }
        if answer["more"] != json!(true) {
            assert_eq!(answer["complete"], json!(true));
            return counts;
        }
        page["after"] = answer["offset"].clone();
    }
}

/// The client's `retries` option uses a new acknowledgement id for each attempt. Retries look like
/// new events, so only the idempotency key deduplicates them.
#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn publishes_that_the_official_client_retries_are_in_the_log_once() {
    let mut fixture = Fixture::three().await.unwrap();
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    let mut links = Vec::new();
    for (seed, transports) in (1..).zip([POLLING, WEBSOCKET, UPGRADE]) {
        let proxy = Proxy::start(fixture.cluster.clients(), Route::RoundRobin)
            .await
            .unwrap();
        let options = json!({ "transports": transports, "retries": 20, "ackTimeout": 300 });
        let spec = ExternalSpec {
            options: options.as_object().unwrap().clone(),
            ..ExternalSpec::new(proxy.addr())
        };
        let client = Client::External(fixture.driver.open(spec, Arc::new(|_| ())).await);
        let spec = PublishSpec {
            seed,
            ..PublishSpec::new("lobby")
        };
        links.push(proxy);
        fixture
            .publishers
            .push(Publisher::start(client, &fixture.oracle, spec));
    }
    fixture.wait_acked(60, LATER).await;
    for victim in 0..3 {
        // Lose an acknowledgement in flight, and then a node.
        for proxy in &links {
            proxy.cut();
        }
        fixture.cluster.nodes[victim].kill9().unwrap();
        fixture.wait_acked(60, LATER).await;
        fixture.cluster.restart(victim).await.unwrap();
    }
    fixture.calm().await.assert_clean("retries");
    let written = written(&fixture, "lobby").await;
    let twice = written.values().filter(|count| **count > 1).count();
    assert_eq!(twice, 0, "in the log more than once: {written:?}");
    let report = fixture.finish("retries").await;
    assert!(
        written.len() as u64 >= report.acknowledged,
        "lost from the log"
    );
}
