//! Counts the reads that presence and idle streams cause, on a member and on a gateway. They
//! must not grow with the number of watched rooms or of idle streams.

use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::offset::Offset;
use roomcast_cluster_tests::session::Session;
use roomcast_proto::api::api_client::ApiClient;
use roomcast_proto::api::followed::What;
use roomcast_proto::api::{FollowRequest, Followed};
use roomcast_types::limits::FOLLOW_MARK_EVERY;
use serde_json::json;
use tokio::time::{Instant, timeout};
use tonic::Streaming;

const SOON: Duration = Duration::from_secs(30);
const MEMBER: usize = 0;
const GATEWAY: usize = 1;
/// The rooms that one socket watches.
const ROOMS_PER_SOCKET: usize = 20;

async fn start(settings: &[(&str, &str)]) -> Cluster {
    let spec = ClusterSpec::new(1).gateways(1).flag("--groups", "1");
    let add = |spec: ClusterSpec, (key, value): &(&str, &str)| spec.setting(key, value);
    Cluster::start(&settings.iter().fold(spec, add))
        .await
        .unwrap()
}

async fn open(cluster: &Cluster, node: usize, identity: &str) -> Session {
    let auth = json!({ "identity": identity });
    let session = Session::open(cluster.addrs[node].client, "", &auth);
    session.await.unwrap()
}

/// Returns a node's reads for presence: those for all rooms, and those for one room.
async fn presence_reads(cluster: &Cluster, node: usize) -> [f64; 2] {
    let text = cluster.metrics(node).await;
    [r#"scope="group""#, r#"scope="room""#]
        .map(|label| http::metric(&text, "roomcast_presence_reads_total", &[label]))
}

/// Changes so many watched rooms at once, and returns the reads that this causes.
async fn change_watched_rooms(cluster: &Cluster, node: usize, rooms: usize) -> [f64; 2] {
    let names = Vec::from_iter((0..rooms).map(|room| format!("{node}-{rooms}-{room}")));
    let mut ann = open(cluster, MEMBER, "ann").await;
    let mut watchers = Vec::new();
    for names in names.chunks(ROOMS_PER_SOCKET) {
        let mut watcher = open(cluster, node, "eve").await;
        for name in names {
            ann.join(name).await.unwrap();
        }
        // A gateway's reads include everything that its clients have seen.
        watcher.join("lobby").await.unwrap();
        for name in names {
            let response = watcher.ask("presence", &[json!(name)]).await.unwrap();
            assert_eq!(response["count"], 1, "{response}");
        }
        watchers.push(watcher);
    }
    // After the diffs of the first change, no read for a subscription is pending.
    let mut reads = Vec::new();
    for status in 1..=2 {
        ann.ask("status", &[json!(status)]).await.unwrap();
        for watcher in &mut watchers {
            watcher.wait_events(ROOMS_PER_SOCKET, SOON).await.unwrap();
            for diff in watcher.events.drain(..) {
                assert_eq!(diff[1]["update"][0]["status"], status, "{diff}");
            }
        }
        reads.push(presence_reads(cluster, node).await);
    }
    [0, 1].map(|scope| reads[1][scope] - reads[0][scope])
}

#[tokio::test]
async fn one_read_serves_all_changed_rooms() {
    let cluster = start(&[]).await;
    for node in [MEMBER, GATEWAY] {
        for rooms in [20, 200] {
            let [of_group, of_rooms] = change_watched_rooms(&cluster, node, rooms).await;
            assert!((1.0..20.0).contains(&of_group), "{node} {rooms} {of_group}");
            assert_eq!(of_rooms, 0.0, "{node} {rooms}");
        }
    }
}

async fn follow(cluster: &Cluster, node: usize, room: &str) -> Streaming<Followed> {
    let client = ApiClient::connect(format!("http://{}", cluster.addrs[node].api)).await;
    let request = FollowRequest {
        rooms: vec![room.to_owned()],
        events: true,
        lifecycle: true,
        ..FollowRequest::default()
    };
    let mut stream = client.unwrap().follow(request).await.unwrap().into_inner();
    assert!(matches!(next(&mut stream).await.1, What::Mark(_)));
    stream
}

async fn next(stream: &mut Streaming<Followed>) -> (Offset, What) {
    let next = timeout(SOON, stream.message()).await.expect("a message");
    let followed = next.unwrap().expect("an open stream");
    let offset = Offset::parse(&followed.offset).expect("an offset");
    (offset, followed.what.expect("a content"))
}

/// Skips the markers before an offset, and returns the next message.
async fn next_from(stream: &mut Streaming<Followed>, from: Offset) -> (Offset, What) {
    loop {
        match next(stream).await {
            (offset, What::Mark(_)) if offset < from => {}
            message => return message,
        }
    }
}

/// Publishes an event, and waits until a stream has it.
async fn publish(ann: &mut Session, room: &str, stream: &mut Streaming<Followed>) {
    let offset = ann.publish(json!(room), "e", &[]).await.unwrap();
    let (at, what) = next_from(stream, offset).await;
    assert!(at == offset && matches!(what, What::Event(_)), "{what:?}");
}

#[tokio::test]
async fn idle_streams_read_only_for_their_markers_and_miss_nothing() {
    const ROUNDS: usize = 30;
    let cluster = start(&[("lifecycle_records", "16")]).await;
    let mut ann = open(&cluster, MEMBER, "ann").await;
    for node in [MEMBER, GATEWAY] {
        let reads = async || {
            let text = cluster.metrics(node).await;
            http::metric(&text, "roomcast_follower_reads_total", &[]) as usize
        };
        let mut busy = follow(&cluster, node, "busy").await;
        let mut idle = Vec::new();
        for count in [4, 40] {
            while idle.len() < count {
                idle.push(follow(&cluster, node, &format!("idle {}", idle.len())).await);
            }
            let (began, before) = (Instant::now(), reads().await);
            // The records of these rounds displace each other several times.
            for round in 0..ROUNDS {
                ann.ask("status", &[json!(round)]).await.unwrap();
                publish(&mut ann, "busy", &mut busy).await;
            }
            let reads = reads().await - before;
            let markers = 1 + began.elapsed().as_secs() / FOLLOW_MARK_EVERY.as_secs();
            // A read is repeated if an entry passes before the stream is idle again.
            let allowed = 4 * ROUNDS + 3 * (count + 1) * markers as usize;
            assert!(reads <= allowed, "{node} {count}: {reads} > {allowed}");
        }
        publish(&mut ann, "idle 0", &mut idle[0]).await;
        let joined = ann.join("idle 1").await.unwrap();
        let (at, what) = next_from(&mut idle[1], joined).await;
        assert!(
            at == joined && matches!(what, What::Lifecycle(_)),
            "{what:?}"
        );
        let left = ann.ask("leave", &[json!("idle 1")]).await.unwrap();
        assert_eq!(left["ok"], true);
        let (_, what) = next_from(&mut idle[2], joined).await;
        assert!(matches!(what, What::Mark(_)), "{what:?}");
    }
}
