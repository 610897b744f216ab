//! Tests that events are dropped early once every client has confirmed them, by PONG or by an
//! explicit acknowledgement. Events that a client may still need are retained, and recovery is
//! exact before and after the drop.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_cluster_tests::client::{Client, Signal};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::raw::{RawClient, RawSpec};
use roomcast_testkit::wire::Wire;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

const SOON: Duration = Duration::from_secs(30);
/// Twice the sum of the minimum retention, one namespace scan and one metric update.
const DROPPED_WITHIN: Duration = Duration::from_secs(25);
/// Long enough for one namespace scan and one metric update.
const LOOKED_AFTER: Duration = Duration::from_secs(12);

/// A client in room `lobby`, and the numbers that it received there.
struct Member {
    client: Client,
    got: Arc<Mutex<Vec<u64>>>,
}

impl Member {
    async fn join(cluster: &Cluster, node: usize) -> Self {
        let got = Arc::<Mutex<Vec<u64>>>::default();
        let heard = Arc::clone(&got);
        let tap = move |signal: &Signal| {
            if let Signal::Event(event) = signal {
                heard.lock().push(event.args[0].as_u64().unwrap());
            }
        };
        let spec = RawSpec::new(cluster.clients_from(node));
        let client = Client::Raw(RawClient::start(spec, Arc::new(tap)));
        client.wait_for("connected", SOON, |s| s.connected).await;
        client.join("lobby", SOON).await.unwrap();
        Self { client, got }
    }

    async fn publish(&self, number: u64) {
        let args = vec![json!("lobby"), json!("said"), json!(number)];
        self.client.ask("publish", args, SOON).await.unwrap();
    }

    async fn has(&self, last: u64) {
        let deadline = Instant::now() + SOON;
        while self.got.lock().last() != Some(&last) {
            assert!(Instant::now() < deadline, "{:?}", self.got.lock());
            sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Waits until the sum of a metric satisfies `fits` on every node, and returns the sums.
async fn sums(cluster: &Cluster, name: &str, fits: impl Fn(f64) -> bool) -> Vec<f64> {
    let all = |sums: &[f64]| sums.iter().all(|sum| fits(*sum));
    cluster.wait_metric((name, &[]), all).await.unwrap()
}

async fn kept(cluster: &Cluster, fits: impl Fn(f64) -> bool) {
    sums(cluster, "roomcast_events_kept", fits).await;
}

async fn nothing_is_kept(cluster: &Cluster) {
    kept(cluster, |count| count == 0.0).await;
}

/// A connection in room `lobby`, with its pid.
async fn connect(cluster: &Cluster, node: usize) -> (Wire, String) {
    let mut wire = Wire::connect(cluster.addrs[node].client, "").await.unwrap();
    let answer = wire.connect_namespace("/", &json!({})).await.unwrap();
    let pid = answer.text("/pid").unwrap().to_owned();
    let joined = wire.try_ask("join", &[json!("lobby")], SOON).await.unwrap();
    assert_eq!(joined["ok"], json!(true), "{joined}");
    (wire, pid)
}

#[tokio::test]
async fn events_acknowledged_by_pongs_are_dropped_early_and_resumes_stay_exact() {
    let spec = ClusterSpec::new(3)
        .flag("--ping-interval-ms", "300")
        .setting("retention_min", "1s");
    let cluster = Cluster::start(&spec).await.unwrap();
    let mut members = Vec::new();
    for node in 0..3 {
        members.push(Member::join(&cluster, node).await);
    }
    for number in 1..=20 {
        members[number as usize % 3].publish(number).await;
    }
    for member in &members {
        member.has(20).await;
    }
    nothing_is_kept(&cluster).await;

    // The cursors no longer move, so the nodes soon stop writing reports.
    let mut said = Vec::new();
    let deadline = Instant::now() + DROPPED_WITHIN;
    loop {
        let now = sums(&cluster, "roomcast_acknowledge_reports_total", |sum| {
            sum > 0.0
        })
        .await;
        if said == now {
            break;
        }
        assert!(Instant::now() < deadline, "{said:?}, then {now:?}");
        said = now;
        sleep(LOOKED_AFTER).await;
    }

    // Later events are retained for a disconnected client, even if all others acknowledge them.
    let (mut wire, pid) = connect(&cluster, 1).await;
    members[0].publish(21).await;
    let offset = loop {
        let packet = wire.packet(SOON).await.unwrap();
        if packet.kind == '2' {
            break packet.data[2].as_str().unwrap().to_owned();
        }
    };
    drop(wire);
    for number in 22..=25 {
        members[0].publish(number).await;
    }
    sleep(LOOKED_AFTER).await;
    kept(&cluster, |count| (4.0..=5.0).contains(&count)).await;
    sums(&cluster, "roomcast_acknowledge_lag_seconds", |lag| {
        lag > 1.0
    })
    .await;

    let mut wire = Wire::connect(cluster.addrs[2].client, "").await.unwrap();
    let auth = json!({ "pid": pid, "offset": offset });
    let answer = wire.connect_namespace("/", &auth).await.unwrap();
    assert_eq!(answer.data["resume"]["ok"], json!(true), "{answer:?}");
    for number in 22..=25 {
        let packet = wire.packet(SOON).await.unwrap();
        assert_eq!(packet.data[1], json!(number), "{packet:?}");
    }
    let reading = tokio::spawn(async move { while wire.packet(DROPPED_WITHIN).await.is_ok() {} });
    nothing_is_kept(&cluster).await;
    reading.abort();

    // A later recovery continues at the right offset and receives every number once.
    members[1].client.cut().await;
    let recovered = |state: &roomcast_cluster_tests::client::State| state.recovered == 1;
    members[1]
        .client
        .wait_for("recovered", SOON, recovered)
        .await;
    members[2].publish(26).await;
    for member in &members {
        member.has(26).await;
        assert_eq!(*member.got.lock(), (1..=26).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn events_that_every_client_acknowledges_are_dropped_before_any_ping() {
    let spec = ClusterSpec::new(3).setting("retention_min", "1s");
    let cluster = Cluster::start(&spec).await.unwrap();
    let (mut ann, _) = connect(&cluster, 0).await;
    let (mut bob, _) = connect(&cluster, 1).await;
    let mut last = Value::Null;
    for number in 0..3 {
        let args = [json!("lobby"), json!("said"), json!(number)];
        last = ann.try_ask("publish", &args, SOON).await.unwrap()["offset"].clone();
    }
    let answer = ann
        .try_ask("ack", std::slice::from_ref(&last), SOON)
        .await
        .unwrap();
    assert_eq!(answer["ok"], json!(true), "{answer}");
    // Bob has not acknowledged the events.
    sleep(LOOKED_AFTER).await;
    kept(&cluster, |count| count == 3.0).await;
    let answer = bob.try_ask("ack", &[last], SOON).await.unwrap();
    assert_eq!(answer["ok"], json!(true), "{answer}");
    nothing_is_kept(&cluster).await;
    // An offset beyond the end of the log is invalid.
    let later = json!("zzzzzzzzzz.zzzz.0");
    let answer = bob.try_ask("ack", &[later], SOON).await.unwrap();
    assert_eq!(answer["error"]["code"], json!("invalid"), "{answer}");
}
