//! Tests that one client's request cannot fail a proxy's passive health check. A proxy blames the
//! node for a missing, late or oversized response head, for a TCP reset, and for a status of 5xx.

use roomcast_engine::Denied;

use super::polling::{POLLING, answer, begin, begin_post, get, post};
use super::*;
use crate::client_port::addresses::Addresses;
use crate::config::{CountedAddresses, RatesSection, TrustedProxies};
use crate::socketio::{Door, Gate};

const UNKNOWN: &str = r#"{"code":1,"message":"Session ID unknown"}"#;

fn port_for(http: HttpSettings, acceptor: impl Acceptor + 'static) -> ClientPort {
    let (config, entropy) = (EngineConfig::standard(), Entropy::from_seed(9));
    let engine = Engine::new(5, config, entropy, Arc::new(acceptor));
    port_speaking(http, Arc::new(engine), Arc::default(), (100, 100), None)
}

/// The .NET client ignores the status, so from its ninth GET the body is truncated. The node
/// recognizes it by the `Content-Type` of its GETs.
#[tokio::test]
async fn every_request_for_an_ended_session_gets_400() {
    let (port, _) = port();
    let sid = begin(&port).await;
    assert_eq!(post(&port, &sid, "1").await, answer(200, "ok"));
    for _ in 0..2 * limits::UNKNOWN_SID_ANSWERS_MAX {
        assert_eq!(get(&port, &sid).await, answer(400, UNKNOWN));
    }
    let dotnet = format!(
        "GET {POLLING}&sid={sid}&t=a HTTP/1.1\r\nHost: a\r\n\
         Content-Type: text/plain; charset=utf-8\r\nContent-Length: 0\r\n"
    );
    for count in 0..=limits::UNKNOWN_SID_ANSWERS_MAX {
        let mut stream = connect(&port, &dotnet).await;
        let (head, mut body) = (head(&mut stream).await, String::new());
        soon(stream.read_to_string(&mut body)).await.unwrap();
        assert!(head.starts_with("HTTP/1.1 400 "), "{head}");
        assert_eq!(body, UNKNOWN);
        let is_complete = head.contains(&format!("content-length: {}\r\n", body.len()));
        assert_eq!(is_complete, count < limits::UNKNOWN_SID_ANSWERS_MAX);
    }
}

/// The response has `Connection: close`. The node then discards input for up to 1 s, to avoid a TCP
/// reset.
#[tokio::test]
async fn an_unwanted_body_causes_no_reset() {
    steady_clock();
    let (port, _) = port();
    let sid = begin(&port).await;
    let body = vec![b'4'; LARGE_BYTES / 8];
    for (line, status) in [
        (format!("POST {POLLING}&sid=unknown"), 400),
        (format!("POST {POLLING}&sid={sid}"), 413),
        (format!("OPTIONS {POLLING}"), 204),
    ] {
        let length = body.len();
        let request = format!("{line} HTTP/1.1\r\nHost: a\r\nContent-Length: {length}\r\n");
        let mut stream = connect(&port, &request).await;
        soon(stream.write_all(&body)).await.expect(&line);
        let head = head(&mut stream).await;
        assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{head}");
        assert!(head.contains("connection: close\r\n"), "{head}");
    }
}

/// A request receives 431 if `Origin`, `Access-Control-Request-Headers` and the first subprotocol
/// together exceed 3 KiB. The response would repeat them, and nginx accepts a head of only 4 KiB.
#[tokio::test]
async fn echoed_headers_keep_the_response_head_within_4_kib() {
    let (port, _) = port();
    for (method, name, accepted) in [
        ("GET", "Origin", "101"),
        ("GET", "Sec-WebSocket-Protocol", "101"),
        ("OPTIONS", "Access-Control-Request-Headers", "204"),
    ] {
        for (length, expected) in [(3072, accepted), (4096, "431"), (20_000, "431")] {
            let line = format!("{method} /socket.io/?EIO=4&transport=websocket");
            let headers = format!("{UPGRADE}{name}: {}\r\n", "a".repeat(length));
            let (status, _, head) = ask(&port, &line, &headers).await;
            assert!(head.len() < 4096, "{name}: {length}");
            assert_eq!(status, expected, "{name}: {length}");
        }
    }
}

#[tokio::test]
async fn the_method_proxy_is_not_a_proxy_header() {
    let http = HttpSettings {
        trusted_proxies: TrustedProxies::parse("127.0.0.1").unwrap(),
        ..HttpSettings::standard()
    };
    let port = port_for(http, Upper::default());
    let (status, ..) = ask(&port, &format!("PROXY {POLLING}"), "Host: a\r\n").await;
    assert_eq!(status, "400");
}

/// `sessions_per_address` also limits the HTTP connections of an address. An excess HTTP connection
/// receives 429 immediately, or is closed if 64 others are being rejected.
#[tokio::test]
async fn a_connection_over_the_limit_of_its_address_gets_429() {
    steady_clock();
    let http = HttpSettings {
        addresses: Addresses::from(&RatesSection {
            counted_addresses: CountedAddresses::All,
            sessions_per_address: Some(1),
            handshakes_per_address: None,
            connects_per_connection: None,
            events_per_connection: None,
            bytes_per_connection: None,
            publishes_per_identity: None,
            publishes_per_namespace: None,
            rooms_per_namespace: None,
        }),
        ..HttpSettings::standard()
    };
    let port = port_for(http, Upper::default());
    let mut first = connect(&port, "GET /healthz HTTP/1.1\r\nHost: a\r\n").await;
    head(&mut first).await;
    assert_eq!(ask(&port, "GET /healthz", "Host: a\r\n").await.0, "429");
}

/// A POST that is held back for 50 s, for example by a rate limit, receives 200. The body follows
/// when the packets have been handled.
#[tokio::test]
async fn a_post_that_is_held_back_gets_its_response_head_within_a_minute() {
    let mut config = EngineConfig::standard();
    config.ping_interval = Duration::from_secs(3600);
    let (port, _) = port_of(config, 10, 10);
    let sid = begin(&port).await;
    port.engine().registry().sessions()[0].mark_in_namespace();
    let mut stream = begin_post(&port, &sid, "Content-Length: 9\r\n", "4a\x1e4block").await;
    assert_eq!(get(&port, &sid).await, answer(200, "4a"));
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(55)).await;
    tokio::time::resume();
    assert!(head(&mut stream).await.starts_with("HTTP/1.1 200 "));
    assert!(stream.try_read(&mut [0]).is_err(), "the body is held back");
    port.engine().registry().sessions()[0].close(CloseReason::Draining);
    assert_eq!(head(&mut stream).await, "2\r\nok\r\n0\r\n\r\n");
}

/// Runs only the handshake filter of a [`Door`].
struct Filtered(Door);

impl Acceptor for Filtered {
    fn admit(&self) -> Result<(), Refused> {
        Ok(())
    }

    fn allow<'a>(
        &'a self,
        handshake: &'a Handshake,
    ) -> futures_util::future::BoxFuture<'a, Result<http::HeaderMap, Denied>> {
        self.0.allow(handshake)
    }

    fn open(&self, _: Handshake, _: SessionHandle) -> Box<dyn Handler> {
        unreachable!("the filter admits no client")
    }
}

/// The status is 429, because only the state of the whole node may cause 503.
#[tokio::test]
async fn a_filter_that_hangs_or_panics_on_one_handshake_causes_4xx() {
    let gate = Gate::new(|handshake: Handshake| {
        assert!(handshake.query("panic").is_none());
        async {
            tokio::time::pause();
            tokio::time::sleep(limits::ALLOW_DEADLINE - Duration::from_millis(10)).await;
            tokio::time::resume();
            std::future::pending().await
        }
    });
    let port = port_for(HttpSettings::standard(), Filtered(Door::behind(Some(gate))));
    for query in ["panic", "hang"] {
        let request = format!("GET {POLLING}&{query} HTTP/1.1\r\nHost: a\r\n");
        let (mut stream, mut status) = (connect(&port, &request).await, [0; 12]);
        let reading = timeout(6 * limits::ALLOW_DEADLINE, stream.read_exact(&mut status));
        reading.await.unwrap().unwrap();
        assert_eq!(&status, b"HTTP/1.1 429", "{query}");
    }
}
