//! Tests packet rules and dispatch as literal packets, against a real one-node cluster.

mod hostile;
mod moving;
mod msgpack;
mod peer_requests;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use roomcast_types::limits;
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::testing::{EVENT_BYTES_MAX, Node, Wire};
use super::*;

/// A handler that records what it sees. Its slow events wait at a gate.
#[derive(Clone)]
struct Script {
    seen: Arc<Mutex<Vec<String>>>,
    gate: Arc<Semaphore>,
    slow_connect: bool,
    /// The last socket that connected.
    socket: Arc<Mutex<Option<Socket>>>,
}

impl Script {
    fn new() -> Self {
        Self {
            seen: Arc::default(),
            gate: Arc::new(Semaphore::new(0)),
            slow_connect: false,
            socket: Arc::default(),
        }
    }

    fn note(&self, seen: impl Into<String>) {
        self.seen.lock().push(seen.into());
    }

    fn seen(&self) -> Vec<String> {
        self.seen.lock().clone()
    }

    async fn pass_gate(&self) {
        self.gate.acquire().await.unwrap().forget();
    }

    /// Waits until the handler has recorded `count` entries.
    async fn until_seen(&self, node: &Node, count: usize) -> Vec<String> {
        node.until(&format!("{count} notes"), |_| {
            self.seen.lock().len() >= count
        })
        .await;
        self.seen()
    }

    async fn node(&self) -> Node {
        Node::start(Namespaces::closed().open("/", self.clone())).await
    }
}

#[async_trait]
impl Handler for Script {
    async fn decide_with(
        &self,
        request: &ConnectRequest<'_>,
        _: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        if request.auth.get("gate").is_some() {
            self.pass_gate().await;
        }
        if request.auth.get("refuse").is_some() {
            return Err(Rejection {
                message: "not you".into(),
                data: Some(json!({ "code": 7 })),
            }
            .into());
        }
        Ok(Decision::default())
    }

    async fn on_connect(&self, socket: &Socket) {
        *self.socket.lock() = Some(socket.clone());
        self.note("connecting");
        if self.slow_connect {
            self.pass_gate().await;
        }
        self.note("connected");
    }

    async fn on_event(&self, socket: &Socket, event: Event, ack: Option<Ack>) {
        let args = String::from_utf8(roomcast_proto::socketio::args::join(&event.args).to_vec());
        match event.name.as_str() {
            "slow" => self.pass_gate().await,
            "kick" => socket.disconnect(false),
            "kick all" => socket.disconnect(true),
            _ => {}
        }
        self.note(format!("{} {}", event.name, args.unwrap()));
        if let Some(ack) = ack {
            ack.send_raw(br#"["done"]"#, event.attachments);
        }
    }

    async fn on_disconnect(&self, _socket: &Socket, reason: &str) {
        self.note(format!("gone: {reason}"));
    }
}

#[tokio::test]
async fn history_is_unavailable_while_its_namespace_moves_but_not_while_it_is_closed() {
    let node = Script::new().node().await;
    let io = Io::new(Arc::clone(&node.cluster), "/a".into());
    let names = ["/a".to_owned()];
    io.to("r").emit("e", ()).await.unwrap();
    io.close_namespaces(&names).await.unwrap();
    io.begin_split(&names).await.unwrap();
    let page = io.history("r", HistoryFrom::Oldest, 9).await;
    assert_eq!(page.err(), Some(OperationError::Unavailable));
    io.abandon_split().await.unwrap();
    let page = io.history("r", HistoryFrom::Oldest, 9).await;
    assert_eq!(page.unwrap().events.len(), 1);
    node.end().await;
}

#[tokio::test]
async fn a_rejection_names_its_fence_although_the_namespace_has_been_opened_since() {
    let node = Script::new().node().await;
    let io = Io::new(Arc::clone(&node.cluster), "/a".into());
    let names = ["/a".to_owned()];
    io.close_namespaces(&names).await.unwrap();
    let rejected = io.to("r").emit("e", ()).start_with_causes();
    io.open_namespaces(&names, false).await.unwrap();
    let closed = Refusal::fenced(roomcast_state::Fence::Closed);
    assert_eq!(rejected.await, Err(closed));
    node.end().await;
}

#[tokio::test]
async fn concurrent_changes_of_fences_take_turns_instead_of_conflicting() {
    let node = Node::start_with_groups(Namespaces::closed(), 4).await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    let names = Vec::from_iter((0..200).map(|number| [format!("/customer-{number}-*")]));
    let changes = names.iter().map(|name| io.close_namespaces(name));
    futures_util::future::try_join_all(changes).await.unwrap();
    assert_eq!(io.fences(None).await.unwrap().rules.len(), names.len());
    node.end().await;
}

#[tokio::test]
async fn a_volatile_flood_of_one_user_does_not_displace_other_events() {
    let script = Script::new();
    let node = script.node().await;
    let mut wire = node.joined().await;
    wire.ask(r#"["hello"]"#).await;
    let socket = script.socket.lock().clone().unwrap();
    // The fan-out does not run until this task waits.
    for _ in 0..limits::FANOUT_ASKS_MAX {
        socket.to("empty").volatile().emit("flood", ()).unwrap();
    }
    socket
        .io()
        .to(socket.id())
        .transient()
        .emit("other", ())
        .unwrap();
    assert!(wire.next().await.starts_with(r#"42["other""#));
    node.end().await;
}

#[tokio::test]
async fn events_run_in_order_and_a_slow_one_delays_the_rest() {
    let script = Script::new();
    let node = script.node().await;
    let mut wire = node.joined().await;
    for event in [
        r#"42["a",1]"#,
        r#"42["slow"]"#,
        r#"42["b"]"#,
        r#"427["c",{"x":2}]"#,
    ] {
        wire.send(event).await;
    }
    script.until_seen(&node, 3).await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert_eq!(script.seen()[1..], ["connected", "a [1]"]);
    script.gate.add_permits(1);
    assert_eq!(wire.next().await, r#"437["done"]"#);
    assert_eq!(script.seen()[3..], ["slow []", "b []", r#"c [{"x":2}]"#]);
    node.end().await;
}

#[tokio::test]
async fn an_event_sent_directly_after_connect_waits_for_the_connect_handler() {
    let script = Script {
        slow_connect: true,
        ..Script::new()
    };
    let node = script.node().await;
    let mut wire = node.client().await;
    wire.send("40").await;
    wire.send(r#"420["early"]"#).await;
    wire.next().await;
    script.until_seen(&node, 1).await;
    assert_eq!(script.seen(), ["connecting"]);
    script.gate.add_permits(1);
    assert_eq!(wire.next().await, r#"430["done"]"#);
    assert_eq!(script.seen(), ["connecting", "connected", "early []"]);
    node.end().await;
}

#[tokio::test]
async fn a_full_queue_stops_reading_and_loses_nothing() {
    let script = Script::new();
    let node = script.node().await;
    let mut wire = node.joined().await;
    wire.send(r#"42["slow"]"#).await;
    let filler = "x".repeat(1000);
    let count = limits::SOCKET_EVENTS_QUEUED_MAX * 2;
    let mut sent = 0;
    let queued = limits::SOCKET_EVENTS_QUEUED_MAX;
    let event = |number: usize| format!(r#"42["e",{number},"{filler}"]"#);
    while wire.is_taken(&event(sent), sent < queued).await {
        sent += 1;
        assert!(sent < count, "all were read");
    }
    // The rest is in intermediate buffers, which hold about ten events.
    assert!((queued..queued + 30).contains(&sent), "{sent}");
    script.gate.add_permits(1);
    // The send that timed out had already started, and the stream continues after it.
    let seen = script.until_seen(&node, 3 + sent).await;
    for (n, seen) in seen[3..3 + sent].iter().enumerate() {
        assert!(
            seen.starts_with(&format!("e [{n},")),
            "{n}: {}",
            &seen[..20]
        );
    }
    node.end().await;
}

/// Sends the texts, and expects a close for a protocol violation, ignoring earlier messages.
async fn expect_violation(node: &Node, texts: &[&str]) {
    let mut wire = node.client().await;
    for text in texts {
        wire.send(text).await;
    }
    assert_eq!(
        wire.closed().await,
        (1002, "protocol violation".into()),
        "{texts:?}"
    );
}

/// An event before CONNECT, a `44` from a client, or a reserved event name closes the connection.
/// So does a namespace name above 4 KiB.
#[tokio::test]
async fn a_protocol_violation_by_the_client_closes_the_connection() {
    let node = Script::new().node().await;
    let long = format!("40/{},", "n".repeat(5000));
    for texts in [
        &[long.as_str()][..],
        &[r#"42["before connect"]"#],
        &["40", r#"42/other,["e"]"#],
        &["40", "42[]"],
        &["40", r#"42["disconnect"]"#],
        &["40", r#"42{"no":"array"}"#],
        &["40", "49"],
        &["40", r#"44{"message":"only servers send this"}"#],
        &[
            "40",
            r#"451-["e",{"_placeholder":true,"num":0}]"#,
            r#"42["between"]"#,
        ],
    ] {
        expect_violation(&node, texts).await;
    }
    node.until("empty room", |node| node.connected() == 0).await;
    node.end().await;
}

#[tokio::test]
async fn an_unknown_namespace_is_rejected_and_the_connection_stays_open() {
    let node = Script::new().node().await;
    let mut wire = node.client().await;
    wire.send("40/unknown,").await;
    assert_eq!(
        wire.next().await,
        r#"44/unknown,{"message":"Invalid namespace"}"#
    );
    let long = "n".repeat(limits::NAMESPACE_NAME_BYTES_MAX - 1);
    wire.send(&format!("40/{long},")).await;
    let refusal = format!(r#"44/{long},{{"message":"Invalid namespace"}}"#);
    assert_eq!(wire.next().await, refusal);
    wire.send("40").await;
    assert!(wire.next().await.starts_with("40{"));
    node.end().await;
}

/// A client that the application rejects receives the application's message and data. It may send
/// CONNECT again.
#[tokio::test]
async fn a_rejected_client_may_retry_on_the_same_connection() {
    let script = Script::new();
    let node = script.node().await;
    let mut wire = node.client().await;
    wire.send(r#"40{"refuse":true}"#).await;
    wire.send(r#"42["dropped"]"#).await;
    assert_eq!(
        wire.next().await,
        r#"44{"message":"not you","data":{"code":7}}"#
    );
    wire.send("40").await;
    assert!(wire.next().await.starts_with("40{"));
    wire.send(r#"421["kept"]"#).await;
    assert_eq!(wire.next().await, r#"431["done"]"#);
    assert_eq!(script.seen(), ["connecting", "connected", "kept []"]);
    node.end().await;
}

/// Events and acks may be binary, with at most 10 attachments.
#[tokio::test]
async fn attachments_are_delivered_with_their_event_and_its_ack() {
    let script = Script::new();
    let node = script.node().await;
    let mut wire = node.joined().await;
    wire.send(r#"451-5["e",{"_placeholder":true,"num":0}]"#)
        .await;
    wire.send_binary(b"\x00\xff").await;
    assert_eq!(wire.next().await, r#"461-5["done"]"#);
    assert_eq!(&wire.next_binary().await[..], b"\x00\xff");
    node.end().await;
}

#[tokio::test]
async fn a_python_nan_is_read_as_null_and_the_connection_stays_open() {
    let script = Script::new();
    let node = script.node().await;
    let mut wire = node.joined().await;
    wire.send(r#"421["value",NaN,{"a":[-Infinity,"NaN"]}]"#)
        .await;
    assert_eq!(wire.next().await, r#"431["done"]"#);
    assert_eq!(script.seen()[2..], [r#"value [null,{"a":[null,"NaN"]}]"#]);
    node.end().await;
}

#[tokio::test]
async fn an_oversized_event_gets_an_error_ack_and_the_session_continues() {
    let script = Script::new();
    let node = script.node().await;
    let mut wire = node.joined().await;
    let huge = "x".repeat(EVENT_BYTES_MAX + limits::PACKET_OVERHEAD_BYTES_MAX);
    wire.send(&format!(r#"42["e","{huge}"]"#)).await;
    wire.send(&format!(r#"423["e","{huge}"]"#)).await;
    let refusal = wire.next().await;
    assert!(
        refusal.starts_with(r#"433[{"ok":false,"error":{"code":"too_large""#),
        "{refusal}"
    );
    wire.send(r#"424["small"]"#).await;
    assert_eq!(wire.next().await, r#"434["done"]"#);
    assert_eq!(script.seen()[2..], ["small []"]);
    node.end().await;
}

#[tokio::test]
async fn a_disconnect_packet_ends_the_session_and_the_client_may_reconnect() {
    let script = Script::new();
    let node = script.node().await;
    let mut wire = node.joined().await;
    wire.send("41").await;
    let seen = script.until_seen(&node, 3).await;
    assert_eq!(seen[2], "gone: client namespace disconnect");
    let ended = |node: &Node| node.cluster.groups()[0].view().counts();
    node.until("end", |node| ended(node).connected + ended(node).away == 0)
        .await;
    wire.send("40").await;
    assert!(
        wire.next().await.starts_with("40{"),
        "on the same connection"
    );
    node.end().await;
}

#[tokio::test]
async fn a_kicked_socket_gets_one_disconnect_packet_and_may_reconnect() {
    let script = Script::new();
    let node = script.node().await;
    let mut wire = node.joined().await;
    wire.send(r#"42["kick"]"#).await;
    wire.send(r#"42["too late"]"#).await;
    assert_eq!(wire.next().await, "41");
    wire.send("40").await;
    assert!(
        wire.next().await.starts_with("40{"),
        "the connection goes on"
    );
    wire.send(r#"421["e"]"#).await;
    assert_eq!(wire.next().await, r#"431["done"]"#);
    let seen = script.seen();
    let gone: Vec<_> = seen
        .iter()
        .filter(|seen| seen.starts_with("gone"))
        .collect();
    assert_eq!(gone, ["gone: server namespace disconnect"]);
    assert!(
        !seen.iter().any(|seen| seen.starts_with("too late")),
        "{seen:?}"
    );
    node.until("one session", |node| node.connected() == 1)
        .await;
    node.end().await;
}

#[tokio::test]
async fn a_kick_with_the_whole_connection_closes_it() {
    let script = Script::new();
    let node = script.node().await;
    let mut wire = node.joined().await;
    wire.send(r#"42["kick all"]"#).await;
    assert_eq!(wire.next().await, "41");
    assert_eq!(wire.closed().await, (1000, String::new()));
    let seen = script.until_seen(&node, 4).await;
    assert_eq!(
        seen[2..],
        ["kick all []", "gone: server namespace disconnect"]
    );
    node.end().await;
}

#[tokio::test]
async fn a_lost_transport_marks_the_session_as_away() {
    let script = Script::new();
    let node = script.node().await;
    let wire = node.joined().await;
    drop(wire);
    let seen = script.until_seen(&node, 3).await;
    assert_eq!(seen[2], "gone: transport close");
    let away = |node: &Node| node.cluster.groups()[0].view().counts().away;
    node.until("away session", |node| away(node) == 1).await;
    node.end().await;
}

#[tokio::test]
async fn a_client_that_disconnects_during_connect_leaves_no_stale_session() {
    let script = Script::new();
    let node = script.node().await;
    // Vary the pause, to hit the gaps between all stages of the connect.
    for pause in 0..60_u64 {
        let mut wire = node.client().await;
        wire.send("40").await;
        tokio::time::sleep(Duration::from_micros(pause * 50)).await;
        drop(wire);
    }
    tokio::time::sleep(Duration::from_millis(200)).await;
    node.until("empty room", |node| node.connected() == 0).await;
    node.end().await;
}

#[tokio::test]
async fn a_disconnect_packet_during_connect_ends_the_socket() {
    let script = Script::new();
    let node = script.node().await;
    let mut wire: Wire = node.client().await;
    wire.send(r#"40{"gate":true}"#).await;
    wire.send("41").await;
    wire.send("40").await;
    assert!(wire.next().await.starts_with("40{"), "the second one");
    script.gate.add_permits(1);
    let seen = script.until_seen(&node, 5).await;
    let reason = "gone: client namespace disconnect".to_owned();
    assert!(seen.contains(&reason), "{seen:?}");
    node.until("one session", |node| node.connected() == 1)
        .await;
    node.end().await;
}

#[tokio::test]
async fn acks_are_routed_to_the_broadcast_that_requested_them() {
    let script = Script::new();
    let node = script.node().await;
    let mut wires = [node.joined().await, node.joined().await];
    let socket = script.socket.lock().clone().unwrap();
    let asking = tokio::spawn(async move {
        let everybody = socket.publish(Target::everyone());
        let event = bytes::Bytes::from_static(br#"["q"]"#);
        everybody
            .timeout(Duration::from_secs(20))
            .emit_with_ack_raw(event, Vec::new())
            .await
    });
    let mut outsider = None;
    for (wire, answer) in wires.iter_mut().zip(["1", "2"]) {
        let asked = wire.next().await;
        let number = asked
            .strip_prefix("42")
            .and_then(|t| t.strip_suffix(r#"["q"]"#));
        let number: u64 = number.unwrap_or_else(|| panic!("{asked}")).parse().unwrap();
        if outsider.is_none() {
            // This client connects after the event, so no acknowledgement is expected from it.
            let mut wire = node.joined().await;
            wire.send(&format!("43{number}[9]")).await;
            wire.ask(r#"["its answer was read"]"#).await;
            outsider = Some(wire);
        }
        // An unknown acknowledgement ID is ignored without an error.
        wire.send(&format!("43{}[0]", number + 1)).await;
        wire.send("439007199254740991[0]").await;
        wire.send(&format!("43{number}[{answer}]")).await;
    }
    let answers = asking.await.unwrap().unwrap();
    let mut data: Vec<_> = answers.answers.values().map(|a| a.data.to_vec()).collect();
    data.sort();
    assert_eq!(
        (answers.missing, data),
        (vec![], vec![b"[1]".to_vec(), b"[2]".to_vec()])
    );
    assert_eq!(
        node.cluster.relay_links(),
        0,
        "no link to a node that is no member"
    );
    node.end().await;
}

#[tokio::test]
async fn operations_reach_the_log_in_the_order_of_their_issue() {
    let script = Script::new();
    let node = script.node().await;
    let mut wire = node.joined().await;
    let socket = script.socket.lock().clone().unwrap();
    let count = limits::BATCH_OPS_MAX * 2;
    for n in 0..count {
        let event = format!(r#"["n",{n}]"#);
        socket.own().emit_raw(event, Vec::new()).forget();
    }
    for n in 0..count {
        let event = wire.next().await;
        assert!(
            event.starts_with(&format!(r#"42["n",{n},""#)),
            "{n}: {event}"
        );
    }
    node.end().await;
}

#[tokio::test]
async fn events_for_a_slow_handler_stay_within_the_share_of_their_namespace() {
    let script = Script::new();
    let node = script.node().await;
    let mut wire = node.joined().await;
    let pool = &node.engine().memory().requests;
    let _others = pool.charge("others", pool.capacity() - 2_000);
    for _ in 0..30 {
        wire.send(r#"42["slow"]"#).await;
    }
    node.until("a full share", |_| pool.free() < 600).await;
    assert!(pool.free() >= 400);
    script.gate.add_permits(30);
    script.until_seen(&node, 32).await;
    node.until("the release", |_| pool.free() == 2_000).await;
    node.end().await;
}
