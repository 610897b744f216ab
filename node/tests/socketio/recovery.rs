//! Tests how the namespace and the client determine whether a socket gets a `pid` and offsets
//! (docs/guides/clients.md, "Offsets").

use std::time::Duration;

use roomcast::socketio::Socket;
use roomcast_testkit::wire::QUERY;
use serde_json::{Value, json};

use crate::cluster::{Options, one_node, open_wire};
use crate::emits::{numbered, room};

/// Namespace, `auth`, query, and whether the client gets recovery.
const COMBINATIONS: [(&str, &str, &str, bool); 18] = [
    ("/custom", "", "", true),
    ("/custom", r#"{"recovery":true}"#, "", true),
    ("/custom", r#"{"recovery":false}"#, "", false),
    ("/custom", "", "&recovery=1", true),
    ("/custom", "", "&recovery=0", false),
    ("/custom", r#"{"recovery":true}"#, "&recovery=0", false),
    ("/optin", "", "", false),
    ("/optin", r#"{"recovery":true}"#, "", true),
    ("/optin", r#"{"recovery":false}"#, "", false),
    ("/optin", r#"{"recovery":"true"}"#, "", true),
    ("/optin", "", "&recovery=1", true),
    ("/optin", "", "&recovery=0", false),
    ("/optin", r#"{"recovery":false}"#, "&recovery=1", false),
    ("/off", "", "", false),
    ("/off", r#"{"recovery":true}"#, "", false),
    ("/off", r#"{"recovery":false}"#, "", false),
    ("/off", "", "&recovery=1", false),
    ("/off", "", "&recovery=0", false),
];

#[tokio::test]
async fn a_pid_and_offsets_come_together_or_not_at_all() {
    let node = one_node(Options::default()).await;
    for (namespace, auth, query, granted) in COMBINATIONS {
        let case = format!("{namespace} {auth} {query}");
        let mut wire = open_wire(node.port.local_addr(), &format!("{QUERY}{query}"), "").await;
        let answer = format!("40{namespace},");
        let connect = wire
            .exchange(&format!("40{namespace},{auth}"), &answer)
            .await;
        let keys: Vec<_> = connect.as_object().unwrap().keys().collect();
        let expected = if granted {
            vec!["pid", "sid"]
        } else {
            vec!["sid"]
        };
        assert_eq!(keys, expected, "{case}");
        wire.send(&format!(r#"42{namespace},["back","name",1]"#))
            .await;
        let event = wire.next().await;
        let array = event.strip_prefix(&format!("42{namespace},")).unwrap();
        let array: Vec<Value> = serde_json::from_str(array).unwrap();
        let has_offset = array.get(2).is_some_and(Value::is_string);
        assert_eq!(
            (array.len(), has_offset),
            (2 + usize::from(granted), granted),
            "{case}"
        );
    }
    node.die().await;
}

#[tokio::test]
async fn an_opt_in_session_resumes_only_if_the_client_opts_in_again() {
    let node = one_node(Options::default()).await;
    let mut wire = node.wire().await;
    let first = wire
        .exchange(r#"40/optin,{"recovery":true}"#, "40/optin,")
        .await;
    let (id, pid) = (&first["sid"], first["pid"].as_str().unwrap());
    drop(wire);
    // It asks for nothing: a new session, and no resume was tried.
    let mut wire = node.wire().await;
    let unsaid = format!(r#"40/optin,{{"pid":"{pid}"}}"#);
    let connect = wire.exchange(&unsaid, "40/optin,").await;
    assert_ne!(&connect["sid"], id);
    assert!(connect.get("resume").is_none() && connect.get("pid").is_none());
    let mut wire = node.wire().await;
    let asked = format!(r#"40/optin,{{"pid":"{pid}","recovery":true}}"#);
    let connect = wire.exchange(&asked, "40/optin,").await;
    assert_eq!((&connect["sid"], &connect["pid"]), (id, &first["pid"]));
    assert_eq!(connect["resume"]["ok"], true);
    node.die().await;
}

/// Events that are not logged, every millisecond.
async fn make_noise(origin: Socket) {
    let mut tick = tokio::time::interval(Duration::from_millis(1));
    for number in 0.. {
        tick.tick().await;
        let (volatile, transient) = (origin.publish(room("r")), origin.publish(room("r")));
        let event = |name| numbered(name, number);
        volatile
            .volatile()
            .emit_raw(event("v"), Vec::new())
            .unwrap();
        transient
            .transient()
            .emit_raw(event("t"), Vec::new())
            .unwrap();
    }
}

#[tokio::test]
async fn a_replay_interrupted_during_other_traffic_has_no_gaps_or_duplicates() {
    const COUNT: usize = 10_000;
    const SEED: u64 = 0x5eed;
    let node = one_node(Options::default()).await;
    let (wire, connect) = node.connect(r#"{"name":"ann"}"#).await;
    let (_ben, _) = node.connect(r#"{"name":"ben"}"#).await;
    let origin = node.socket("ben").await;
    node.socket("ann").await.join("r").await.unwrap();
    drop(wire);
    for number in 0..COUNT {
        let emitted = origin
            .publish(room("r"))
            .emit_raw(numbered("e", number), Vec::new());
        if number % 500 == 499 {
            emitted.await.unwrap();
        } else {
            emitted.forget();
        }
    }
    let noise = tokio::spawn(make_noise(origin));
    let pid = &connect["pid"];
    let (mut random, mut next, mut others, mut cuts) = (SEED, 0, 0, 0);
    let mut offset = Value::Null;
    while next < COUNT {
        let auth = json!({ "name": "ann", "pid": pid, "offset": offset });
        let (mut wire, connect) = node.connect(&auth.to_string()).await;
        assert_eq!(&connect["pid"], pid, "not recovered; seed {SEED}");
        random = random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        for _ in 0..random >> 54 {
            let (event, stamp) = wire.event().await;
            if event[0] == "e" {
                assert_eq!(event[1], next, "after {cuts} cuts; seed {SEED}");
                next += 1;
            } else {
                others += 1;
            }
            offset = stamp.into();
        }
        cuts += 1;
    }
    noise.abort();
    assert!(others > 0 && cuts > 5, "{others} others, {cuts} cuts");
    node.die().await;
}

#[tokio::test]
async fn the_dropped_events_of_an_ended_sockets_room_are_a_gap() {
    let mut options = Options::default();
    options.settings.retention_count = 1;
    let node = one_node(options).await;
    let _connections = [
        node.connect(r#"{"name":"ann"}"#).await,
        node.connect(r#"{"name":"bob"}"#).await,
    ];
    let (ann, bob) = (node.socket("ann").await, node.socket("bob").await);
    let received = bob.to(ann.id()).emit("e", 1).await.unwrap();
    let missed = bob.to(ann.id()).emit("e", 2).await.unwrap();
    ann.disconnect(false);
    bob.to("other").emit("e", 3).await.unwrap();
    for (after, complete) in [(received, false), (missed, true)] {
        let joined = bob.join_after(ann.id(), after).await.unwrap();
        assert_eq!(joined.complete, complete);
    }
    node.die().await;
}
