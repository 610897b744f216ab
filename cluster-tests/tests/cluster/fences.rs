//! Tests that namespaces are closed, opened and purged through every interface, and that members
//! and gateways enforce the fences, also after a crash.

use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec, NodeAddrs, Role};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::session::Session;
use roomcast_proto::api::{self, namespaces_client::NamespacesClient};
use roomcast_testkit::wait::{ensure, eventually};
use roomcast_testkit::wire::Wire;
use serde_json::{Value, json};

use crate::backup::roomcast;

pub(crate) const SOON: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(50);
const GATEWAY: usize = 3;
const ROOM: &str = "lobby";
const CLOSED: &str = "namespace_closed";

pub(crate) async fn get(node: NodeAddrs, path: &str) -> Value {
    let response = http::get(node.api, path).await.unwrap();
    serde_json::from_str(&response.body).unwrap()
}

pub(crate) async fn post(node: NodeAddrs, path: &str, body: Value) -> (u16, Value) {
    let response = http::post(node.api, path, &body.to_string()).await.unwrap();
    (
        response.status,
        serde_json::from_str(&response.body).unwrap(),
    )
}

/// Publishes an event once. Its name is also its idempotency key.
pub(crate) async fn try_publish(node: NodeAddrs, namespace: &str, name: &str) -> (u16, Value) {
    let body = json!({ "namespace": namespace, "rooms": [ROOM], "event": name, "key": name });
    post(node, "/v1/publish", body).await
}

/// Retries, because the node may not have applied the latest change of the fences yet.
pub(crate) async fn publish(node: NodeAddrs, namespace: &str, name: &str) -> Value {
    let attempt = || async {
        let (status, response) = try_publish(node, namespace, name).await;
        ensure(status == 200, &response).map(|()| response.clone())
    };
    eventually(SOON, POLL, attempt).await
}

async fn connect(node: NodeAddrs, namespace: &str, auth: &Value) -> Session {
    let attempt = || async {
        let wire = Wire::connect(node.client, "").await;
        let wire = wire.map_err(|error| error.to_string())?;
        let session = Session::over(wire, namespace, auth).await;
        session.map_err(|error| error.to_string())
    };
    eventually(SOON, POLL, attempt).await
}

pub(crate) async fn room_member(node: NodeAddrs, namespace: &str, auth: Value) -> Session {
    let mut session = connect(node, namespace, &auth).await;
    session.join(ROOM).await.unwrap();
    session
}

pub(crate) async fn resume(node: NodeAddrs, namespace: &str, auth: &Value) -> Session {
    let session = connect(node, namespace, auth).await;
    let response = &session.connected.data;
    assert_eq!(response["resume"]["ok"], true, "{auth}: {response}");
    session
}

/// Expects these events from the start of the connection.
pub(crate) async fn expect_events(session: &mut Session, expected: &[&str]) {
    session.wait_events(expected.len(), SOON).await.unwrap();
    let names: Vec<Value> = session.events.iter().map(|it| it[0].clone()).collect();
    assert_eq!(json!(names), json!(expected));
}

pub(crate) async fn expect_history(node: NodeAddrs, namespace: &str, expected: &[&str]) {
    let path = format!("/v1/history?namespace={namespace}&room={ROOM}");
    let attempt = || async {
        let page = get(node, &path).await;
        let events = page["events"].as_array().into_iter().flatten();
        let names: Vec<Value> = events.map(|it| it["event"].clone()).collect();
        ensure(page["ok"] == true && json!(names) == json!(expected), &page)
    };
    eventually(SOON, POLL, attempt).await;
}

/// Expects that a node rejects stored events, volatile events and connects.
async fn expect_closed(node: NodeAddrs, namespace: &str) {
    // An election can cause other errors, but no attempt may succeed.
    let attempt = || async {
        let (status, response) = try_publish(node, namespace, "late").await;
        assert_ne!(status, 200, "{namespace}");
        ensure(
            status == 409 && response["error"]["code"] == CLOSED,
            &response,
        )
    };
    eventually(SOON, POLL, attempt).await;
    let volatile =
        json!({ "namespace": namespace, "all": true, "event": "late", "class": "volatile" });
    let (_, response) = post(node, "/v1/publish", volatile).await;
    assert_eq!(response["error"]["code"], CLOSED, "{response}");
    let mut wire = Wire::connect(node.client, "").await.unwrap();
    let response = wire.connect_namespace(namespace, &json!({})).await.unwrap();
    assert_eq!(response.text("/data/code"), Some(CLOSED), "{response:?}");
}

#[derive(Debug, Clone, Copy)]
enum Interface {
    Cli,
    Http,
    Grpc,
}

impl Interface {
    /// Closes, opens or purges, and waits until nothing is pending.
    async fn change(self, node: NodeAddrs, verb: &str, pattern: &str) {
        let changed = self.request(node, verb, pattern).await;
        assert_eq!(changed, Ok(()), "{self:?}: {verb} {pattern}");
        let attempt = || async {
            let fences = get(node, "/v1/fences").await;
            ensure(fences["pending"] == 0, &fences)
        };
        eventually(SOON, POLL, attempt).await;
    }

    async fn request(self, node: NodeAddrs, verb: &str, pattern: &str) -> Result<(), String> {
        match self {
            Self::Cli => {
                let api = node.api.to_string();
                let args = ["namespace", verb, pattern, "--api", &api];
                roomcast(&args).await.map(drop)
            }
            Self::Http => {
                let path = format!("/v1/{verb}-namespaces");
                let (status, response) =
                    post(node, &path, json!({ "namespaces": [pattern] })).await;
                ensure(status == 200, format!("{status} {response}"))
            }
            Self::Grpc => over_grpc(node, verb, vec![pattern.to_owned()]).await,
        }
    }

    /// A part of the error for the purge of an open namespace.
    fn conflict(self) -> &'static str {
        match self {
            Self::Cli => "close it before you purge it",
            Self::Http => "409",
            Self::Grpc => "FailedPrecondition",
        }
    }
}

async fn over_grpc(node: NodeAddrs, verb: &str, namespaces: Vec<String>) -> Result<(), String> {
    let url = format!("http://{}", node.api);
    let mut client = NamespacesClient::connect(url).await.unwrap();
    let response = match verb {
        "close" => {
            let request = api::CloseNamespacesRequest { namespaces };
            client.close_namespaces(request).await.map(drop)
        }
        "open" => {
            let force = false;
            let request = api::OpenNamespacesRequest { namespaces, force };
            client.open_namespaces(request).await.map(drop)
        }
        _ => {
            let request = api::PurgeNamespacesRequest { namespaces };
            client.purge_namespaces(request).await.map(drop)
        }
    };
    response.map_err(|status| format!("{:?}: {}", status.code(), status.message()))
}

/// The operator uses the node `admin`, and the clients use `node`.
async fn close_open_and_purge(
    interface: Interface,
    [admin, node]: [NodeAddrs; 2],
    namespace: &str,
    pattern: &str,
) {
    let subscriber = json!({ "subscriber": "mail", "ack": "received" });
    room_member(node, namespace, subscriber.clone()).await;
    let mut client = room_member(node, namespace, json!({ "meta": true })).await;
    publish(admin, namespace, "a").await;
    expect_events(&mut client, &["roomcast:session", "a"]).await;
    let auth = client.auth();
    let error = interface
        .request(admin, "purge", pattern)
        .await
        .unwrap_err();
    assert!(error.contains(interface.conflict()), "{error}");

    interface.change(admin, "close", pattern).await;
    expect_events(
        &mut client,
        &["roomcast:session", "a", "roomcast:disconnect"],
    )
    .await;
    assert_eq!(client.events[2][1]["reason"], CLOSED);
    assert_eq!(client.wire.packet(SOON).await.unwrap().kind, '1');
    expect_closed(admin, namespace).await;
    expect_closed(node, namespace).await;
    expect_history(node, namespace, &["a"]).await;

    interface.change(admin, "open", pattern).await;
    publish(node, namespace, "b").await;
    let mut client = resume(node, namespace, &auth).await;
    expect_events(&mut client, &["b"]).await;

    interface.change(admin, "close", pattern).await;
    interface.change(admin, "purge", pattern).await;
    expect_closed(node, namespace).await;
    expect_history(node, namespace, &[]).await;
    interface.change(admin, "open", pattern).await;
    assert_eq!(publish(node, namespace, "a").await["duplicate"], false);
    for auth in [client.auth(), subscriber] {
        let session = connect(node, namespace, &auth).await;
        assert_eq!(session.connected.data["resume"]["ok"], false, "{auth}");
    }
}

#[tokio::test]
async fn every_interface_closes_opens_and_purges_by_name_and_by_pattern() {
    let cluster = Cluster::start(&ClusterSpec::new(1).gateways(1))
        .await
        .unwrap();
    let (member, gateway) = (cluster.addrs[0], cluster.addrs[1]);
    for interface in [Interface::Cli, Interface::Http, Interface::Grpc] {
        // The name is a prefix of the bystander's namespace, which the pattern does not cover.
        let [name, other, pattern, covered] =
            ["", "2", "-*", "-1"].map(|suffix| format!("/{interface:?}{suffix}"));
        let mut bystander = room_member(gateway, &other, json!({})).await;
        publish(member, &other, "before").await;
        close_open_and_purge(interface, [member, gateway], &name, &name).await;
        close_open_and_purge(interface, [gateway, member], &covered, &pattern).await;
        publish(member, &other, "after").await;
        expect_events(&mut bystander, &["before", "after"]).await;
        expect_history(gateway, &other, &["before", "after"]).await;
    }
}

#[tokio::test]
async fn fences_and_purges_survive_a_crash_and_reach_a_gateway_that_starts_later() {
    let spec = ClusterSpec::new(3).gateways(1);
    let mut cluster = Cluster::prepare(&spec).unwrap();
    for index in 0..GATEWAY {
        cluster
            .start_as(index, &spec, &Role::of(&spec, index))
            .unwrap();
    }
    cluster.create().await.unwrap();
    cluster.wait_all_ready().await.unwrap();
    let admin = cluster.addrs[0];
    for namespace in ["/org-closed", "/org-purged", "/org-open"] {
        publish(admin, namespace, "a").await;
    }
    Interface::Http.change(admin, "close", "/org-*").await;
    Interface::Http.change(admin, "open", "/org-open").await;
    // This node restarts from a snapshot, and the others from the Raft log.
    assert_eq!(post(admin, "/v1/snapshot", json!({})).await.0, 200);
    // The crash does not wait until the purge is complete.
    let purge = Interface::Http.request(admin, "purge", "/org-purged");
    purge.await.unwrap();
    cluster.kill_and_restart_all(Duration::ZERO).await.unwrap();
    cluster.join(&spec).await.unwrap();

    for &node in &cluster.addrs {
        for namespace in ["/org-closed", "/org-purged", "/org-future"] {
            expect_closed(node, namespace).await;
        }
        expect_history(node, "/org-closed", &["a"]).await;
        expect_history(node, "/org-purged", &[]).await;
        publish(node, "/org-open", "b").await;
    }
    Interface::Http.change(admin, "open", "/org-closed").await;
    publish(cluster.addrs[GATEWAY], "/org-closed", "b").await;
    expect_history(admin, "/org-closed", &["a", "b"]).await;
}

#[tokio::test]
async fn a_gateway_counts_the_memory_of_its_fences_and_changes_them_without_a_query() {
    let spec = ClusterSpec::new(3).gateways(1);
    let cluster = Cluster::start(&spec).await.unwrap();
    let gateway = cluster.addrs[GATEWAY];
    let read = async |name: &str, label: &str| {
        let metrics = http::get(gateway.api, "/metrics").await.unwrap().body;
        http::metric(&metrics, name, &[label])
    };
    let queries = async || read("roomcast_gateway_queries_total", r#""done""#).await;
    let names = Vec::from_iter((0..1000).map(|number| format!("/{number:0>200}")));
    for (path, is_counted) in [
        ("/v1/close-namespaces", true),
        ("/v1/open-namespaces", false),
    ] {
        let before = queries().await;
        let (status, response) = post(gateway, path, json!({ "namespaces": names })).await;
        assert_eq!((status, queries().await), (200, before), "{response}");
        let counted = || async {
            let bytes = read("roomcast_resource_bytes", r#""connections""#).await;
            // The names have 200 kB. The pool also counts 40 KiB for each API connection.
            ensure((bytes > 200_000.0) == is_counted, bytes)
        };
        eventually(SOON, POLL, counted).await;
    }
}
