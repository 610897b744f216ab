//! Tests that a drain loses no emit that waits in a transport's buffers.

use roomcast_client::{Args, Client, SocketOptions, Transports};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::fake::*;

const REPLY: &str = r#"40{"sid":"s"}"#;

#[tokio::test]
async fn a_close_frame_loses_no_emit_of_a_blocked_writer() {
    /// Together, these emits exceed the kernel's buffers.
    const COUNT: usize = 90;
    static BYTES: [u8; 90_000] = [0; 90_000];
    steady_clock();
    let server = FakeServer::start().await;
    let (socket, mut inbox) = client_of(&server)
        .socket("/", SocketOptions::default())
        .unwrap();
    let peer = server.accept_connect("40", REPLY).await;
    connected(&mut inbox).await;
    for number in 0..COUNT {
        socket
            .emit("e", Args::new().json(number).binary(&BYTES[..]))
            .unwrap();
    }
    let complete = peer
        .drain()
        .await
        .iter()
        .filter(|it| it.is_binary())
        .count();
    let mut peer = server.accept_connect("40", REPLY).await;
    for number in complete..COUNT {
        let text = format!(r#"451-["e",{number},{{"_placeholder":true,"num":0}}]"#);
        peer.expect(&text).await;
        peer.expect_binary(&BYTES).await;
    }
}

/// Reads a request that has this body.
async fn expect_request(stream: &mut TcpStream, body: &str) {
    let (mut request, end) = (Vec::new(), format!("\r\n\r\n{body}"));
    while !request.ends_with(end.as_bytes()) {
        request.push(soon(&end, stream.read_u8()).await.unwrap());
    }
}

async fn respond(stream: &mut TcpStream, status: u16, body: &str) {
    let length = body.len();
    let response = format!("HTTP/1.1 {status} \r\ncontent-length: {length}\r\n\r\n{body}");
    stream.write_all(response.as_bytes()).await.unwrap();
}

/// Returns the connection with the pending GET, and the connection for POSTs.
async fn accept_polling(server: &FakeServer) -> (TcpStream, TcpStream) {
    let mut gets = server.accept_tcp().await;
    expect_request(&mut gets, "").await;
    respond(&mut gets, 200, OPEN).await;
    let mut posts = server.accept_tcp().await;
    expect_request(&mut posts, "40").await;
    respond(&mut posts, 200, "ok").await;
    expect_request(&mut gets, "").await;
    respond(&mut gets, 200, REPLY).await;
    expect_request(&mut gets, "").await;
    (gets, posts)
}

#[tokio::test]
async fn long_polling_repeats_only_the_emits_that_the_node_cannot_have_handled() {
    const UNKNOWN: &str = r#"{"code":1,"message":"Session ID unknown"}"#;
    let (posted, waiting) = (r#"42["posted"]"#, r#"42["waiting"]"#);
    steady_clock();
    let server = FakeServer::start().await;
    let builder = Client::builder([server.url()]).options(hasty());
    let client = builder.transports(Transports::Polling).build().unwrap();
    let (socket, _inbox) = client.socket("/", SocketOptions::default()).unwrap();
    let (mut gets, mut posts) = accept_polling(&server).await;
    socket.emit("posted", Args::new()).unwrap();
    expect_request(&mut posts, posted).await;
    socket.emit("waiting", Args::new()).unwrap();
    // A forwarding node also responds like this if the session's owner dies after the POST.
    respond(&mut posts, 400, UNKNOWN).await;
    respond(&mut gets, 400, UNKNOWN).await;
    let (_gets, mut posts) = accept_polling(&server).await;
    expect_request(&mut posts, waiting).await;
}
