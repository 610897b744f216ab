//! Tests each rate limit over the network: the response to the client, and the counter.

use std::time::{Duration, Instant};

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_testkit::wire::{Wire, WireError};
use serde_json::{Value, json};
use tokio::time::sleep;

const SOON: Duration = Duration::from_secs(15);

async fn node(limits: &[(&str, &str)]) -> Cluster {
    let spec = ClusterSpec::new(1);
    let spec = limits
        .iter()
        .fold(spec, |spec, (flag, value)| spec.flag(flag, value));
    Cluster::start(&spec).await.unwrap()
}

async fn expect_reached(cluster: &Cluster, limit: &str) {
    let label = format!("limit=\"{limit}\"");
    let metric = ("roomcast_limits_reached_total", &[label.as_str()][..]);
    cluster
        .wait_metric(metric, |sums| sums[0] > 0.0)
        .await
        .unwrap();
}

async fn joined(cluster: &Cluster, auth: Value) -> Wire {
    let mut wire = Wire::connect(cluster.addrs[0].client, "").await.unwrap();
    let answer = wire.connect_namespace("/", &auth).await.unwrap();
    assert_eq!(answer.kind, '0', "{answer:?}");
    wire
}

/// Opens sessions until one is rejected, and returns the accepted ones. Their number depends on the
/// machine's speed, because the limit refills meanwhile.
async fn open_until_refused(cluster: &Cluster, reason: &str) -> Vec<Wire> {
    let mut sessions = Vec::new();
    while sessions.len() < 100 {
        let started = Instant::now();
        match Wire::connect(cluster.addrs[0].client, "").await {
            Ok(session) => sessions.push(session),
            Err(WireError::Status {
                status,
                retry_after,
                body,
            }) => {
                assert_eq!((status, retry_after.as_deref()), (429, Some("1")));
                assert!(body.is_empty() || body.contains(reason), "{body}");
                assert!(started.elapsed() > Duration::from_millis(900));
                return sessions;
            }
            Err(error) => panic!("{error}"),
        }
    }
    panic!("nobody is refused");
}

#[tokio::test]
async fn sessions_per_address_are_limited_and_a_close_frees_a_slot() {
    let limits = [
        ("--counted-addresses", "all"),
        ("--sessions-per-address", "3"),
    ];
    let cluster = node(&limits).await;
    let mut sessions = open_until_refused(&cluster, "too many sessions").await;
    assert_eq!(sessions.len(), 3);
    expect_reached(&cluster, "sessions_per_address").await;
    sessions.pop();
    // The slot is free once the node has noticed the close. Each rejection takes a second.
    let left = Instant::now();
    let mut wire = loop {
        match Wire::connect(cluster.addrs[0].client, "").await {
            Err(WireError::Status { status: 429, .. }) if left.elapsed() < SOON => {}
            outcome => break outcome.unwrap(),
        }
    };
    let answer = wire.connect_namespace("/", &json!({})).await.unwrap();
    assert_eq!(answer.kind, '0', "{answer:?}");
}

/// A handshake above `handshakes_per_address` receives 429 with `Retry-After`, delayed by one
/// second.
#[tokio::test]
async fn handshakes_per_address_are_rate_limited() {
    let limits = [
        ("--counted-addresses", "all"),
        ("--handshakes-per-address", "1"),
    ];
    let cluster = node(&limits).await;
    let sessions = open_until_refused(&cluster, "too many handshakes").await;
    assert!(sessions.len() >= 10, "{}", sessions.len());
    expect_reached(&cluster, "handshakes_per_address").await;
    joined(&cluster, json!({})).await;
}

#[tokio::test]
async fn a_connection_above_its_rates_waits_and_loses_nothing() {
    let spec = ClusterSpec::new(1)
        .flag("--events-per-connection", "20")
        .flag("--bytes-per-connection", "20KiB")
        .env("ROOMCAST_TEST_CONNECT_RATE", "2");
    let cluster = Cluster::start(&spec).await.unwrap();
    // Two seconds' worth more than the burst.
    let mut wire = joined(&cluster, json!({})).await;
    let started = Instant::now();
    let packets: Vec<String> = (0..240)
        .map(|id| format!("42{id}[\"members\",\"r\"]"))
        .collect();
    assert!(wire.send_together(&packets).await);
    for id in 0..240 {
        let answer = wire.packet(SOON).await.unwrap();
        assert_eq!((answer.id, &answer.data[0]["ok"]), (Some(id), &json!(true)));
    }
    assert!(started.elapsed() > Duration::from_millis(1_500));
    expect_reached(&cluster, "events_per_connection").await;

    let mut wire = joined(&cluster, json!({})).await;
    let started = Instant::now();
    // The third event exceeds the burst, so the fourth is read late.
    for _ in 0..4 {
        let large = json!("x".repeat(100_000));
        let args = [json!("r"), json!("e"), large];
        let answer = wire.try_ask("publish", &args, SOON).await.unwrap();
        assert_eq!(answer["ok"], true, "{answer}");
    }
    assert!(started.elapsed() > Duration::from_millis(1_500));
    expect_reached(&cluster, "bytes_per_connection").await;

    // The first CONNECT counts, too.
    let started = Instant::now();
    let mut wire = joined(&cluster, json!({})).await;
    let connects: Vec<String> = (0..22).map(|number| format!("40/n{number},")).collect();
    assert!(wire.send_together(&connects).await);
    for _ in 0..22 {
        assert_eq!(wire.packet(SOON).await.unwrap().kind, '0');
    }
    assert!(started.elapsed() > Duration::from_millis(1_000));
    expect_reached(&cluster, "connects_per_connection").await;
}

async fn publish(wire: &mut Wire, room: &str) -> Value {
    let args = [json!(room), json!("e")];
    wire.try_ask("publish", &args, SOON).await.unwrap()
}

#[tokio::test]
async fn a_rate_limited_publisher_gets_a_retry_delay_and_others_are_unaffected() {
    let cluster = node(&[("--publishes-per-identity", "1")]).await;
    let mut tab = joined(&cluster, json!({"identity": "ada"})).await;
    let mut other_tab = joined(&cluster, json!({"identity": "ada"})).await;
    let mut count = 0;
    let refusal = loop {
        let tab = if count % 2 == 0 {
            &mut tab
        } else {
            &mut other_tab
        };
        let answer = publish(tab, "r").await;
        if answer["ok"] == false {
            break answer;
        }
        count += 1;
    };
    assert!((10..100).contains(&count), "{count}");
    assert_eq!(refusal["error"]["code"], "rate_limited", "{refusal}");
    let wait = refusal["error"]["retry_after_ms"].as_u64().unwrap();
    assert!((1..=1_001).contains(&wait), "{refusal}");
    expect_reached(&cluster, "publishes_per_identity").await;
    for auth in [json!({"identity": "bob"}), json!({}), json!({})] {
        let mut other = joined(&cluster, auth).await;
        assert_eq!(publish(&mut other, "r").await["ok"], true);
    }
    sleep(Duration::from_millis(wait)).await;
    assert_eq!(publish(&mut other_tab, "r").await["ok"], true);
}

#[tokio::test]
async fn publishes_and_rooms_per_namespace_are_limited() {
    let limits = [
        ("--publishes-per-namespace", "1"),
        ("--rooms-per-namespace", "2"),
    ];
    let cluster = node(&limits).await;
    let mut wire = joined(&cluster, json!({})).await;
    for room in ["a", "b", "a"] {
        let answer = wire.try_ask("join", &[json!(room)], SOON).await.unwrap();
        assert_eq!(answer["ok"], true, "{answer}");
    }
    let full = wire.try_ask("join", &[json!("c")], SOON).await.unwrap();
    assert_eq!(full["error"]["code"], "overloaded", "{full}");
    assert_eq!(publish(&mut wire, "c").await["error"]["code"], "overloaded");
    expect_reached(&cluster, "rooms_per_namespace").await;
    let left = wire.try_ask("leave", &[json!("b")], SOON).await.unwrap();
    assert_eq!(left["ok"], true);
    let joined_later = wire.try_ask("join", &[json!("c")], SOON).await.unwrap();
    assert_eq!(joined_later["ok"], true, "{joined_later}");

    let mut refusals = 0;
    for _ in 0..50 {
        let answer = publish(&mut wire, "a").await;
        refusals += u32::from(answer["error"]["code"] == "rate_limited");
    }
    assert!(refusals > 0);
    expect_reached(&cluster, "publishes_per_namespace").await;
}
