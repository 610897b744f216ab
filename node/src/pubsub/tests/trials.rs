//! Tests a client that closes its connection at one event, for a reason that the node cannot know.

use std::time::Duration;

use roomcast_engine::EngineConfig;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;

use super::notices::next_json;
use super::*;
use crate::socketio::{EventClass, UnloggedClass};

const POISON: &str = "poison";

/// How a client's connection ends at an event.
#[derive(Clone, Copy)]
enum Ending {
    Break,
    Close(u16),
    Silence,
}

const TOO_BIG: Ending = Ending::Close(1009);

/// A client that resumes after each failure.
struct Reader<'a> {
    node: &'a Node,
    auth: Value,
    wire: Wire,
    /// The first argument of each event, and `"new"` for each session that was not recovered.
    received: Vec<Value>,
    failures: usize,
    ending: Ending,
    /// After this many failures, the client accepts every event.
    failures_max: usize,
}

impl<'a> Reader<'a> {
    async fn joined(node: &'a Node, auth: Value) -> Self {
        let mut reader = Self {
            node,
            auth,
            wire: node.client().await,
            received: Vec::new(),
            failures: 0,
            ending: TOO_BIG,
            failures_max: usize::MAX,
        };
        reader.connect().await;
        reader.wire.send(r#"421["join","room"]"#).await;
        let response = reader.wire.next_but_pings().await;
        assert!(response.starts_with(r#"431[{"ok":true"#), "{response}");
        reader.received.clear();
        reader
    }

    async fn connect(&mut self) {
        self.wire = self.node.client().await;
        self.wire.send(&format!("40{}", self.auth)).await;
        let pid = next_json(&mut self.wire).await["pid"].take();
        if self.auth["pid"] != pid {
            self.received.push("new".into());
        }
        self.auth["pid"] = pid;
    }

    /// Ends the connection, and resumes after the node has recorded that.
    async fn fail(&mut self) {
        self.failures += 1;
        assert!(self.failures < 60, "the event blocks the reader");
        match self.ending {
            Ending::Break => self.wire = self.node.client().await,
            Ending::Close(code) => {
                let (code, reason) = (code.into(), "".into());
                let frame = Message::Close(Some(CloseFrame { code, reason }));
                self.wire.write(frame).await.unwrap();
            }
            Ending::Silence => {}
        }
        let is_away = |node: &Node| node.connected() == 0;
        self.node.until("the connection's end", is_away).await;
        self.connect().await;
    }

    /// Returns the first letters of a page's events, and the page.
    async fn page(&mut self, options: Value) -> (String, Value) {
        let request = json!(["history", "room", options]).to_string();
        let page = self.wire.ask(&request).await;
        let events = page["events"].as_array().unwrap().iter();
        let letters = events.map(|event| &event["args"][0].as_str().unwrap()[..1]);
        (String::from_iter(letters), page)
    }

    /// Reads until the first argument of an event is `last`, or a new session has started.
    async fn read_through(&mut self, last: &str) {
        while self
            .received
            .last()
            .is_none_or(|it| it != last && it != "new")
        {
            let event = next_json(&mut self.wire).await;
            let is_poison = event[1].as_str().is_some_and(|it| it.starts_with(POISON));
            if is_poison && self.failures < self.failures_max {
                self.fail().await;
            } else {
                self.auth["offset"] = event[2].clone();
                self.received.push(event[1].clone());
            }
        }
    }
}

/// Publishes events, and returns their offsets.
async fn publish(node: &Node, texts: &[&str]) -> Vec<String> {
    let (io, mut offsets) = (Io::new(Arc::clone(&node.cluster), "/".into()), Vec::new());
    for text in texts {
        offsets.push(io.to("room").emit("e", text).await.unwrap().to_string());
    }
    offsets
}

/// Emits an event with more arguments than the JavaScript parser accepts. No client can do that.
async fn emit_wide(node: &Node, class: EventClass) {
    let event = format!(r#"["wide"{}]"#, ",0".repeat(120));
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    if let Some(logged) = io
        .to("room")
        .emit_as(class, event.into(), Vec::new())
        .unwrap()
    {
        logged.await.unwrap();
    }
}

fn gap(offset: &str) -> Value {
    json!({ "rooms": ["room"], "reason": "undeliverable", "offset": offset })
}

#[tokio::test]
async fn a_session_is_not_recovered_and_its_successor_reads_all_other_events() {
    let node = node().await;
    let mut reader = Reader::joined(&node, json!({})).await;
    let offsets = publish(&node, &["a", POISON, "b"]).await;
    reader.read_through("b").await;
    assert_eq!(
        (json!(reader.received), reader.failures),
        (json!(["a", "new"]), 4)
    );

    let page = reader.wire.ask(r#"["history","room"]"#).await;
    let events = page["events"].as_array().unwrap().iter();
    assert_eq!(
        Value::from_iter(events.map(|it| it["args"][0].clone())),
        json!(["a", "b"])
    );
    assert_eq!(page["complete"], false);
    reader.received.clear();
    reader
        .wire
        .ask(&json!(["join", "room", { "after": offsets[0] }]).to_string())
        .await;
    reader.read_through("b").await;
    assert_eq!(
        (json!(reader.received), reader.failures),
        (json!([gap(&offsets[1]), "b"]), 4)
    );
    node.end().await;
}

/// Returns what a reader gets of a large event, and how many of its connections have ended.
async fn read_large(node: Node, ending: Ending, failures_max: usize) -> (String, usize) {
    let mut reader = Reader::joined(&node, json!({})).await;
    (reader.ending, reader.failures_max) = (ending, failures_max);
    publish(&node, &[&(POISON.to_owned() + &"x".repeat(90_000)), "b"]).await;
    reader.read_through("b").await;
    let starts = reader.received.iter().map(|it| &it.as_str().unwrap()[..1]);
    let result = (String::from_iter(starts), reader.failures);
    node.end().await;
    result
}

#[tokio::test]
async fn a_large_event_survives_dozens_of_broken_or_closed_connections() {
    for ending in [Ending::Break, Ending::Close(1000), Ending::Close(1001)] {
        let read = read_large(node().await, ending, 30).await;
        assert_eq!(read, ("pb".into(), 30));
    }
}

#[tokio::test]
async fn an_event_that_breaks_every_connection_does_not_block_its_reader() {
    let read = read_large(node().await, Ending::Break, usize::MAX).await;
    assert_eq!(read, ("n".into(), 52));
}

#[tokio::test]
async fn a_large_event_is_given_up_after_it_has_outlasted_four_heartbeats() {
    let config = EngineConfig {
        ping_interval: Duration::from_millis(200),
        ping_timeout: Duration::from_secs(2),
        ..EngineConfig::standard()
    };
    let namespaces = Namespaces::closed().open("/", Pubsub::default());
    let node = Node::start_with(namespaces, config).await;
    let read = read_large(node, Ending::Silence, usize::MAX).await;
    assert_eq!(read, ("n".into(), 6));
}

#[tokio::test]
async fn a_subscriber_gets_a_gap_for_each_such_event_and_keeps_the_others() {
    let node = node().await;
    let mut reader =
        Reader::joined(&node, json!({ "subscriber": "jobs", "ack": "received" })).await;
    let offsets = publish(&node, &["a", POISON, POISON, "b"]).await;
    reader.read_through("b").await;
    assert_eq!(
        json!(reader.received),
        json!(["a", gap(&offsets[1]), gap(&offsets[2]), "b"])
    );
    node.end().await;
}

#[tokio::test]
async fn the_replay_of_a_join_continues_after_such_an_event() {
    let node = node().await;
    let offsets = publish(&node, &["before", "a", POISON, "b"]).await;
    let mut reader = Reader::joined(&node, json!({})).await;
    reader
        .wire
        .ask(&json!(["join", "room", { "after": offsets[0] }]).to_string())
        .await;
    reader.read_through("b").await;
    assert_eq!(json!(reader.received), json!(["a", gap(&offsets[2]), "b"]));
    node.end().await;
}

#[tokio::test]
async fn connections_that_end_before_the_event_is_sent_or_restart_without_a_pid_cost_no_event() {
    let node = node().await;
    let mut reader = Reader::joined(&node, json!({ "subscriber": "jobs", "ack": "manual" })).await;
    publish(&node, &["a"]).await;
    for _ in 0..8 {
        reader.connect().await;
    }
    for _ in 0..8 {
        reader.auth["pid"] = Value::Null;
        reader.connect().await;
        assert_eq!(next_json(&mut reader.wire).await[1], "a");
    }
    node.end().await;
}

#[tokio::test]
async fn a_success_restores_the_attempts_of_an_event_in_the_history() {
    let node = node().await;
    publish(&node, &[&"x".repeat(90_000)]).await;
    let mut reader = Reader::joined(&node, json!({})).await;
    for is_accepted in [false, true, false, false] {
        assert_eq!(reader.page(json!({})).await.0, "x");
        assert_eq!(reader.wire.next().await, "2");
        if is_accepted {
            reader.wire.send("3").await;
            reader.wire.ask(r#"["leave","none"]"#).await;
        }
        reader.fail().await;
    }
    let (letters, page) = reader.page(json!({})).await;
    assert_eq!((&*letters, &page["complete"]), ("", &json!(false)));
    node.end().await;
}

#[tokio::test]
async fn a_big_event_gets_its_own_page_after_a_failure_and_is_then_omitted() {
    let node = node().await;
    publish(&node, &["a", &"x".repeat(20_000), "b"]).await;
    let mut reader = Reader::joined(&node, json!({})).await;
    let mut pages = Vec::new();
    for _ in 0..3 {
        let mut options = json!({});
        // Reads until the end, or until the big event breaks the connection.
        loop {
            let (letters, page) = reader.page(options).await;
            pages.push(letters);
            if pages.last().unwrap().contains('x') || page["more"] != true {
                break;
            }
            options = json!({ "after": page["offset"] });
        }
        reader.fail().await;
    }
    assert_eq!(pages, ["axb", "a", "x", "ab"]);
    node.end().await;
}

#[tokio::test]
async fn a_page_does_not_wait_for_a_pong_that_is_behind_a_full_queue() {
    let node = node().await;
    publish(&node, &[&"x".repeat(20_000)]).await;
    let mut reader = Reader::joined(&node, json!({})).await;
    reader.page(json!({})).await;
    reader.ending = Ending::Break;
    reader.fail().await;
    let mut requests = vec![r#"421["history","room"]"#.to_owned(); 2];
    requests.extend(vec![
        "42[\"\"]".to_owned();
        limits::SOCKET_EVENTS_QUEUED_MAX + 1
    ]);
    assert!(reader.wire.send_together(&requests).await);
    for _ in 0..2 {
        while !reader.wire.next().await.starts_with("431") {}
    }
    node.end().await;
}

/// Before 4.8, the JavaScript library leaves its connection open after a parse error.
#[tokio::test]
async fn a_client_that_answers_pings_after_a_parse_error_still_gets_a_gap() {
    let node = node().await;
    let connect = async |auth: Value| {
        let (handshake, kind) = (handshake(), roomcast_engine::ClientKind::Node);
        let mut wire = node
            .client_with(roomcast_engine::Newcomer { handshake, kind })
            .await;
        wire.send(&format!("40{auth}")).await;
        let pid = next_json(&mut wire).await["pid"].take();
        (wire, pid)
    };
    let (mut wire, pid) = connect(json!({})).await;
    wire.ask(r#"["join","room"]"#).await;
    emit_wide(&node, EventClass::Logged).await;
    for _ in 0..2 {
        assert_eq!(next_json(&mut wire).await[0], "wide");
        assert_eq!(wire.next().await, "2");
        wire.send("3").await;
        // The operations of a socket keep their order, so the trial is in the log afterwards.
        wire.ask(r#"["leave","none"]"#).await;
        wire.ask(r#"["leave","none"]"#).await;
        (wire, _) = connect(json!({ "pid": pid })).await;
    }
    assert_eq!(next_json(&mut wire).await[0], "roomcast:gap");
    node.end().await;
}

/// Returns a JavaScript client that is in the room.
async fn javascript_member(node: &Node, auth: Value) -> Wire {
    let (handshake, kind) = (handshake(), roomcast_engine::ClientKind::Node);
    let mut wire = node
        .client_with(roomcast_engine::Newcomer { handshake, kind })
        .await;
    wire.send(&format!("40{auth}")).await;
    next_json(&mut wire).await;
    assert_eq!(wire.ask(r#"["join","room"]"#).await["ok"], true);
    wire
}

#[tokio::test]
async fn an_unlogged_event_that_the_parser_may_reject_is_dropped_only_for_that_parser() {
    let node = node().await;
    let mut other = Reader::joined(&node, json!({})).await.wire;
    for recovery in [true, false] {
        let mut wire = javascript_member(&node, json!({ "recovery": recovery })).await;
        emit_wide(&node, EventClass::Unlogged(UnloggedClass::Transient)).await;
        assert_eq!(next_json(&mut other).await[0], "wide");
        publish(&node, &["next"]).await;
        for wire in [&mut wire, &mut other] {
            assert_eq!(next_json(wire).await[1], "next");
        }
    }
    node.end().await;
}

/// The JavaScript library would handle the earlier events of the same read twice.
#[tokio::test]
async fn an_event_that_the_parser_may_reject_waits_until_the_earlier_ones_are_confirmed() {
    let node = node().await;
    let mut wire = javascript_member(&node, json!({})).await;
    publish(&node, &["first"]).await;
    emit_wide(&node, EventClass::Logged).await;
    for expected in [r#"42["e","first""#, "2", r#"42["wide""#, "2"] {
        let packet = wire.next().await;
        assert!(packet.starts_with(expected), "{packet}");
        if expected == "2" {
            wire.send("3").await;
        }
    }
    // The client has proved that its parser accepts such events.
    publish(&node, &["second"]).await;
    assert!(wire.next().await.starts_with(r#"42["e","second""#));
    wire.ask(r#"["leave","none"]"#).await;
    for class in [
        EventClass::Logged,
        EventClass::Unlogged(UnloggedClass::Transient),
    ] {
        emit_wide(&node, class).await;
        assert!(wire.next().await.starts_with(r#"42["wide""#));
    }
    node.end().await;
}
