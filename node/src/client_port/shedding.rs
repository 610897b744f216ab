//! Rejects the WebSocket handshakes of a flood before an HTTP connection is set up for them.
//!
//! A polling handshake takes the ordinary path, because its response needs CORS headers.

use std::time::Duration;

use roomcast_platform::edge::TcpStream;
use roomcast_proto::engineio::{Query, Transport};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::respond;
use super::settings::HttpSettings;
use super::shared::Shared;

/// A longer request head takes the ordinary path.
const HEAD_BYTES_MAX: usize = 4096;
/// So does one that arrives later.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// Returns whether the connection's request was rejected. If not, nothing has been read.
pub(super) async fn rejects(shared: &Shared, stream: &mut TcpStream) -> bool {
    let gate = &shared.engine.memory().admission.handshakes;
    if !gate.is_overloaded() {
        return false;
    }
    let mut head = vec![0; HEAD_BYTES_MAX];
    let Ok(Ok(length)) = timeout(WAIT_MAX, stream.peek(&mut head)).await else {
        return false;
    };
    head.truncate(length);
    if !is_websocket_handshake(&shared.http, &head) || !gate.rejects() {
        return false;
    }
    shared.engine.counters().handshake_rejected();
    // A close with unread bytes would send a reset, which can destroy the response.
    if stream.read_exact(&mut head).await.is_ok() {
        stream.write_all(respond::TOO_MANY_REQUESTS).await.ok();
    }
    true
}

/// Whether `head` is a complete request for a new WebSocket session.
fn is_websocket_handshake(http: &HttpSettings, head: &[u8]) -> bool {
    let query = || {
        let head = str::from_utf8(head).ok()?.strip_suffix("\r\n\r\n")?;
        let (target, _) = head.strip_prefix("GET ")?.split_once(' ')?;
        let (path, query) = target.split_once('?')?;
        http.rest(path)?;
        Query::parse(query).ok()
    };
    query().is_some_and(|it| {
        it.sid.is_none() && it.transport.as_deref() == Some(Transport::WebSocket.name())
    })
}
