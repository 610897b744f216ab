//! Tests that `roomcast status` reports a configuration mistake, and that it can be undone.

use std::path::Path;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::operator::command;
use roomcast_platform::files::read_json;
use roomcast_testkit::wait::{ensure, eventually};
use serde_json::{Value, json};

use crate::backup::{back_up, restore_in_place};

/// The deadline of every wait.
const LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);
const MEMBER: usize = 0;
const GATEWAY: usize = 1;
const WITHOUT_RULE: &str = "[cluster]\nretention = '1s'\n";
const WITH_RULE: &str =
    "[cluster]\nretention = '1s'\n[cluster.retention_by_room]\n'/*#inbox' = '7d'\n";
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

/// Waits until the member records its room rules as proposed. Every group has then applied them.
async fn wait_proposed(cluster: &Cluster, has_rule: bool) {
    let expected = json!(has_rule.then_some("/*#inbox=7d"));
    eventually(LIMIT, POLL, || async {
        let record = read_json(&cluster.data_dir(MEMBER), "settings.json");
        let record: Value = record.map_err(|error| error.to_string())?;
        let proposed = &record["proposed"]["retention-by-room"];
        ensure(*proposed == expected, record.to_string())
    })
    .await;
}

/// Replaces a file, and makes every node reload its files.
fn configure(cluster: &Cluster, file: &Path, text: &str) {
    let draft = file.with_extension("new");
    std::fs::write(&draft, text).unwrap();
    std::fs::rename(draft, file).unwrap();
    for node in &cluster.nodes {
        node.hang_up().unwrap();
    }
}

#[tokio::test]
async fn a_removed_room_rule_can_be_put_back_until_the_change_is_confirmed() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("node.toml");
    std::fs::write(&file, WITH_RULE).unwrap();
    let spec = ClusterSpec::new(1).gateways(1).flag("--groups", "2");
    let spec = spec.node_flag(MEMBER, "--config", file.to_str().unwrap());
    let mut cluster = Cluster::start(&spec).await.unwrap();
    wait_proposed(&cluster, true).await;
    let namespaces = fill_inboxes(&cluster).await;

    let given = [json!(["retention", "retention-by-room"]), json!([])];
    for (index, given) in given.into_iter().enumerate() {
        let (path, body) = ("/v1/preview-settings", json!({ "settings": NO_ROOM_RULES }));
        let preview = wait_json((&cluster, index), path, body, |it| it["expired"] == 2).await;
        assert_eq!(preview["evicted"], 0);
        assert_eq!(preview["grace_ms"], 3 * 86_400_000);
        assert_eq!(preview["given"], given);
    }
    wait_inboxes(&cluster, &namespaces, true).await;

    let alert = "2 events are hidden; permanent deletion begins in ";
    configure(&cluster, &file, WITHOUT_RULE);
    wait_inboxes(&cluster, &namespaces, false).await;
    wait_status(&cluster, alert).await;
    wait_proposed(&cluster, false).await;
    cluster.nodes[MEMBER].kill9().unwrap();
    cluster.restart(MEMBER).await.unwrap();
    wait_status(&cluster, alert).await;

    configure(&cluster, &file, WITH_RULE);
    wait_inboxes(&cluster, &namespaces, true).await;
    wait_status(&cluster, "all is well").await;
    wait_proposed(&cluster, true).await;

    configure(&cluster, &file, WITHOUT_RULE);
    wait_status(&cluster, alert).await;
    wait_proposed(&cluster, false).await;
    for (index, events) in [(GATEWAY, 2), (MEMBER, 0)] {
        let path = "/v1/confirm-settings";
        let confirmed = wait_json((&cluster, index), path, json!({}), |_| true).await;
        assert_eq!(confirmed["events"], events);
    }
    wait_status(&cluster, "all is well").await;
    configure(&cluster, &file, WITH_RULE);
    wait_proposed(&cluster, true).await;
    wait_inboxes(&cluster, &namespaces, false).await;
}

#[tokio::test]
async fn a_restored_cluster_uses_its_own_settings_with_a_grace_period() {
    let folder = tempfile::tempdir().unwrap();
    let files = ["1.toml", "2.toml", "3.toml"].map(|name| folder.path().join(name));
    let mut spec = ClusterSpec::new(3).flag("--groups", "2");
    for (index, file) in files.iter().enumerate() {
        std::fs::write(file, WITH_RULE).unwrap();
        spec = spec.node_flag(index, "--config", file.to_str().unwrap());
    }
    let mut cluster = Cluster::start(&spec).await.unwrap();
    wait_proposed(&cluster, true).await;
    fill_inboxes(&cluster).await;
    let backup = back_up(&cluster).await;

    let changed = WITH_RULE.replace("1s", "2s").replace("inbox", "other");
    for (file, text) in files.iter().zip([&*changed, "", ""]) {
        std::fs::write(file, text).unwrap();
    }
    restore_in_place(&mut cluster, 3, &backup).await;
    wait_status(&cluster, "2 events are hidden").await;
}

#[tokio::test]
async fn every_node_names_a_gateway_whose_policy_differs() {
    let folder = tempfile::tempdir().unwrap();
    let files = ["member.toml", "gateway.toml"].map(|name| folder.path().join(name));
    let policies = ["['/']\nlobby = 'join'", "['/']\n'*' = 'join'"];
    let mut spec = ClusterSpec::new(1).gateways(1).flag("--groups", "1");
    for index in [MEMBER, GATEWAY] {
        std::fs::write(&files[index], policies[index]).unwrap();
        spec = spec.node_flag(index, "--policy-file", files[index].to_str().unwrap());
    }
    let cluster = Cluster::start(&spec).await.unwrap();
    let has_host = |status: &Value| status["gateways"][0]["host"].is_string();
    let status = wait_json((&cluster, MEMBER), "/v1/status", Value::Null, has_host).await;
    let gateway = &status["gateways"][0];
    let (id, host) = (&gateway["id"], gateway["host"].as_str().unwrap());
    let named = format!("policy: the value on gateway {id} ({host}) differs from that on node 1");
    wait_status(&cluster, &named).await;

    configure(&cluster, &files[GATEWAY], policies[MEMBER]);
    wait_status(&cluster, "all is well").await;
}
