//! Tests input that must not grant access or harm other users: comments in credential files,
//! objects that look like binary placeholders, and membership commands that a proxy forwards.

use std::net::SocketAddr;
use std::time::Duration;

use ring::hmac;
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec, Document};
use roomcast_cluster_tests::jwt::{tomorrow, yesterday};
use roomcast_cluster_tests::session::Session;
use roomcast_proto::engineio::base64;
use roomcast_proto::socketio::{Outgoing, Parser};
use roomcast_testkit::wire::BINARY;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::backup::roomcast;

const LATER: Duration = Duration::from_secs(60);
const SECRET: &str = "0123456789abcdef0123456789abcdef";
const COMMENTS: [&str; 6] = [
    "# Roomcast secrets, one per line, newest first",
    "#fedcba9876543210fedcba9876543210",
    "########################################",
    "----------------------------------------",
    "// Roomcast secrets, one per line, newest first",
    "; Roomcast secrets, one per line, newest first",
];

/// The status of a POST request with one more header line.
async fn post(api: SocketAddr, path: &str, header: &str, body: &str) -> u16 {
    let request = format!(
        "POST {path} HTTP/1.1\r\nhost: {api}\r\nconnection: close\r\n{header}\r\n\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(api).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    let read = timeout(LATER, stream.read_to_string(&mut response)).await;
    read.unwrap().unwrap();
    response.split(' ').nth(1).unwrap().parse().unwrap()
}

async fn is_api_token(cluster: &Cluster, token: &str) -> bool {
    let header = format!("authorization: Bearer {token}");
    post(
        cluster.addrs[0].api,
        "/v1/publish",
        &header,
        r#"{"event":"e"}"#,
    )
    .await
        != 401
}

async fn is_jwt_secret(cluster: &Cluster, secret: &str) -> bool {
    let url_safe = |bytes: &[u8]| {
        let text = base64::encode(bytes).replace('+', "-").replace('/', "_");
        text.trim_end_matches('=').to_owned()
    };
    let head = url_safe(br#"{"alg":"HS256"}"#);
    let claims = json!({ "sub": "ada", "aud": "a", "iat": yesterday(), "exp": tomorrow() });
    let signed = format!("{head}.{}", url_safe(claims.to_string().as_bytes()));
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let signature = url_safe(hmac::sign(&key, signed.as_bytes()).as_ref());
    let auth = json!({ "token": format!("{signed}.{signature}") });
    Session::open(cluster.addrs[0].client, "", &auth)
        .await
        .is_ok()
}

#[tokio::test]
async fn comments_are_not_credentials_and_commenting_one_out_withdraws_it() {
    let comments = COMMENTS.join("\n");
    let spec = ClusterSpec::new(1)
        .production()
        .file("api_token_file", &format!("{comments}\nops all {SECRET}\n"))
        .setting("jwt_audience", "a")
        .file("jwt_secret_file", &format!("{comments}\n{SECRET}\n"))
        .policy("['/']\nlobby = 'join'");
    let cluster = Cluster::start(&spec).await.unwrap();
    assert!(is_api_token(&cluster, SECRET).await);
    assert!(is_jwt_secret(&cluster, SECRET).await);
    for comment in COMMENTS {
        assert!(!is_api_token(&cluster, comment).await, "{comment}");
        assert!(!is_jwt_secret(&cluster, comment).await, "{comment}");
    }

    let withdrawn = (spec.document)
        .file("api_token_file", &format!("# ops all {SECRET}\n"))
        .file("jwt_secret_file", &format!("# {SECRET}\n"));
    cluster.apply(&withdrawn).await.unwrap();
    assert!(!is_api_token(&cluster, SECRET).await);
    assert!(!is_jwt_secret(&cluster, SECRET).await);
}

#[tokio::test]
async fn a_document_with_json_as_credentials_is_invalid() {
    let folder = tempfile::tempdir().unwrap();
    let check = async |key: &str, text: &str| {
        let mut document = Document::default().file(key, text);
        if key == "jwt_secret_file" {
            document = document.setting("jwt_audience", "a");
        }
        let file = document.write(folder.path()).unwrap();
        roomcast(&["apply", "--check", file.to_str().unwrap()]).await
    };
    let set = json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": SECRET }] });
    let secret = format!("whsec_{SECRET}");
    for (key, start) in [
        ("jwt_secret_file", ""),
        ("api_token_file", "ops all "),
        ("webhook_secret_file", ""),
    ] {
        let commented = format!("{}\n{start}{secret}\n", COMMENTS.join("\n"));
        assert_eq!(check(key, &commented).await.map(drop), Ok(()), "{key}");
        // The last key or token can be withdrawn, but a webhook's request needs a signature.
        let emptied = check(key, &COMMENTS.join("\n")).await;
        assert_eq!(emptied.is_err(), key == "webhook_secret_file", "{key}");
        for json in [
            set.to_string(),
            format!("{set:#}"),
            format!("{secret}\n{set}"),
        ] {
            let error = check(key, &json).await.unwrap_err();
            assert!(error.contains("has JSON in line"), "{key}: {error}");
        }
    }
}

#[tokio::test]
async fn a_false_placeholder_never_shares_a_history_page_with_attachments() {
    let cluster = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    let (addr, auth) = (cluster.addrs[0].client, json!({}));
    let mut session = Session::open(addr, "", &auth).await.unwrap();
    let pages = [
        vec![json!({ "_placeholder": true, "num": 99 }), json!("text")],
        vec![json!({ BINARY: "01" }), json!({ BINARY: "02" })],
        vec![json!([{ "_placeholder": true, "num": 0 }])],
        vec![json!({ BINARY: "03" }), json!({ "_placeholder": "Name" })],
        vec![json!({ "_placeholder": 1, "num": 99 })],
    ];
    for argument in pages.iter().flatten() {
        let args = std::slice::from_ref(argument);
        // Only the server can publish the key of placeholders.
        if session.publish(json!("lobby"), "e", args).await.is_err() {
            let body = json!({ "rooms": ["lobby"], "event": "e", "args": args }).to_string();
            let status = post(cluster.addrs[0].api, "/v1/publish", "accept: */*", &body);
            assert_eq!(status.await, 200, "{body}");
        }
    }
    let mut options = json!({ "last": 20 });
    for (expected, number) in pages.iter().zip(1..) {
        let request = format!(r#"4299["history","lobby",{options}]"#);
        assert!(session.wire.send_all(request, Vec::new()).await);
        let page = &session.wire.packet(LATER).await.unwrap().data[0];
        let events = page["events"].as_array().unwrap().iter();
        let found: Vec<Value> = events.map(|event| event["args"][0].clone()).collect();
        assert_eq!(found, *expected);
        assert_eq!(page["more"], json!(number < pages.len()));
        options = json!({ "after": page["offset"] });
    }
}

/// A handler can put a user's JSON next to its own attachment, and such an event can be in the log.
#[test]
fn a_false_placeholder_next_to_an_attachment_is_sent_as_null() {
    let real = r#"{"_placeholder":true,"num":0}"#;
    let attachments = [vec![1_u8].into()];
    for object in [
        r#"{"_placeholder":true,"num":1}"#,
        r#"{"_placeholder":true,"num":0.0}"#,
        r#"{"\u005fplaceholder":true}"#,
        r#"{"num":[{}],"_placeholder":"yes"}"#,
    ] {
        let data = format!(r#"["e",{object},{real}]"#);
        let mut event = Outgoing {
            namespace: "/",
            data: data.as_bytes(),
            offset: None,
            id: None,
            attachments: &attachments,
        };
        let safe = format!(r#"["e",null,{real}]"#);
        assert_eq!(Parser::Json.event(&event).text, format!("451-{safe}"));
        let ack = Parser::Json.ack("/", 7, data.as_bytes(), &attachments);
        assert_eq!(ack.text, format!("461-7{safe}"));
        event.attachments = &[];
        assert_eq!(Parser::Json.event(&event).text, format!("42{data}"));
    }
}

#[tokio::test]
async fn without_tokens_a_proxy_cannot_pass_commands_on() {
    let cluster = Cluster::start(&ClusterSpec::new(2).production().setting("retention", "1h"))
        .await
        .unwrap();
    let api = cluster.addrs[0].api;
    for path in ["/v1/add-node", "/v1/remove-node", "/v1/remove-node?node=2"] {
        for header in [
            "x-forwarded-for: 127.0.0.1",
            "x-forwarded-proto: https",
            "forwarded: for=192.0.2.1",
            "x-real-ip: 192.0.2.1",
            "via: 1.1 proxy",
        ] {
            assert_eq!(post(api, path, header, "{}").await, 403, "{path} {header}");
        }
        // The command itself rejects the empty body, so the caller was authorized.
        assert_eq!(post(api, path, "accept: */*", "{}").await, 400, "{path}");
    }
    assert_eq!(post(api, "/v1/snapshot", "via: 1.1 proxy", "{}").await, 403);
    assert_eq!(post(api, "/v1/snapshot", "accept: */*", "{}").await, 200);
}
