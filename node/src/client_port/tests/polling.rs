//! Tests long-polling against the behaviour of the Node.js server, with raw bytes over TCP.

use roomcast_types::limits::PAYLOAD_PACKETS_LARGE_MAX;

use super::*;

pub(super) const POLLING: &str = "/socket.io/?EIO=4&transport=polling";
const UNKNOWN: &str = r#"{"code":1,"message":"Session ID unknown"}"#;

/// A response's status, body and head.
pub(super) type Reply = (u16, String, String);

/// Timings of the official suites.
pub(super) fn quick() -> EngineConfig {
    let mut config = EngineConfig::standard();
    config.ping_interval = Duration::from_millis(300);
    config.ping_timeout = Duration::from_millis(200);
    config
}

pub(super) async fn reply(mut stream: TcpStream) -> Reply {
    let head = head(&mut stream).await;
    let length = head
        .lines()
        .find_map(|l| l.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    soon(stream.read_exact(&mut body)).await.unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    (status, String::from_utf8(body).unwrap(), head)
}

/// Opens a session and returns its sid.
pub(super) async fn begin(port: &ClientPort) -> String {
    let request = format!("GET {POLLING}&roomcast=1 HTTP/1.1\r\nHost: a\r\n");
    let (status, body, head) = reply(connect(port, &request).await).await;
    assert_eq!(status, 200, "{body}");
    assert!(head.contains("content-type: text/plain; charset=UTF-8\r\n"));
    assert!(head.contains("cache-control: no-store\r\n"));
    let (before, after) = body.split_once("\",").unwrap();
    assert_eq!(&before[..8], "0{\"sid\":");
    assert!(
        after.starts_with(r#""upgrades":["websocket"],"pingInterval":"#),
        "{after}"
    );
    assert!(after.ends_with(r#""maxPayload":1000000}"#), "{after}");
    before[9..].to_owned()
}

/// Returns a parameter `t` that no other poll has.
pub(super) fn fresh_stamp() -> String {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    format!("t=s{}", COUNT.fetch_add(1, SeqCst))
}

/// Sends a GET. Read its response with [`reply`].
pub(super) async fn begin_get(port: &ClientPort, sid: &str) -> TcpStream {
    let stamp = fresh_stamp();
    let request = format!("GET {POLLING}&sid={sid}&{stamp} HTTP/1.1\r\nHost: a\r\n");
    connect(port, &request).await
}

pub(super) async fn get(port: &ClientPort, sid: &str) -> (u16, String) {
    let (status, body, _) = reply(begin_get(port, sid).await).await;
    (status, body)
}

pub(super) async fn begin_post(
    port: &ClientPort,
    sid: &str,
    headers: &str,
    body: &str,
) -> TcpStream {
    let request = format!("POST {POLLING}&sid={sid} HTTP/1.1\r\nHost: a\r\n{headers}");
    let mut stream = connect(port, &request).await;
    stream.write_all(body.as_bytes()).await.unwrap();
    stream
}

pub(super) async fn post(port: &ClientPort, sid: &str, body: &str) -> (u16, String) {
    let length = format!("Content-Length: {}\r\n", body.len());
    let (status, body, _) = reply(begin_post(port, sid, &length, body).await).await;
    (status, body)
}

pub(super) fn answer(status: u16, body: &str) -> (u16, String) {
    (status, body.to_owned())
}

async fn ended(port: &ClientPort) {
    soon(async {
        while port.engine().registry().count() > 0 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    })
    .await;
}

fn closes(port: &ClientPort, reason: CloseReason) -> u64 {
    port.engine().counters().values().closed[reason as usize]
}

/// Waits until the session has a pending GET.
async fn waiting(port: &ClientPort) {
    soon(async {
        while !port.engine().registry().sessions()[0].is_writable() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    })
    .await;
}

/// A GET waits for packets. Packets are separated by `\x1e`. Binary data is sent as `b` followed by
/// base64.
#[tokio::test]
async fn messages_go_both_ways_in_payloads() {
    let (port, upper) = port();
    let sid = begin(&port).await;
    let length = "Content-Length: 17\r\nContent-Type: text/plain;charset=UTF-8\r\n";
    let body = "4a\x1e4\u{20ac}\x1ebAQIDBA==";
    let (status, body, head) = reply(begin_post(&port, &sid, length, body).await).await;
    assert_eq!((status, body.as_str()), (200, "ok"));
    assert!(head.contains("content-type: text/html\r\n"), "{head}");
    assert_eq!(
        get(&port, &sid).await,
        answer(200, "4a\x1e4\u{20ac}\x1ebAQIDBA==")
    );
    // A pending GET is completed by the next message.
    let waits = begin_get(&port, &sid).await;
    waiting(&port).await;
    assert_eq!(post(&port, &sid, "4late").await, answer(200, "ok"));
    assert_eq!(reply(waits).await.1, "4late");
    assert_eq!(upper.handshakes.lock().len(), 1);
}

/// A POST with `application/octet-stream` receives 400, and the connection is closed.
#[tokio::test]
async fn other_methods_and_binary_bodies_are_rejected() {
    let (port, _) = port();
    let sid = begin(&port).await;
    for method in ["PUT", "DELETE", "HEAD"] {
        let line = format!("{method} {POLLING}&sid={sid}");
        let (status, body, _) = ask(&port, &line, "Host: a\r\n").await;
        assert_eq!((status.as_str(), body.as_str()), ("400", ""), "{method}");
    }
    assert_eq!(post(&port, &sid, "4still here").await.0, 200);
    let headers = "Content-Length: 2\r\nContent-Type: application/octet-stream\r\n";
    let (status, body, _) = reply(begin_post(&port, &sid, headers, "4a").await).await;
    assert_eq!((status, body.as_str()), (400, ""));
    assert_eq!(get(&port, &sid).await, answer(400, UNKNOWN));
}

/// A second concurrent GET receives 400. The connection is closed, and the first GET receives `1`.
#[tokio::test]
async fn an_overlapping_get_ends_the_session_and_the_pending_get() {
    let (port, _) = port();
    let sid = begin(&port).await;
    let first = begin_get(&port, &sid).await;
    waiting(&port).await;
    assert_eq!(get(&port, &sid).await, answer(400, ""));
    let (status, body, _) = reply(first).await;
    assert_eq!((status, body.as_str()), (200, "1"));
    assert_eq!(get(&port, &sid).await, answer(400, UNKNOWN));
    ended(&port).await;
    assert_eq!(closes(&port, CloseReason::TransportError), 1);
}

/// A second concurrent POST receives 400. The connection is closed, and so is the TCP connection of
/// the first POST.
#[tokio::test]
async fn an_overlapping_post_ends_the_session_and_the_pending_post() {
    let (port, _) = port();
    let sid = begin(&port).await;
    let mut first = begin_post(&port, &sid, "Content-Length: 100\r\n", "4half").await;
    let second = async {
        loop {
            // The first may not have arrived yet.
            let answered = post(&port, &sid, "4b").await;
            if answered.0 != 200 {
                return answered;
            }
        }
    };
    assert_eq!(soon(second).await, answer(400, ""));
    let mut rest = Vec::new();
    soon(first.read_to_end(&mut rest)).await.unwrap();
    assert!(
        rest.starts_with(b"HTTP/1.1 400 "),
        "and its connection ends"
    );
    assert_eq!(get(&port, &sid).await, answer(400, UNKNOWN));
}

#[tokio::test]
async fn an_oversized_body_is_rejected_and_the_session_stays_open() {
    let (port, _) = port();
    let sid = begin(&port).await;
    let large = "4".repeat(1_000_001);
    assert_eq!(post(&port, &sid, &large).await, answer(413, ""));
    let chunked = format!("f4241\r\n{large}\r\n0\r\n\r\n");
    let headers = "Transfer-Encoding: chunked\r\n";
    let (status, body, _) = reply(begin_post(&port, &sid, headers, &chunked).await).await;
    assert_eq!((status, body.as_str()), (413, ""));
    let expects = "Content-Length: 1000001\r\nExpect: 100-continue\r\n";
    assert_eq!(
        reply(begin_post(&port, &sid, expects, "").await).await.0,
        413
    );
    let fits = format!("4{}", "x".repeat(999_999));
    assert_eq!(post(&port, &sid, &fits).await, answer(200, "ok"));
    assert_eq!(get(&port, &sid).await, answer(200, &fits));
}

#[tokio::test]
async fn an_invalid_packet_ends_the_session_after_the_preceding_valid_ones() {
    let (port, upper) = port();
    for bad in ["abc", "", "4a\x1e\x1e4b", "2"] {
        let sid = begin(&port).await;
        assert_eq!(post(&port, &sid, bad).await, answer(200, "ok"), "{bad:?}");
        assert_eq!(get(&port, &sid).await, answer(400, UNKNOWN), "{bad:?}");
        let values = port.engine().counters().values();
        assert_eq!(values.open(), 0);
    }
    assert_eq!(closes(&port, CloseReason::ParseError), 4);
    assert_eq!(
        port.engine().counters().values().messages_in,
        1,
        "the one before"
    );
    let sid = begin(&port).await;
    let waits = begin_get(&port, &sid).await;
    waiting(&port).await;
    assert_eq!(post(&port, &sid, "2probe").await.0, 200);
    assert_eq!(reply(waits).await.1, "1");
    assert_eq!(upper.closed.load(SeqCst), 5);
}

#[tokio::test]
async fn a_client_close_completes_the_pending_get_with_a_noop() {
    let (port, _) = port();
    let sid = begin(&port).await;
    let waits = begin_get(&port, &sid).await;
    waiting(&port).await;
    assert_eq!(post(&port, &sid, "1").await, answer(200, "ok"));
    assert_eq!(reply(waits).await.1, "6");
    assert_eq!(get(&port, &sid).await, answer(400, UNKNOWN));
    assert_eq!(post(&port, &sid, "4a").await, answer(400, UNKNOWN));
    assert_eq!(closes(&port, CloseReason::ClientClosed), 1);
}

#[tokio::test]
async fn a_request_that_is_cut_off_ends_the_session() {
    let (port, _) = port();
    let sid = begin(&port).await;
    let waits = begin_get(&port, &sid).await;
    waiting(&port).await;
    drop(waits);
    ended(&port).await;
    assert_eq!(get(&port, &sid).await, answer(400, UNKNOWN));
    let sid = begin(&port).await;
    drop(begin_post(&port, &sid, "Content-Length: 100\r\n", "4half").await);
    ended(&port).await;
    assert_eq!(closes(&port, CloseReason::TransportError), 2);
    assert_eq!(port.engine().counters().values().messages_in, 0);
}

#[tokio::test]
async fn a_ping_has_its_own_payload_and_a_missing_pong_ends_the_session() {
    steady_clock();
    let (port, _) = port_of(quick(), 10, 100);
    let sid = begin(&port).await;
    for _ in 0..3 {
        assert_eq!(get(&port, &sid).await, answer(200, "2"));
        assert_eq!(post(&port, &sid, "3").await, answer(200, "ok"));
    }
    // Neither a GET nor its absence replaces a PONG.
    assert_eq!(get(&port, &sid).await, answer(200, "2"));
    assert_eq!(get(&port, &sid).await, answer(400, UNKNOWN));
    let sid = begin(&port).await;
    tokio::time::sleep(Duration::from_millis(505)).await;
    assert_eq!(get(&port, &sid).await, answer(400, UNKNOWN));
    assert_eq!(closes(&port, CloseReason::PingTimeout), 2);
}

#[tokio::test]
async fn a_close_packet_has_its_own_payload_after_the_last_events() {
    let (port, upper) = port();
    let sid = begin(&port).await;
    let session = port.engine().registry().sessions().remove(0);
    session.try_push(&Frames::text("4last".into())).unwrap();
    session.close(CloseReason::ServerClosed);
    assert_eq!(post(&port, &sid, "4too late").await, answer(200, "ok"));
    assert_eq!(get(&port, &sid).await, answer(200, "4last"));
    assert_eq!(get(&port, &sid).await, answer(200, "1"));
    assert_eq!(get(&port, &sid).await, answer(400, UNKNOWN));
    assert_eq!(soon(session.closed()).await, CloseReason::ServerClosed);
    assert_eq!(upper.closed.load(SeqCst), 1);
    assert_eq!(port.engine().counters().values().messages_in, 0);
}

/// The Python client treats packet `1` as final, so only deliberate closes send it.
#[tokio::test]
async fn a_drain_fails_a_pending_get_with_session_id_unknown() {
    let (port, _) = port();
    let sid = begin(&port).await;
    let waits = begin_get(&port, &sid).await;
    waiting(&port).await;
    let session = port.engine().registry().sessions().remove(0);
    session.close(CloseReason::Draining);
    let (status, body, _) = reply(waits).await;
    assert_eq!((status, body), answer(400, UNKNOWN));
    assert_eq!(soon(session.closed()).await, CloseReason::Draining);
    // Queued messages are fetched first, unless the client was too slow.
    for (reason, first) in [
        (CloseReason::Draining, answer(200, "4last")),
        (CloseReason::SlowConsumer, answer(400, UNKNOWN)),
    ] {
        let sid = begin(&port).await;
        let session = port.engine().registry().sessions().remove(0);
        session.try_push(&Frames::text("4last".into())).unwrap();
        session.close(reason);
        assert_eq!(get(&port, &sid).await, first);
        assert_eq!(get(&port, &sid).await, answer(400, UNKNOWN));
        soon(session.closed()).await;
    }
}

#[tokio::test]
async fn a_drain_handles_a_post_that_arrives_before_the_last_get() {
    let (port, _) = port();
    let sid = begin(&port).await;
    let session = port.engine().registry().sessions().remove(0);
    session.try_push(&Frames::text("4last".into())).unwrap();
    session.request_reconnect().await;
    roomcast_testkit::wait::until("the session closes", || session.is_closed()).await;
    let polling = port.engine().polling(&session.sid()).unwrap();
    let posted = polling
        .post()
        .unwrap()
        .handle(String::new(), "4late".into());
    let (posted, last) = tokio::join!(posted, get(&port, &sid));
    assert_eq!((posted, last), (Ok(()), answer(200, "4last")));
    assert_eq!(port.engine().counters().values().messages_in, 1);
}

/// The Python client rejects payloads with more packets.
#[tokio::test]
async fn a_payload_has_sixteen_packets_at_most() {
    let (port, _) = port();
    let sid = begin(&port).await;
    let session = port.engine().registry().sessions().remove(0);
    for number in 0..20 {
        let frames = Frames::text(format!("4{number}").into());
        session.try_push(&frames).unwrap();
    }
    let attachments = (0..40).map(|number| Bytes::from(vec![number; 3])).collect();
    let large = Frames::with_attachments("4540-[]".into(), attachments);
    session.try_push(&large).unwrap();
    session.try_push(&Frames::text("4last".into())).unwrap();
    let mut packets = Vec::new();
    while packets.last().is_none_or(|last| last != "4last") {
        let (_, body) = get(&port, &sid).await;
        let payload: Vec<String> = body.split('\x1e').map(str::to_owned).collect();
        assert!(payload.len() <= 16, "{payload:?}");
        packets.extend(payload);
    }
    assert_eq!(packets.len(), 20 + 41 + 1);
    assert_eq!(packets[20..22], ["4540-[]", "bAAAA"]);
    assert_eq!(packets[60], "bJycn");
    assert_eq!(session.outbox_depth(), (0, 0));
}

#[tokio::test]
async fn the_javascript_library_gets_a_backlog_in_few_payloads() {
    let (port, _) = port();
    let (_, body, _) = ask(&port, &format!("GET {POLLING}&t=k3x9q2ab"), "Host: a\r\n").await;
    let sid = body.split('"').nth(3).unwrap();
    let session = port.engine().registry().sessions().remove(0);
    for _ in 0..PAYLOAD_PACKETS_LARGE_MAX + 3 {
        session.try_push(&Frames::text("4a".into())).unwrap();
    }
    for expected in [PAYLOAD_PACKETS_LARGE_MAX, 3] {
        assert_eq!(get(&port, sid).await.1.split('\x1e').count(), expected);
    }
}

#[tokio::test]
async fn a_post_that_a_browser_repeats_is_handled_once() {
    let (port, _) = port();
    let (_, body, _) = ask(&port, &format!("GET {POLLING}&t=k3x9q2ab"), "Host: a\r\n").await;
    let sid = body.split('"').nth(3).unwrap();
    let with_stamp = |stamp| format!("{sid}&t={stamp}");
    post(&port, &with_stamp("k3x9q2ac"), "4a").await;
    assert_eq!(get(&port, &with_stamp("k3x9q2ad")).await.1, "4a");
    for (stamp, body) in [("k3x9q2ae", "4b"), ("k3x9q2ae", "4b"), ("k3x9q2af", "4c")] {
        assert_eq!(
            post(&port, &with_stamp(stamp), body).await,
            answer(200, "ok")
        );
    }
    assert_eq!(get(&port, &with_stamp("k3x9q2ag")).await.1, "4b\x1e4c");
}

#[tokio::test]
async fn volatile_is_writable_only_while_a_get_waits() {
    let (port, _) = port();
    let sid = begin(&port).await;
    let session = port.engine().registry().sessions().remove(0);
    assert!(!session.is_writable(), "no GET waits");
    let waits = begin_get(&port, &sid).await;
    waiting(&port).await;
    session.try_push(&Frames::text("4a".into())).unwrap();
    assert!(!session.is_writable(), "it is spoken for");
    assert_eq!(reply(waits).await.1, "4a");
    assert!(!session.is_writable());
}

/// A payload has at most `maxPayload` bytes; a larger packet is sent alone. A payload has at most
/// 16 packets, because the Python client accepts no more.
#[tokio::test]
async fn a_payload_contains_queued_packets_up_to_the_size_limit() {
    let (port, _) = port();
    let sid = begin(&port).await;
    let session = port.engine().registry().sessions().remove(0);
    let message = format!("4{}", "m".repeat(399_999));
    for _ in 0..2 {
        session
            .try_push(&Frames::text(message.clone().into()))
            .unwrap();
    }
    let attached = Frames::with_attachments("451-[]".into(), vec![vec![0; 150_000].into()]);
    session.try_push(&attached).unwrap();
    assert_eq!(session.outbox_depth().0, 3);
    let (_, body) = get(&port, &sid).await;
    assert_eq!(body, format!("{message}\x1e{message}"));
    let (_, body) = get(&port, &sid).await;
    assert_eq!(body, format!("451-[]\x1eb{}", "A".repeat(200_000)));
    assert_eq!(session.outbox_depth(), (0, 0));
}

#[tokio::test]
async fn cors_responses_echo_the_request_origin() {
    let (port, _) = port();
    let origin = "Host: a\r\nOrigin: http://page.example\r\n";
    let asks = format!("{origin}Access-Control-Request-Headers: x-one\r\n");
    let (status, _, head) = ask(&port, &format!("OPTIONS {POLLING}"), &asks).await;
    assert_eq!(status, "204");
    for line in [
        "access-control-allow-origin: http://page.example\r\n",
        "access-control-allow-credentials: true\r\n",
        "access-control-allow-methods: GET,HEAD,PUT,PATCH,POST,DELETE\r\n",
        "access-control-allow-headers: x-one\r\n",
        "vary: origin\r\n",
    ] {
        assert!(head.contains(line), "{line} in {head}");
    }
    for line in [format!("GET {POLLING}"), format!("GET {POLLING}&sid=x")] {
        let (_, _, head) = ask(&port, &line, origin).await;
        assert!(head.contains("access-control-allow-origin: http://page.example\r\n"));
        assert!(head.contains("access-control-allow-credentials: true\r\n"));
    }
}
