//! Tests the rotation of each kind of secret, the loss of the cluster's, and that none is stored.

use roomcast_cluster_tests::cluster::{CLUSTER_SECRET, Role};
use roomcast_cluster_tests::data_files;
use roomcast_cluster_tests::jwt::SECRET;

use super::*;
use crate::tls::{NEW_SECRET, restart_with};

const OLD_SECRET: (&str, &[&str]) = ("roomcast_document_old_secret", &[]);

/// The fingerprint in the line of a preview that begins with `start`.
fn fingerprint<'a>(output: &'a str, start: &str) -> &'a str {
    let (_, rest) = output.split_once(start).expect(output);
    rest.split([':', ' ', '\n']).next().unwrap()
}

#[tokio::test]
async fn a_metric_shows_whether_the_old_key_is_still_used() {
    let cluster = start(&spec(1).gateways(1)).await;
    let both = with_keys(&cluster, &[SECRET, NEW_KEY]);
    let added = cluster.apply(&both).await.unwrap();
    let only_new = with_keys(&cluster, &[NEW_KEY]);
    let removed = apply_exits(&cluster, &only_new, &["--dry-run"], 0).await;
    for key in [SECRET, NEW_KEY, NEW_KEY] {
        assert_eq!(key_at(&cluster, 1, key).await, Admission::Admitted);
    }
    for (output, start, uses) in [(removed, "- token key ", 1.0), (added, "+ token key ", 2.0)] {
        let label = format!("key=\"{}\"", fingerprint(&output, start));
        let metric = ("roomcast_token_key_uses_total", &[label.as_str()][..]);
        wait_value(&cluster, &[1], metric, uses).await;
    }
    cluster.apply(&only_new).await.unwrap();
    assert_eq!(key_at(&cluster, 1, SECRET).await, Admission::Rejected);
    assert_eq!(key_at(&cluster, 1, NEW_KEY).await, Admission::Admitted);
}

#[tokio::test]
async fn a_metric_shows_whether_the_old_api_token_is_still_used() {
    let cluster = start(&spec(1).gateways(1)).await;
    let with_tokens = |tokens: &[&str]| {
        let lines = String::from_iter(tokens.iter().map(|it| format!("app all {it}\n")));
        cluster.document.clone().file("api_token_file", &lines)
    };
    let both = with_tokens(&[API_TOKEN, NEW_API_TOKEN]);
    let added = cluster.apply(&both).await.unwrap();
    let only_new = with_tokens(&[NEW_API_TOKEN]);
    let removed = apply_exits(&cluster, &only_new, &["--dry-run"], 0).await;
    for token in [API_TOKEN, NEW_API_TOKEN, NEW_API_TOKEN] {
        assert_eq!(read_lobby(&cluster, 1, token).await.status, 200);
    }
    for (output, sign, uses) in [(removed, '-', 1.0), (added, '+', 2.0)] {
        let label = fingerprint(&output, &format!("{sign} API token \"app\" "));
        let metric = (
            "roomcast_api_token_uses_total",
            &["token=\"app\"", label][..],
        );
        wait_value(&cluster, &[1], metric, uses).await;
    }
    cluster.apply(&only_new).await.unwrap();
    assert_eq!(read_lobby(&cluster, 1, API_TOKEN).await.status, 401);
    assert_eq!(read_lobby(&cluster, 1, NEW_API_TOKEN).await.status, 200);
}

#[tokio::test]
async fn metrics_show_whether_the_old_cluster_secret_is_still_used() {
    let spec = spec(1).gateways(1);
    let mut cluster = start(&spec).await;
    let roll = async |cluster: &mut Cluster, nodes: &[usize], secrets: &[&str]| {
        for &node in nodes {
            restart_with(cluster, &spec, node, &secrets.join(",")).await;
            cluster.wait_all_ready().await.unwrap();
        }
    };
    let uses = ("roomcast_peer_secret_uses_total", &["position=\"2\""][..]);
    roll(&mut cluster, &[0, 1], &[CLUSTER_SECRET, NEW_SECRET]).await;
    wait_value(&cluster, &[0, 1], OLD_SECRET, 0.0).await;

    roll(&mut cluster, &[0], &[NEW_SECRET, CLUSTER_SECRET]).await;
    let is_used = |sums: &[f64]| sums[0] > 0.0;
    cluster.wait_metric(uses, is_used).await.unwrap();
    roll(&mut cluster, &[1], &[NEW_SECRET, CLUSTER_SECRET]).await;
    wait_value(&cluster, &[1], uses, 0.0).await;
    wait_value(&cluster, &[0, 1], OLD_SECRET, 1.0).await;

    // An equal document is committed, because it must be encrypted again.
    cluster.secret = format!("{NEW_SECRET},{CLUSTER_SECRET}");
    cluster.apply_again().await.unwrap();
    wait_value(&cluster, &[0, 1], OLD_SECRET, 0.0).await;
    roll(&mut cluster, &[0, 1], &[NEW_SECRET]).await;
    assert_eq!(key_at(&cluster, 1, SECRET).await, Admission::Admitted);
}

#[tokio::test]
async fn an_apply_with_a_wrong_secret_fails_with_the_reason_and_changes_nothing() {
    let mut cluster = start(&spec(1)).await;
    NEW_SECRET.clone_into(&mut cluster.secret);
    let flags = ["--create", "--yes", "--timeout", "2s"];
    let error = apply_exits(&cluster, &with_keys(&cluster, &[NEW_KEY]), &flags, 1).await;
    assert_has(&error, &["another secret"]);
    CLUSTER_SECRET.clone_into(&mut cluster.secret);
    assert_eq!(versions(&cluster).await, [1]);
    assert_eq!(key_at(&cluster, 0, NEW_KEY).await, Admission::Rejected);
}

#[tokio::test]
async fn a_lost_secret_costs_one_apply_and_no_event() {
    let mut spec = spec(3);
    let mut cluster = start(&spec).await;
    fill_lobby(&cluster, 0, 10).await;
    NEW_SECRET.clone_into(&mut spec.common_secret);
    NEW_SECRET.clone_into(&mut cluster.secret);
    for node in 0..3 {
        cluster.nodes[node].kill9().unwrap();
    }
    for node in 0..3 {
        let role = Role::of(&spec, node);
        cluster.start_as(node, &spec, &role).unwrap();
    }
    for node in 0..3 {
        wait_unready(&cluster, node, "roomcast apply").await;
        assert_admits_nobody(&cluster, node).await;
    }
    cluster.apply_again().await.unwrap();
    cluster.wait_all_ready().await.unwrap();
    wait_lobby(&cluster, 10, 10).await;
}

#[tokio::test]
async fn no_data_file_backup_or_server_log_has_a_secret_in_clear_text() {
    const SIGNING: &str = "c2lnbnMgdGhlIHdlYmhvb2tzIG9mIHRoaXMgdGVzdA==";
    const IN_URL: &str = "a-password-in-a-url";
    // No client uses this namespace, so no request is sent.
    let hook = format!("/hooked=https://127.0.0.1:1/hooks?key={IN_URL}");
    let spec = spec(1).gateways(1).setting("webhooks", &hook);
    let cluster = start(&spec.file("webhook_secret_file", &format!("whsec_{SIGNING}"))).await;
    fill_lobby(&cluster, 1, 1).await;
    wait_lobby(&cluster, 1, 1).await;
    operate(&cluster, 0, &["snapshot"]).await;
    let rotated = with_keys(&cluster, &[SECRET, NEW_KEY]);
    cluster.apply(&rotated).await.unwrap();
    let backup = cluster.folder().join("backup");
    operate(&cluster, 0, &["backup", "--to", backup.to_str().unwrap()]).await;

    let stored = data_files::list(&cluster.data_dir(0)).into_iter();
    let text = |path| String::from_utf8_lossy(&data_files::written(path)).into_owned();
    let stored = Vec::from_iter(stored.chain([backup]));
    let mut all = Vec::from_iter(stored.iter().map(|it| (format!("{it:?}"), text(it))));
    let has_event = all.iter().filter(|(_, it)| it.contains("event 0 of the"));
    assert!(
        has_event.count() >= 2,
        "the search does not find clear text"
    );
    all.extend(cluster.nodes.iter().map(|it| ("a log".into(), it.output())));
    let operator = CLUSTER_SECRET.parse::<ClusterSecret>().unwrap();
    let operator = operator.operator_token();
    for (name, content) in all {
        for secret in [
            SECRET,
            NEW_KEY,
            API_TOKEN,
            SIGNING,
            IN_URL,
            CLUSTER_SECRET,
            &operator,
        ] {
            assert!(!content.contains(secret), "{name} has {secret:?}");
        }
    }
}
