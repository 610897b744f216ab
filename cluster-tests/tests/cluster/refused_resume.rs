//! Tests that a recovery that cannot be exact is rejected with a reason. The client gets a new
//! session, never a partial replay, and a counter increases.

use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::offset::Offset;
use roomcast_testkit::wait::{ensure, eventually};
use roomcast_testkit::wire::{Packet, Wire};
use serde_json::{Value, json};
use tokio::time::sleep;

const SOON: Duration = Duration::from_secs(30);
/// The `auth` key that sets the client's identity in development mode.
const IDENTITY: &str = "identity";

/// What a client knows of its session in room `lobby`, where it has received one event.
#[derive(Clone)]
struct Known {
    sid: String,
    pid: String,
    offset: String,
}

async fn publish(wire: &mut Wire) -> Value {
    wire.try_ask("publish", &[json!("lobby"), json!("said"), json!(1)], SOON)
        .await
        .unwrap()
}

async fn session(cluster: &Cluster, node: usize, auth: &Value) -> (Wire, Known) {
    let mut wire = Wire::connect(cluster.addrs[node].client, "").await.unwrap();
    let connected = wire.connect_namespace("/", auth).await.unwrap();
    assert_eq!(connected.kind, '0', "{connected:?}");
    let [sid, pid] = ["/sid", "/pid"].map(|key| connected.text(key).unwrap().to_owned());
    assert!(
        wire.try_ask("join", &[json!("lobby")], SOON).await.unwrap()["ok"]
            .as_bool()
            .unwrap()
    );
    let answer = publish(&mut wire).await;
    let offset = answer["offset"]
        .as_str()
        .unwrap_or_else(|| panic!("{answer}"))
        .to_owned();
    (wire, Known { sid, pid, offset })
}

async fn resume(cluster: &Cluster, node: usize, auth: Value) -> (Wire, Packet) {
    let mut wire = Wire::connect(cluster.addrs[node].client, "").await.unwrap();
    let answer = wire.connect_namespace("/", &auth).await.unwrap();
    (wire, answer)
}

fn assert_fresh(answer: &Packet, old: &Known, reasons: &[&str]) {
    assert_eq!(answer.kind, '0', "a refused resume is no error: {answer:?}");
    assert_ne!(answer.text("/sid"), Some(old.sid.as_str()), "{answer:?}");
    assert_ne!(answer.text("/pid"), Some(old.pid.as_str()), "{answer:?}");
    assert_eq!(
        answer.data.pointer("/resume/ok"),
        Some(&json!(false)),
        "{answer:?}"
    );
    let reason = answer.text("/resume/reason").unwrap_or_default();
    assert!(
        reasons.contains(&reason),
        "{reason:?} is not one of {reasons:?}"
    );
}

fn assert_recovered(answer: &Packet, old: &Known) {
    let got = (answer.kind, answer.text("/sid"), answer.text("/pid"));
    assert_eq!(
        got,
        ('0', Some(old.sid.as_str()), Some(old.pid.as_str())),
        "{answer:?}"
    );
    assert_eq!(
        answer.data.pointer("/resume/ok"),
        Some(&json!(true)),
        "{answer:?}"
    );
}

/// Waits until all nodes together have counted more than `before` rejections for a reason.
async fn counted(cluster: &Cluster, reason: &str, before: f64) -> f64 {
    let label = format!("\"{reason}\"");
    let more = |nodes: &[f64]| nodes.iter().sum::<f64>() > before;
    let labels = [label.as_str()];
    let counted = cluster.wait_metric(("roomcast_resumes_total", &labels), more);
    counted.await.unwrap().iter().sum()
}

#[tokio::test]
async fn resumes_that_cannot_be_exact_are_rejected_with_their_reason() {
    let cluster = Cluster::start(&ClusterSpec::new(3)).await.unwrap();
    let later = |offset: &str| {
        let offset = Offset::parse(offset).unwrap();
        Offset {
            index: offset.index + 1_000_000,
            ..offset
        }
        .to_string()
    };
    // A replacement for the pid and the offset, and the acceptable rejection reasons.
    type Change<'a> = (&'a str, &'a dyn Fn(&Known) -> Value, &'a [&'a str]);
    let cases: [Change<'_>; 5] = [
        (
            "an unknown pid",
            &|old| json!({ "pid": "AAAAAAAAAAAAAAAAAAAAAA", "offset": old.offset }),
            &["unknown"],
        ),
        (
            "no pid at all",
            &|old| json!({ "pid": "nonsense", "offset": old.offset }),
            &["unknown", "invalid"],
        ),
        (
            "a later offset",
            &|old| json!({ "pid": old.pid, "offset": later(&old.offset) }),
            &["invalid"],
        ),
        (
            "an unreadable offset",
            &|old| json!({ "pid": old.pid, "offset": "hello" }),
            &["invalid"],
        ),
        (
            "an offset that is no text",
            &|old| json!({ "pid": old.pid, "offset": 7 }),
            &["invalid"],
        ),
    ];
    for (node, (what, auth, reasons)) in cases.iter().enumerate() {
        let (_old_wire, old) = session(&cluster, node % 3, &json!({})).await;
        let before = counted(&cluster, reasons[0], -1.0).await;
        let (_wire, answer) = resume(&cluster, (node + 1) % 3, auth(&old)).await;
        println!("{what}: {}", answer.data);
        assert_fresh(&answer, &old, reasons);
        if reasons.len() == 1 {
            counted(&cluster, reasons[0], before).await;
        }
    }
}

#[tokio::test]
async fn a_stolen_pid_under_another_identity_is_rejected() {
    let cluster = Cluster::start(&ClusterSpec::new(3)).await.unwrap();
    let (_old_wire, old) = session(&cluster, 0, &json!({ IDENTITY: "ann" })).await;
    let auth = json!({ IDENTITY: "eve", "pid": old.pid, "offset": old.offset });
    let (_wire, answer) = resume(&cluster, 1, auth).await;
    assert_fresh(&answer, &old, &["other_identity"]);
    let auth = json!({ IDENTITY: "ann", "pid": old.pid, "offset": old.offset });
    let (_wire, answer) = resume(&cluster, 2, auth).await;
    assert_recovered(&answer, &old);
}

/// An unmodified client keeps the offset of an earlier session. That offset counts as the start of
/// the current session.
#[tokio::test]
async fn an_offset_of_another_log_or_an_earlier_session_replays_from_the_start() {
    let cluster = Cluster::start(&ClusterSpec::new(3)).await.unwrap();
    let (_earlier_wire, earlier) = session(&cluster, 0, &json!({})).await;
    let foreign = {
        let offset = Offset::parse(&earlier.offset).unwrap();
        Offset {
            epoch: offset.epoch ^ 1,
            ..offset
        }
        .to_string()
    };
    for (node, offset) in [(1, foreign), (2, earlier.offset.clone())] {
        let (_old_wire, old) = session(&cluster, node, &json!({})).await;
        let auth = json!({ "pid": old.pid, "offset": offset });
        let (mut wire, answer) = resume(&cluster, 0, auth).await;
        assert_recovered(&answer, &old);
        let replayed = wire.packet(SOON).await.unwrap();
        assert_eq!(
            replayed.data,
            json!(["said", 1, old.offset]),
            "its only event"
        );
    }
}

/// Waits until a session of the first node has ended. The list includes recoverable sessions.
async fn wait_ended(cluster: &Cluster, old: &Known) {
    let api = cluster.addrs[0].api;
    eventually(SOON, Duration::from_millis(20), || async {
        let list = http::get(api, "/v1/sockets?all=true").await.unwrap();
        let has_ended = list.status == 200 && !list.body.contains(&old.sid);
        ensure(has_ended, "the session does not end")
    })
    .await;
}

#[tokio::test]
async fn a_resume_is_rejected_after_dropped_events_or_session_expiry() {
    let spec = ClusterSpec::new(3)
        .setting("retention", "2s")
        .setting("resume_window", "12s");
    let cluster = Cluster::start(&spec).await.unwrap();
    let (mut writer, _) = session(&cluster, 0, &json!({})).await;
    let (_quiet_wire, quiet) = session(&cluster, 2, &json!({})).await;
    let (old_wire, old) = session(&cluster, 1, &json!({})).await;
    drop(old_wire);
    publish(&mut writer).await;
    let last = publish(&mut writer).await["offset"]
        .as_str()
        .unwrap()
        .to_owned();
    // Stay well clear of both limits, because log time stops during an election.
    sleep(Duration::from_secs(6)).await;
    // `quiet` sends an offset after all events, so none of its pending events was dropped.
    let auth = json!({ "pid": quiet.pid, "offset": last });
    let (_wire, answer) = resume(&cluster, 0, auth).await;
    assert_recovered(&answer, &quiet);
    let auth = json!({ "pid": old.pid, "offset": old.offset });
    let (_wire, answer) = resume(&cluster, 2, auth).await;
    assert_fresh(&answer, &old, &["dropped"]);

    let (expiring_wire, expiring) = session(&cluster, 0, &json!({})).await;
    drop(expiring_wire);
    wait_ended(&cluster, &expiring).await;
    let auth = json!({ "pid": expiring.pid, "offset": expiring.offset });
    let (_wire, answer) = resume(&cluster, 1, auth).await;
    assert_fresh(&answer, &expiring, &["expired"]);
}

#[tokio::test]
async fn a_session_cannot_be_resumed_after_a_disconnect_packet() {
    let cluster = Cluster::start(&ClusterSpec::new(3)).await.unwrap();
    let (mut old_wire, old) = session(&cluster, 0, &json!({})).await;
    assert!(old_wire.try_send("41".to_owned()).await);
    // The server does not acknowledge a DISCONNECT.
    wait_ended(&cluster, &old).await;
    let auth = json!({ "pid": old.pid, "offset": old.offset });
    let (_wire, answer) = resume(&cluster, 1, auth).await;
    assert_fresh(&answer, &old, &["unknown", "expired"]);
}

/// The older of two live sockets of one session is fenced and closed with a reason.
#[tokio::test]
async fn a_resume_closes_the_previous_connection_of_the_session() {
    let cluster = Cluster::start(&ClusterSpec::new(3)).await.unwrap();
    let (mut old_wire, old) = session(&cluster, 0, &json!({})).await;
    let auth = json!({ "pid": old.pid, "offset": old.offset });
    let (mut wire, answer) = resume(&cluster, 1, auth).await;
    assert_recovered(&answer, &old);
    let closed = old_wire.frame(SOON).await;
    let fenced = format!("{closed:?}");
    assert!(fenced.contains("4003"), "the old owner saw {fenced}");
    let answer = publish(&mut wire).await;
    assert_eq!(answer["ok"], json!(true), "the new owner speaks: {answer}");
}
