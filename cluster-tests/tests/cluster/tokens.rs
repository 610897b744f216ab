//! Tests three nodes in production mode without a backend. Unmodified clients present tokens, and a
//! policy defines their permissions.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use roomcast_cluster_tests::client::{Client, Signal, Tap};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::external::{ExternalDriver, ExternalSpec};
use roomcast_cluster_tests::jwt::sign;
use roomcast_cluster_tests::session::Session;
use roomcast_testkit::proxy::{Proxy, Route};
use roomcast_testkit::wait::until_within;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::fences::post;

const SOON: Duration = Duration::from_secs(20);
const POLICY: &str = r#"
["/"]
lobby         = "join publish history"
"user:{sub}"  = "joined"
"team:{team}" = "join publish"
"{socket}"    = "publish"
["/".guests]
lobby         = "join"
"#;

/// How long a token is accepted after it expires.
const LEEWAY_S: i64 = 30;
/// The lifetime of a token that expires in a test: enough to connect and join on a busy machine.
const SHORT_LIFE_S: i64 = 7;

struct Production {
    cluster: Cluster,
    driver: Arc<ExternalDriver>,
}

impl Production {
    async fn start() -> Self {
        let spec = ClusterSpec::new(3).production();
        let spec = spec.client_tokens().policy(POLICY);
        let cluster = Cluster::start(&spec).await.unwrap();
        cluster.wait_all_ready().await.unwrap();
        let driver = ExternalDriver::start().unwrap();
        Self { cluster, driver }
    }

    /// Opens a client at a node, and records the events that it receives.
    async fn open(&self, node: usize, auth: Value) -> (Client, Arc<Mutex<Vec<Value>>>) {
        self.open_at(self.cluster.clients()[node], auth).await
    }

    async fn open_at(&self, addr: SocketAddr, auth: Value) -> (Client, Arc<Mutex<Vec<Value>>>) {
        let spec = ExternalSpec {
            auth: auth.as_object().unwrap().clone(),
            ..ExternalSpec::new(addr)
        };
        let events = Arc::new(Mutex::new(Vec::new()));
        let tap: Tap = {
            let events = Arc::clone(&events);
            Arc::new(move |signal| {
                if let Signal::Event(event) = signal {
                    let args = event.args.first().cloned();
                    events.lock().push(args.unwrap_or_default());
                }
            })
        };
        let socket = self.driver.open(spec, tap).await;
        (Client::External(socket), events)
    }
}

/// A token that expires `ends_in_s` seconds from now.
fn token(sub: &str, ends_in_s: i64, team: &str) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let exp = i64::try_from(now.as_secs()).unwrap() + ends_in_s;
    sign(&json!({ "sub": sub, "exp": exp, "team": team }))
}

fn fresh(sub: &str, team: &str) -> Value {
    json!({ "token": token(sub, 3600, team) })
}

async fn connected(client: &Client) {
    client
        .wait_for("connected", SOON, |state| state.connected)
        .await;
}

async fn ask(client: &Client, event: &str, args: Value) -> Value {
    let args = args.as_array().unwrap().clone();
    client.call(event, args, SOON).await.unwrap()
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn token_expiry_causes_a_reconnect_and_loses_no_event() {
    let production = Production::start().await;
    // Start the client process before the token's lifetime begins.
    let (bob, _) = production.open(1, fresh("bob", "red")).await;
    connected(&bob).await;
    let ends_soon = json!({ "token": token("ada", SHORT_LIFE_S - LEEWAY_S, "red") });
    let tokens = json!({ "$each": [ends_soon, fresh("ada", "red")] });
    let (ada, seen) = production.open(0, tokens).await;
    for client in [&ada, &bob] {
        connected(client).await;
        assert_eq!(ask(client, "join", json!(["lobby"])).await["ok"], true);
    }
    let mut count = 0;
    let is_back = |client: &Client| client.state().recovered > 0;
    while !is_back(&ada) || count % 10 > 0 {
        let answer = ask(&bob, "publish", json!(["lobby", "line", count])).await;
        assert_eq!(answer["ok"], true, "{answer}");
        count += 1;
        assert!(count < 2000, "it never came back: {:?}", ada.state());
        sleep(Duration::from_millis(20)).await;
    }
    until_within(SOON, "all lines", || seen.lock().len() >= count).await;
    let lines: Vec<Value> = (0..count).map(Value::from).collect();
    assert_eq!(*seen.lock(), lines);
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn the_policy_determines_the_permissions_of_each_client() {
    let production = Production::start().await;
    let (ada, _) = production.open(0, fresh("ada", "red")).await;
    let (bob, heard) = production.open(1, fresh("bob", "blue")).await;
    let (guest, _) = production.open(2, json!({})).await;
    for client in [&ada, &bob, &guest] {
        connected(client).await;
    }
    let own = bob.state().id;
    for (client, event, args, is_allowed) in [
        (&ada, "join", json!(["team:red"]), true),
        (&ada, "join", json!(["team:blue"]), false),
        (&bob, "publish", json!(["team:blue", "e"]), true),
        (&bob, "members", json!(["lobby"]), false),
        (&ada, "publish", json!(["user:bob", "e"]), false),
        (&ada, "publish", json!([own, "private", "psst"]), true),
        (&guest, "join", json!(["lobby"]), true),
        (&guest, "publish", json!(["lobby", "e"]), false),
        (&guest, "publish", json!([own, "private", "spam"]), false),
    ] {
        let answer = ask(client, event, args.clone()).await;
        assert_eq!(answer["ok"], is_allowed, "{event} {args}: {answer}");
    }
    until_within(SOON, "a private message", || !heard.lock().is_empty()).await;
    assert_eq!(*heard.lock(), [json!("psst")]);
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn the_error_for_an_expired_static_token_explains_the_fix() {
    let production = Production::start().await;
    // Start the client process before the token's lifetime begins.
    let (guest, _) = production.open(0, json!({})).await;
    connected(&guest).await;
    let (client, _) = production
        .open(
            0,
            json!({ "token": token("ada", SHORT_LIFE_S - LEEWAY_S, "red") }),
        )
        .await;
    client
        .wait_for("let in", SOON, |state| state.connects > 0)
        .await;
    let state = client
        .wait_for("given up", SOON, |state| state.gave_up.is_some())
        .await;
    let why = state.connect_errors.last().unwrap();
    assert!(why.contains("pass `auth` as a function"), "{why}");
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_resumed_client_gets_no_events_from_rooms_that_it_may_no_longer_join() {
    let production = Production::start().await;
    let tokens = json!({ "$each": [fresh("ada", "red"), fresh("ada", "blue")] });
    let nodes = production.cluster.clients();
    let proxy = Proxy::start(nodes, Route::Only(0)).await.unwrap();
    let (ada, seen) = production.open_at(proxy.addr(), tokens).await;
    let (bob, _) = production.open(1, fresh("bob", "red")).await;
    for client in [&ada, &bob] {
        connected(client).await;
        assert_eq!(ask(client, "join", json!(["team:red"])).await["ok"], true);
        assert_eq!(ask(client, "join", json!(["lobby"])).await["ok"], true);
    }
    // The client stays disconnected for both events, however long they take.
    proxy.route(Route::Nowhere);
    ada.cut().await;
    ada.wait_for("away", SOON, |state| !state.connected).await;
    for (room, line) in [("team:red", "secret"), ("lobby", "open")] {
        ask(&bob, "publish", json!([room, "line", line])).await;
    }
    proxy.route(Route::Only(0));
    ada.wait_for("back", SOON, |state| state.recovered > 0)
        .await;
    ask(&bob, "publish", json!(["team:red", "line", "later"])).await;
    ask(&bob, "publish", json!(["lobby", "line", "end"])).await;
    until_within(SOON, "the end", || {
        seen.lock().last() == Some(&json!("end"))
    })
    .await;
    let left = json!(["team:red"]);
    assert_eq!(*seen.lock(), [json!("open"), left, json!("end")]);
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_changed_policy_reaches_all_nodes_without_a_restart() {
    let production = Production::start().await;
    let (ada, _) = production.open(2, fresh("ada", "red")).await;
    connected(&ada).await;
    assert_eq!(ask(&ada, "join", json!(["news"])).await["ok"], false);
    let document = production.cluster.document.clone();
    let document = document.policy("['/']\nnews = 'join'");
    production.cluster.apply(&document).await.unwrap();
    assert_eq!(ask(&ada, "join", json!(["news"])).await["ok"], true);
}

#[tokio::test]
async fn a_request_for_new_tokens_reaches_the_clients_of_a_member_and_a_gateway() {
    let spec = ClusterSpec::new(1).gateways(1).client_tokens();
    let cluster = Cluster::start(&spec).await.unwrap();
    cluster.wait_all_ready().await.unwrap();
    let (auth, mut sessions) = (fresh("ada", "red"), Vec::new());
    for node in &cluster.addrs {
        let mut session = Session::open(node.client, "", &auth).await.unwrap();
        session.join("lobby").await.unwrap();
        sessions.push(session);
    }
    for (index, &node) in cluster.addrs.iter().enumerate() {
        let (status, response) = post(node, "/v1/renew-tokens", json!({ "identity": "ada" })).await;
        assert_eq!(status, 200, "{response}");
        for session in &mut sessions {
            session.wait_events(index + 1, SOON).await.unwrap();
            assert_eq!(session.events[index][0], "roomcast:token_expiring");
            assert_eq!(session.events[index][1]["reason"], "requested");
        }
    }
}
