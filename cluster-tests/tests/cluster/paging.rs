//! Tests that replays and history pages meet exactly, at every position within and between log
//! entries, on a member and on a gateway.

use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::session::Session;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

/// Each word is a batch, and each letter is the room of one event.
const BATCHES: &str = "baaabba a aab";
const GATEWAY: usize = 1;
/// Many times the retention, for a loaded machine.
const EXPIRY_WAIT: Duration = Duration::from_secs(30);

/// Returns the numbers of a room's events, which count from 0.
fn all(room: &str) -> Vec<u64> {
    (0..BATCHES.matches(room).count() as u64).collect()
}

async fn publish(cluster: &Cluster) {
    let mut published = String::new();
    for batch in BATCHES.split(' ') {
        let publishes = Vec::from_iter(batch.chars().map(|room| {
            let number = published.matches(room).count();
            published.push(room);
            json!({ "rooms": [room], "event": room, "args": [number] })
        }));
        let body = json!({ "publishes": publishes }).to_string();
        let response = http::post(cluster.addrs[0].api, "/v1/publish-batch", &body).await;
        assert_eq!(response.unwrap().status, 200);
    }
}

fn numbers(page: &Value) -> Vec<u64> {
    assert_eq!(page["complete"], true, "{page}");
    let events = page["events"].as_array().unwrap().iter();
    events.map(|it| it["args"][0].as_u64().unwrap()).collect()
}

struct Reader(Session);

impl Reader {
    async fn open(cluster: &Cluster, node: usize) -> Self {
        let (addr, auth) = (cluster.addrs[node].client, json!({ "meta": true }));
        Self(Session::open(addr, "&recovery=1", &auth).await.unwrap())
    }

    /// Returns the offset of the acknowledgement, once the replay has arrived.
    async fn join(&mut self, rooms: Value, options: Value) -> Value {
        let joined = self.0.ask("join", &[rooms, options]).await.unwrap();
        self.0.ask("leave", &[json!("none")]).await.unwrap();
        joined["offset"].clone()
    }

    fn replayed(&self, room: &str) -> Vec<u64> {
        let events = self.0.events.iter().filter(|it| it[0] == room);
        events.map(|it| it[1].as_u64().unwrap()).collect()
    }

    async fn page(&mut self, room: &str, options: Value) -> Value {
        self.0
            .ask("history", &[json!(room), options])
            .await
            .unwrap()
    }

    /// Reads all pages on one side of an offset.
    async fn read(&mut self, room: &str, side: &str, offset: &Value) -> Vec<u64> {
        let (mut found, mut offset) = (Vec::new(), offset.clone());
        for _ in 0..BATCHES.len() {
            let page = self.page(room, json!({ side: offset, "limit": 2 })).await;
            let at = if side == "before" { 0 } else { found.len() };
            found.splice(at..at, numbers(&page));
            if page["more"] == false {
                break;
            }
            offset = page["offset"].clone();
        }
        found
    }

    /// Checks the events of the room `a` on both sides of an offset.
    async fn expect(&mut self, offset: &Value, before: &[u64], after: &[u64]) {
        assert_eq!(self.read("a", "before", offset).await, before, "{offset}");
        assert_eq!(self.read("a", "after", offset).await, after, "{offset}");
    }
}

async fn check_last(cluster: &Cluster, node: usize, last: usize) {
    let events = all("a");
    let (older, newer) = events.split_at(events.len().saturating_sub(last));
    let mut options = json!({ "last": last });
    // The second reader continues from the first reader's offset.
    for _ in 0..2 {
        let mut reader = Reader::open(cluster, node).await;
        let offset = reader.join(json!("a"), options).await;
        assert_eq!(reader.replayed("a"), newer);
        reader.expect(&offset, older, newer).await;
        for (side, expected) in [("before", older), ("after", newer)] {
            let path = format!("/v1/history?room=a&{side}={}", offset.as_str().unwrap());
            let page = http::get(cluster.addrs[node].api, &path).await.unwrap();
            let page: Value = page.body.parse().unwrap();
            assert_eq!(numbers(&page), expected, "{path}");
            if expected.is_empty() {
                reader.expect(&page["offset"], older, newer).await;
            }
        }
        options = json!({ "after": offset });
    }
    let mut reader = Reader::open(cluster, node).await;
    let offset = reader
        .join(json!(["a", "b"]), json!({ "last": last }))
        .await;
    for room in ["a", "b"] {
        let older = reader.read(room, "before", &offset).await;
        assert_eq!([older, reader.replayed(room)].concat(), all(room), "{last}");
    }
}

/// The offset of an event excludes that event on both sides, whichever response had it.
async fn check_event(cluster: &Cluster, node: usize, index: usize) {
    let events = all("a");
    let (older, newer) = (&events[..index], &events[index + 1..]);
    let mut reader = Reader::open(cluster, node).await;
    let page = reader.page("a", json!({ "limit": index + 1 })).await;
    let own = &page["events"][index]["offset"];
    reader.expect(own, older, newer).await;
    let joined = reader.join(json!("a"), json!({ "after": own })).await;
    assert_eq!(reader.replayed("a"), newer);
    for offset in [&page["offset"], &joined] {
        let before = if offset == own {
            older
        } else {
            &events[..=index]
        };
        reader.expect(offset, before, newer).await;
    }
    if let Some(next) = reader.0.events.iter().find(|it| it[0] == "a").cloned() {
        for offset in [&next[2]["offset"], &next[3]] {
            reader.expect(offset, &events[..=index], &newer[1..]).await;
        }
    }
}

#[tokio::test]
async fn replays_and_history_pages_have_no_gap_or_overlap_at_any_offset() {
    let spec = ClusterSpec::new(1).gateways(1).flag("--groups", "1");
    let cluster = Cluster::start(&spec).await.unwrap();
    let mut early = Reader::open(&cluster, GATEWAY).await;
    let start = early.join(json!("a"), json!({})).await;
    publish(&cluster).await;
    let events = all("a");
    for node in [0, GATEWAY] {
        let mut late = Reader::open(&cluster, node).await;
        let end = late.join(json!("a"), json!({})).await;
        let connect = |of: &Reader| of.0.events[0][2]["resume"].clone();
        for offset in [connect(&early), start.clone()] {
            late.expect(&offset, &[], &events).await;
        }
        for offset in [connect(&late), end] {
            late.expect(&offset, &events, &[]).await;
        }
        for index in 0..events.len() {
            check_event(&cluster, node, index).await;
        }
        for last in 1..=events.len() + 1 {
            check_last(&cluster, node, last).await;
        }
    }
}

#[tokio::test]
async fn a_shortened_backward_page_does_not_report_the_gap_of_older_pages() {
    let spec = ClusterSpec::new(1).gateways(1).setting("retention", "1s");
    let spec = spec.setting("retention_by_room", "/#large=last:4,/#binary=last:50");
    let cluster = Cluster::start(&spec).await.unwrap();
    // A page holds half of what a room retains, because of the bytes or of the attachments.
    let large = json!({ "args": ["x".repeat(100_000)] });
    let placeholder = |num| json!({ "_placeholder": true, "num": num });
    let placeholders = Vec::from_iter((0..10).map(placeholder));
    let binary = json!({ "args": placeholders, "attachments": vec!["AA=="; 10] });
    for (room, mut body, half) in [("large", large, 2), ("binary", binary, 25)] {
        (body["rooms"], body["event"]) = (json!([room]), json!(room));
        for _ in 0..=2 * half {
            let body = body.to_string();
            let response = http::post(cluster.addrs[0].api, "/v1/publish", &body).await;
            assert_eq!(response.unwrap().status, 200);
        }
        for node in [0, GATEWAY] {
            let mut reader = Reader::open(&cluster, node).await;
            let end = reader.join(json!(room), json!({})).await;
            let deadline = Instant::now() + EXPIRY_WAIT;
            while reader.page(room, json!({ "limit": 1 })).await["complete"] == true {
                assert!(Instant::now() < deadline, "the first event has not expired");
                sleep(Duration::from_millis(100)).await;
            }
            let newer = reader.page(room, json!({ "before": end })).await;
            let older = reader
                .page(room, json!({ "before": newer["offset"] }))
                .await;
            let summary = |page: &Value| {
                let count = page["events"].as_array().unwrap().len();
                json!([count, page["more"], page["complete"]])
            };
            assert_eq!(summary(&newer), json!([half, true, true]), "{room}");
            assert_eq!(summary(&older), json!([half, false, false]), "{room}");
        }
    }
}
