//! Tests that `roomcast status` reports a shorter retention time, and that it can be undone.

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::operator::command;
use roomcast_testkit::wait::{ensure, eventually};
use serde_json::{Value, json};

use super::{LIMIT, POLL, apply_exits, assert_has, start, with};
use crate::backup::{back_up, start_restored};

const MEMBER: usize = 0;
const GATEWAY: usize = 1;
const RULES: &str = "retention_by_room";
/// A `Settings` message whose only field is an empty list of room rules, in Base64.
const NO_ROOM_RULES: &str = "ugEA";

/// Repeats a request until it succeeds with the expected response. A null body makes it a GET.
async fn wait_json(
    (cluster, index): (&Cluster, usize),
    path: &str,
    body: Value,
    is_expected: impl Fn(&Value) -> bool,
) -> Value {
    let api = cluster.addrs[index].api;
    eventually(LIMIT, POLL, || async {
        let response = match &body {
            Value::Null => http::get(api, path).await,
            body => http::post(api, path, &body.to_string()).await,
        };
        let response = response.map_err(|error| format!("{path}: {error:?}"))?;
        let value: Value = serde_json::from_str(&response.body).unwrap();
        let holds = response.status == 200 && is_expected(&value);
        ensure(holds, format!("{path} at index {index}: {value}"))?;
        Ok(value)
    })
    .await
}

/// Waits until `roomcast status` on each node prints `part` exactly once.
async fn wait_status(cluster: &Cluster, part: &str) {
    for index in [MEMBER, GATEWAY] {
        eventually(LIMIT, POLL, || async {
            let text = command(cluster, index, &["status"]).await.unwrap().text;
            ensure(text.matches(part).count() == 1, format!("{part}:\n{text}"))
        })
        .await;
    }
}

/// Waits until each node returns the event of each inbox, or reports that it was dropped.
async fn wait_inboxes(cluster: &Cluster, namespaces: &[String], is_visible: bool) {
    for index in [MEMBER, GATEWAY] {
        for namespace in namespaces {
            let path = format!("/v1/history?namespace={namespace}&room=inbox&last=10");
            wait_json((cluster, index), &path, Value::Null, |page| {
                let events = page["events"].as_array().unwrap().len();
                events == usize::from(is_visible) && page["complete"] == is_visible
            })
            .await;
        }
    }
}

/// Publishes one event in each of the two groups, and returns the namespaces.
async fn fill_inboxes(cluster: &Cluster) -> Vec<String> {
    let (member, mut namespaces) = ((cluster, MEMBER), Vec::new());
    for number in 0..32 {
        let name = format!("/n{number}");
        let path = format!("/v1/status?namespace={name}");
        let status = wait_json(member, &path, Value::Null, |_| true).await;
        if status["namespace"]["group"] == namespaces.len() {
            let event = json!({ "namespace": name, "rooms": ["inbox"], "event": "e", "key": "k" });
            wait_json(member, "/v1/publish", event, |_| true).await;
            namespaces.push(name);
        }
    }
    assert_eq!(namespaces.len(), 2);
    namespaces
}

/// Keeps events for a second, and those of the inboxes for a week.
fn with_rule(spec: ClusterSpec) -> ClusterSpec {
    let spec = spec.flag("--groups", "2").setting("retention", "1s");
    spec.setting(RULES, "/*#inbox=7d")
}

#[tokio::test]
async fn a_removed_room_rule_can_be_put_back_until_the_change_is_confirmed() {
    let mut cluster = start(&with_rule(ClusterSpec::new(1).gateways(1))).await;
    let namespaces = fill_inboxes(&cluster).await;
    for index in [MEMBER, GATEWAY] {
        let (path, body) = ("/v1/preview-settings", json!({ "settings": NO_ROOM_RULES }));
        let preview = wait_json((&cluster, index), path, body, |it| it["expired"] == 2).await;
        assert_eq!(preview["evicted"], 0);
        assert_eq!(preview["grace_ms"], 3 * 86_400_000);
    }
    let without_rule = with(&cluster, RULES, "/*#other=7d");
    let refused = apply_exits(&cluster, &without_rule, &[], 1).await;
    assert_has(&refused, &["hidden", "within 3d: 2", "--yes"]);
    wait_inboxes(&cluster, &namespaces, true).await;

    let alert = "2 events are hidden; permanent deletion begins in ";
    cluster.apply(&without_rule).await.unwrap();
    wait_inboxes(&cluster, &namespaces, false).await;
    wait_status(&cluster, alert).await;
    cluster.nodes[MEMBER].kill9().unwrap();
    cluster.restart(MEMBER).await.unwrap();
    wait_status(&cluster, alert).await;

    cluster.apply_again().await.unwrap();
    wait_inboxes(&cluster, &namespaces, true).await;
    wait_status(&cluster, "all is well").await;

    cluster.apply(&without_rule).await.unwrap();
    wait_status(&cluster, alert).await;
    for (index, events) in [(GATEWAY, 2), (MEMBER, 0)] {
        let path = "/v1/confirm-settings";
        let confirmed = wait_json((&cluster, index), path, json!({}), |_| true).await;
        assert_eq!(confirmed["events"], events);
    }
    wait_status(&cluster, "all is well").await;
    cluster.apply_again().await.unwrap();
    wait_inboxes(&cluster, &namespaces, false).await;
}

#[tokio::test]
async fn the_first_document_of_a_restored_cluster_has_a_grace_period() {
    let mut cluster = start(&with_rule(ClusterSpec::new(3))).await;
    fill_inboxes(&cluster).await;
    let backup = back_up(&cluster).await;
    start_restored(&mut cluster, 3, &backup).await;
    let without_rule = with(&cluster, RULES, "/*#other=7d");
    cluster.apply(&without_rule).await.unwrap();
    wait_status(&cluster, "2 events are hidden").await;
}
