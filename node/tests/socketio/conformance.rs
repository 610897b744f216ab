//! Tests the rules of the official protocol suites, as literal bytes, against the example server
//! that those suites use. The client port's tests cover Engine.IO over polling.

#[allow(dead_code, reason = "its main is not run here")]
#[path = "../../examples/conformance.rs"]
mod server;

use std::time::Duration;

use clap::Parser;
use roomcast_testkit::wire::Wire;
use server::{Flags, Server};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;

use crate::polling::request;

/// For tests of anything but time: the suites' own deadlines are too short for a busy machine.
const PATIENT: [&str; 2] = ["--ping-timeout-ms=60000", "--connect-timeout-ms=60000"];
/// The deadline of every wait. It is shorter than the default timeouts and those of [`PATIENT`].
const LIMIT: Duration = Duration::from_secs(20);

async fn server(flags: &[&str]) -> Server {
    let flags = ["conformance", "--port", "0"].iter().chain(flags);
    server::start(&Flags::parse_from(flags)).await.unwrap()
}

async fn open(server: &Server) -> Wire {
    open_at(server, "/socket.io/").await
}

/// Connects with the query of an unmodified client.
async fn open_at(server: &Server, path: &str) -> Wire {
    let target = format!("{path}?EIO=4&transport=websocket");
    let wire = Wire::connect_as(server.port.local_addr(), &target, &[]);
    wire.await.unwrap()
}

/// Sends a CONNECT, and checks the response and the `auth` event after it.
async fn join(client: &mut Wire, packet: &str, namespace: &str, auth: &str) {
    client.send(packet).await;
    let connect = client.next_but_pings().await;
    let (prefix, rest) = connect.split_once("{\"sid\":\"").unwrap();
    assert_eq!(prefix, format!("40{namespace}"));
    let id = rest.strip_suffix("\"}").expect("the id and nothing else");
    assert_eq!(id.len(), 22);
    let event = format!(r#"42{namespace}["auth",{auth}]"#);
    assert_eq!(client.next_but_pings().await, event);
}

/// CONNECT may carry `auth`, and each namespace gets its own `sid`. `40/x` is accepted without a
/// comma.
#[tokio::test]
async fn namespaces_are_joined_and_left() {
    let server = server(&PATIENT).await;
    let mut client = open(&server).await;
    join(&mut client, "40", "", "{}").await;
    join(&mut client, "40/custom,", "/custom,", "{}").await;
    client.send("41/custom,").await;
    client
        .send(r#"42["message","to the main namespace"]"#)
        .await;
    assert_eq!(
        client.next_but_pings().await,
        r#"42["message-back","to the main namespace"]"#
    );
    client.send("41").await;
    assert_eq!(
        client.message().await,
        Some(Message::text("2")),
        "the connection stays"
    );

    let mut client = open(&server).await;
    join(
        &mut client,
        r#"40{"token":"123"}"#,
        "",
        r#"{"token":"123"}"#,
    )
    .await;
    let packet = r#"40/custom,{"token":"abc"}"#;
    join(&mut client, packet, "/custom,", r#"{"token":"abc"}"#).await;
    client.send("40/random").await;
    assert_eq!(
        client.next_but_pings().await,
        r#"44/random,{"message":"Invalid namespace"}"#
    );
}

#[tokio::test]
async fn messages_and_acks_echo_their_arguments() {
    let server = server(&PATIENT).await;
    let mut client = open(&server).await;
    join(&mut client, "40", "", "{}").await;
    client.send(r#"42["message",1,"2",{"3":[true]}]"#).await;
    assert_eq!(
        client.next_but_pings().await,
        r#"42["message-back",1,"2",{"3":[true]}]"#
    );
    client
        .send(r#"42456["message-with-ack",1,"2",{"3":[false]}]"#)
        .await;
    assert_eq!(
        client.next_but_pings().await,
        r#"43456[1,"2",{"3":[false]}]"#
    );

    let holders = r#"{"_placeholder":true,"num":0},{"_placeholder":true,"num":1}"#;
    for (sent, answered) in [
        (
            format!(r#"452-["message",{holders}]"#),
            format!(r#"452-["message-back",{holders}]"#),
        ),
        (
            format!(r#"452-789["message-with-ack",{holders}]"#),
            format!("462-789[{holders}]"),
        ),
    ] {
        client.send(&sent).await;
        client.send_binary(&[1, 2, 3]).await;
        client.send_binary(&[4, 5, 6]).await;
        assert_eq!(client.next_but_pings().await, answered);
        assert_eq!(client.next_binary_but_pings().await[..], [1, 2, 3]);
        assert_eq!(client.next_binary_but_pings().await[..], [4, 5, 6]);
    }
}

#[tokio::test]
async fn malformed_and_idle_connections_are_closed() {
    let server = server(&[]).await;
    for bad in [
        "4abc",
        "abc",
        r#"42["message"]"#,
        "42{}",
        r#"49["message"]"#,
    ] {
        let mut client = open(&server).await;
        client.send(bad).await;
        client.ended().await;
    }
    for amid in ["4hello", r#"42["message"]"#] {
        let mut client = open(&server).await;
        join(&mut client, "40", "", "{}").await;
        client
            .send(r#"452-["message",{"_placeholder":true,"num":0}]"#)
            .await;
        client.send(amid).await;
        client.ended().await;
    }
    let mut idle = open(&server).await;
    let answering = async {
        while let Some(Message::Text(_)) = idle.message().await {
            idle.send("3").await;
        }
    };
    let ended = timeout(LIMIT, answering).await;
    ended.expect("the connect timeout is one second");
}

#[tokio::test]
async fn bare_engine_io_echoes_messages_and_enforces_the_heartbeat() {
    let echo = ["--echo", "--path=/engine.io/"];
    let hasty = server(&echo).await;
    let server = server(&[echo, PATIENT].concat()).await;
    let mut client = open_at(&server, "/engine.io/").await;
    client.send("4hello").await;
    assert_eq!(client.next_but_pings().await, "4hello");
    client.send_binary(&[1, 2, 3, 4]).await;
    assert_eq!(client.next_binary_but_pings().await[..], [1, 2, 3, 4]);
    for _ in 0..3 {
        assert_eq!(client.message().await, Some(Message::text("2")));
        client.send("3").await;
    }
    let silent = open_at(&hasty, "/engine.io/").await;
    timeout(LIMIT, silent.ended())
        .await
        .expect("300 and 200 ms");
    let mut leaves = open_at(&server, "/engine.io/").await;
    leaves.send("1").await;
    timeout(LIMIT, leaves.ended()).await.expect("at once");
}

/// The main exchange again, over polling from the first byte.
#[tokio::test]
async fn socket_io_over_polling_alone() {
    let server = server(&PATIENT).await;
    let query = "EIO=4&transport=polling";
    let address = server.port.local_addr();
    let open = request(address, "GET", query, "", "").await;
    let (sid, _) = open[8..].split_once("\",").unwrap();
    let query = format!("{query}&sid={}", &sid[1..]);
    assert_eq!(request(address, "POST", &query, "", "40").await, "ok");
    let mut heard = Vec::new();
    let mut expect = async |prefix: &str| {
        while heard.is_empty() {
            let payload = request(address, "GET", &query, "", "").await;
            heard.extend(payload.split('\x1e').map(str::to_owned));
            if heard.contains(&"2".to_owned()) {
                heard.retain(|packet| packet != "2");
                request(address, "POST", &query, "", "3").await;
            }
        }
        let packet = heard.remove(0);
        assert!(packet.starts_with(prefix), "{packet}");
    };
    expect(r#"40{"sid":""#).await;
    expect(r#"42["auth",{}]"#).await;
    let event = r#"451-["message",{"_placeholder":true,"num":0}]"#;
    let body = format!("{event}\x1ebAQID\x1e427[\"message-with-ack\",1]");
    assert_eq!(request(address, "POST", &query, "", &body).await, "ok");
    // In the order of the handler, which waits until its event is in the log.
    expect(r#"451-["message-back",{"_placeholder":true,"num":0}]"#).await;
    expect("bAQID").await;
    expect("437[1]").await;
}
