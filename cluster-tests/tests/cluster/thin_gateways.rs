//! Tests that a gateway holds only its own sessions, receives only their events, and still gives
//! the responses of a member.

use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::session::Session;
use serde_json::{Value, json};

use crate::backup::{restore_at, roomcast, start_without_document};

const SOON: Duration = Duration::from_secs(20);
const MEMBER: usize = 0;
const BUSY: usize = 1;
const EMPTY: usize = 2;
const HELD: (&str, &[&str]) = ("roomcast_sessions_held", &[]);

fn spec() -> ClusterSpec {
    ClusterSpec::new(1).gateways(2).flag("--groups", "1")
}

async fn open(cluster: &Cluster, node: usize, identity: &str) -> Session {
    let auth = json!({ "identity": identity });
    let session = Session::open(cluster.addrs[node].client, "&recovery=1", &auth);
    session.await.unwrap()
}

async fn get(cluster: &Cluster, node: usize, path: &str) -> Value {
    let response = http::get(cluster.addrs[node].api, path).await.unwrap();
    assert_eq!(response.status, 200, "{path}: {}", response.body);
    serde_json::from_str(&response.body).unwrap()
}

async fn metric(cluster: &Cluster, node: usize, name: &str) -> f64 {
    http::metric(&cluster.metrics(node).await, name, &[])
}

/// Waits until each node holds this many sessions.
async fn wait_until_held(cluster: &Cluster, sessions: [f64; 3]) {
    let held = cluster.wait_metric(HELD, |held| held == sessions);
    held.await.unwrap();
}

/// Starts a cluster whose member has far more memory than the gateway `BUSY`.
async fn with_small_gateway() -> Cluster {
    let spec = spec().node_flag(MEMBER, "--memory-limit", "2GiB");
    let spec = spec.node_flag(BUSY, "--memory-limit", "128MiB");
    let cluster = Cluster::start(&spec).await.unwrap();
    wait_until_held(&cluster, [0.0; 3]).await;
    cluster
}

/// Connects to the gateway `EMPTY` with a room in the connect, and lists that room's members.
async fn members_after_connect(cluster: &Cluster, room: &str) -> Value {
    let auth = json!({ "roomcast:join": room });
    let session = Session::open(cluster.addrs[EMPTY].client, "", &auth).await;
    let members = session.unwrap().ask("members", &[json!(room)]).await;
    members.unwrap()
}

/// Removes the position at which a response was read.
fn without_offset(mut response: Value) -> Value {
    response.as_object_mut().unwrap().remove("offset");
    response
}

#[tokio::test]
async fn a_gateway_without_sessions_reads_what_a_member_reads() {
    let cluster = Cluster::start(&spec()).await.unwrap();
    let mut ann = open(&cluster, MEMBER, "ann").await;
    let mut bob = open(&cluster, BUSY, "bob").await;
    for session in [&mut ann, &mut bob] {
        session.join("r").await.unwrap();
    }
    let offset = bob.publish(json!("r"), "e", &[json!(1)]).await.unwrap();
    let revoke = r#"{"token":"stolen"}"#;
    let revoked = http::post(cluster.addrs[EMPTY].api, "/v1/revoke", revoke).await;
    assert_eq!(revoked.unwrap().status, 200);
    wait_until_held(&cluster, [2.0, 1.0, 0.0]).await;

    for path in [
        "/v1/sockets?all=true",
        "/v1/members?room=r",
        "/v1/rooms?namespace=/",
        "/v1/rooms?events=true",
        "/v1/history?room=r",
        "/v1/namespaces",
    ] {
        let expected = without_offset(get(&cluster, MEMBER, path).await);
        assert!(expected.to_string().len() > 30, "{expected}");
        assert_eq!(without_offset(get(&cluster, EMPTY, path).await), expected);
    }
    let revocations = get(&cluster, EMPTY, "/v1/revocations").await;
    assert_eq!(revocations["revocations"][0]["token"], "stolen");
    let path = format!("/v1/explain?identity=bob&offset={offset}");
    let explained = get(&cluster, EMPTY, &path).await.to_string();
    assert!(explained.contains(bob.sid()), "{explained}");

    let mut eve = open(&cluster, EMPTY, "eve").await;
    for request in ["members", "history"] {
        let expected = ann.ask(request, &[json!("r")]).await.unwrap();
        let response = eve.ask(request, &[json!("r")]).await.unwrap();
        assert_eq!(without_offset(response), without_offset(expected));
    }
    assert_eq!(
        eve.ask("presence", &[json!("r")]).await.unwrap()["count"],
        2
    );
    bob.ask("leave", &[json!("r")]).await.unwrap();
    eve.wait_events(1, SOON).await.unwrap();
    assert_eq!(eve.events[0][1]["leave"], json!([bob.sid()]));
}

/// Waits for the event that follows `roomcast:session`, and returns its timestamp.
async fn timestamp(session: &mut Session) -> u64 {
    session.wait_events(2, SOON).await.unwrap();
    session.events[1][1]["at"].as_u64().unwrap()
}

#[tokio::test]
async fn an_event_has_one_timestamp_live_in_replays_and_in_the_history() {
    let cluster = Cluster::start(&spec()).await.unwrap();
    let connect = async |node: usize, mut auth: Value| {
        auth["meta"] = json!(true);
        let session = Session::open(cluster.addrs[node].client, "&recovery=1", &auth);
        session.await.unwrap()
    };
    let mut sessions = Vec::new();
    for node in [MEMBER, BUSY] {
        let mut session = connect(node, json!({})).await;
        session.join("r").await.unwrap();
        sessions.push((session.auth(), session));
    }
    wait_until_held(&cluster, [2.0, 1.0, 0.0]).await;
    sessions[0].1.publish(json!("r"), "e", &[]).await.unwrap();
    for ((auth, mut live), node) in sessions.into_iter().zip([EMPTY, MEMBER]) {
        let at = timestamp(&mut live).await;
        let mut resumed = connect(node, auth).await;
        assert_eq!(timestamp(&mut resumed).await, at);
        let mut joined = connect(node, json!({})).await;
        let replay = [json!("r"), json!({ "last": 1 })];
        joined.ask("join", &replay).await.unwrap();
        assert_eq!(timestamp(&mut joined).await, at);
        let page = joined.ask("history", &[json!("r")]).await.unwrap();
        assert_eq!(page["events"][0]["at"], at);
    }
}

#[tokio::test]
async fn presence_queries_only_the_rooms_that_have_changed() {
    let cluster = Cluster::start(&spec()).await.unwrap();
    let mut bob = open(&cluster, BUSY, "bob").await;
    let mut eve = open(&cluster, EMPTY, "eve").await;
    wait_until_held(&cluster, [2.0, 1.0, 1.0]).await;
    for room in 0..30 {
        eve.ask("presence", &[json!(room.to_string())])
            .await
            .unwrap();
    }
    let mut counts = Vec::new();
    for room in 0..5 {
        bob.join(&room.to_string()).await.unwrap();
        eve.wait_events(room + 1, SOON).await.unwrap();
        assert_eq!(eve.events[room][1]["join"][0]["identity"], "bob");
        counts.push(metric(&cluster, EMPTY, "roomcast_gateway_queries_total").await);
    }
    assert!(counts[4] - counts[0] < 45.0, "{counts:?}");
}

#[tokio::test]
async fn a_backup_from_a_gateway_has_the_events_of_all_nodes() {
    let mut cluster = Cluster::start(&spec()).await.unwrap();
    let mut bob = open(&cluster, BUSY, "bob").await;
    bob.publish(json!("r"), "saved", &[]).await.unwrap();
    wait_until_held(&cluster, [1.0, 1.0, 0.0]).await;
    let file = cluster.folder().join("backup");
    let (api, to) = (cluster.addrs[EMPTY].api.to_string(), file.to_str().unwrap());
    roomcast(&["backup", "--api", &api, "--to", to])
        .await
        .unwrap();
    for node in [MEMBER, BUSY, EMPTY] {
        cluster.nodes[node].kill9().unwrap();
    }
    cluster.wipe(MEMBER).unwrap();
    let members = format!("1={}", cluster.addrs[MEMBER].peer);
    let place = ["--node-id", "1", "--initial-cluster", &members];
    let restored = restore_at(place, &cluster.data_dir(MEMBER), &file).await;
    restored.unwrap();
    start_without_document(&mut cluster, MEMBER).await;
    cluster.restart(EMPTY).await.unwrap();
    let history = get(&cluster, EMPTY, "/v1/history?room=r").await;
    assert_eq!(history["events"][0]["event"], "saved");
}

#[tokio::test]
async fn events_go_only_to_the_gateways_that_have_their_room() {
    let cluster = Cluster::start(&spec()).await.unwrap();
    let mut ann = open(&cluster, MEMBER, "ann").await;
    let mut bob = open(&cluster, BUSY, "bob").await;
    let mut eve = open(&cluster, EMPTY, "eve").await;
    bob.join("r").await.unwrap();
    wait_until_held(&cluster, [3.0, 1.0, 1.0]).await;
    let applied = metric(&cluster, EMPTY, "roomcast_entries_applied_total").await;
    for _ in 0..20 {
        ann.publish(json!("r"), "logged", &[]).await.unwrap();
    }
    let volatile = [json!({ "rooms": ["r"], "volatile": true }), json!("e")];
    for (sender, count) in [(&mut ann, 21), (&mut eve, 22)] {
        bob.wait_events(count - 1, SOON).await.unwrap();
        sender.ask("publish", &volatile).await.unwrap();
        bob.wait_events(count, SOON).await.unwrap();
    }
    // The acknowledgement follows everything that the gateway was sent before.
    eve.join("other").await.unwrap();
    let now = metric(&cluster, EMPTY, "roomcast_entries_applied_total").await;
    assert!(now - applied < 10.0, "{applied} and then {now}");
    let relayed = metric(&cluster, EMPTY, "roomcast_relay_received_total").await;
    assert_eq!(relayed, 0.0);
}

#[tokio::test]
async fn the_limit_on_rooms_counts_the_rooms_of_other_nodes() {
    let spec = spec().flag("--rooms-per-namespace", "64");
    let cluster = Cluster::start(&spec).await.unwrap();
    let mut ann = open(&cluster, MEMBER, "ann").await;
    for room in 0..32 {
        ann.join(&room.to_string()).await.unwrap();
    }
    // In the second half of the limit, a user may create two rooms and join any that exists.
    let mut bob = open(&cluster, BUSY, "bob").await;
    wait_until_held(&cluster, [2.0, 1.0, 0.0]).await;
    for (room, is_allowed) in [("a", true), ("b", true), ("c", false), ("7", true)] {
        let ack = bob.ask("join", &[json!(room)]).await.unwrap();
        assert_eq!(ack["ok"], is_allowed, "{room}: {ack}");
    }
    bob.ask("leave", &[json!("a")]).await.unwrap();
    bob.join("c").await.unwrap();
    // This gateway has no session that would tell it the number of rooms.
    let members = members_after_connect(&cluster, "d").await;
    assert_eq!(members["count"], 0, "{members}");
}

#[tokio::test]
async fn the_first_client_of_a_namespace_starts_in_the_rooms_of_its_connect() {
    let cluster = Cluster::start(&spec().flag("--rooms-per-namespace", "64")).await;
    let cluster = cluster.unwrap();
    wait_until_held(&cluster, [0.0; 3]).await;
    let members = members_after_connect(&cluster, "r").await;
    assert_eq!(members["count"], 1, "{members}");
}

#[tokio::test]
async fn joins_by_the_server_do_not_keep_new_clients_from_a_small_gateway() {
    let cluster = with_small_gateway().await;
    let mut sessions = Vec::new();
    for user in 0..250 {
        sessions.push(open(&cluster, BUSY, &format!("user{user}")).await);
    }
    let rooms = Vec::from_iter((0..900).map(|room| room.to_string()));
    for session in &sessions {
        let join = json!({ "rooms": [session.sid()], "join": rooms }).to_string();
        let joined = http::post(cluster.addrs[MEMBER].api, "/v1/sockets-join", &join).await;
        assert_eq!(joined.unwrap().status, 200);
    }
    let pool = (
        "roomcast_resource_bytes",
        &[r#"resource="connections""#][..],
    );
    let is_below_capacity = |bytes: &[f64]| (40e6..60e6).contains(&bytes[BUSY]);
    cluster.wait_metric(pool, is_below_capacity).await.unwrap();
    open(&cluster, BUSY, "ann").await.join("r").await.unwrap();
}

#[tokio::test]
async fn a_small_gateway_stops_large_sessions_and_still_admits_new_clients() {
    let cluster = with_small_gateway().await;
    let names = Vec::from_iter((0..900).map(|room| format!("{room:0200}")));
    let rooms = [json!(names)];
    let (mut sessions, mut ack) = (Vec::new(), json!({ "ok": true }));
    while ack["ok"] == true {
        assert!(sessions.len() < 100, "the copies exceed the pool's 60 MiB");
        let mut session = open(&cluster, BUSY, &format!("user{}", sessions.len())).await;
        ack = session.ask("join", &rooms).await.unwrap();
        sessions.push(session);
    }
    assert_eq!(ack["error"]["code"], "overloaded", "{ack}");
    assert!(sessions.len() > 50, "{}", sessions.len());
    open(&cluster, BUSY, "ann").await.join("r").await.unwrap();

    let file = cluster.folder().join("backup");
    let back_up = async |node: usize| {
        let api = cluster.addrs[node].api.to_string();
        roomcast(&["backup", "--api", &api, "--to", file.to_str().unwrap()]).await
    };
    for user in 0..20 {
        let mut session = open(&cluster, MEMBER, &format!("other{user}")).await;
        let own = Vec::from_iter(names.iter().map(|name| format!("{user}:{name}")));
        assert_eq!(
            session.ask("join", &[json!(own)]).await.unwrap()["ok"],
            true
        );
    }
    let error = back_up(BUSY).await.unwrap_err().to_string();
    assert!(error.contains("back up through a member"), "{error}");
    back_up(MEMBER).await.unwrap();

    for name in &names {
        let left = sessions[0].ask("leave", &[json!(name)]).await.unwrap();
        assert_eq!(left["ok"], true, "{left}");
    }
    let half = [json!(names[..450])];
    let joined = sessions.last_mut().unwrap().ask("join", &half).await;
    assert_eq!(joined.unwrap()["ok"], true);
}
