//! Tests an identity's sessions in a cluster when its tokens are revoked and when it exceeds the
//! session limit, as an unmodified client sees it.

use std::sync::Arc;
use std::time::Duration;

use roomcast_cluster_tests::client::{Client, State};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::external::{ExternalDriver, ExternalSpec};
use roomcast_cluster_tests::http;
use roomcast_testkit::wire::Wire;
use serde_json::json;
use tokio::time::{Instant, sleep};

const SOON: Duration = Duration::from_secs(20);

/// Opens an unmodified client with an identity at a node. The node may reject it.
async fn open(driver: &Arc<ExternalDriver>, cluster: &Cluster, node: usize, who: &str) -> Client {
    let auth = json!({ "identity": who });
    let spec = ExternalSpec {
        auth: auth.as_object().unwrap().clone(),
        ..ExternalSpec::new(cluster.addrs[node].client)
    };
    Client::External(driver.open(spec, Arc::new(|_| {})).await)
}

async fn connected(client: &Client) -> State {
    let is_there = |state: &State| state.connected;
    client.wait_for("connected", SOON, is_there).await
}

async fn gave_up(client: &Client) -> State {
    let has = |state: &State| state.gave_up.is_some();
    client.wait_for("gave up", SOON, has).await
}

/// Waits until the query `words` lists `count` sockets of the main namespace.
async fn listed(cluster: &Cluster, words: &str, count: usize) {
    let deadline = Instant::now() + SOON;
    loop {
        let list = http::get(cluster.addrs[0].api, "/v1/sockets?all=true")
            .await
            .unwrap();
        if list.body.matches(words).count() == count {
            return;
        }
        assert!(Instant::now() < deadline, "{words}: {}", list.body);
        sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_revoked_identity_is_disconnected_on_every_node() {
    let cluster = Cluster::start(&ClusterSpec::new(3)).await.unwrap();
    let driver = ExternalDriver::start().unwrap();
    let ann = open(&driver, &cluster, 0, "ann").await;
    let bob = open(&driver, &cluster, 1, "bob").await;
    let before = connected(&ann).await;
    connected(&bob).await;
    let mut away = Wire::connect(cluster.addrs[1].client, "").await.unwrap();
    let auth = json!({ "identity": "ann" });
    let first = away.connect_namespace("/", &auth).await.unwrap();
    let pid = first.text("/pid").unwrap().to_owned();
    drop(away);
    listed(&cluster, r#""connected":false"#, 1).await;

    let api = cluster.addrs[2].api;
    // A time in milliseconds would also revoke every future token.
    let milliseconds = r#"{"identity":"ann","issued_through":1799157600000}"#;
    let rejected = http::post(api, "/v1/revoke", milliseconds).await.unwrap();
    assert_eq!(rejected.status, 400, "{rejected:?}");
    let answer = http::post(api, "/v1/revoke", r#"{"identity":"ann","for":"1h"}"#).await;
    let answer = answer.unwrap();
    assert_eq!((answer.status, &*answer.body), (200, r#"{"ok":true}"#));

    // The client has no token to reject, so it reconnects automatically with a new session.
    let returned = |state: &State| state.connected && state.fresh == 2;
    let after = ann.wait_for("returned", SOON, returned).await;
    assert_eq!(after.disconnects, ["transport close"]);
    assert_ne!(after.id, before.id);
    let earlier = json!({ "identity": "ann", "pid": pid });
    let mut back = Wire::connect(cluster.addrs[0].client, "").await.unwrap();
    let anew = back.connect_namespace("/", &earlier).await.unwrap();
    assert_eq!(anew.text("/resume/reason"), Some("unknown"), "{anew:?}");
    let untouched = connected(&bob).await;
    assert_eq!((untouched.connects, untouched.disconnects.len()), (1, 0));
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_session_over_the_identity_limit_evicts_the_oldest_or_is_rejected() {
    for policy in ["oldest-out", "refuse"] {
        let spec = ClusterSpec::new(3)
            .setting("sessions_per_identity_max", "2")
            .setting("sessions_per_identity_policy", policy);
        let cluster = Cluster::start(&spec).await.unwrap();
        let driver = ExternalDriver::start().unwrap();
        let mut tabs = Vec::new();
        for node in 0..3 {
            let tab = open(&driver, &cluster, node, "ann").await;
            if node < 2 {
                connected(&tab).await;
            }
            tabs.push(tab);
        }
        connected(&open(&driver, &cluster, 2, "bob").await).await;
        if policy == "refuse" {
            let refused = gave_up(&tabs[2]).await;
            assert!(
                refused.connect_errors[0].contains("has 2 sessions"),
                "{refused:?}"
            );
            assert!(connected(&tabs[0]).await.disconnects.is_empty());
            // Closing a tab frees a slot.
            tabs[1].close().await;
            listed(&cluster, r#""identity":"ann""#, 1).await;
            connected(&open(&driver, &cluster, 0, "ann").await).await;
        } else {
            connected(&tabs[2]).await;
            let ended = gave_up(&tabs[0]).await;
            assert_eq!(ended.disconnects, ["io server disconnect"]);
            let counted = ("roomcast_sessions_crowded_out_total", &[][..]);
            let counted = cluster.wait_metric(counted, |nodes| nodes.contains(&1.0));
            counted.await.unwrap();
        }
        assert!(
            connected(&tabs[usize::from(policy != "refuse")])
                .await
                .disconnects
                .is_empty()
        );
    }
}
