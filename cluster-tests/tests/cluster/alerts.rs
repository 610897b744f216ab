//! A critical alert means that clients are affected, whatever the cause, and a stranger cannot
//! raise one. The soak and the load search check that for crashes, disks and overload.

use std::net::SocketAddr;
use std::time::Duration;

use axum::http::StatusCode;
use axum::routing::post;
use roomcast_cluster_tests::alerts::critical;
use roomcast_cluster_tests::backend::{NAMESPACE, TestBackend};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::ports::loopback;
use roomcast_cluster_tests::session::Session;
use roomcast_testkit::wait::{ensure, eventually};
use roomcast_testkit::wire::Wire;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpSocket};
use tokio::time::{Instant, sleep};

const LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);
/// Longer than the ten seconds of failures that make an outage.
const OUTLASTING: Duration = Duration::from_secs(13);

async fn problems(api: SocketAddr) -> Value {
    serde_json::from_str(&http::get(api, "/v1/problems").await.unwrap().body).unwrap()
}

async fn connect(addr: SocketAddr, namespace: &str) -> Option<Session> {
    let wire = Wire::connect(addr, "").await.ok()?;
    Session::over(wire, namespace, &json!({})).await.ok()
}

/// Repeats an attempt until exactly these alerts hold, and returns the problems as text.
async fn until_alerts<T>(api: SocketAddr, names: &[&str], attempt: impl AsyncFn() -> T) -> String {
    eventually(LIMIT, POLL, || async {
        attempt().await;
        let found = problems(api).await;
        ensure(critical(&found).iter().eq(names), found.to_string())?;
        Ok(found.to_string())
    })
    .await
}

/// Checks that a client that keeps failing in these namespaces raises no alert.
async fn check_harmless(cluster: &Cluster, namespaces: &[&str]) {
    let started = Instant::now();
    while started.elapsed() < OUTLASTING {
        for namespace in namespaces {
            assert!(connect(cluster.addrs[0].client, namespace).await.is_none());
        }
        sleep(POLL).await;
    }
    let found = problems(cluster.addrs[0].api).await;
    assert!(!found.to_string().contains(r#""level":"error""#), "{found}");
}

#[tokio::test]
async fn a_missing_backend_is_critical_and_a_namespace_that_only_matches_a_pattern_is_not() {
    let spec = ClusterSpec::new(1)
        .setting("backends", "/app*=app")
        .env("ROOMCAST_TEST_BACKEND_WAIT", "500ms");
    let cluster = Cluster::start(&spec).await.unwrap();
    let (api, client) = (cluster.addrs[0].api, cluster.addrs[0].client);
    let backend = TestBackend::start(vec![api]);
    eventually(LIMIT, POLL, || async {
        connect(client, NAMESPACE).await.ok_or("no backend".into())
    })
    .await;
    check_harmless(&cluster, &["/app-of-a-stranger"]).await;

    drop(backend);
    let attempt = async || connect(client, NAMESPACE).await;
    let text = until_alerts(api, &["ConnectsFailing"], attempt).await;
    let detail = r#"in \"/app\" on node 1: no backend is connected"#;
    assert!(text.contains(detail), "{text}");
    let _backend = TestBackend::start(vec![api]);
    until_alerts(api, &[], attempt).await;
}

#[tokio::test]
async fn an_unreachable_webhook_is_critical_and_errors_for_one_stranger_are_not() {
    let listener = TcpListener::bind(loopback(0)).await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    // A panic closes the connection without a response, as an exception does in many servers.
    let crash_on_event = async |body: String| {
        assert!(!body.contains("poison"), "the application has crashed");
        match body.contains(r#""type":"connect""#) {
            true => r#"{"accept":true}"#,
            false => "{}",
        }
    };
    let application = axum::Router::new()
        .route("/throws", post(StatusCode::INTERNAL_SERVER_ERROR))
        .route("/proxied", post(StatusCode::BAD_GATEWAY))
        .route("/crashes", post(crash_on_event));
    tokio::spawn(axum::serve(listener, application).into_future());
    // A socket that does not listen refuses connections, and keeps its port.
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind(loopback(0)).unwrap();
    let hooks = ["/throws", "/proxied", "/crashes"].map(|path| format!("{path}={url}{path},"));
    let hooks = hooks.concat() + &format!("/down=http://{}", closed.local_addr().unwrap());
    let spec = ClusterSpec::new(1)
        .setting("webhooks", &hooks)
        .flag("--webhook-deadline", "500ms");
    let cluster = Cluster::start(&spec).await.unwrap();
    let (api, client) = (cluster.addrs[0].api, cluster.addrs[0].client);
    let poison = async {
        let started = Instant::now();
        while started.elapsed() < OUTLASTING {
            let mut session = connect(client, "/crashes").await.unwrap();
            session.ask("poison", &[]).await.ok();
            sleep(POLL).await;
        }
    };
    tokio::join!(poison, check_harmless(&cluster, &["/throws", "/proxied"]));
    let attempt = async || connect(client, "/down").await;
    let text = until_alerts(api, &["ConnectsFailing"], attempt).await;
    assert!(text.contains("the webhook is unreachable"), "{text}");
}

#[tokio::test]
async fn a_warning_precedes_a_full_state_and_rejected_publishes_are_critical() {
    let spec = ClusterSpec::new(1).flag("--memory-limit", "128MiB");
    let cluster = Cluster::start(&spec).await.unwrap();
    let api = cluster.addrs[0].api;
    let publish = async || {
        let unique = rand::random::<u64>();
        let rooms = Vec::from_iter((0..1000).map(|room| format!("{unique}:{room}")));
        let body = json!({ "namespace": "/full", "rooms": rooms, "event": "e" }).to_string();
        http::post(api, "/v1/publish", &body).await.unwrap().status
    };
    let is_accepted = || async { ensure(publish().await == 200, "the warning came too late") };
    let state_bytes = async || {
        let metrics = cluster.metrics(0).await;
        http::metric(
            &metrics,
            "roomcast_resource_bytes",
            &[r#"resource="state""#],
        )
    };
    // The metric is sampled. Each step adds less than 2% and waits for a sample, so that the test
    // cannot pass from the warning to a full state between two samples.
    eventually(4 * LIMIT, Duration::ZERO, || async {
        let before = state_bytes().await;
        for _ in 0..3 {
            eventually(LIMIT, POLL, is_accepted).await;
        }
        eventually(LIMIT, POLL / 4, || async {
            ensure(state_bytes().await > before, "no new sample")
        })
        .await;
        let found = problems(api).await.to_string();
        assert!(!found.contains(r#""level":"error""#), "{found}");
        ensure(found.contains("StateFilling"), found)
    })
    .await;
    eventually(LIMIT, POLL, is_accepted).await;
    let text = until_alerts(api, &["PublishesFailing"], publish).await;
    assert!(text.contains(r#"in \"/full\" on node 1"#), "{text}");
}

#[tokio::test]
async fn the_loss_of_the_last_gateway_is_critical_and_that_of_one_is_not() {
    let spec = ClusterSpec::new(1).gateways(2);
    let spec = spec.node_flag(0, "--role", "core");
    let mut cluster = Cluster::start(&spec).await.unwrap();
    let api = cluster.addrs[0].api;
    until_alerts(api, &[], async || ()).await;
    cluster.nodes[1].kill9().unwrap();
    assert!(critical(&problems(api).await).is_empty());
    let accepting =
        async || http::metric(&cluster.metrics(0).await, "roomcast_accepting_clients", &[]);
    assert!(accepting().await.is_nan());
    cluster.nodes[2].kill9().unwrap();
    until_alerts(api, &["NoNodeReady"], async || ()).await;
}

#[tokio::test]
async fn a_cluster_without_room_for_connections_is_critical() {
    let spec = ClusterSpec::new(1).flag("--sessions-max", "2");
    let cluster = Cluster::start(&spec).await.unwrap();
    let (api, client) = (cluster.addrs[0].api, cluster.addrs[0].client);
    let sessions = [connect(client, "/").await, connect(client, "/").await];
    let attempt = async || connect(client, "/").await;
    let text = until_alerts(api, &["NoNodeReady"], attempt).await;
    assert!(text.contains("node 1 rejects handshakes"), "{text}");
    drop(sessions);
    until_alerts(api, &[], attempt).await;
}
