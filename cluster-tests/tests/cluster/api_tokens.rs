//! Tests authorization on the API port of a running node while its tokens change.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_proto::api::backend_client::BackendClient;
use roomcast_proto::api::{FromBackend, Hello, Registration, ToBackend, from_backend, to_backend};
use roomcast_testkit::wire::{Frame, Wire};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Status, Streaming};

const SOON: Duration = Duration::from_secs(15);
const TOKENS: &str = "\
billing publish billing-0123456789abcdef
viewer read viewer-0123456789abcdef
chat backend chat-0123456789abcdef
old all old-operator-0123456789abcdef
";

/// Sends a request as curl does. Returns the connection after reading the response head.
async fn begin(
    api: SocketAddr,
    line: &str,
    token: &str,
    body: &str,
) -> (u16, BufReader<TcpStream>) {
    let authorization = match token {
        "" => String::new(),
        token => format!("authorization: Bearer {token}-0123456789abcdef\r\n"),
    };
    let head = format!(
        "{line} HTTP/1.1\r\nhost: {api}\r\nconnection: close\r\n{authorization}\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = BufReader::new(TcpStream::connect(api).await.unwrap());
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut status = String::new();
    stream.read_line(&mut status).await.unwrap();
    let mut header = String::from("-");
    while !header.trim().is_empty() {
        header.clear();
        stream.read_line(&mut header).await.unwrap();
    }
    (status.split(' ').nth(1).unwrap().parse().unwrap(), stream)
}

/// Sends a request and returns the status and body of the response.
async fn ask(api: SocketAddr, line: &str, token: &str, body: &str) -> (u16, String) {
    let exchange = async {
        let (status, mut stream) = begin(api, line, token, body).await;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        (status, answer)
    };
    timeout(SOON, exchange).await.expect(line)
}

async fn publish(api: SocketAddr, token: &str) -> u16 {
    ask(
        api,
        "POST /v1/publish",
        token,
        r#"{"all":true,"event":"e"}"#,
    )
    .await
    .0
}

/// Serves `/app` until the stream ends. Returns once the node has welcomed the backend.
async fn serve(
    api: SocketAddr,
    token: &str,
) -> Result<(mpsc::Sender<FromBackend>, Streaming<ToBackend>), Status> {
    let mut client = BackendClient::connect(format!("http://{api}"))
        .await
        .unwrap();
    let (said, saying) = mpsc::channel(8);
    let hello = Hello {
        name: "app".to_owned(),
        namespaces: vec![Registration {
            namespace: "/app".to_owned(),
            open: true,
            ..Registration::default()
        }],
        window: 0,
        ..Hello::default()
    };
    let hello = from_backend::Message::Hello(hello);
    let message = Some(hello);
    said.send(FromBackend { message }).await.unwrap();
    let mut request = Request::new(ReceiverStream::new(saying));
    let bearer = format!("Bearer {token}-0123456789abcdef").parse().unwrap();
    request.metadata_mut().insert("authorization", bearer);
    let mut heard = client.serve(request).await?.into_inner();
    let welcome = heard.message().await?.unwrap().message.unwrap();
    assert!(matches!(welcome, to_backend::Message::Welcome(_)));
    Ok((said, heard))
}

fn roomcast(api: SocketAddr, tokens: &Path, command: &str) -> std::process::Output {
    Command::new(roomcast_binary().unwrap())
        .args([command, "--api", &api.to_string()])
        .args(["--token-file", tokens.to_str().unwrap()])
        .output()
        .unwrap()
}

#[tokio::test]
async fn a_token_removed_from_the_file_is_rejected_and_its_streams_end() {
    let spec = ClusterSpec::new(1)
        .file("api_token_file", TOKENS)
        .flag("--admin-ui", "/admin")
        .flag("--api-open", "openapi");
    let cluster = Cluster::start(&spec).await.unwrap();
    let tokens = cluster.folder().join("tokens");
    std::fs::write(&tokens, TOKENS).unwrap();
    let api = cluster.addrs[0].api;
    assert_eq!(publish(api, "billing").await, 200);
    let (status, body) = ask(api, "GET /v1/rooms", "billing", "").await;
    let body: Value = serde_json::from_str(&body).unwrap();
    let lacks = "the token billing lacks the scope read";
    let error = json!({ "code": "forbidden", "message": lacks });
    assert_eq!((status, &body["error"]), (403, &error));
    for line in ["GET /metrics", "GET /v1/status", "GET /v1/problems"] {
        assert_eq!(ask(api, line, "", "").await.0, 401, "{line}");
    }
    assert_eq!(ask(api, "GET /metrics", "viewer", "").await.0, 200);
    assert!(roomcast(api, &tokens, "status").status.success());

    let refused = serve(api, "viewer").await.err().unwrap();
    assert_eq!(refused.code(), Code::PermissionDenied);
    assert_eq!(
        refused.message(),
        "the token viewer lacks the scope backend"
    );
    let (_said, mut heard) = serve(api, "chat").await.unwrap();
    let (status, mut follow) = begin(api, "GET /v1/follow?all=true", "viewer", "").await;
    assert_eq!(status, 200);
    let mut admin_ui = Wire::connect(cluster.addrs[0].client, "").await.unwrap();
    let login = json!({ "password": "old-operator-0123456789abcdef" });
    let connected = admin_ui.connect_namespace("/admin", &login).await.unwrap();
    assert_eq!(connected.kind, '0');

    let fewer = "billing publish billing-0123456789abcdef\nnew all new-operator-0123456789abcdef\n";
    std::fs::write(&tokens, fewer).unwrap();
    let document = spec.document.file("api_token_file", fewer);
    cluster.apply(&document).await.unwrap();
    let end = timeout(SOON, heard.message()).await.unwrap().unwrap_err();
    assert_eq!(end.code(), Code::Unauthenticated, "{end}");
    let mut rest = String::new();
    let end = timeout(SOON, follow.read_to_string(&mut rest)).await;
    end.expect("the stream of a follower ends").unwrap();
    let closed = async { while let Frame::Text(_) = admin_ui.frame(SOON).await.unwrap() {} };
    timeout(SOON, closed)
        .await
        .expect("the Admin UI's connection ends");
    assert_eq!(publish(api, "billing").await, 200);
    assert_eq!(publish(api, "old-operator").await, 401);
    assert!(serve(api, "chat").await.is_err());
    // No backend remains registered.
    let (_, status) = ask(api, "GET /v1/status", "new-operator", "").await;
    let status: Value = serde_json::from_str(&status).unwrap();
    assert_eq!(status["backends"], json!([]));

    let snapshot = roomcast(api, &tokens, "snapshot");
    assert!(snapshot.status.success(), "{snapshot:?}");
    let log = cluster.nodes[0].output();
    assert!(log.contains("by=\"new\" path=\"/v1/snapshot\""), "{log}");
    assert!(!log.contains("0123456789"), "a token is in the log");
}
