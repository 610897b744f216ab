//! Tests that all nodes grant the same access, and that an operator sees who would lose it.

use roomcast_cluster_tests::backend::{NAMESPACE, REFUSE, TestBackend};
use roomcast_cluster_tests::cluster::{ClusterSpec, Role};
use roomcast_cluster_tests::jwt::SECRET;
use roomcast_testkit::wait::until;
use serde_json::json;

use super::*;

#[tokio::test]
async fn a_new_key_works_on_every_node_when_apply_returns() {
    const DOWN: usize = 2;
    let mut cluster = start(&spec(3).gateways(1)).await;
    assert_eq!(key_at(&cluster, 3, NEW_KEY).await, Admission::Rejected);
    cluster.nodes[DOWN].kill9().unwrap();

    let output = cluster.apply(&with_keys(&cluster, &[NEW_KEY])).await;
    let effect = "version 2 is in effect on 2 members and 1 gateway";
    assert_has(&output.unwrap(), &["version 1 -> 2", effect]);
    for node in cluster.running() {
        assert_eq!(key_at(&cluster, node, SECRET).await, Admission::Rejected);
        assert_eq!(key_at(&cluster, node, NEW_KEY).await, Admission::Admitted);
    }

    // The member's disk has the old key. No moment of its start may use it.
    cluster.nodes[DOWN].restart().unwrap();
    let health = || http::get(cluster.addrs[DOWN].client, "/healthz");
    let listens = || async { health().await.map_err(|error| error.to_string()) };
    eventually(LIMIT, Duration::ZERO, listens).await;
    eventually(LIMIT, Duration::ZERO, || async {
        assert_ne!(key_at(&cluster, DOWN, SECRET).await, Admission::Admitted);
        let new = key_at(&cluster, DOWN, NEW_KEY).await;
        assert_ne!(new, Admission::Rejected);
        ensure(new == Admission::Admitted, "the member admits no client")
    })
    .await;
}

#[tokio::test]
async fn a_gateway_that_knows_only_its_seeds_enforces_the_document() {
    let spec = spec(1).gateways(1);
    let mut cluster = Cluster::prepare(&spec).unwrap();
    cluster.run(&spec.clone().gateways(0)).await.unwrap();
    cluster.join(&spec).await.unwrap();
    let stranger = admission(&cluster, 1, "/", &json!({})).await;
    assert_eq!(stranger, Admission::Rejected);
    assert_eq!(read_lobby(&cluster, 1, NEW_API_TOKEN).await.status, 401);
    assert_eq!(read_lobby(&cluster, 1, API_TOKEN).await.status, 200);
    let mut user = lobby_member(&cluster, 1).await;
    let joined = user.ask("join", &[json!("staff")]).await.unwrap();
    assert_eq!(joined["error"]["code"], "forbidden");
}

#[tokio::test]
async fn a_gateway_in_development_mode_stays_unready_in_a_production_cluster() {
    let spec = spec(1).gateways(1);
    let mut cluster = Cluster::prepare(&spec).unwrap();
    cluster.run(&spec.clone().gateways(0)).await.unwrap();
    let role = Role::of(&spec, 1);
    cluster.start_as(1, &ClusterSpec::new(1), &role).unwrap();
    wait_unready(&cluster, 1, "production").await;
    assert_admits_nobody(&cluster, 1).await;
    let stranger = admission(&cluster, 1, "/", &json!({})).await;
    assert_eq!(stranger, Admission::Deferred);
    let read = http::get(cluster.api(1), "/v1/history?room=lobby").await;
    assert_eq!(read.unwrap().status, 503);
}

#[tokio::test]
async fn an_owned_namespace_waits_for_its_backend_also_after_a_restart() {
    let spec = spec(1)
        .file("api_token_file", &format!("shop backend {API_TOKEN}\n"))
        .setting("backends", &format!("{NAMESPACE}=shop"))
        .policy(&format!("['{NAMESPACE}']\nlobby = 'join history'"))
        .env("ROOMCAST_TEST_BACKEND_WAIT", "300ms");
    let mut cluster = start(&spec).await;
    let backend = TestBackend::with_token(cluster.apis(), API_TOKEN);
    let is_welcome = || backend.with(|record| !record.welcomes.is_empty());
    until("the backend is welcome", is_welcome).await;
    let (welcome, mut banned) = (login(SECRET), login(SECRET));
    banned[REFUSE] = json!({ "message": "banned" });
    for (auth, expected) in [
        (&welcome, Admission::Admitted),
        (&banned, Admission::Rejected),
    ] {
        assert_eq!(admission(&cluster, 0, NAMESPACE, auth).await, expected);
    }

    drop(backend);
    cluster.kill_and_restart_all(Duration::ZERO).await.unwrap();
    let again = admission(&cluster, 0, NAMESPACE, &banned).await;
    assert_eq!(again, Admission::Deferred);
}

#[tokio::test]
async fn an_invalid_token_line_fails_the_apply_names_the_line_and_changes_nothing() {
    let cluster = start(&spec(1)).await;
    let replaced = |scopes: &str| {
        let tokens = format!("# The application\napp {scopes} {NEW_API_TOKEN}\n");
        with_keys(&cluster, &[NEW_KEY]).file("api_token_file", &tokens)
    };
    let error = apply_exits(&cluster, &replaced("publish,raed"), &["--yes"], 2).await;
    assert_has(&error, &["cluster.toml", "api_token_file", "line 2"]);
    assert!(!error.contains(NEW_API_TOKEN), "{error}");
    assert_eq!(versions(&cluster).await, [1]);
    assert_eq!(key_at(&cluster, 0, NEW_KEY).await, Admission::Rejected);
    assert_eq!(read_lobby(&cluster, 0, NEW_API_TOKEN).await.status, 401);

    cluster.apply(&replaced("publish,read")).await.unwrap();
    assert_eq!(read_lobby(&cluster, 0, API_TOKEN).await.status, 401);
    assert_eq!(read_lobby(&cluster, 0, NEW_API_TOKEN).await.status, 200);
}

#[tokio::test]
async fn a_loss_is_counted_on_all_nodes_and_needs_consent() {
    let cluster = start(&spec(1).gateways(1)).await;
    let mut users = Vec::new();
    for node in [0, 1, 1] {
        users.push(lobby_member(&cluster, node).await);
    }
    let with_policy = |text: &str| cluster.document.clone().policy(text);
    let wider = with_policy(&format!("{POLICY}\nnews = 'join'"));
    apply_exits(&cluster, &wider, &[], 0).await;
    let again = apply_exits(&cluster, &wider, &[], 0).await;
    assert_has(&again, &["version 2 is unchanged"]);

    let narrower = with_policy("['/']\nnews = 'join'");
    let loss = ["version 2 -> 3", "lobby", "3 connected sessions"];
    assert_has(
        &apply_exits(&cluster, &narrower, &["--dry-run"], 0).await,
        &loss,
    );
    let refused = apply_exits(&cluster, &narrower, &[], 1).await;
    assert_has(&refused, &[&loss[..], &["--yes"]].concat());
    assert_eq!(versions(&cluster).await, [2, 2]);
    assert!(users[1].publish(json!("lobby"), "e", &[]).await.is_ok());

    assert_has(
        &apply_exits(&cluster, &narrower, &["--yes"], 0).await,
        &loss,
    );
    let bearer = format!("Bearer {API_TOKEN}");
    let path = "/v1/members?room=lobby";
    let members = http::get_with_header(cluster.api(0), path, ("authorization", &bearer)).await;
    assert_has(&members.unwrap().body, &[r#""count":0"#]);
    for user in &mut users {
        let published = user.ask("publish", &[json!("lobby"), json!("e")]).await;
        assert_eq!(published.unwrap()["error"]["code"], "forbidden");
    }
}

#[tokio::test]
async fn connects_to_an_unserved_namespace_are_counted_and_logged() {
    let cluster = start(&ClusterSpec::new(1).production().setting("retention", "1h")).await;
    for _ in 0..12 {
        let response = admission(&cluster, 0, "/support", &json!({})).await;
        assert_eq!(response, Admission::Rejected);
    }
    let rejected = ("roomcast_connects_total", &["result=\"no_namespace\""][..]);
    wait_value(&cluster, &[0], rejected, 12.0).await;
    let line = eventually(LIMIT, POLL, || async {
        let log = cluster.nodes[0].output();
        let line = log.lines().find(|line| line.contains("clients rejected"));
        line.map(str::to_owned).ok_or_else(|| log.clone())
    });
    assert_has(&line.await, &["document", "namespace=\"/support\" count="]);
}
