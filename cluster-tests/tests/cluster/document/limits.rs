//! Tests that no mistake, crash or outage evicts events before an operator confirms a limit.

use roomcast_cluster_tests::operator::stop;

use super::*;

const EVENTS: usize = 40;
const COUNT: (&str, &[&str]) = ("roomcast_setting", &["key=\"retention-count\""]);
const PENDING: (&str, &[&str]) = ("roomcast_limits_pending", &[]);

/// Checks that all nodes have a version and its limit, and that a further event evicts none.
async fn assert_nothing_is_evicted(cluster: &Cluster, version: u32, events: usize) {
    cluster.wait_all_ready().await.unwrap();
    wait_version(cluster, version).await;
    wait_value(cluster, &cluster.running(), COUNT, 1000.0).await;
    fill_lobby(cluster, 0, 1).await;
    wait_lobby(cluster, events + 1, events + 1).await;
}

#[tokio::test]
async fn a_lowered_limit_waits_for_its_confirmation_and_the_rest_takes_effect() {
    let mut cluster = start(&spec(1).gateways(1).setting("retention_count", "1000")).await;
    fill_lobby(&cluster, 0, EVENTS).await;
    let mistyped = with_keys(&cluster, &[jwt::SECRET, NEW_KEY]).setting("retention_count", "10");
    let output = apply_exits(&cluster, &mistyped, &["--yes"], 3).await;
    assert_has(&output, &["retention_count", "roomcast config confirm"]);
    assert_eq!(key_at(&cluster, 1, NEW_KEY).await, Admission::Admitted);
    cluster.kill_and_restart_all(Duration::ZERO).await.unwrap();
    wait_value(&cluster, &[0, 1], PENDING, 1.0).await;
    assert_nothing_is_evicted(&cluster, 2, EVENTS).await;

    // After the correction, a confirmation finds nothing to lower.
    cluster.apply_again().await.unwrap();
    wait_value(&cluster, &[0, 1], PENDING, 0.0).await;
    operate(&cluster, 0, &["config", "confirm"]).await;
    assert_nothing_is_evicted(&cluster, 3, EVENTS + 1).await;

    apply_exits(&cluster, &mistyped, &["--yes"], 3).await;
    operate(&cluster, 1, &["config", "confirm"]).await;
    wait_value(&cluster, &[0, 1], PENDING, 0.0).await;
    wait_lobby(&cluster, 10, EVENTS).await;
}

#[tokio::test]
async fn a_node_that_stopped_after_the_bootstrap_does_not_bring_its_limit_back() {
    let mut cluster = start(&spec(3).setting("retention_count", "10")).await;
    stop(&mut cluster, 2).await.unwrap();
    let raised = with(&cluster, "retention_count", "1000");
    cluster.apply(&raised).await.unwrap();
    fill_lobby(&cluster, 0, EVENTS).await;
    cluster.restart(2).await.unwrap();
    assert_nothing_is_evicted(&cluster, 2, EVENTS).await;
}

#[tokio::test]
async fn a_crash_of_nodes_whose_snapshots_have_an_outdated_limit_evicts_nothing() {
    let mut cluster = start(&spec(3).setting("retention_count", "1000")).await;
    let lowered = with(&cluster, "retention_count", "10");
    apply_exits(&cluster, &lowered, &["--yes", "--confirm"], 0).await;
    wait_value(&cluster, &[0, 1, 2], COUNT, 10.0).await;
    for node in 0..3 {
        operate(&cluster, node, &["snapshot"]).await;
    }
    cluster.apply_again().await.unwrap();
    fill_lobby(&cluster, 0, EVENTS).await;

    cluster.nodes[2].kill9().unwrap();
    cluster.restart(2).await.unwrap();
    assert_nothing_is_evicted(&cluster, 3, EVENTS).await;
    cluster.kill_and_restart_all(Duration::ZERO).await.unwrap();
    assert_nothing_is_evicted(&cluster, 3, EVENTS + 1).await;
}

#[tokio::test]
async fn an_apply_without_a_majority_fails_and_its_limit_evicts_nothing_later() {
    let mut cluster = start(&spec(3).setting("retention_count", "1000")).await;
    fill_lobby(&cluster, 0, EVENTS).await;
    // The survivor leads the document's group and still has its lease, so it could append.
    let transfer = ["transfer-leader", "--group", "0", "--to", "1"];
    eventually(LIMIT, 10 * POLL, || async {
        let status = status(&cluster, 0).await;
        let leads = status["groups"][0]["leader"] == 1;
        if !leads {
            operate(&cluster, 0, &transfer).await;
        }
        ensure(leads, "node 1 does not lead")
    })
    .await;
    for node in [1, 2] {
        cluster.nodes[node].kill9().unwrap();
    }
    let lowered = with(&cluster, "retention_count", "10");
    let flags = ["--yes", "--confirm", "--timeout", "3s"];
    apply_exits(&cluster, &lowered, &flags, 1).await;

    for node in [1, 2] {
        cluster.nodes[node].restart().unwrap();
    }
    assert_nothing_is_evicted(&cluster, 1, EVENTS).await;
}

#[tokio::test]
async fn retain_keeps_the_events_of_its_policy_line_only() {
    let policy = "['/']\nlobby = { allow = 'join publish', retain = 'last:2' }\n\
        'user:{sub}' = { allow = 'publish history', retain = '7d' }\n\
        other = 'publish history'";
    let cluster = start(&spec(1).setting("retention", "1s").policy(policy)).await;
    let mut user = lobby_member(&cluster, 0).await;
    for room in ["user:ada", "other"] {
        user.publish(json!(room), "e", &[]).await.unwrap();
    }
    fill_lobby(&cluster, 0, 5).await;
    wait_lobby(&cluster, 2, 5).await;
    for (room, count) in [("user:ada", 1), ("other", 0)] {
        let page = user.ask("history", &[json!(room)]).await.unwrap();
        assert_eq!(page["events"].as_array().unwrap().len(), count, "{page}");
    }
}

#[tokio::test]
async fn every_node_accepts_larger_events_when_apply_returns() {
    let cluster = start(&ClusterSpec::new(3).gateways(1)).await;
    let larger = with(&cluster, "event_bytes_max", "2MB");
    cluster.apply(&larger).await.unwrap();
    for addr in cluster.clients() {
        let mut session = Session::open(addr, "", &json!({})).await.unwrap();
        let args = [json!("x".repeat(1_500_000))];
        session.publish(json!("lobby"), "e", &args).await.unwrap();
    }
}
