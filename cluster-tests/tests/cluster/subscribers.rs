//! Tests durable subscribers when client processes lose their state and nodes die. A client that
//! reconnects with the same name receives its pending events or a clear reason.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_cluster_tests::client::{Client, Signal};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::external::{ExternalDriver, ExternalSpec};
use roomcast_testkit::wire::{Packet, Wire};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

const SOON: Duration = Duration::from_secs(30);
/// A metric without labels: events that are retained only for subscribers.
const SPARED: (&str, &[&str]) = ("roomcast_events_spared", &[]);
/// Longer than the resume window and the retention of these clusters.
const LONG_AWAY: Duration = Duration::from_secs(6);

/// A cluster that retains five events for two seconds, so that only a subscriber can resume.
fn small() -> ClusterSpec {
    ClusterSpec::new(3)
        .setting("retention", "2s")
        .setting("retention_min", "1s")
        .setting("retention_count", "5")
        .setting("resume_window", "2s")
        .flag("--ping-interval-ms", "500")
}

async fn connect(cluster: &Cluster, node: usize, auth: &Value) -> (Wire, Packet) {
    let mut wire = Wire::connect(cluster.addrs[node].client, "").await.unwrap();
    let answer = wire.connect_namespace("/", auth).await.unwrap();
    (wire, answer)
}

async fn publish(cluster: &Cluster, node: usize, numbers: std::ops::RangeInclusive<u64>) {
    let (mut wire, _) = connect(cluster, node, &json!({})).await;
    for number in numbers {
        for room in ["lobby", "other"] {
            let args = [json!(room), json!("said"), json!(number)];
            let answer = wire.try_ask("publish", &args, SOON).await.unwrap();
            assert_eq!(answer["ok"], json!(true), "{answer}");
        }
    }
}

/// Expects the numbers once each and in order, and returns their offsets.
async fn read(wire: &mut Wire, numbers: std::ops::RangeInclusive<u64>) -> Vec<String> {
    let mut offsets = Vec::new();
    for number in numbers {
        let packet = wire.packet(SOON).await.unwrap();
        assert_eq!(packet.data[1], json!(number), "{packet:?}");
        offsets.push(packet.data[2].as_str().unwrap().to_owned());
    }
    offsets
}

#[tokio::test]
async fn a_subscriber_that_resumes_by_name_gets_all_unacknowledged_events() {
    let mut cluster = Cluster::start(&small()).await.unwrap();
    let mail = json!({ "subscriber": "mail", "ack": "manual" });
    let (mut wire, first) = connect(&cluster, 0, &mail).await;
    assert_eq!(first.text("/resume/reason"), Some("unknown"), "{first:?}");
    let joined = wire.try_ask("join", &[json!("lobby")], SOON).await.unwrap();
    assert_eq!(joined["ok"], json!(true), "{joined}");
    publish(&cluster, 1, 1..=4).await;
    let offsets = read(&mut wire, 1..=4).await;
    let answer = wire
        .try_ask("ack", &[json!(offsets[1])], SOON)
        .await
        .unwrap();
    assert_eq!(answer["ok"], json!(true), "{answer}");
    drop(wire);

    // Forty events in its room and forty in another, in batches, over three times the retention.
    for batch in 0..4 {
        publish(&cluster, 1, 5 + 10 * batch..=14 + 10 * batch).await;
        sleep(LONG_AWAY / 4).await;
    }
    sleep(LONG_AWAY).await;
    cluster.nodes[0].kill9().unwrap();

    // Delivery is at least once, from the last acknowledged offset.
    let (mut wire, again) = connect(&cluster, 2, &mail).await;
    assert_eq!(again.data["resume"]["ok"], json!(true), "{again:?}");
    assert_eq!(again.text("/resume/from"), Some(offsets[1].as_str()));
    assert_eq!(again.text("/sid"), first.text("/sid"));
    let offsets = [offsets[..2].to_vec(), read(&mut wire, 3..=44).await].concat();
    // The client's current node also dies, after a majority has been restored.
    cluster.restart(0).await.unwrap();
    cluster.nodes[2].kill9().unwrap();
    // With an explicit offset, delivery is exact.
    let from = json!({ "subscriber": "mail", "ack": "manual", "offset": offsets[29] });
    let (mut wire, exact) = connect(&cluster, 1, &from).await;
    assert_eq!(exact.text("/resume/from"), Some(offsets[29].as_str()));
    assert_eq!(exact.text("/sid"), first.text("/sid"));
    read(&mut wire, 31..=44).await;
    // The subscriber is live again and still in its room.
    publish(&cluster, 0, 45..=45).await;
    let last = read(&mut wire, 45..=45).await;

    // Every node drops the events that the subscriber acknowledges.
    let some = cluster.wait_metric(SPARED, |nodes| nodes[0] >= 30.0);
    some.await.unwrap();
    let answer = wire.try_ask("ack", &[json!(last[0])], SOON).await.unwrap();
    assert_eq!(answer["ok"], json!(true), "{answer}");
    let none = cluster.wait_metric(SPARED, |nodes| nodes[1] == 0.0);
    none.await.unwrap();
    let known = cluster.wait_metric(("roomcast_subscribers", &[]), |nodes| nodes[1] == 1.0);
    known.await.unwrap();
}

#[tokio::test]
async fn any_node_reports_that_a_subscriber_has_exceeded_a_limit() {
    // One cluster per limit, because the machine's speed would decide which limit comes first.
    let limits = [
        ("subscriber_events", "10", 30, "\"events\""),
        ("subscriber_window", "4s", 1, "\"window\""),
    ];
    for (key, value, count, limit) in limits {
        let cluster = Cluster::start(&small().setting(key, value)).await.unwrap();
        let auth = json!({ "subscriber": "mail", "ack": "received" });
        let (mut wire, first) = connect(&cluster, 0, &auth).await;
        wire.try_ask("join", &[json!("lobby")], SOON).await.unwrap();
        drop(wire);
        publish(&cluster, 1, 1..=count).await;
        // The limit uses log time, not the test's clock.
        let ended = ("roomcast_subscribers_ended_total", &[limit][..]);
        let ended = cluster.wait_metric(ended, |nodes| nodes.iter().any(|count| *count >= 1.0));
        ended.await.unwrap();
        let (_wire, fresh) = connect(&cluster, 2, &auth).await;
        assert_eq!(
            fresh.text("/resume/reason"),
            Some("limit"),
            "{key}: {fresh:?}"
        );
        assert_eq!(fresh.data["resume"]["ok"], json!(false));
        assert_ne!(fresh.text("/sid"), first.text("/sid"));
    }
}

/// Opens an unmodified client as a named subscriber, and records the numbers that it receives.
async fn official(
    cluster: &Cluster,
    node: usize,
) -> (Arc<ExternalDriver>, Client, Arc<Mutex<Vec<u64>>>) {
    let driver = ExternalDriver::start().unwrap();
    let heard = Arc::<Mutex<Vec<u64>>>::default();
    let numbers = Arc::clone(&heard);
    let tap = move |signal: &Signal| {
        if let Signal::Event(event) = signal
            && event.name != "roomcast:session"
        {
            numbers.lock().push(event.args[0].as_u64().unwrap());
        }
    };
    let mut spec = ExternalSpec::new(cluster.addrs[node].client);
    spec.auth.insert("subscriber".to_owned(), json!("stock"));
    spec.auth.insert("ack".to_owned(), json!("received"));
    let client = Client::External(driver.open(spec, Arc::new(tap)).await);
    client.wait_for("connected", SOON, |s| s.connected).await;
    (driver, client, heard)
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn an_official_client_in_a_new_process_resumes_by_subscriber_name() {
    let cluster = Cluster::start(&small()).await.unwrap();
    let (driver, client, heard) = official(&cluster, 0).await;
    client.join("lobby", SOON).await.unwrap();
    publish(&cluster, 1, 1..=3).await;
    // The PONG after these events advances the subscriber's cursor.
    let deadline = Instant::now() + SOON;
    while heard.lock().len() < 3 {
        assert!(Instant::now() < deadline, "{:?}", heard.lock());
        sleep(Duration::from_millis(20)).await;
    }
    sleep(LONG_AWAY).await;
    drop((client, driver));
    publish(&cluster, 1, 4..=20).await;
    sleep(LONG_AWAY).await;
    publish(&cluster, 0, 21..=30).await;

    let (_driver, client, heard) = official(&cluster, 2).await;
    let deadline = Instant::now() + SOON;
    while heard.lock().last() != Some(&30) {
        assert!(Instant::now() < deadline, "{:?}", heard.lock());
        sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(*heard.lock(), (4..=30).collect::<Vec<_>>());
    // The same process recovers automatically by pid and offset, and receives no duplicates.
    client.cut().await;
    client
        .wait_for("recovered", SOON, |state| state.recovered == 1)
        .await;
    publish(&cluster, 0, 31..=31).await;
    let deadline = Instant::now() + SOON;
    while heard.lock().last() != Some(&31) {
        assert!(Instant::now() < deadline, "{:?}", heard.lock());
        sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(*heard.lock(), (4..=31).collect::<Vec<_>>());
}
