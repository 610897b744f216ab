//! Explains to both ends why two nodes cannot authenticate each other.

use std::io;

use rustls::{AlertDescription, Error, InvalidMessage};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, sink};

use crate::edge::TcpStream;

const OTHER_SECRET: &str = "the other node has another secret, or none; each node's `secret` must \
    list the first secret of every other node";
const OLD_WITH_TLS: &str = "the other end probably runs Roomcast 0.4.0 or earlier with peer \
    certificates; stop all nodes, and start them with this version and one `secret`";
const OLD_WITHOUT_TLS: &str = "the other end uses no TLS, so it runs Roomcast 0.4.0 or earlier, or \
    is not a node's peer port; to upgrade, stop all nodes, and start them with this version and \
    one `secret`";
/// A node without TLS logs this as the reason why its peer does not respond.
const TO_OLD_NODE: &[u8] = b"the other node runs Roomcast 0.5.0 or later, which requires a \
    cluster secret; stop all nodes, and start them with that version and one secret";

/// The first bytes that an HTTP/2 client sends.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// HTTP/2 frame types.
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
/// The start of a `GOAWAY` frame: no stream was processed, and the error is `REFUSED_STREAM`. A
/// gRPC client treats that like an unreachable server.
const NOTHING_PROCESSED: [u8; 8] = [0, 0, 0, 0, 0, 0, 0, 7];
/// The most bytes that are read from a caller without TLS. It is HTTP/2's initial window.
const READ_BYTES_MAX: u64 = 64 * 1024;

/// Replaces a TLS error with its likely cause and the remedy.
pub(super) fn explain(error: io::Error) -> io::Error {
    let cause = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(
            Error::InvalidCertificate(_) | Error::AlertReceived(AlertDescription::AccessDenied),
        ) => OTHER_SECRET,
        Some(
            Error::NoApplicationProtocol
            | Error::AlertReceived(AlertDescription::NoApplicationProtocol),
        ) => OLD_WITH_TLS,
        Some(Error::InvalidMessage(_)) => OLD_WITHOUT_TLS,
        _ => return error,
    };
    io::Error::new(error.kind(), cause)
}

/// Fails if the caller starts HTTP/2 without TLS, after sending it the reason.
pub(super) async fn reject_plaintext(stream: &mut TcpStream) -> io::Result<()> {
    let mut first = [0];
    if stream.peek(&mut first).await? == 0 || first[0] != PREFACE[0] {
        return Ok(());
    }
    if let Err(error) = send_reason(stream).await {
        tracing::debug!(%error, "a caller without TLS did not wait for its rejection");
    }
    let error = Error::InvalidMessage(InvalidMessage::InvalidContentType);
    Err(io::Error::new(io::ErrorKind::InvalidData, error))
}

async fn send_reason(stream: &mut TcpStream) -> io::Result<()> {
    stream.write_all(&frame(SETTINGS, &[])).await?;
    let mut stream = stream.take(READ_BYTES_MAX);
    stream.read_exact(&mut [0; PREFACE.len()]).await?;
    // The caller reports the reason only for a request that it has already sent.
    let mut header = [0; 9];
    while header[3] != HEADERS {
        stream.read_exact(&mut header).await?;
        let length = u32::from_be_bytes([0, header[0], header[1], header[2]]);
        copy(&mut (&mut stream).take(length.into()), &mut sink()).await?;
    }
    let goaway = frame(GOAWAY, &[&NOTHING_PROCESSED[..], TO_OLD_NODE].concat());
    stream.get_mut().write_all(&goaway).await?;
    stream.get_mut().shutdown().await?;
    // Closing with unread bytes would reset the connection before the caller has read the frame.
    copy(&mut stream, &mut sink()).await.map(drop)
}

/// Encodes a frame that belongs to the whole connection.
fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, 0, 0, 0, 0, 0], payload].concat()
}
