//! Tests sessions, rejections, probes and graceful shutdown of a client port.

use roomcast_platform::memory::Memory;

use super::*;
use crate::client_port::addresses::Addresses;
use crate::config::{CountedAddresses, RatesSection, ServeConfig};

/// Unknown query parameters are stored with the handshake.
#[tokio::test]
async fn a_session_opens_echoes_and_ends_over_tcp() {
    let (port, upper) = port();
    let request = format!(
        "GET /socket.io/?EIO=4&transport=websocket&t=1&token=a%20b HTTP/1.1\r\n{UPGRADE}\
         User-Agent: test\r\nAuthorization: secret\r\nX-Other: no\r\n"
    );
    // The first message is sent in the same write as the request.
    let mut stream = TcpStream::connect(port.local_addr()).await.unwrap();
    let mut bytes = format!("{request}\r\n").into_bytes();
    bytes.extend([0x81, 0x83, 0, 0, 0, 0, b'4', b'h', b'i']);
    stream.write_all(&bytes).await.unwrap();
    head(&mut stream).await;
    let (_, open) = frame(&mut stream).await;
    let open = String::from_utf8(open).unwrap();
    assert!(
        open.starts_with(r#"0{"sid":"5."#),
        "the node is readable: {open}"
    );
    assert_eq!(frame(&mut stream).await, (0x81, b"4hi".to_vec()));
    {
        let handshakes = upper.handshakes.lock();
        let handshake = &handshakes[0];
        assert_eq!(handshake.query("token"), Some("a b"));
        assert_eq!(handshake.header("user-agent"), Some("test"));
        assert_eq!(handshake.header("authorization"), Some("secret"));
        assert_eq!(handshake.header("x-other"), Some("no"));
        let shown = format!("{handshake:?} {:?}", handshake.headers);
        assert!(
            !shown.contains("secret") && !shown.contains("a b"),
            "{shown}"
        );
    }
    stream.write_all(&[0x88, 0x80, 0, 0, 0, 0]).await.unwrap();
    assert_eq!(frame(&mut stream).await, (0x88, vec![0x03, 0xe8]));
    let mut rest = Vec::new();
    soon(stream.read_to_end(&mut rest)).await.unwrap();
    assert_eq!(rest, b"");
    drop(stream);
    soon(port.stop()).await;
    assert_eq!(upper.closed.load(SeqCst), 1);
    assert_eq!(port.engine().registry().count(), 0);
}

/// The error body of the Node.js server.
fn refusal(code: u8) -> String {
    let message = match code {
        0 => "Transport unknown",
        1 => "Session ID unknown",
        2 => "Bad handshake method",
        3 => "Bad request",
        _ => "Unsupported protocol version",
    };
    format!(r#"{{"code":{code},"message":"{message}"}}"#)
}

#[tokio::test]
async fn a_second_websocket_of_a_session_is_a_bad_request() {
    let (port, _) = port();
    let mut stream = open(&port).await;
    stream
        .write_all(&[0x81, 0x81, 0, 0, 0, 0, b'6'])
        .await
        .unwrap();
    let sid = port.engine().registry().sessions()[0].sid().reveal();
    for (sid, code) in [(sid.as_str(), 3), (&format!("{}x", &sid[..20]), 1)] {
        let line = format!("GET /socket.io/?EIO=4&transport=websocket&sid={sid}");
        let (status, body, _) = ask(&port, &line, UPGRADE).await;
        assert_eq!((status.as_str(), body), ("400", refusal(code)));
    }
}

#[tokio::test]
async fn bad_handshakes_get_the_same_error_codes_as_on_node_js() {
    let (port, _) = port();
    let plain = "Host: a\r\n";
    for (method, query, headers, code) in [
        ("GET", "EIO=4&transport=websockets", UPGRADE, 0),
        ("GET", "EIO=4&transport=webtransport", plain, 0),
        ("POST", "EIO=4&transport=polling", plain, 2),
        ("GET", "EIO=4&transport=polling&sid=abc", plain, 1),
        ("GET", "EIO=4&transport=polling", UPGRADE, 3),
        ("GET", "EIO=3&transport=polling", plain, 5),
        ("GET", "EIO=abc&transport=polling", plain, 5),
        ("GET", "EIO=4", UPGRADE, 0),
        ("POST", "EIO=4&transport=websocket", plain, 2),
        ("GET", "EIO=4&transport=websocket", plain, 3),
        ("GET", "EIO=3&transport=websocket", UPGRADE, 5),
        ("GET", "transport=websocket", UPGRADE, 5),
    ] {
        let line = format!("{method} /socket.io/?{query}");
        let (status, body, head) = ask(&port, &line, headers).await;
        assert_eq!(status, "400", "{line}");
        assert_eq!(body, refusal(code), "{line}");
        assert!(head.contains("content-type: application/json"), "{head}");
    }
}

#[tokio::test]
async fn forbidden_and_malformed_upgrades_are_rejected() {
    let (port, _) = port();
    let forbidden = format!("{UPGRADE}Origin: http://evil.example\r\n");
    let (status, body, _) = ask(
        &port,
        "GET /socket.io/?EIO=4&transport=websocket",
        &forbidden,
    )
    .await;
    assert_eq!(status, "403");
    assert_eq!(body, r#"{"code":4,"message":"origin \"evil\""}"#);
    let no_key = UPGRADE.replace("Sec-WebSocket-Key", "X-Key");
    let (status, _, _) = ask(&port, "GET /socket.io/?EIO=4&transport=websocket", &no_key).await;
    assert_eq!(status, "400");
    let (status, _, _) = ask(&port, "GET /socket.io?EIO=4&transport=websocket", UPGRADE).await;
    assert_eq!(status, "404", "the slash belongs to the path");
    assert_eq!(port.engine().counters().values().bad_handshakes, 2);
}

#[tokio::test]
async fn the_port_serves_probes_and_pages_and_returns_503_while_not_ready() {
    let (port, upper) = port();
    let plain = "Host: a\r\n";
    assert_eq!(ask(&port, "GET /healthz", plain).await.0, "200");
    assert_eq!(ask(&port, "GET /readyz", plain).await.0, "200");
    assert_eq!(ask(&port, "GET /", plain).await.1, "a page");
    assert_eq!(ask(&port, "GET /nothing", plain).await.0, "404");
    let mut offered = UPGRADE.to_owned();
    offered.push_str("Sec-WebSocket-Protocol: one, two\r\n");
    let request = format!("GET /socket.io/?EIO=4&transport=websocket HTTP/1.1\r\n{offered}");
    let mut stream = connect(&port, &request).await;
    assert!(
        head(&mut stream)
            .await
            .contains("sec-websocket-protocol: one\r\n")
    );

    *upper.refusal.lock() = Some(Refused {
        retry_after_s: 7,
        reason: "group 2 has no leader".into(),
    });
    let (status, body, _) = ask(&port, "GET /readyz", plain).await;
    assert_eq!(
        (status.as_str(), body.as_str()),
        ("503", "not ready: group 2 has no leader\n")
    );
    let (status, _, head) = ask(&port, "GET /socket.io/?EIO=4&transport=websocket", UPGRADE).await;
    assert_eq!(status, "503");
    assert!(head.contains("retry-after: 7\r\n"), "{head}");
    assert_eq!(
        ask(&port, "GET /healthz", plain).await.0,
        "200",
        "alive all the same"
    );
    assert_eq!(port.engine().counters().values().refused, 1);
}

#[tokio::test]
async fn a_drain_rejects_new_clients_closes_sessions_and_stops() {
    let (port, upper) = port();
    let mut first = open(&port).await;
    let mut second = open(&port).await;
    port.begin_drain();
    assert_eq!(ask(&port, "GET /readyz", "Host: a\r\n").await.0, "503");
    assert_eq!(ask(&port, "GET /healthz", "Host: a\r\n").await.0, "200");
    let (status, _, head) = ask(&port, "GET /socket.io/?EIO=4&transport=websocket", UPGRADE).await;
    assert_eq!(status, "503");
    assert!(head.contains("retry-after: 1\r\n"));
    let draining = port.clone();
    let pace = DrainPace {
        sessions_per_second: 1000,
    };
    let drained = tokio::spawn(async move { draining.drain(pace).await });
    for stream in [&mut first, &mut second] {
        assert_eq!(frame(stream).await, (0x88, b"\x0f\xa1draining".to_vec()));
    }
    drop((first, second));
    soon(drained).await.unwrap();
    assert_eq!(upper.closed.load(SeqCst), 2);
    let idle = connect(&port, "GET /healthz HTTP/1.1\r\nHost: a\r\n").await;
    soon(port.stop()).await;
    drop(idle);
    assert!(
        TcpStream::connect(port.local_addr()).await.is_err(),
        "nobody listens"
    );
}

#[tokio::test]
async fn a_close_arrives_whole_when_the_client_is_still_sending() {
    let (port, upper) = port();
    let mut stream = open(&port).await;
    let mut bytes = vec![0x81, 0x86, 0, 0, 0, 0];
    bytes.extend(b"4block");
    bytes.extend([0x82, 0xfe, 0xea, 0x60, 0, 0, 0, 0]);
    bytes.extend(vec![1; 60_000]);
    stream.write_all(&bytes).await.unwrap();
    // The connection has unread bytes, so closing it now would reset it.
    stream.write_all(&bytes[12..]).await.unwrap();
    let session = port.engine().registry().sessions().remove(0);
    session.close(CloseReason::Fenced);
    assert_eq!(frame(&mut stream).await, (0x88, b"\x0f\xa3fenced".to_vec()));
    let mut rest = Vec::new();
    soon(stream.read_to_end(&mut rest))
        .await
        .expect("an end, not a reset");
    assert_eq!(
        upper.closed.load(SeqCst),
        1,
        "told beside the goodbye, not behind it"
    );
    drop(stream);
    assert_eq!(soon(session.closed()).await, CloseReason::Fenced);
}

#[tokio::test]
async fn a_full_node_rejects_handshakes_but_still_responds_to_probes() {
    let (port, _) = port_with(1, 2);
    let session = open(&port).await;
    let (status, body, answer) =
        ask(&port, "GET /socket.io/?EIO=4&transport=websocket", UPGRADE).await;
    assert_eq!(
        (status.as_str(), body.as_str()),
        ("503", "too many sessions\n")
    );
    assert!(answer.contains("retry-after: "));
    assert_eq!(ask(&port, "GET /healthz", "Host: a\r\n").await.0, "200");
    drop(session);
    soon(async {
        while port.engine().registry().count() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    open(&port).await;

    // Two silent connections hold both HTTP connection permits.
    let silent = (
        TcpStream::connect(port.local_addr()).await.unwrap(),
        TcpStream::connect(port.local_addr()).await.unwrap(),
    );
    let mut third = connect(&port, "GET /healthz HTTP/1.1\r\nHost: a\r\n").await;
    assert!(head(&mut third).await.starts_with("HTTP/1.1 503 "));
    drop(silent);
    assert!(port.engine().counters().values().connections_refused >= 1);
}

#[tokio::test]
async fn an_unsupported_websocket_version_gets_the_supported_version_in_the_response() {
    let (port, _) = port();
    let line = "GET /socket.io/?EIO=4&transport=websocket";
    let (status, _, head) = ask(&port, line, &UPGRADE.replace("13", "7")).await;
    assert_eq!(status, "400");
    assert!(head.contains("sec-websocket-version: 13\r\n"), "{head}");
}

/// An idle TCP connection stays open for 75 s (`http_idle_timeout`).
///
/// Load balancers reuse a connection after a minute.
#[tokio::test]
async fn an_idle_connection_has_a_longer_timeout_than_a_partial_request_head() {
    let (port, _) = port();
    let mut stream = connect(&port, "GET /healthz HTTP/1.1\r\nHost: a\r\n").await;
    assert!(head(&mut stream).await.starts_with("HTTP/1.1 200 "));
    let mut body = [0; 3];
    stream.read_exact(&mut body).await.unwrap();
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(60)).await;
    let started = tokio::time::Instant::now();
    stream.write_all(b"GET /healthz HT").await.unwrap();
    stream.read_to_end(&mut Vec::new()).await.ok();
    let waited = started.elapsed();
    let deadline = limits::HEADER_READ_TIMEOUT;
    assert!(waited >= deadline && waited < deadline * 2, "{waited:?}");
}

#[tokio::test(start_paused = true)]
async fn a_partial_request_times_out() {
    let (port, _) = port();
    let mut stream = TcpStream::connect(port.local_addr()).await.unwrap();
    stream.write_all(b"GET /healthz HT").await.unwrap();
    let started = tokio::time::Instant::now();
    let mut rest = Vec::new();
    // With or without a response, the connection ends at the request head timeout, which paused
    // time reaches immediately.
    stream.read_to_end(&mut rest).await.ok();
    let waited = started.elapsed();
    let deadline = limits::HEADER_READ_TIMEOUT;
    assert!(waited >= deadline && waited < deadline * 2, "{waited:?}");
}

#[tokio::test]
async fn a_node_without_memory_for_a_connection_rejects_its_handshake() {
    let (port, _) = port_with(100, 100);
    let _session = open(&port).await;
    let pool = &port.engine().memory().connections;
    assert!(pool.used() >= limits::CONNECTION_BYTES);
    let others = pool.charge("others", pool.free());
    let (status, _, head) = ask(&port, "GET /socket.io/?EIO=4&transport=websocket", UPGRADE).await;
    assert!(status == "503" && head.contains("retry-after: 1"), "{head}");
    assert_eq!(ask(&port, "GET /healthz", "Host: a\r\n").await.0, "200");
    drop(others);
    open(&port).await;
}

/// While the node is behind with new clients, a handshake waits, or receives 429 with
/// `Retry-After`.
#[tokio::test]
async fn a_node_with_a_backlog_of_new_clients_rejects_further_ones_without_503() {
    let port = small_port(HttpSettings::standard());
    let gate = &port.engine().memory().admission.handshakes;
    let backlog = gate.charge(1 << 30);
    let handshake = || ask(&port, "GET /socket.io/?EIO=4&transport=websocket", UPGRADE);
    crate::testing::steady_clock();
    let earlier = futures_util::future::join_all((0..20).map(|_| gate.enter(0)));
    let (_, (status, _, head)) = tokio::join!(earlier, handshake());
    assert!(status == "429" && head.contains("retry-after: 1"), "{head}");
    drop(backlog);
    assert_eq!(handshake().await.0, "101");
}

#[tokio::test]
async fn a_flood_rejects_only_websocket_handshakes_before_http() {
    let (port, _) = port_with(100, 100);
    let gate = Arc::clone(&port.engine().memory().admission.handshakes);
    let _backlog = gate.charge(1 << 30);
    crate::testing::steady_clock();
    let flood = async {
        loop {
            let gate = Arc::clone(&gate);
            tokio::spawn(async move { drop(gate.enter(1).await) });
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let checks = async {
        while !gate.is_overloaded() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let line = "GET /socket.io/?EIO=4&transport=websocket";
        // Some handshakes pass. Only the early response has capital letters in its headers.
        while !ask(&port, line, UPGRADE)
            .await
            .2
            .contains("429 Too Many Requests\r\nRetry-After: 1")
        {}
        assert_eq!(ask(&port, &format!("{line}&sid=x"), UPGRADE).await.0, "400");
        assert_eq!(ask(&port, "GET /healthz", "Host: a\r\n").await.0, "200");
        let polling = ask(
            &port,
            "GET /socket.io/?EIO=4&transport=polling",
            "Host: a\r\n",
        )
        .await;
        assert!(!polling.2.contains("Retry-After"), "{polling:?}");
    };
    tokio::select! {
        checked = tokio::time::timeout(Duration::from_secs(30), checks) => checked.unwrap(),
        () = flood => {}
    }
}

/// A port whose pool `connections` has 512 KiB.
fn small_port(http: HttpSettings) -> ClientPort {
    let upper = Arc::new(Upper::default());
    let acceptor: Arc<dyn Acceptor> = upper.clone();
    let engine = Engine::new(5, EngineConfig::standard(), Entropy::from_seed(9), acceptor);
    let engine = Arc::new(engine.with_memory(Memory::new(4 << 20, true)));
    port_speaking(http, engine, upper, (100, 100), None)
}

#[tokio::test]
async fn the_oldest_waiting_connections_give_way_to_a_probe() {
    const PROBE: &str = "GET /healthz HTTP/1.1\r\nHost: a\r\n";
    let port = small_port(HttpSettings::standard());
    let mut half_sent = connect(&port, "GET /healthz HTTP/1.1").await;
    let mut idle = Vec::new();
    for _ in 0..20 {
        let mut stream = connect(&port, PROBE).await;
        assert!(head(&mut stream).await.starts_with("HTTP/1.1 200 "));
        idle.push(stream);
    }
    let mut rest = Vec::new();
    soon(idle[0].read_to_end(&mut rest)).await.unwrap();
    half_sent.write_all(b"Host: a\r\n\r\n").await.ok();
    assert!(head(&mut half_sent).await.starts_with("HTTP/1.1 200 "));
    let again = format!("{PROBE}\r\n");
    idle[19].write_all(again.as_bytes()).await.unwrap();
    assert!(head(&mut idle[19]).await.contains("HTTP/1.1 200 "));
}

#[tokio::test]
async fn only_a_counted_address_is_limited_to_a_share_of_the_connections() {
    let cases = [
        (CountedAddresses::All, "429"),
        (CountedAddresses::Public, "101"),
    ];
    for (counted_addresses, expected) in cases {
        let port = small_port(HttpSettings {
            addresses: Addresses::from(&RatesSection {
                counted_addresses,
                sessions_per_address: Some(100),
                ..ServeConfig::defaults().rates
            }),
            ..HttpSettings::standard()
        });
        let pool = &port.engine().memory().connections;
        let _sessions = pool.charge("127.0.0.1", pool.capacity() / 5 * 4);
        let (status, ..) = ask(&port, "GET /socket.io/?EIO=4&transport=websocket", UPGRADE).await;
        assert_eq!(status, expected);
    }
}
