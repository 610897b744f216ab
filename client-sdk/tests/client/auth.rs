//! Tokens: fixed, from a provider, renewed, expired.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use http::HeaderValue;
use http::header::AUTHORIZATION;
use roomcast_client::{
    AckError, Auth, Client, ClientError, ClientOptions, Inbox, Notice, RenewError, SocketOptions,
};
use serde_json::{Value, json};

use crate::fake::*;

const REPLY: &str = r#"40{"sid":"s"}"#;
const EXPIRED: &str = r#"44{"message":"too old","data":{"code":"token_expired"}}"#;

/// A provider that returns `t1`, `t2` and so on.
fn counting() -> Auth {
    let count = Arc::new(AtomicU32::new(0));
    Auth::fresh_token(move || {
        let number = count.fetch_add(1, Ordering::Relaxed) + 1;
        async move { Ok::<_, String>(format!("t{number}")) }
    })
}

async fn failure(inbox: &mut Inbox) -> String {
    match soon("a failure", inbox.recv()).await {
        Some(Notice::AuthFailed { error }) => error,
        other => panic!("{other:?} instead of a failure"),
    }
}

async fn refusal(inbox: &mut Inbox) -> Value {
    match soon("a refusal", inbox.recv()).await {
        Some(Notice::ConnectError { data }) => data,
        other => panic!("{other:?} instead of a refusal"),
    }
}

#[tokio::test]
async fn a_static_token_is_merged_into_the_other_auth_fields() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let options = SocketOptions {
        auth: json!({"device": 7, "token": "old"}),
        ..SocketOptions::default()
    };
    let (_socket, mut inbox) = client.socket_as(Auth::token("t"), "/", options).unwrap();
    server
        .accept_connect(r#"40{"device":7,"token":"t"}"#, REPLY)
        .await;
    connected(&mut inbox).await;
    let list = client.socket_as(Auth::from(json!([])), "/n", SocketOptions::default());
    assert_eq!(list.unwrap_err(), ClientError::AuthNotObject);
}

#[tokio::test]
async fn a_token_provider_is_called_on_each_connect_until_the_auth_is_replaced() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let options = SocketOptions {
        recovery: false,
        ..SocketOptions::default()
    };
    let (socket, mut inbox) = client.socket_as(counting(), "/", options).unwrap();
    for number in 1..4 {
        let connect = format!(r#"40{{"recovery":false,"token":"t{number}"}}"#);
        drop(server.accept_connect(&connect, REPLY).await);
        connected(&mut inbox).await;
        disconnected(&mut inbox).await;
        if number == 3 {
            socket.set_auth(json!({"token": "mine"})).unwrap();
        }
    }
    let mine = r#"40{"recovery":false,"token":"mine"}"#;
    server.accept_connect(mine, REPLY).await;
    connected(&mut inbox).await;
}

#[tokio::test]
async fn a_provider_that_fails_in_any_way_is_asked_again_and_the_application_sees_why() {
    let server = FakeServer::start().await;
    let options = ClientOptions {
        connect_timeout: Duration::from_millis(300),
        ..hasty()
    };
    let client = Client::builder([server.url()])
        .options(options)
        .build()
        .unwrap();
    let count = AtomicU32::new(0);
    let auth = Auth::fresh(move || {
        let number = count.fetch_add(1, Ordering::Relaxed);
        assert_ne!(number, 1, "said on purpose");
        async move {
            match number {
                0 => Err("no login"),
                2 => std::future::pending().await,
                3 => Ok(json!("t")),
                _ => Ok(json!({"token": "t"})),
            }
        }
    });
    let (_socket, mut inbox) = client
        .socket_as(auth, "/", SocketOptions::default())
        .unwrap();
    // Another namespace does not wait for the provider.
    let (_other, mut others) = client.socket("/n", SocketOptions::default()).unwrap();
    let mut peer = server.accept_connect("40/n,", r#"40/n,{"sid":"n"}"#).await;
    connected(&mut others).await;
    for reason in [
        "no login",
        "panicked",
        "did not return within 300ms",
        "did not return a JSON object",
    ] {
        let error = failure(&mut inbox).await;
        assert!(error.contains(reason), "{error}");
    }
    peer.expect(r#"40{"token":"t"}"#).await;
    peer.send(REPLY).await;
    connected(&mut inbox).await;
}

#[tokio::test]
async fn an_expired_token_is_replaced_once_when_there_is_a_provider() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let (socket, mut inbox) = client
        .socket_as(counting(), "/", SocketOptions::default())
        .unwrap();
    let (fixed, mut fixed_inbox) = client
        .socket_as(Auth::token("t"), "/n", SocketOptions::default())
        .unwrap();
    let mut peer = server.accept().await;
    peer.expect(r#"40/n,{"token":"t"}"#).await;
    peer.expect(r#"40{"token":"t1"}"#).await;
    peer.send(EXPIRED).await;
    peer.expect(r#"40{"token":"t2"}"#).await;
    peer.send(EXPIRED).await;
    let data = refusal(&mut inbox).await;
    assert_eq!(data["data"]["code"], "token_expired");
    peer.send(&EXPIRED.replace("44", "44/n,")).await;
    refusal(&mut fixed_inbox).await;
    server.expect_no_connection().await;

    // Calling `connect` again allows two more attempts.
    socket.connect();
    let mut peer = server.accept().await;
    peer.expect(r#"40{"token":"t3"}"#).await;
    peer.send(&EXPIRED.replace("expired", "revoked")).await;
    peer.expect(r#"40{"token":"t4"}"#).await;
    peer.send(REPLY).await;
    connected(&mut inbox).await;
    drop(fixed);
}

#[tokio::test]
async fn the_next_connect_uses_the_renewed_token() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let (socket, mut inbox) = client
        .socket_as(Auth::token("t1"), "/", SocketOptions::default())
        .unwrap();
    let mut peer = server.accept_connect(r#"40{"token":"t1"}"#, REPLY).await;
    connected(&mut inbox).await;
    let script = async {
        peer.expect(r#"420["token","t2"]"#).await;
        peer.send(r#"430[{"ok":true}]"#).await;
        peer.expect(r#"421["token","t3"]"#).await;
        let error = r#"{"code":"token_expired","message":"too old"}"#;
        peer.send(&format!(r#"431[{{"ok":false,"error":{error}}}]"#))
            .await;
        peer.expect(r#"422["token","t4"]"#).await;
        peer.send("432[]").await;
        peer.expect(r#"423["token","t5"]"#).await;
        drop(peer);
    };
    let renewals = async {
        assert_eq!(socket.renew("t2").await, Ok(()));
        let refused = RenewError::Refused {
            code: "token_expired".to_owned(),
            message: "too old".to_owned(),
        };
        assert_eq!(socket.renew("t3").await, Err(refused));
        let strange = socket.renew("t4").await.unwrap_err().to_string();
        assert!(strange.contains("does not renew"), "{strange}");
        let lost = RenewError::Unanswered(AckError::UnknownOutcome);
        assert_eq!(socket.renew("t5").await, Err(lost));
    };
    tokio::join!(script, renewals);
    disconnected(&mut inbox).await;
    server.accept_connect(r#"40{"token":"t2"}"#, REPLY).await;
    connected(&mut inbox).await;
}

#[tokio::test]
async fn headers_of_the_handshake_can_be_changed_for_the_next_one() {
    let server = FakeServer::start().await;
    let options = ClientOptions {
        headers: vec![(AUTHORIZATION, HeaderValue::from_static("Bearer a"))],
        ..hasty()
    };
    let client = Client::builder([server.url()])
        .options(options)
        .build()
        .unwrap();
    let (_socket, mut inbox) = client.socket("/", SocketOptions::default()).unwrap();
    let peer = server.accept_connect("40", REPLY).await;
    assert_eq!(peer.headers[AUTHORIZATION], "Bearer a");
    connected(&mut inbox).await;
    client.set_header(AUTHORIZATION, HeaderValue::from_static("Bearer b"));
    drop(peer);
    let peer = server.accept_connect("40", REPLY).await;
    assert_eq!(peer.headers[AUTHORIZATION], "Bearer b");
}
