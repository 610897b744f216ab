//! Tests the proxy on loopback, with echo servers that identify themselves.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;

use super::*;
use crate::wait::until;

/// Sends its name, then echoes.
async fn echo_server(name: u8) -> SocketAddr {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let addr = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let (mut read, mut write) = stream.split();
                write.write_all(&[name]).await.unwrap();
                let _gone = tokio::io::copy(&mut read, &mut write).await;
            });
        }
    });
    addr
}

async fn echo_proxy() -> Proxy {
    let upstreams = vec![echo_server(1).await];
    Proxy::start(upstreams, Route::RoundRobin).await.unwrap()
}

async fn read_to_end(mut stream: TcpStream) -> Vec<u8> {
    let mut received = Vec::new();
    let read = timeout(SOON, stream.read_to_end(&mut received)).await;
    read.unwrap().unwrap();
    received
}

async fn dial(proxy: &Proxy) -> (TcpStream, u8) {
    let mut stream = TcpStream::connect(proxy.addr()).await.unwrap();
    let name = stream.read_u8().await.unwrap();
    (stream, name)
}

/// The deadline for something that must happen.
const SOON: Duration = Duration::from_secs(30);
/// How long a test waits to conclude that nothing arrives.
const SILENCE: Duration = Duration::from_millis(150);

#[tokio::test]
async fn connections_go_round_and_skip_a_dead_upstream() {
    let dead = TcpListener::bind(("127.0.0.1", 0))
        .await
        .unwrap()
        .local_addr()
        .unwrap();
    let upstreams = vec![echo_server(0).await, dead, echo_server(2).await];
    let proxy = Proxy::start(upstreams, Route::RoundRobin).await.unwrap();
    let mut names = Vec::new();
    for _ in 0..6 {
        names.push(dial(&proxy).await.1);
    }
    assert_eq!(names, [0, 2, 2, 0, 2, 2]);
    proxy.route(Route::Only(0));
    assert_eq!(dial(&proxy).await.1, 0);
    proxy.route(Route::Nowhere);
    let mut refused = TcpStream::connect(proxy.addr()).await.unwrap();
    assert_eq!(refused.read(&mut [0; 1]).await.unwrap_or(0), 0);
}

#[tokio::test]
async fn a_frozen_proxy_moves_nothing_and_loses_nothing() {
    let proxy = echo_proxy().await;
    let (mut stream, _) = dial(&proxy).await;
    proxy.freeze();
    let sent: Vec<u8> = (0..200_000u32).map(|i| i as u8).collect();
    let (mut read, mut write) = stream.split();
    let writing = async {
        write.write_all(&sent).await.unwrap();
        write.shutdown().await.unwrap();
    };
    let reading = async {
        assert!(
            timeout(SILENCE, read.read_u8()).await.is_err(),
            "nothing may pass"
        );
        proxy.thaw();
        let mut received = Vec::new();
        read.read_to_end(&mut received).await.unwrap();
        received
    };
    let ((), received) = tokio::join!(writing, reading);
    assert!(received == sent, "bytes were lost or changed");
}

#[tokio::test]
async fn a_cut_ends_both_ends() {
    let proxy = echo_proxy().await;
    let (mut stream, _) = dial(&proxy).await;
    assert_eq!(proxy.upstream(), Some(0));
    proxy.cut();
    assert!(timeout(SOON, stream.read_u8()).await.unwrap().is_err());
    until("no upstream", || proxy.upstream().is_none()).await;
}

#[tokio::test]
async fn a_half_open_connection_stays_open_only_on_the_node_side() {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let proxy = Proxy::start(vec![listener.local_addr().unwrap()], Route::RoundRobin)
        .await
        .unwrap();
    let mut client = TcpStream::connect(proxy.addr()).await.unwrap();
    let (mut node, _) = listener.accept().await.unwrap();
    client.write_all(b"x").await.unwrap();
    assert_eq!(node.read_u8().await.unwrap(), b'x');
    proxy.half_open();
    assert!(timeout(SOON, client.read_u8()).await.unwrap().is_err());
    node.write_all(&[7; 100_000]).await.unwrap();
    assert!(
        timeout(SILENCE, node.read_u8()).await.is_err(),
        "the node must not notice"
    );
    assert_eq!((proxy.half_open_count(), proxy.upstream()), (1, None));
    drop(node);
    until("both ends are closed", || proxy.half_open_count() == 0).await;
}

#[tokio::test]
async fn a_filter_cuts_both_ends_within_a_chunk() {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let upstreams = vec![listener.local_addr().unwrap()];
    let proxy = Proxy::start(upstreams, Route::Random(1)).await.unwrap();
    proxy.filter(|| Box::new(|_| Verdict::CutAfter(1)));
    let mut client = TcpStream::connect(proxy.addr()).await.unwrap();
    let (node, _) = listener.accept().await.unwrap();
    client.write_all(b"abc").await.unwrap();
    assert_eq!(read_to_end(node).await, b"a");
    assert_eq!(read_to_end(client).await, b"");
}

#[tokio::test]
async fn a_delayed_stream_delivers_its_bytes_before_its_end() {
    let (mut tasks, began) = (JoinSet::new(), Instant::now());
    let mut stream = delayed(&b"late"[..], SILENCE, &mut tasks);
    let mut received = Vec::new();
    stream.read_to_end(&mut received).await.unwrap();
    assert_eq!(received, b"late");
    assert!(began.elapsed() >= SILENCE);
}

#[tokio::test]
async fn a_partition_holds_new_connections_and_hangs_those_that_lose_data() {
    let proxy = echo_proxy().await;
    let (mut old, _) = dial(&proxy).await;
    proxy.partition(true);
    old.write_all(b"x").await.unwrap();
    let mut new = TcpStream::connect(proxy.addr()).await.unwrap();
    assert!(timeout(SILENCE, new.read_u8()).await.is_err());
    proxy.partition(false);
    assert_eq!(timeout(SOON, new.read_u8()).await.unwrap().unwrap(), 1);
    old.write_all(b"y").await.unwrap();
    assert!(timeout(SILENCE, old.read_u8()).await.is_err());
}
