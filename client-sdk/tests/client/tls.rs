//! Tests TLS with the test certificates.

use roomcast_client::{Client, Inbox, Socket, SocketOptions, Tls};

use crate::fake::*;

const REPLY: &str = r#"40{"sid":"s","pid":"p"}"#;

fn trusting() -> Tls {
    Tls::new().with_authorities(AUTHORITY).unwrap()
}

fn start(url: &str, tls: Tls) -> (Client, Socket, Inbox) {
    let client = Client::builder([url])
        .options(hasty())
        .tls(tls)
        .build()
        .unwrap();
    let (socket, inbox) = client.socket("/", SocketOptions::default()).unwrap();
    (client, socket, inbox)
}

#[tokio::test]
async fn events_go_both_ways_and_a_lost_connection_resumes() {
    let server = FakeServer::start_secure(LOCAL).await;
    let (_client, socket, mut inbox) = start(&server.url(), trusting());
    let mut peer = server.accept_connect("40", REPLY).await;
    let now = connected(&mut inbox).await;
    assert!(now.endpoint.starts_with("wss://127.0.0.1:"), "{now:?}");
    socket.emit("there", "x".repeat(50_000).as_str()).unwrap();
    assert_eq!(peer.count_texts("3", 1).await, 0);
    peer.send(r#"42["back","e.1.0"]"#).await;
    assert_eq!(event(&mut inbox).await.name, "back");
    // A connection that ends without `close_notify` is a normal transport close.
    drop(peer);
    let reason = disconnected(&mut inbox).await;
    assert_eq!(reason.to_string(), "transport close");
    server
        .accept_connect(r#"40{"offset":"e.1.0","pid":"p"}"#, REPLY)
        .await;
    assert!(connected(&mut inbox).await.recovered);
}

#[tokio::test]
async fn a_certificate_is_also_verified_by_host_name() {
    let server = FakeServer::start_secure(LOCAL).await;
    let url = server.url().replace("wss://127.0.0.1", "https://localhost");
    let (_client, _socket, mut inbox) = start(&url, trusting());
    server.accept_connect("40", REPLY).await;
    connected(&mut inbox).await;
}

#[tokio::test]
async fn an_untrusted_or_mismatched_certificate_is_rejected_with_the_reason() {
    for (certificate, tls, reason) in [
        (LOCAL, Tls::new(), "UnknownIssuer"),
        (OTHER, trusting(), "not valid for name"),
    ] {
        let server = FakeServer::start_secure(certificate).await;
        let (client, _socket, mut inbox) = start(&server.url(), tls);
        server.expect_distrust().await;
        // The next attempt starts after the previous error was recorded.
        server.expect_distrust().await;
        let error = client.last_error().unwrap();
        assert!(error.contains(reason), "{error}");
        expect_no_notice(&mut inbox).await;
    }
}

#[test]
fn an_invalid_ca_certificate_is_rejected_immediately() {
    let broken = AUTHORITY.replace("MII", "AAA");
    for text in ["", "hello", &broken] {
        assert!(Tls::new().with_authorities(text).is_err(), "{text}");
    }
}

#[test]
fn concatenated_authorities_with_byte_order_marks_are_all_read() {
    let text = format!("\u{feff}{}", AUTHORITY.trim()).repeat(2);
    let tls = Tls::new().with_authorities(text).unwrap();
    assert_eq!(format!("{tls:?}"), "Tls { authorities: 2 }");
}
