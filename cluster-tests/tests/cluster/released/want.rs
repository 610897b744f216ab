//! The content of an archive, as its `want.json` lists it, and the checks that a cluster has it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::session::Session;
use roomcast_testkit::wire::{BINARY, Packet, Wire, hex};
use serde::Deserialize;
use serde_json::{Value, json};

pub(super) const LATER: Duration = Duration::from_secs(30);
/// The identity that published all events, each with an idempotency key.
const WRITER: &str = "ada";
/// The identity whose session was disconnected but recoverable.
const AWAY: &str = "bob";

/// The data that the released nodes stored.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Want {
    /// By room: number and offset of each event, in order.
    rooms: BTreeMap<String, Vec<(u64, String)>>,
    /// By room: the connected members.
    members: BTreeMap<String, Vec<String>>,
    resume: Resume,
    subscriber: Subscriber,
    /// The flags that the nodes ran with.
    #[serde(default)]
    flags: Vec<String>,
    last_value: Option<LastValue>,
    after_delete: Option<AfterDelete>,
    /// A closed namespace.
    closed: Option<String>,
    /// A revoked identity.
    revoked: Option<String>,
    moderated: Option<Moderated>,
    #[serde(default)]
    interrupted: Vec<Interrupted>,
}

/// A publisher that sent the numbers from 0 to its own room until the nodes were killed.
#[derive(Deserialize)]
struct Interrupted {
    namespace: String,
    room: String,
    /// The count of its publishes. One without an acknowledgement may have been applied.
    sent: u64,
    /// Number and offset.
    acknowledged: Vec<(u64, String)>,
}

impl Interrupted {
    /// Returns the number and offset of each event, after checking them against the publishes.
    async fn history(&self, cluster: &Cluster, node: usize) -> Vec<(u64, String)> {
        let (namespace, room) = (&self.namespace, &self.room);
        let path = format!("/v1/history?namespace={namespace}&room={room}&limit=500");
        let events = whole_page(cluster, node, &path).await;
        let numbered = |event: &Value| (event["args"][0].as_u64().unwrap(), offset_of(event));
        let found = Vec::from_iter(events.iter().map(numbered));
        let context = format!("{room} at {node} has {found:?}");
        assert!(found.is_sorted_by(|a, b| a.0 < b.0), "{context}");
        assert!(found.iter().all(|(n, _)| *n < self.sent), "{context}");
        for event in &self.acknowledged {
            assert!(found.contains(event), "{event:?} is lost: {context}");
        }
        found
    }
}

/// A room with an event on a user's behalf, and with the notice of a deletion.
#[derive(Deserialize)]
struct Moderated {
    room: String,
    sender: String,
    kept: String,
}

/// The newest event of a room that retains its last event.
#[derive(Deserialize)]
struct LastValue {
    room: String,
    value: Value,
}

/// The events that remain in a room after one was deleted.
#[derive(Deserialize)]
struct AfterDelete {
    room: String,
    values: Vec<Value>,
}

#[derive(Deserialize)]
struct Resume {
    pid: String,
    /// The last offset that the client received.
    offset: String,
    missed: usize,
    seen: usize,
}

#[derive(Deserialize)]
struct Subscriber {
    name: String,
    owed: usize,
}

/// The first argument of an event, as the client wrote it. The order of its keys matters.
fn text(number: u64) -> String {
    let line = format!("line {number} — “ü” 🎉");
    format!(r#"{{"n":{number},"text":"{line}","big":"12345678901234567890"}}"#)
}

fn argument(number: u64) -> Value {
    serde_json::from_str(&text(number)).unwrap()
}

/// The attachment that every seventh event has.
fn attachment(number: u64) -> Option<Vec<u8>> {
    let last = u8::try_from(number).unwrap();
    number.is_multiple_of(7).then(|| vec![0, 1, 2, last])
}

/// An event as a socket receives it.
fn told(number: u64, offset: &str) -> Value {
    let bytes = attachment(number).map(|bytes| json!({ BINARY: hex(&bytes) }));
    json!(["line", argument(number), bytes, offset])
}

impl Want {
    pub(super) fn read(folder: &Path) -> Self {
        let text = std::fs::read_to_string(folder.join("want.json")).unwrap();
        serde_json::from_str(&text).unwrap()
    }

    /// Three nodes, whose document has the settings that the release had as flags.
    pub(super) fn spec(&self) -> ClusterSpec {
        let set = |spec: ClusterSpec, flag: &[String]| {
            spec.setting(&flag[0][2..].replace('-', "_"), &flag[1])
        };
        self.flags.chunks(2).fold(ClusterSpec::new(3), set)
    }

    /// A restored cluster keeps the position of each event, under a new epoch.
    pub(super) async fn move_to_epoch_of(&mut self, cluster: &Cluster) {
        let offset = offset_of(&ask(cluster, 0, "/v1/history?room=lobby&limit=1").await);
        let (epoch, _) = offset.split_once('.').unwrap();
        let events = self.rooms.values_mut().flatten().map(|(_, offset)| offset);
        for offset in events.chain([&mut self.resume.offset]) {
            *offset = format!("{epoch}.{}", offset.split_once('.').unwrap().1);
        }
    }

    /// The events of some rooms in log order, which is the order of their numbers.
    fn events(&self, rooms: &[&str]) -> Vec<Value> {
        let events = rooms.iter().flat_map(|room| &self.rooms[*room]);
        let events: BTreeMap<u64, &String> = events.map(|(n, offset)| (*n, offset)).collect();
        events
            .into_iter()
            .map(|(n, offset)| told(n, offset))
            .collect()
    }

    pub(super) async fn history_is_whole(&self, cluster: &Cluster, node: usize) {
        for (room, expected) in &self.rooms {
            let encoded: String = room.bytes().map(|byte| format!("%{byte:02X}")).collect();
            let path = format!("/v1/history?room={encoded}&limit=500");
            let events = whole_page(cluster, node, &path).await;
            let found = events.iter().map(|event| {
                let (args, bytes) = (&event["args"], &event["attachments"]);
                let number = args[0]["n"].as_u64().unwrap();
                assert_eq!(args[0], argument(number), "{event}");
                assert_eq!(
                    bytes.as_array().unwrap().len(),
                    attachment(number).iter().len()
                );
                (number, offset_of(event))
            });
            assert_eq!(found.collect::<Vec<_>>(), *expected, "{room} at {node}");
            let path = format!("/v1/members?room={encoded}");
            let members = ask(cluster, node, &path).await;
            let count = self.members.get(room).map_or(0, Vec::len);
            assert_eq!(members["count"], json!(count), "{room} at {node}");
        }
    }

    /// Publishes every event again with its key. Nothing may be written.
    async fn keys_are_known(&self, cluster: &Cluster, node: usize) {
        let auth = json!({ "identity": WRITER });
        let mut writer = open(cluster, node, &auth).await;
        for (room, events) in &self.rooms {
            for (number, offset) in events {
                let target = json!({ "rooms": [room], "key": format!("k{number}") });
                let bytes = attachment(*number);
                let (kind, second) = match bytes {
                    Some(_) => ("51-", r#"{"_placeholder":true,"num":0}"#),
                    None => ("2", "null"),
                };
                let text = text(*number);
                let packet = format!(r#"4{kind}7["publish",{target},"line",{text},{second}]"#);
                assert!(
                    writer
                        .wire
                        .send_all(packet, bytes.into_iter().collect())
                        .await
                );
                let answer = writer.wire.packet(LATER).await.unwrap();
                let known = json!([{ "ok": true, "offset": offset, "duplicate": true }]);
                assert_eq!((answer.kind, answer.data), ('3', known), "k{number}");
            }
        }
    }

    /// The disconnected client receives exactly the events that it missed.
    pub(super) async fn a_session_resumes(&self, cluster: &Cluster, node: usize) {
        let Resume { pid, offset, .. } = &self.resume;
        let auth = json!({ "identity": AWAY, "pid": pid, "offset": offset });
        let mut session = open(cluster, node, &auth).await;
        assert_resumed(&session.connected);
        assert_eq!(session.pid(), Some(pid.as_str()));
        let missed = self.resume.missed;
        session.wait_events(missed, LATER).await.unwrap();
        let all = self.events(&["lobby", "Ünïcode 🎉 room"]);
        assert_eq!(all.len(), self.resume.seen + missed);
        assert_eq!(session.events, all[self.resume.seen..]);
    }

    /// The subscriber has acknowledged nothing, so it receives all events each time.
    async fn a_subscriber_is_served(&self, cluster: &Cluster, node: usize) {
        let auth = json!({ "subscriber": self.subscriber.name, "ack": "manual" });
        let mut session = open(cluster, node, &auth).await;
        assert_resumed(&session.connected);
        session
            .wait_events(self.subscriber.owed, LATER)
            .await
            .unwrap();
        assert_eq!(session.events, self.events(&["lobby"]));
    }

    async fn a_join_replays_the_last_value(&self, cluster: &Cluster, node: usize) {
        let Some(LastValue { room, value }) = &self.last_value else {
            return;
        };
        let mut viewer = open(cluster, node, &json!({})).await;
        let join = format!("42{}", json!(["join", room, { "last": 1 }]));
        assert!(viewer.wire.send_all(join, Vec::new()).await);
        viewer.wait_events(1, LATER).await.unwrap();
        assert_eq!(viewer.events[0][1], *value);
    }

    async fn a_deleted_event_stays_deleted(&self, cluster: &Cluster, node: usize) {
        let Some(AfterDelete { room, values }) = &self.after_delete else {
            return;
        };
        let page = ask(cluster, node, &format!("/v1/history?room={room}")).await;
        let events = page["events"].as_array().unwrap().iter();
        let found: Vec<_> = events.map(|event| event["args"][0].clone()).collect();
        assert_eq!(found, *values, "{room} at {node}");
    }

    async fn moderation_is_kept(&self, cluster: &Cluster, node: usize) {
        let Some(moderated) = &self.moderated else {
            return;
        };
        let path = format!("/v1/history?room={}", moderated.room);
        let page = ask(cluster, node, &path).await;
        let [kept, notice] = &page["events"].as_array().unwrap()[..] else {
            panic!("{page}");
        };
        assert_eq!(kept["args"], json!([moderated.kept]));
        assert_eq!(kept["sender"]["identity"], moderated.sender);
        assert_eq!(notice["event"], "roomcast:deleted");
    }

    async fn access_stays_withdrawn(&self, cluster: &Cluster, node: usize) {
        if let Some(namespace) = &self.closed {
            let mut wire = Wire::connect(cluster.addrs[node].client, "").await.unwrap();
            let response = wire.connect_namespace(namespace, &json!({})).await.unwrap();
            let code = response.text("/data/code");
            assert_eq!(code, Some("namespace_closed"), "{response:?}");
        }
        if let Some(identity) = &self.revoked {
            let page = ask(cluster, node, "/v1/revocations").await;
            assert_eq!(page["revocations"][0]["identity"], *identity, "{page}");
            assert_eq!(page["revocations"][0]["complete"], true, "{page}");
        }
    }

    /// The events of the interrupted publishers, on which all nodes must agree.
    pub(super) async fn interrupted_events(&self, cluster: &Cluster) -> Vec<(u64, String)> {
        let mut all = Vec::new();
        for publisher in &self.interrupted {
            let events = publisher.history(cluster, 0).await;
            for node in 1..3 {
                assert_eq!(publisher.history(cluster, node).await, events, "at {node}");
            }
            all.extend(events);
        }
        all
    }

    pub(super) async fn all_is_there(&self, cluster: &Cluster) {
        for node in 0..3 {
            self.history_is_whole(cluster, node).await;
            self.a_join_replays_the_last_value(cluster, node).await;
            self.a_deleted_event_stays_deleted(cluster, node).await;
            self.moderation_is_kept(cluster, node).await;
            self.access_stays_withdrawn(cluster, node).await;
        }
        self.a_session_resumes(cluster, 0).await;
        self.a_subscriber_is_served(cluster, 1).await;
        self.keys_are_known(cluster, 2).await;
    }
}

async fn ask(cluster: &Cluster, node: usize, path: &str) -> Value {
    let answer = http::get_within(cluster.addrs[node].api, path, LATER).await;
    serde_json::from_str(&answer.unwrap().body).unwrap()
}

/// The events of a history page that has no gap and no next page.
async fn whole_page(cluster: &Cluster, node: usize, path: &str) -> Vec<Value> {
    let page = ask(cluster, node, path).await;
    let flags = (&page["complete"], &page["more"]);
    assert_eq!(flags, (&json!(true), &json!(false)), "{path} at {node}");
    page["events"].as_array().unwrap().clone()
}

fn offset_of(object: &Value) -> String {
    object["offset"].as_str().unwrap().to_owned()
}

async fn open(cluster: &Cluster, node: usize, auth: &Value) -> Session {
    let addr = cluster.addrs[node].client;
    Session::open(addr, "&recovery=1", auth).await.unwrap()
}

fn assert_resumed(connected: &Packet) {
    assert_eq!(connected.data["resume"]["ok"], json!(true), "{connected:?}");
}
