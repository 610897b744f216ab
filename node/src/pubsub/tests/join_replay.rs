//! Tests joins with a starting point.

use std::collections::{BTreeSet, VecDeque};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use roomcast_engine::EngineConfig;
use roomcast_proto::offset::ResumeOffset;
use roomcast_state::ReplayPoint;
use roomcast_types::ids::{Position, SocketId};

use super::authorizer::{Guarded, auth};
use super::client::{Client, room_token};
use super::notices::{PLAIN, connect, next_json};
use super::*;
use crate::socketio::replay_request;

const POLICY: &str = r#"["/"]
"open:*" = "join history"
"live" = "join"
"user:{sub}" = "joined"
"#;

#[tokio::test]
async fn a_replay_obeys_permissions_and_exclusions() {
    let guarded = Guarded::with_policy(POLICY).await;
    let io = guarded.io();
    let after = io.to("open:a").emit("old", ()).await.unwrap().to_string();
    io.to(["open:a", "open:b", "live"])
        .emit("both", ())
        .await
        .unwrap();
    io.to("open:a")
        .except("user:ada")
        .emit("hidden", ())
        .await
        .unwrap();
    io.to("dm").emit("direct", ()).await.unwrap();
    let mut ada = Client::connect(&guarded, &auth("ada", json!({})))
        .await
        .unwrap();
    let token = |allow| room_token("ada", 3600, "", "dm", allow);
    for (rooms, options, code) in [
        (
            json!(["open:a", "live"]),
            json!({ "after": after }),
            "forbidden",
        ),
        (json!("live"), json!({ "after": null }), "forbidden"),
        (json!("live"), json!({ "last": 1 }), "forbidden"),
        (json!("open:a"), json!({ "last": 0 }), "invalid"),
        (json!(["open:a", "secret"]), json!({}), "forbidden"),
        (json!(["open:a", ada.id]), json!({}), "forbidden"),
        (
            json!("dm"),
            json!({ "after": after, "token": token("") }),
            "forbidden",
        ),
        (
            json!(["dm", "secret"]),
            json!({ "token": token("") }),
            "invalid",
        ),
        (json!("live"), json!("any text"), "invalid"),
        (json!("live"), json!([]), "invalid"),
        (json!("live"), json!(""), "ok"),
        (json!("live"), json!(null), "ok"),
        (json!(["open:a", "open:b"]), json!({ "after": after }), "ok"),
        (
            json!("dm"),
            json!({ "after": after, "token": token("history") }),
            "ok",
        ),
    ] {
        assert_eq!(
            ada.outcome(json!(["join", rooms, options])).await,
            code,
            "{rooms}"
        );
    }
    let events = ada.events().await;
    let events: Value = events
        .iter()
        .map(|it| json!([it[0], it[1]["rooms"]]))
        .collect();
    assert_eq!(
        events,
        json!([["both", ["open:a", "open:b"]], ["direct", ["dm"]]])
    );
    guarded.end().await;
}

#[tokio::test]
async fn the_verdict_precedes_the_replay() {
    let node = node().await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    let first = io.to("a").emit("e", 1).await.unwrap();
    io.to("a").emit("e", 2).await.unwrap();
    let mut wire = node.joined().await;
    let future = Offset {
        index: 1 << 40,
        ..first
    };
    for after in [
        json!(null),
        json!(""),
        json!("1.1.0"),
        json!(future.to_string()),
    ] {
        let ack = wire
            .ask(&json!(["join", "a", { "after": after }]).to_string())
            .await;
        assert_eq!(
            (&ack["ok"], &ack["complete"]),
            (&json!(true), &json!(false)),
            "{after}"
        );
    }
    let join = json!(["join", "a", { "after": first.to_string() }]).to_string();
    let expected = json!({ "ok": true, "offset": first.to_string(), "complete": true });
    assert_eq!(wire.ask(&join).await, expected);
    assert_eq!(next_json(&mut wire).await[1], 2);
    // A repeated join must not move the client's offset back.
    assert_ne!(wire.ask(&join).await["offset"], expected["offset"]);
    node.end().await;
}

#[tokio::test]
async fn last_applies_unless_the_client_has_a_starting_point() {
    let node = node().await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    let first = io.to("a").emit("e", 1).await.unwrap().to_string();
    for (room, value) in [("a", 2), ("b", 3), ("a", 4)] {
        io.to(room).emit("e", value).await.unwrap();
    }
    for (options, expected) in [
        (json!({ "last": 1 }), &[3, 4][..]),
        (json!({ "last": 1, "after": null }), &[3, 4]),
        (json!({ "last": 1, "after": first }), &[2, 3, 4]),
        (json!({ "last": 9 }), &[1, 2, 3, 4]),
    ] {
        let mut wire = node.joined().await;
        let join = json!(["join", ["a", "b", "empty"], options]).to_string();
        assert_eq!(wire.ask(&join).await["complete"], true, "{options}");
        for value in expected {
            assert_eq!(next_json(&mut wire).await[1], *value, "{options}");
        }
    }
    node.end().await;
}

#[tokio::test]
async fn an_unlogged_event_does_not_move_the_offset_before_the_join() {
    let node = node().await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    let mut wire = node.joined().await;
    let loaded = io.to("a").emit("e", 1).await.unwrap();
    let join = json!(["join", "a", { "after": loaded.to_string() }]);
    assert_eq!(wire.ask(&join.to_string()).await["complete"], true);
    io.to("a").transient().emit("typing", ()).unwrap();
    let event = next_json(&mut wire).await;
    let offset = event.as_array().unwrap().last().unwrap();
    let offset: Offset = offset.as_str().unwrap().parse().unwrap();
    assert!(offset.index >= loaded.index, "{event} after {loaded}");
    node.end().await;
}

#[tokio::test]
async fn the_gap_of_a_servers_join_is_reported_until_the_client_has_received_it() {
    let node = node().await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    let mut auth = connect(&node, json!({})).await.1;
    io.sockets_join("b")
        .replaying(replay_request(Some("1.1.0")).unwrap())
        .await
        .unwrap();
    io.to("b").emit("later", 1).await.unwrap();
    for expected in [
        json!(["roomcast:gap", { "rooms": ["b"] }]),
        json!(["later", 1]),
    ] {
        let mut event = next_json(&mut connect(&node, auth.clone()).await.0).await;
        auth["offset"] = event.as_array_mut().unwrap().pop().unwrap();
        assert_eq!(event, expected);
    }
    node.end().await;
}

#[tokio::test]
async fn a_replay_ends_at_the_last_event_that_was_sent() {
    let node = node().await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    let after = io.to("a").emit("e", 1).await.unwrap().to_string();
    io.to("a").emit("e", 2).await.unwrap();
    io.to("a").except("a").emit("e", 3).await.unwrap();
    let (mut wire, response) = connect(&node, json!({})).await;
    wire.ask(&json!(["join", "a", { "after": after }]).to_string())
        .await;
    let at: ResumeOffset = next_json(&mut wire).await[2]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    let [join, event] = [at.offset, at.event()].map(|at| Position::new(at.index, at.op));
    let id = SocketId::parse(response["sid"].as_str().unwrap()).unwrap();
    let is_trimmed = |node: &Node| {
        node.cluster.groups()[0]
            .view()
            .session_by_id(&id)
            .is_some_and(|session| session.ends_join_replay(ReplayPoint { join, event }))
    };
    node.until("trimmed replay", is_trimmed).await;
    node.end().await;
}

/// A client that reads slowly, and that resumes with the first of `fields` that an event has.
struct Reader {
    wire: Wire,
    auth: Value,
    fields: &'static [&'static str],
    expected: VecDeque<usize>,
}

impl Reader {
    async fn connect(node: &Node, seed: u64) -> (Self, Value) {
        let modes: [(_, &[&str]); 2] =
            [(None, &["/3"]), (Some(PLAIN), &["/2/resume", "/2/offset"])];
        let (pid, fields) = modes[seed as usize % 2];
        let auth = json!({ "meta": true, "seed": seed, "pid": pid });
        let (wire, _) = connect(node, auth.clone()).await;
        let mut reader = Self {
            wire,
            auth,
            fields,
            expected: VecDeque::new(),
        };
        let session = reader.next().await[1].clone();
        reader.auth["pid"] = session["pid"].clone();
        (reader, session)
    }

    /// Skips the notices of removals, but resumes with their offsets.
    async fn next(&mut self) -> Value {
        loop {
            let event = self.next_with_notices().await;
            if event[0] != "roomcast:left" {
                return event;
            }
        }
    }

    async fn next_with_notices(&mut self) -> Value {
        let event = next_json(&mut self.wire).await;
        if let Some(offset) = self
            .fields
            .iter()
            .find_map(|field| event.pointer(field)?.as_str())
        {
            self.auth["offset"] = offset.into();
        }
        event
    }

    async fn read(&mut self, count: usize) {
        for _ in 0..count.min(self.expected.len()) {
            assert_eq!(
                self.next().await[1][0],
                self.expected.pop_front().unwrap(),
                "{}",
                self.auth
            );
        }
    }
}

/// The model: a session gets an event when it is published or when a join asks for it, unless it
/// has the event through a room that it has not left since.
async fn search(node: &Node, seed: u64) {
    let (rng, io) = (
        &mut StdRng::seed_from_u64(seed),
        Io::new(Arc::clone(&node.cluster), "/".into()),
    );
    let (mut reader, session) = Reader::connect(node, seed).await;
    let socket = || io.to(session["id"].as_str().unwrap());
    let (mut log, mut member, mut sent) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for step in 0..60 {
        let rooms = BTreeSet::from([(); 2].map(|()| format!("{seed}:{}", rng.random_range(0..4))));
        let names = Vec::from_iter(rooms.clone());
        let mut due = Vec::new();
        match rng.random_range(0..=step.min(6)) {
            0 | 1 => {
                let count = if rng.random_ratio(1, 40) {
                    limits::REPLAY_PAGE_EVENTS + 9
                } else {
                    5
                };
                let numbers = log.len()..log.len() + count;
                due.extend(numbers.clone().filter(|_| !rooms.is_disjoint(&member)));
                let emit = |n| {
                    io.to(names.clone())
                        .emit("e", json!([n, "x".repeat(500)]))
                        .start()
                };
                for published in Vec::from_iter(numbers.map(emit)) {
                    log.push((published.await.unwrap().offset.to_string(), rooms.clone()));
                }
            }
            2 => {
                let after = rng.random_range(0..log.len());
                let request = replay_request(Some(&log[after].0)).unwrap();
                socket()
                    .sockets_join(names)
                    .replaying(request)
                    .await
                    .unwrap();
                due.extend((after + 1..log.len()).filter(|n| !rooms.is_disjoint(&log[*n].1)));
                member.extend(rooms.clone());
            }
            3 | 4 => {
                socket().sockets_leave(names).await.unwrap();
                member = &member - &rooms;
            }
            _ => {
                reader
                    .read(rng.random_range(0..=reader.expected.len()))
                    .await;
                reader.wire = connect(node, reader.auth.clone()).await.0;
                assert_eq!(reader.next().await[1]["recovered"], true, "{}", reader.auth);
            }
        }
        for n in due {
            if !log[n]
                .1
                .iter()
                .any(|room| sent.contains(&(n, room.clone())))
            {
                reader.expected.push_back(n);
            }
            sent.extend(rooms.intersection(&log[n].1).map(|room| (n, room.clone())));
        }
        sent.retain(|(_, room)| member.contains(room));
    }
    reader.read(usize::MAX).await;
    socket().emit("end", ()).await.unwrap();
    assert_eq!(reader.next().await[0], "end", "seed {seed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_joins_and_resumes_deliver_each_event_once() {
    let mut config = EngineConfig::standard();
    config.outbox.frames_max = 8;
    let node = Node::start_with(Namespaces::closed().open("/", Pubsub::default()), config).await;
    futures_util::future::join_all((0..24).map(|seed| search(&node, seed))).await;
    node.end().await;
}
