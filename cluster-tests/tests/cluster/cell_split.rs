//! Tests that a split moves namespaces to a new cell without loss, and that at most one cell
//! accepts their writes, even if the operator is interrupted or makes a mistake.

use std::path::Path;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec, NodeAddrs};
use roomcast_cluster_tests::split::{OldCell, restore};
use roomcast_proto::api::api_client::ApiClient;
use roomcast_proto::api::followed::What;
use roomcast_proto::api::{FollowRequest, Followed};
use roomcast_testkit::wire::{Frame, Wire, prefix};
use serde_json::json;
use tokio::time::timeout;
use tonic::{Code, Streaming};

use crate::fences::{
    SOON, expect_events, expect_history, get, post, publish, resume, room_member, try_publish,
};

const MOVING: &str = "/eu-acme";
const STAYING: &str = "/us-globex";

async fn start(spec: &ClusterSpec) -> Cluster {
    Cluster::start(spec).await.unwrap()
}

fn old_cell(cluster: &Cluster) -> OldCell<'_> {
    let token_file = None;
    OldCell {
        cluster,
        token_file,
    }
}

async fn new_cell(members: usize, backup: &Path) -> Cluster {
    let spec = ClusterSpec::new(members);
    let mut cell = restore(&spec, backup).await.unwrap();
    cell.run(&spec).await.unwrap();
    cell
}

/// Expects that writes, reads and connects fail in a way that makes their callers retry.
async fn expect_unavailable(node: NodeAddrs, namespace: &str) {
    let (_, written) = try_publish(node, namespace, "late").await;
    let read = get(node, &format!("/v1/rooms?namespace={namespace}")).await;
    for response in [written, read] {
        assert_eq!(
            response["error"]["code"], "unavailable",
            "{namespace}: {response}"
        );
    }
    let mut wire = Wire::connect(node.client, "").await.unwrap();
    wire.send(&format!("40{}", prefix(namespace))).await;
    let frame = wire.frame(SOON).await.unwrap();
    assert!(
        matches!(frame, Frame::Closed { .. }),
        "{namespace}: {frame:?}"
    );
}

/// A consumer of the event stream of [`MOVING`].
#[derive(Default)]
struct Consumer {
    after: String,
    events: Vec<String>,
}

impl Consumer {
    async fn follow(&self, node: NodeAddrs) -> Streaming<Followed> {
        let url = format!("http://{}", node.api);
        let mut client = ApiClient::connect(url).await.unwrap();
        let request = FollowRequest {
            namespace: MOVING.to_owned(),
            after: self.after.clone(),
            events: true,
            all: true,
            ..FollowRequest::default()
        };
        client.follow(request).await.unwrap().into_inner()
    }

    /// Reads until the consumer has `count` events. Returns the code if the stream fails earlier.
    async fn read(&mut self, stream: &mut Streaming<Followed>, count: usize) -> Option<Code> {
        let reading = async {
            while self.events.len() < count {
                let message = match stream.message().await {
                    Ok(message) => message.unwrap(),
                    Err(status) => return Some(status.code()),
                };
                match message.what.unwrap() {
                    What::Event(logged) => self.events.push(logged.event.unwrap().name),
                    other => assert!(matches!(other, What::Mark(_)), "{other:?}"),
                }
                self.after = message.offset;
            }
            None
        };
        timeout(SOON, reading).await.unwrap()
    }
}

#[tokio::test]
async fn moved_customers_resume_exactly_in_the_new_cell_and_the_others_stay_connected() {
    let cluster = start(&ClusterSpec::new(3).gateways(1)).await;
    let (old, member, gateway) = (old_cell(&cluster), cluster.addrs[1], cluster.addrs[3]);
    let mut staying = room_member(gateway, STAYING, json!({})).await;
    let mut consumer = Consumer::default();
    let mut stream = consumer.follow(gateway).await;
    let away_without_offset = room_member(member, MOVING, json!({})).await.auth();
    let mut live = room_member(gateway, MOVING, json!({})).await;
    let mail = json!({ "subscriber": "mail", "ack": "manual" });
    let mut subscriber = room_member(member, MOVING, mail.clone()).await;
    let first = publish(member, MOVING, "a").await;
    expect_events(&mut subscriber, &["a"]).await;
    let offset = [first["offset"].clone()];
    assert_eq!(subscriber.ask("ack", &offset).await.unwrap()["ok"], true);
    publish(member, MOVING, "b").await;
    expect_events(&mut live, &["a", "b"]).await;
    assert_eq!(consumer.read(&mut stream, 2).await, None);
    let mut without_offset = room_member(member, MOVING, json!({})).await;
    publish(member, STAYING, "before").await;

    old.begin(&["/eu-*"]).await.unwrap();
    // A DISCONNECT would fail these waits. It would stop a client's reconnects.
    live.wait_closed(SOON).await.unwrap();
    without_offset.wait_closed(SOON).await.unwrap();
    assert_eq!(consumer.read(&mut stream, 3).await, Some(Code::Unavailable));
    let backup = old.back_up().await.unwrap();
    expect_unavailable(member, MOVING).await;
    expect_unavailable(gateway, MOVING).await;
    publish(gateway, STAYING, "during").await;
    expect_events(&mut staying, &["before", "during"]).await;
    let new = new_cell(3, &backup).await;
    let node = new.addrs[1];
    expect_unavailable(node, MOVING).await;
    old.finish(&new).await.unwrap();
    old.purge(&["/eu-*"]).await.unwrap();
    expect_unavailable(gateway, MOVING).await;
    publish(gateway, STAYING, "after").await;
    expect_events(&mut staying, &["before", "during", "after"]).await;
    expect_history(member, STAYING, &["before", "during", "after"]).await;

    assert_eq!(publish(node, MOVING, "b").await["duplicate"], true);
    publish(node, MOVING, "c").await;
    for (auth, missed) in [
        (away_without_offset, &["a", "b", "c"][..]),
        (mail, &["b", "c"][..]),
        (live.auth(), &["c"][..]),
        (without_offset.auth(), &["c"][..]),
    ] {
        expect_events(&mut resume(node, MOVING, &auth).await, missed).await;
    }
    let mut stream = consumer.follow(node).await;
    assert_eq!(consumer.read(&mut stream, 3).await, None);
    assert_eq!(consumer.events, ["a", "b", "c"]);

    publish(node, "/eu-future", "a").await;
    for namespace in [STAYING, "/us-future", "/"] {
        expect_unavailable(node, namespace).await;
    }
    // The new cell has no copy of a staying customer's events.
    let force = json!({ "namespaces": [STAYING], "force": true });
    assert_eq!(post(node, "/v1/open-namespaces", force).await.0, 200);
    expect_history(node, STAYING, &[]).await;
}

#[tokio::test]
async fn an_abandoned_split_loses_nothing_and_its_backup_cannot_finish_a_later_split() {
    let cluster = start(&ClusterSpec::new(1)).await;
    let (old, node) = (old_cell(&cluster), cluster.addrs[0]);
    let mut client = room_member(node, MOVING, json!({})).await;
    publish(node, MOVING, "a").await;
    expect_events(&mut client, &["a"]).await;
    old.begin(&[MOVING]).await.unwrap();
    client.wait_closed(SOON).await.unwrap();
    let stale = new_cell(1, &old.back_up().await.unwrap()).await;
    let error = old.purge(&[MOVING]).await.unwrap_err().to_string();
    assert!(error.contains("is part of a split"), "{error}");

    old.run(&["split", "abandon"]).await.unwrap();
    let error = old.finish(&stale).await.unwrap_err().to_string();
    assert!(error.contains("backup is older"), "{error}");
    publish(node, MOVING, "b").await;
    expect_events(&mut resume(node, MOVING, &client.auth()).await, &["b"]).await;

    old.begin(&[MOVING]).await.unwrap();
    let error = old.finish(&stale).await.unwrap_err().to_string();
    assert!(error.contains("backup is older"), "{error}");
    expect_unavailable(stale.addrs[0], MOVING).await;
    old.run(&["split", "abandon"]).await.unwrap();
    expect_history(node, MOVING, &["a", "b"]).await;
}

#[tokio::test]
async fn an_interrupted_split_finishes_in_only_one_cell_and_carries_later_revocations_over() {
    let mut cluster = start(&ClusterSpec::new(1)).await;
    let (old, node) = (old_cell(&cluster), cluster.addrs[0]);
    let auth = room_member(node, MOVING, json!({})).await.auth();
    publish(node, MOVING, "a").await;
    old.begin(&[MOVING]).await.unwrap();
    let backup = old.back_up().await.unwrap();
    let (mut new, second) = tokio::join!(new_cell(1, &backup), new_cell(1, &backup));
    let revoke = json!({ "identity": "eve" });
    assert_eq!(post(node, "/v1/revoke", revoke).await.0, 200);

    // The first half of `split finish`, and then a crash of both cells.
    let ticket = json!({ "ticket": get(new.addrs[0], "/v1/fences").await["ticket"] });
    let (status, released) = post(node, "/v1/release-split", ticket).await;
    assert_eq!(status, 200, "{released}");
    cluster.nodes[0].kill9().unwrap();
    new.nodes[0].kill9().unwrap();
    tokio::try_join!(cluster.restart(0), new.restart(0)).unwrap();
    expect_unavailable(new.addrs[0], MOVING).await;

    let old = old_cell(&cluster);
    for rejected in [
        old.run(&["split", "abandon"]).await,
        old.finish(&second).await,
    ] {
        let error = rejected.unwrap_err().to_string();
        assert!(error.contains("has already released"), "{error}");
    }
    let receipt = json!({ "receipt": released["receipt"] });
    assert_eq!(
        post(second.addrs[0], "/v1/accept-split", receipt).await.0,
        409
    );
    for _ in 0..2 {
        old.finish(&new).await.unwrap();
    }
    expect_unavailable(node, MOVING).await;
    expect_unavailable(second.addrs[0], MOVING).await;
    publish(new.addrs[0], MOVING, "b").await;
    expect_events(&mut resume(new.addrs[0], MOVING, &auth).await, &["a", "b"]).await;
    let list = get(new.addrs[0], "/v1/revocations").await;
    assert_eq!(list["revocations"][0]["identity"], "eve", "{list}");
    assert_eq!(list["revocations"][0]["complete"], true, "{list}");
}
