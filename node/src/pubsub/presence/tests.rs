//! Tests against a real one-node cluster that applying a chain of diffs yields the membership.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::FutureExt;
use roomcast_state::queries::{RoomChanges, RoomUpdate};
use roomcast_types::limits;
use serde_json::{Value, json};

use super::responses::{Listing, Responses, Start};
use crate::pubsub::Pubsub;
use crate::socketio::testing::{Node, Wire};
use crate::socketio::{
    Ack, ConnectRequest, Decision, Event, Handler, Io, Known, Namespaces, Socket, Unadmitted,
};

async fn node() -> Node {
    Node::start(Namespaces::closed().open("/", Pubsub::default())).await
}

/// Connects a named client, and joins `room` if one is given.
async fn client(node: &Node, name: &str, room: Option<&str>) -> Wire {
    let mut wire = node.client().await;
    wire.send(&format!(r#"40{{"identity":"{name}"}}"#)).await;
    wire.next().await;
    if let Some(room) = room {
        let joined = wire.ask(&format!(r#"["join","{room}"]"#)).await;
        assert_eq!(joined["ok"], true, "{joined}");
    }
    wire
}

/// A client's view of the room `r`, maintained as `docs/reference/events.md` describes.
#[derive(Debug, Default)]
struct Kept {
    offset: Value,
    members: BTreeMap<String, Value>,
    diffs: usize,
}

fn list<'a>(told: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> {
    let list = told.get(name).map(|list| list.as_array().expect(name));
    assert!(list.is_none_or(|list| !list.is_empty()), "{told}");
    list.into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().expect("a text").to_owned()
}

impl Kept {
    /// Subscribes, and reads all pages.
    async fn ask(wire: &mut Wire) -> Self {
        let mut kept = Self::default();
        let mut options = json!({});
        loop {
            let answer = wire.ask(&format!(r#"["presence","r",{options}]"#)).await;
            assert_eq!(answer["ok"], true, "{answer}");
            for member in answer["members"].as_array().expect("members") {
                kept.members.insert(text(&member["id"]), member.clone());
            }
            kept.offset = answer["offset"].clone();
            if answer["next"].is_null() {
                assert_eq!(answer["count"], kept.members.len());
                return kept;
            }
            options = json!({ "page": answer["next"] });
        }
    }

    /// Applies a diff, or a response that contains one.
    fn apply(&mut self, told: &Value) {
        assert_eq!(told["from"], self.offset, "{told}");
        assert_eq!(told["room"], "r");
        self.offset = told["offset"].clone();
        self.diffs += 1;
        for member in list(told, "join") {
            self.members.insert(text(&member["id"]), member.clone());
        }
        for id in list(told, "leave") {
            self.members.remove(&text(id));
        }
        for (name, state) in [("away", "away"), ("back", "connected")] {
            for id in list(told, name) {
                self.members.get_mut(&text(id)).expect("known")["state"] = json!(state);
            }
        }
        assert_eq!(told["count"], self.members.len(), "{told}");
    }

    /// Applies diffs until the condition holds.
    async fn until(&mut self, wire: &mut Wire, is: impl Fn(&Self) -> bool) {
        while !is(self) {
            let told = event(wire).await;
            self.apply(&told);
        }
    }

    /// Returns the members' names and states.
    fn people(&self) -> Vec<(String, String)> {
        let members = self.members.values();
        let people = members.map(|member| (text(&member["identity"]), text(&member["state"])));
        let mut people: Vec<_> = people.collect();
        people.sort();
        people
    }
}

/// Returns the argument of the next `presence` event.
async fn event(wire: &mut Wire) -> Value {
    let told = wire.next().await;
    let told = told.strip_prefix("42").unwrap_or_else(|| panic!("{told}"));
    let told: Value = serde_json::from_str(told).expect("JSON");
    assert_eq!(told[0], "presence");
    told[1].clone()
}

fn people(expected: &[(&str, &str)]) -> Vec<(String, String)> {
    let owned = |(name, state): &(&str, &str)| ((*name).to_owned(), (*state).to_owned());
    expected.iter().map(owned).collect()
}

#[tokio::test]
async fn applying_the_diffs_in_order_yields_the_member_list() {
    let node = node().await;
    let mut watcher = client(&node, "watcher", None).await;
    let mut ann = client(&node, "ann", Some("r")).await;
    let mut kept = Kept::ask(&mut watcher).await;
    assert_eq!(kept.people(), people(&[("ann", "connected")]));
    let start = kept.offset.clone();

    let ben = client(&node, "ben", Some("r")).await;
    kept.until(&mut watcher, |kept| kept.members.len() == 2)
        .await;
    // A later subscriber starts at the same offset as the others.
    let mut late = client(&node, "late", None).await;
    let mut second = Kept::ask(&mut late).await;
    assert_eq!(second.offset, kept.offset);
    drop(ben);
    let away = people(&[("ann", "connected"), ("ben", "away")]);
    kept.until(&mut watcher, |kept| kept.people() == away).await;
    ann.ask(r#"["leave","r"]"#).await;
    kept.until(&mut watcher, |kept| kept.members.len() == 1)
        .await;
    second
        .until(&mut late, |kept| kept.members.len() == 1)
        .await;
    assert_eq!(
        (&second.offset, second.people()),
        (&kept.offset, kept.people())
    );
    assert_eq!(kept.people(), people(&[("ben", "away")]));

    // It gets the changes that it missed, and then the same chain.
    let since = json!({ "after": start });
    let answer = late.ask(&format!(r#"["presence","r",{since}]"#)).await;
    let mut resumed = Kept {
        offset: start,
        members: BTreeMap::new(),
        diffs: 0,
    };
    resumed.apply(&answer);
    assert_eq!(answer.get("members"), None);
    assert_eq!(
        (&resumed.offset, resumed.people()),
        (&kept.offset, kept.people())
    );
    node.end().await;
}

#[tokio::test]
async fn a_presence_response_includes_the_clients_own_join_and_end_unsubscribes() {
    let node = node().await;
    let mut wire = client(&node, "ann", Some("r")).await;
    for round in 0..5 {
        let kept = Kept::ask(&mut wire).await;
        assert_eq!(kept.members.len(), 1, "{round}");
        let ended = wire.ask(r#"["presence","r",{"end":true}]"#).await;
        assert_eq!(ended, json!({ "ok": true }));
        for request in ["leave", "join"] {
            let answer = wire.ask(&format!(r#"["{request}","r"]"#)).await;
            assert_eq!(answer["ok"], true, "nothing is told any more: {answer}");
        }
    }
    // An offset of another log.
    let after = json!({ "after": "zzzz.1.1" });
    let answer = wire.ask(&format!(r#"["presence","r",{after}]"#)).await;
    assert_eq!(
        answer["count"],
        answer["members"].as_array().map_or(0, Vec::len)
    );
    node.end().await;
}

/// This holds even if the change happened before the next diff.
#[tokio::test]
async fn no_diff_is_sent_after_unsubscribing() {
    let handler = Pubsub::default();
    let node = Node::start(Namespaces::closed().open("/", handler.clone())).await;
    let mut wire = client(&node, "ann", Some("r")).await;
    Kept::ask(&mut wire).await;
    for request in [r#"["presence","r",{"end":true}]"#, r#"["leave","r"]"#] {
        assert_eq!(wire.ask(request).await["ok"], true);
    }
    node.until("an end", |_| handler.presence.is_empty()).await;
    assert_eq!(wire.ask(r#"["join","r"]"#).await["ok"], true);
    node.end().await;
}

#[tokio::test]
async fn a_burst_of_changes_is_coalesced_into_few_diffs() {
    const PEOPLE: usize = 150;
    let node = node().await;
    let mut crowd = Vec::new();
    for number in 0..PEOPLE {
        crowd.push(client(&node, &format!("p{number}"), Some("r")).await);
    }
    let mut watcher = client(&node, "watcher", None).await;
    let mut kept = Kept::ask(&mut watcher).await;
    assert_eq!(kept.members.len(), PEOPLE);
    let began = tokio::time::Instant::now();
    for wire in &mut crowd {
        wire.send(r#"42["leave","r"]"#).await;
    }
    kept.until(&mut watcher, |kept| kept.members.is_empty())
        .await;
    let ticks = began.elapsed().as_millis() / limits::PRESENCE_INTERVAL.as_millis();
    let diffs = kept.diffs;
    assert!(
        diffs as u128 <= ticks + 1 && diffs < PEOPLE / 2,
        "{diffs} {ticks}"
    );
    node.end().await;
}

/// Equal offsets are what lets the watchers share one frame.
#[tokio::test]
async fn watchers_that_joined_at_different_positions_get_the_same_bytes() {
    let node = node().await;
    let mut watchers = Vec::new();
    for number in 0..3 {
        let mut wire = client(&node, "watcher", Some(&format!("own{number}"))).await;
        Kept::ask(&mut wire).await;
        watchers.push(wire);
    }
    let _ann = client(&node, "ann", Some("r")).await;
    let first = watchers[0].next().await;
    let event: Value = serde_json::from_str(&first[2..]).unwrap();
    assert!(event[2].is_string(), "it ends with an offset: {first}");
    for watcher in &mut watchers[1..] {
        assert_eq!(watcher.next().await, first);
    }
    node.end().await;
}

#[tokio::test]
async fn equal_requests_between_two_diffs_share_one_response() {
    let node = node().await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    let _ann = client(&node, "ann", Some("r")).await;
    let query = RoomChanges {
        namespace: "/".into(),
        room: "r".to_owned(),
        after: None,
    };
    let Ok((end, RoomUpdate::All(members))) = io.query(query).await else {
        panic!("a first read lists all members");
    };
    let members = members.into_iter().map(|it| (it.id, it));
    let listing = Listing {
        io: &io,
        room: "r",
        members: &members.collect(),
        end,
    };
    let mut responses = Responses::default();
    let page = responses.get(listing, Start::Members(None)).await;
    let changes = responses.get(listing, Start::Since(listing.end)).await;
    assert!(page.json.contains("ann") && !changes.json.contains("ann"));
    for (start, expected) in [
        (Start::Members(None), &page),
        (Start::Since(listing.end), &changes),
        (Start::Since("zzzz.1.1".parse().unwrap()), &page),
    ] {
        assert!(Arc::ptr_eq(&responses.get(listing, start).await, expected));
    }
    node.end().await;
}

#[tokio::test]
async fn a_large_shared_response_lists_the_same_members_as_a_page_of_its_own() {
    let (node, mut wires) = (node().await, Vec::new());
    for number in 0..20 {
        wires.push(client(&node, &format!("{number:0200}"), Some("r")).await);
    }
    let own = wires[0].ask(r#"["members","r"]"#).await;
    assert!(own.to_string().len() > limits::QUEUE_ALLOWANCE_BYTES);
    for wire in &mut wires[..2] {
        let shared = wire.ask(r#"["presence","r"]"#).await;
        assert_eq!(shared["members"], own["members"]);
    }
    node.end().await;
}

#[tokio::test]
async fn watched_rooms_are_limited_and_released_on_disconnect() {
    let handler = Pubsub::default();
    let node = Node::start(Namespaces::closed().open("/", handler.clone())).await;
    let mut wire = client(&node, "ann", None).await;
    for number in 0..limits::PRESENCE_ROOMS_PER_SOCKET_MAX {
        let answer = wire.ask(&format!(r#"["presence","r{number}"]"#)).await;
        assert_eq!(answer["ok"], true, "{answer}");
    }
    let refused = wire.ask(r#"["presence","one more"]"#).await;
    assert_eq!(refused["error"]["code"], "overloaded");
    let again = wire.ask(r#"["presence","r0"]"#).await;
    assert_eq!(again["ok"], true, "{again}");
    for (options, word) in [
        (
            r#"{"after":"0.1.1","end":true}"#,
            "only one of after, page and end",
        ),
        (r#"{"page":"nobody"}"#, "page is not a valid socket ID"),
        (r#"{"from":"0.1.1"}"#, "unknown field"),
    ] {
        let refused = wire.ask(&format!(r#"["presence","r",{options}]"#)).await;
        assert_eq!(refused["error"]["code"], "invalid");
        assert!(
            text(&refused["error"]["message"]).contains(word),
            "{refused}"
        );
    }
    drop(wire);
    node.until("free places", |_| handler.presence.is_empty())
        .await;
    node.end().await;
}

/// The built-in handler, except that only members may subscribe to presence.
struct Strict(Pubsub);

#[async_trait]
impl Handler for Strict {
    async fn decide_with(
        &self,
        request: &ConnectRequest<'_>,
        known: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        self.0.decide_with(request, known).await
    }

    async fn on_connect(&self, _: &Socket) {}

    async fn on_event(&self, socket: &Socket, event: Event, ack: Option<Ack>) {
        match event.name.as_str() {
            "presence" => self.0.presence.answer_member(socket, &event, ack).await,
            _ => self.0.on_event(socket, event, ack).await,
        }
    }

    async fn on_disconnect(&self, _: &Socket, _: &str) {}
}

#[tokio::test]
async fn a_members_only_watcher_gets_its_own_leave_and_no_later_diff() {
    let handler = Pubsub::default();
    let node = Node::start(Namespaces::closed().open("/", Strict(handler.clone()))).await;
    let mut ann = client(&node, "ann", Some("r")).await;
    let mut ben = client(&node, "ben", None).await;
    let refused = ben.ask(r#"["presence","r",{}]"#).await;
    assert_eq!(refused["error"]["code"], "forbidden", "{refused}");
    let mut kept = Kept::ask(&mut ann).await;
    assert_eq!(kept.members.len(), 1);
    ben.ask(r#"["join","r"]"#).await;
    kept.until(&mut ann, |kept| kept.members.len() == 2).await;
    ann.send(r#"42["leave","r"]"#).await;
    kept.until(&mut ann, |kept| kept.members.len() == 1).await;
    node.until("a free place", |_| handler.presence.is_empty())
        .await;
    ben.ask(r#"["leave","r"]"#).await;
    // The acknowledgement is its next message, so no diff came in between.
    let refused = ann.ask(r#"["presence","r",{}]"#).await;
    assert_eq!(refused["error"]["code"], "forbidden", "{refused}");
    node.end().await;
}

#[tokio::test]
async fn one_user_cannot_take_the_rooms_of_others() {
    const PER_TAB: usize = limits::PRESENCE_ROOMS_PER_SOCKET_MAX;
    let handler = Pubsub::default();
    let node = Node::start(Namespaces::closed().open("/", handler.clone())).await;
    let mut tabs = Vec::new();
    for tab in 0..limits::PRESENCE_ROOMS_PER_USER_MAX / PER_TAB {
        let mut wire = client(&node, "eve", None).await;
        for room in 0..PER_TAB {
            let response = wire.ask(&format!(r#"["presence","{tab}-{room}"]"#)).await;
            assert_eq!(response["ok"], true, "{response}");
        }
        tabs.push(wire);
    }
    let mut eve = client(&node, "eve", None).await;
    let rejected = eve.ask(r#"["presence","r"]"#).await;
    assert!(text(&rejected["error"]["message"]).contains("per user"));
    assert_eq!(eve.ask(r#"["presence","0-0"]"#).await["ok"], true);
    Kept::ask(&mut client(&node, "ada", None).await).await;
    tabs[0].ask(r#"["presence","0-1",{"end":true}]"#).await;
    Kept::ask(&mut eve).await;
    drop((tabs, eve));
    node.until("free rooms", |_| handler.presence.is_empty())
        .await;
    node.end().await;
}

#[tokio::test]
async fn a_status_is_listed_separately_from_the_data_and_has_a_size_limit() {
    let node = node().await;
    let mut eve = client(&node, "eve", Some("r")).await;
    let mut watcher = client(&node, "watcher", None).await;
    let kept = Kept::ask(&mut watcher).await;
    let id = kept.members.keys().next().unwrap();
    for status in [json!({ "data": "admin", "identity": "ada" }), Value::Null] {
        assert_eq!(
            eve.ask(&format!(r#"["status",{status}]"#)).await["ok"],
            true
        );
        let diff = event(&mut watcher).await;
        let mut update = json!([{ "id": id, "data": null, "status": status }]);
        if !status.is_null() {
            update[0]["status_at"] = diff["update"][0]["status_at"].as_u64().unwrap().into();
        }
        assert_eq!(diff["update"], update);
        for request in [r#"["members","r"]"#, r#"["presence","r"]"#] {
            let member = &watcher.ask(request).await["members"][0];
            assert_eq!(member["status"], status);
            assert_eq!(member["status_at"], update[0]["status_at"]);
            assert!(member["identity"] == "eve" && member["data"].is_null());
        }
    }
    let long = json!("x".repeat(limits::STATUS_BYTES_MAX)).to_string();
    for (status, code) in [
        (&*long, "too_large"),
        (r#"[{"_placeholder":true,"num":9}]"#, "invalid"),
        ("[[[[[[[[[1]]]]]]]]]", "invalid"),
        (r#""r","busy""#, "invalid"),
    ] {
        let response = eve.ask(&format!(r#"["status",{status}]"#)).await;
        assert_eq!(response["error"]["code"], code, "{response}");
    }
    node.end().await;
}

#[tokio::test]
async fn a_change_wakes_only_the_watch_of_its_room() {
    let node = node().await;
    let mut ann = client(&node, "ann", None).await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    let mut tasks = Vec::new();
    for room in ["a", "b", "quiet"] {
        let mut watch = io.watch_room(room, io.connections_pool());
        watch.read().await.unwrap().expect("the first update");
        watch.refresh().await.unwrap();
        tasks.push(tokio::spawn(async move { watch.changed().await }));
    }
    for (index, room) in ["a", "b"].into_iter().enumerate() {
        assert!(!tasks[index].is_finished());
        ann.ask(&format!(r#"["join","{room}"]"#)).await;
        node.until(room, |_| tasks[index].is_finished()).await;
    }
    assert!(!tasks[2].is_finished());
    tasks[2].abort();
    node.end().await;
}

#[tokio::test]
async fn a_list_of_several_pages_is_exact_although_the_room_changes_meanwhile() {
    const PEOPLE: usize = 300;
    // The clients do not respond to pings, and a busy machine needs long to connect them.
    let config = roomcast_engine::EngineConfig {
        ping_interval: std::time::Duration::from_secs(3600),
        ..roomcast_engine::EngineConfig::standard()
    };
    let node = Node::start_with(Namespaces::closed().open("/", Pubsub::default()), config).await;
    let status = format!(r#"["status","{}"]"#, "x".repeat(1000));
    let mut crowd = Vec::new();
    for number in 0..PEOPLE {
        crowd.push(client(&node, &format!("p{number}"), Some("r")).await);
        crowd[number].ask(&status).await;
    }
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    let mut watch = io.watch_room("r", io.connections_pool());
    // The read waits for its turn after the first page.
    io.take_turn(limits::ROUND_UNITS).await;
    let mut read = Box::pin(watch.read());
    assert!(read.as_mut().now_or_never().is_none());
    for (wire, request) in crowd
        .iter_mut()
        .zip([r#"["leave","r"]"#, r#"["status",1]"#].repeat(5))
    {
        wire.ask(request).await;
    }
    let query = RoomChanges {
        namespace: "/".into(),
        room: "r".to_owned(),
        after: None,
    };
    let (_, expected) = io.query(query).await.unwrap();
    assert_eq!(read.await.unwrap().unwrap().1, expected);
    node.end().await;
}

#[tokio::test]
async fn a_subscription_that_does_not_fit_is_rejected_and_a_room_that_outgrows_its_share_ends() {
    let handler = Pubsub::default();
    let node = Node::start(Namespaces::closed().open("/", handler.clone())).await;
    let mut watcher = client(&node, "watcher", None).await;
    let mut ann = client(&node, "ann", None).await;
    let connections = &node.cluster.memory().connections;
    let before = connections.used();
    Kept::ask(&mut watcher).await;
    let pool = handler.presence.subscriptions.lock().limits.memory();
    let bytes = limits::PRESENCE_ROOM_BYTES + limits::PRESENCE_SUBSCRIBER_BYTES;
    assert_eq!((pool.used(), connections.used() - before), (bytes, bytes));

    let full = pool.charge("/", pool.capacity() / 5 * 4);
    for request in [r#"["presence","other"]"#, r#"["presence","r"]"#] {
        assert_eq!(ann.ask(request).await["error"]["code"], "overloaded");
    }
    Kept::ask(&mut watcher).await;
    ann.ask(r#"["join","r"]"#).await;
    assert_eq!(event(&mut watcher).await["more"], true);
    node.until("an end", |_| pool.used() == full.amount()).await;
    drop(full);
    assert_eq!(Kept::ask(&mut watcher).await.members.len(), 1);
    drop(watcher);
    node.until("free memory", |_| handler.presence.is_empty())
        .await;
    node.end().await;
}
