//! Tests client addresses from PROXY headers and forwarding headers, with raw bytes.

use roomcast_platform::tls::testing::Authority;
use roomcast_platform::tls::{CLIENT_PROTOCOLS, TlsPort, Trust};

use super::*;
use crate::config::TrustedProxies;

const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
const FROM_IPV4: &[u8] = &[
    0x21, 0x11, 0, 12, 1, 2, 3, 4, 127, 0, 0, 1, 0x12, 0x34, 0, 80,
];
const FROM_IPV6: &[u8] = &[
    0x21, 0x21, 0, 36, 0x20, 1, 0xd, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7, //
    0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0x12, 0x34, 0, 80,
];
const LOCAL: &[u8] = &[0x20, 0, 0, 0];
const HANDSHAKE: &str = "GET /socket.io/?EIO=4&transport=polling HTTP/1.1\r\nHost: a\r\n";

fn port_trusting(proxies: &str, tls: Option<TlsPort>) -> (ClientPort, Arc<Upper>) {
    let upper = Arc::new(Upper::default());
    let acceptor: Arc<dyn Acceptor> = upper.clone();
    let engine = Engine::new(5, EngineConfig::standard(), Entropy::from_seed(9), acceptor);
    let http = HttpSettings {
        trusted_proxies: TrustedProxies::parse(proxies).unwrap(),
        tls,
        ..HttpSettings::standard()
    };
    let port = port_speaking(http, Arc::new(engine), upper.clone(), (100, 100), None);
    (port, upper)
}

/// Sends the bytes in one write and returns everything received until the connection ends. Only the
/// first line matters.
async fn answer(port: &ClientPort, bytes: &[u8]) -> String {
    let mut stream = TcpStream::connect(port.local_addr()).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    let mut answer = Vec::new();
    // A reset counts as the end of the stream.
    soon(stream.read_to_end(&mut answer)).await.ok();
    let text = String::from_utf8_lossy(&answer);
    text.lines().next().unwrap_or_default().to_owned()
}

fn last_remote(upper: &Upper) -> String {
    let handshakes = upper.handshakes.lock();
    handshakes.last().unwrap().remote.to_string()
}

#[tokio::test]
async fn a_header_from_a_trusted_proxy_sets_the_client_address() {
    let (port, upper) = port_trusting("127.0.0.1", None);
    let request = format!("{HANDSHAKE}Connection: close\r\n\r\n");
    let forwarded = format!("{HANDSHAKE}Connection: close\r\nX-Forwarded-For: 6.6.6.6\r\n\r\n");
    for (header, request, remote) in [
        (FROM_IPV4, &request, "1.2.3.4:4660"),
        (FROM_IPV6, &request, "[2001:db8::7]:4660"),
        // The proxy's client is not trusted, so its own headers are ignored.
        (FROM_IPV4, &forwarded, "1.2.3.4:4660"),
        (LOCAL, &forwarded, "6.6.6.6:0"),
    ] {
        let bytes = [SIGNATURE, header, request.as_bytes()].concat();
        assert_eq!(answer(&port, &bytes).await, "HTTP/1.1 200 OK", "{remote}");
        assert_eq!(last_remote(&upper), remote);
    }
    assert_eq!(answer(&port, forwarded.as_bytes()).await, "HTTP/1.1 200 OK");
    assert_eq!(last_remote(&upper), "6.6.6.6:0");
    let bytes = [SIGNATURE, LOCAL, request.as_bytes()].concat();
    answer(&port, &bytes).await;
    assert!(last_remote(&upper).starts_with("127.0.0.1:"));

    let seen = upper.handshakes.lock().len();
    for garbage in [
        &[0x21, 0x12, 0, 0][..],
        &[0x11, 0x11, 0, 0],
        &[0x21, 0x11, 0xff, 0xff],
    ] {
        let bytes = [SIGNATURE, garbage, request.as_bytes()].concat();
        assert_eq!(answer(&port, &bytes).await, "", "{garbage:x?}");
    }
    assert_eq!(upper.handshakes.lock().len(), seen);
}

#[tokio::test]
async fn a_fragmented_proxy_header_is_reassembled() {
    let (port, upper) = port_trusting("127.0.0.0/8", None);
    let request = format!("{HANDSHAKE}Connection: close\r\n\r\n");
    let bytes = [SIGNATURE, FROM_IPV4, request.as_bytes()].concat();
    let mut stream = TcpStream::connect(port.local_addr()).await.unwrap();
    stream.set_nodelay(true).unwrap();
    for part in bytes.chunks(7) {
        stream.write_all(part).await.unwrap();
        tokio::time::sleep(Duration::from_millis(8)).await;
    }
    assert!(head(&mut stream).await.starts_with("HTTP/1.1 200 OK"));
    assert_eq!(last_remote(&upper), "1.2.3.4:4660");
    // Truncated within the signature: the connection ends without a request.
    let mut cut = TcpStream::connect(port.local_addr()).await.unwrap();
    cut.write_all(&SIGNATURE[..5]).await.unwrap();
    cut.shutdown().await.unwrap();
    let mut rest = Vec::new();
    soon(cut.read_to_end(&mut rest)).await.ok();
    assert_eq!(upper.handshakes.lock().len(), 1);
}

#[tokio::test]
async fn an_untrusted_client_cannot_set_its_address_with_headers() {
    for trusted in ["10.0.0.0/8", ""] {
        let (port, upper) = port_trusting(trusted, None);
        let headers = "X-Forwarded-For: 1.2.3.4\r\nForwarded: for=1.2.3.4\r\n";
        let request = format!("{HANDSHAKE}Connection: close\r\n{headers}\r\n");
        assert_eq!(answer(&port, request.as_bytes()).await, "HTTP/1.1 200 OK");
        assert!(last_remote(&upper).starts_with("127.0.0.1:"));
        let bytes = [SIGNATURE, FROM_IPV4, request.as_bytes()].concat();
        assert!(!answer(&port, &bytes).await.contains("200"));
        assert_eq!(upper.handshakes.lock().len(), 1);
    }
}

#[tokio::test]
async fn a_tls_port_serves_sessions_and_closes_plaintext_connections_immediately() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new();
    let files = authority.issue().write(directory.path());
    let tls = TlsPort::open("client", "client-tls-cert-file", files, CLIENT_PROTOCOLS).unwrap();
    let (port, upper) = port_trusting("127.0.0.1", Some(tls));
    let ca = directory.path().join("ca.crt");
    std::fs::write(&ca, &authority.pem).unwrap();
    let trust = Trust::file(&ca).unwrap();

    // The proxy's header comes ahead of the handshake.
    let mut tcp = TcpStream::connect(port.local_addr()).await.unwrap();
    tcp.write_all(&[SIGNATURE, FROM_IPV6].concat())
        .await
        .unwrap();
    let mut stream = trust.secure("localhost:1", tcp).await.unwrap();
    let request = format!("GET /socket.io/?EIO=4&transport=websocket HTTP/1.1\r\n{UPGRADE}\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(soon(stream.read_u8()).await.unwrap());
    }
    assert!(head.starts_with(b"HTTP/1.1 101 "));
    let open = [
        soon(stream.read_u8()).await.unwrap(),
        stream.read_u8().await.unwrap(),
    ];
    let mut packet = vec![0; usize::from(open[1])];
    stream.read_exact(&mut packet).await.unwrap();
    assert_eq!(packet[0], b'0');
    assert_eq!(last_remote(&upper), "[2001:db8::7]:4660");

    // Larger than what TLS and the kernel take at once, and masked with zeros.
    let echo = vec![b'x'; 300_000];
    let length = (echo.len() as u64 + 1).to_be_bytes();
    let frame = [&[0x81, 0xff], &length[..], &[0; 4], b"4", &echo].concat();
    let (mut read, mut write) = tokio::io::split(stream);
    let sending = async {
        write.write_all(&frame).await.unwrap();
        write.flush().await.unwrap();
    };
    let mut answer_head = [0; 10];
    let mut back = vec![0; echo.len() + 1];
    let receiving = async {
        read.read_exact(&mut answer_head).await.unwrap();
        read.read_exact(&mut back).await.unwrap();
    };
    soon(async { tokio::join!(sending, receiving) }).await;
    assert_eq!(answer_head[..2], [0x81, 127]);
    assert!(back[0] == b'4' && back[1..] == echo);

    let plain = format!("{HANDSHAKE}\r\n");
    steady_clock();
    let start = tokio::time::Instant::now();
    assert!(!answer(&port, plain.as_bytes()).await.contains("HTTP"));
    assert!(start.elapsed() < Duration::from_secs(5));
    assert_eq!(upper.handshakes.lock().len(), 1);
}
