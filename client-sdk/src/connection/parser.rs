//! Detects a server that uses the msgpack parser.
//!
//! The handshake does not name the parser. Such a server just closes the transport at the first
//! CONNECT, which on long-polling looks like a temporary failure. The client therefore sends a
//! msgpack CONNECT on another transport, and accepts only a binary response as proof.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use tokio::time::timeout;

use crate::endpoint::Endpoint;
use crate::state::DisconnectReason;
use crate::transport::{Connector, Message, Transports};

/// A node rejects a namespace with more than 256 bytes before any handler sees the client.
const PROBE_NAMESPACE_BYTES: u16 = 257;
/// The longest time by which a probe delays the next attempt.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// The WebSocket close code for a protocol error.
const PROTOCOL_ERROR: u16 = 1002;

/// The evidence about one endpoint, since a server last responded to a CONNECT.
#[derive(Default)]
pub(super) struct Evidence {
    unexplained_closes: u64,
    pub(super) is_msgpack: bool,
}

impl Evidence {
    /// Records a transport that ended without a response to its CONNECT. Probes become rarer with
    /// each such end, so that they add little load during an outage.
    pub(super) fn needs_probe(
        &mut self,
        reason: &DisconnectReason,
        transports: Transports,
    ) -> bool {
        match reason {
            DisconnectReason::TransportClose {
                code: Some(code), ..
            } => *code == PROTOCOL_ERROR,
            DisconnectReason::TransportClose { .. } | DisconnectReason::TransportError(_)
                if transports != Transports::WebSocket =>
            {
                self.unexplained_closes += 1;
                self.unexplained_closes > 1 && self.unexplained_closes.is_power_of_two()
            }
            _ => false,
        }
    }
}

/// Whether the endpoint responds in msgpack.
pub(super) fn probe(
    connector: &Connector,
    endpoint: Endpoint,
) -> impl Future<Output = bool> + use<> {
    let connector = Connector {
        dialer: connector.dialer.clone(),
        transports: connector.transports,
        negotiated: Arc::default(),
    };
    let exchange = async move {
        let ((mut reader, mut writer), _) = connector.open(&endpoint).await.ok()?;
        writer.send(Message::Binary(probe_packet())).await.ok()?;
        loop {
            match reader.next().await?.ok()? {
                // Long-polling marks binary data with `b`.
                Message::Text(text) if !text.starts_with(b"b") => {}
                _ => return Some(()),
            }
        }
    };
    async { timeout(PROBE_TIMEOUT, exchange).await == Ok(Some(())) }
}

/// A CONNECT in msgpack. The node logs its namespace.
fn probe_packet() -> Bytes {
    let mut name = b"/probe-of-a-json-client-for-the-msgpack-parser".to_vec();
    name.resize(PROBE_NAMESPACE_BYTES.into(), b'-');
    let head: &[u8] = b"\x82\xa4type\x00\xa3nsp\xda";
    [head, &PROBE_NAMESPACE_BYTES.to_be_bytes(), &name]
        .concat()
        .into()
}
