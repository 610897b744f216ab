//! Sends legitimate frame sequences that the HTTP/2 library could mistake for an attack.

use roomcast_types::limits;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::port;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// `GET / HTTP/2` of the authority `x`, in HPACK's static table and one literal.
const GET: &[u8] = &[0x82, 0x86, 0x84, 0x01, 0x01, b'x'];
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const END_STREAM_AND_HEADERS: u8 = 5;
const CANCEL: &[u8] = &[0, 0, 0, 8];
const MAX_CONCURRENT_STREAMS: &[u8] = &[0, 3];

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    let head = [&length[1..], &[kind, flags], &stream.to_be_bytes()].concat();
    [&head, payload].concat()
}

/// Reads the next frame's type, stream and payload.
async fn next(stream: &mut TcpStream) -> (u8, u32, Vec<u8>) {
    let mut head = [0; 9];
    stream.read_exact(&mut head).await.unwrap();
    let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
    let mut payload = vec![0; length as usize];
    stream.read_exact(&mut payload).await.unwrap();
    let id = u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
    (head[3], id, payload)
}

/// All calls of a client time out together while the node is busy. The node then reads the calls
/// and their resets in one batch.
#[tokio::test]
async fn a_thousand_simultaneous_cancellations_do_not_close_the_connection() {
    let port = port(8).await;
    let mut stream = TcpStream::connect(&port.address).await.unwrap();
    let mut sent = [PREFACE, &frame(SETTINGS, 0, 0, &[])].concat();
    let last = 2 * 1024 + 1;
    for id in (1..last).step_by(2) {
        sent.extend(frame(HEADERS, END_STREAM_AND_HEADERS, id, GET));
        sent.extend(frame(RST_STREAM, 0, id, CANCEL));
    }
    sent.extend(frame(HEADERS, END_STREAM_AND_HEADERS, last, GET));
    stream.write_all(&sent).await.unwrap();
    let mut streams_max = 0;
    loop {
        let (kind, id, payload) = next(&mut stream).await;
        assert_ne!(kind, GOAWAY, "{}", String::from_utf8_lossy(&payload));
        if kind == SETTINGS {
            let mut settings = payload.chunks(6);
            let found = settings.find(|setting| setting.starts_with(MAX_CONCURRENT_STREAMS));
            let value = found.map(|setting| setting[2..].try_into().unwrap());
            streams_max = streams_max.max(value.map_or(0, u32::from_be_bytes));
        }
        if (kind, id) == (HEADERS, last) {
            break;
        }
    }
    assert_eq!(streams_max, limits::API_STREAMS_MAX);
}

#[tokio::test]
async fn an_idle_spare_connection_is_asked_to_close() {
    let (port, mut streams) = (port(8).await, Vec::new());
    for _ in 0..9 {
        let mut stream = TcpStream::connect(&port.address).await.unwrap();
        let start = [PREFACE, &frame(SETTINGS, 0, 0, &[])].concat();
        stream.write_all(&start).await.unwrap();
        streams.push(stream);
    }
    loop {
        if let (GOAWAY, _, payload) = next(&mut streams[8]).await {
            // Only a graceful shutdown names the highest stream. A keep-alive timeout does not.
            return assert_eq!(payload[..4], i32::MAX.to_be_bytes());
        }
    }
}
