//! Tests connects that an application rejects. The client receives the same error for every kind of
//! application, regardless of the nodes to which the client and the backend are connected.

use std::net::SocketAddr;
use std::time::Duration;

use roomcast::{Connect, ConnectNext, Namespace, Rejection, ServeConfig, Server, from_fn};
use roomcast_cluster_tests::backend::{NAMESPACE, REFUSE, TestBackend};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_testkit::wire::{Frame, Packet, Wire};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

/// The deadline for a response.
const SOON: Duration = Duration::from_secs(20);
/// The namespace of the webhook application.
const HOOKED: &str = "/hooked";
/// The namespace of the in-process application.
const RUST: &str = "/rust";
/// An `auth` key that makes the webhook reject by HTTP status instead of by response body.
const BY_STATUS: &str = "by_status";

/// Starts a webhook application on its own port. It ends with the test.
async fn hooked() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    addr
}

/// Responds to the requests of one connection.
async fn serve(stream: TcpStream) -> Option<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut length = 0;
        loop {
            let mut line = String::new();
            stream
                .read_line(&mut line)
                .await
                .ok()
                .filter(|of| *of > 0)?;
            let header = line.to_ascii_lowercase();
            if let Some(given) = header.strip_prefix("content-length:") {
                length = given.trim().parse().ok()?;
            }
            if line == "\r\n" {
                break;
            }
        }
        let mut body = vec![0; length];
        stream.read_exact(&mut body).await.ok()?;
        let (status, answer) = decide(&serde_json::from_slice(&body).ok()?);
        let length = answer.len();
        let text = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\n\r\n{answer}");
        stream.write_all(text.as_bytes()).await.ok()?;
    }
}

/// The webhook's response. It accepts everything except a client that asks to be rejected.
fn decide(message: &Value) -> (&'static str, String) {
    let (auth, refuse) = (&message["auth"], &message["auth"][REFUSE]);
    if message["type"] != "connect" {
        return ("200 OK", String::new());
    } else if refuse.is_null() {
        return ("200 OK", json!({ "accept": true }).to_string());
    }
    let status = match auth[BY_STATUS].as_bool() {
        Some(true) => "403 Forbidden",
        _ => "200 OK",
    };
    (status, json!({ "reject": refuse }).to_string())
}

/// Starts an in-process node whose middleware rejects clients that ask for it.
async fn in_process(dir: &std::path::Path) -> Server {
    let namespace =
        Namespace::new().connect_layer(from_fn(|connect: Connect, next: ConnectNext| async move {
            let refuse = connect.auth[REFUSE].clone();
            if refuse.is_null() {
                return next.run(connect).await;
            }
            Err(Rejection {
                message: refuse["message"].as_str().unwrap_or_default().to_owned(),
                data: refuse.get("data").cloned(),
            })
        }));
    let config = ServeConfig::single_node(dir).with([("disk_reserve_bytes", 0)]);
    let config = config.expect("valid settings");
    let building = Server::builder(config).namespace(RUST, namespace);
    let server = building.start().await.unwrap();
    timeout(SOON, server.ready()).await.unwrap();
    server
}

/// Returns the packet that rejects a connect. Also checks that the connection remains usable: a
/// second connect that does not ask to be rejected is admitted.
async fn refused(addr: SocketAddr, namespace: &str, auth: &Value) -> Packet {
    let mut wire = Wire::connect(addr, "").await.unwrap();
    let packet = wire.connect_namespace(namespace, auth).await.unwrap();
    assert_eq!((packet.kind, packet.id), ('4', None), "{packet:?}");
    assert_eq!(
        (&*packet.namespace, packet.attachment_count),
        (namespace, 0)
    );
    let admitted = wire.connect_namespace(namespace, &json!({})).await.unwrap();
    assert_eq!(admitted.kind, '0', "{admitted:?}");
    packet
}

/// Pairs of a requested rejection and the payload that the client must receive.
fn refusals() -> [(Value, Value); 4] {
    let with = |refuse: Value| (json!({ REFUSE: refuse }), refuse);
    [
        with(
            json!({ "message": "not today", "data": { "retry": false, "why": ["a", 1.5, null] } }),
        ),
        with(json!({ "message": "no \"data\"\n\u{1f6aa}" })),
        with(json!({ "message": "", "data": "text" })),
        with(json!({ "message": "a list", "data": [] })),
    ]
}

/// Three nodes with namespaces for a backend, a webhook application and the built-in handler.
async fn cluster() -> Cluster {
    let hooks = format!("{HOOKED}=http://{}/", hooked().await);
    let spec = ClusterSpec::new(3)
        .setting("backends", &format!("{NAMESPACE}=app"))
        .setting("webhooks", &hooks);
    Cluster::start(&spec).await.unwrap()
}

async fn welcome(backend: &TestBackend) {
    let welcome = async {
        while backend.with(|record| record.welcomes.is_empty()) {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(SOON, welcome).await.expect("it is welcome");
}

#[tokio::test]
async fn a_connect_error_is_the_same_for_every_handler_type_and_node() {
    let cluster = cluster().await;
    let dir = tempfile::tempdir().unwrap();
    let server = in_process(dir.path()).await;
    for (auth, payload) in refusals() {
        let packet = refused(server.client_addr(), RUST, &auth).await;
        assert_eq!(packet.data, payload);
        let mut by_status = auth.clone();
        by_status[BY_STATUS] = json!(true);
        for addr in cluster.clients() {
            for auth in [&auth, &by_status] {
                let packet = refused(addr, HOOKED, auth).await;
                assert_eq!(packet.data, payload, "{addr} {auth}");
            }
        }
    }
    for node in 0..cluster.nodes.len() {
        let backend = TestBackend::start(vec![cluster.addrs[node].api]);
        welcome(&backend).await;
        for (auth, payload) in refusals() {
            for addr in cluster.clients() {
                let packet = refused(addr, NAMESPACE, &auth).await;
                assert_eq!(packet.data, payload, "{addr}, the backend at {node}");
            }
        }
    }
    timeout(SOON, server.shutdown()).await.unwrap();
}

#[tokio::test]
async fn a_node_rejects_with_a_connect_error_but_closes_an_undecided_connect() {
    let spec = ClusterSpec::new(3)
        .setting("backends", "/app=app")
        .env("ROOMCAST_TEST_BACKEND_WAIT", "300ms");
    let cluster = Cluster::start(&spec).await.unwrap();
    let long = json!({ "identity": "x".repeat(10_000) });
    for addr in cluster.clients() {
        let packet = refused(addr, "/", &long).await;
        assert_eq!(
            packet.data,
            json!({ "message": "auth.identity is too long" })
        );
        let mut wire = Wire::connect(addr, "").await.unwrap();
        // Clients do not retry a rejection, so the node closes the transport when the wait expires.
        wire.try_send("40/app,".to_owned()).await;
        // Just below the usual wait, so the configured value must be in effect.
        let cut = wire.frame(Duration::from_secs(9)).await.unwrap();
        assert!(matches!(cut, Frame::Closed { .. }), "{cut:?}");
    }
}
