//! The read half of a session that started on polling. It reads packets from POSTs, and from the
//! WebSocket after an upgrade.

use std::future::poll_fn;
use std::task::Poll;

use bytes::Bytes;
use roomcast_proto::engineio::{Packet, payload, v3};

use super::link::{PollingLink, Readable, UpgradedSource};
use crate::error::TransportError;
use crate::outbox::Outbox;
use crate::session::SessionHandle;
use crate::transport::PacketSource;

pub(crate) struct PollingSource {
    /// Always has a link.
    session: SessionHandle,
    /// The unread part of the current payload.
    payload: Option<Bytes>,
    /// Set after the upgrade.
    websocket: Option<UpgradedSource>,
}

impl PollingSource {
    /// The session must have a link.
    pub(crate) fn new(session: SessionHandle) -> Self {
        Self {
            session,
            payload: None,
            websocket: None,
        }
    }

    fn link(&self) -> &PollingLink {
        self.session.link().expect("a polling session has a link")
    }

    /// Decodes the next packet of the current payload. As in the Node.js server, packets before a
    /// malformed one are handled.
    fn next_of_payload(&mut self) -> Option<Result<Packet, TransportError>> {
        let rest = &self.payload.take()?;
        if self.session.sid().is_eio3() {
            let packet = v3::decode_first(rest).map(|(packet, after)| {
                self.payload = after;
                packet
            });
            return Some(packet.map_err(TransportError::from));
        }
        let (text, after) = payload::split_first(rest);
        self.payload = after;
        Some(Packet::decode_text(text).map_err(TransportError::from))
    }
}

impl PacketSource for PollingSource {
    async fn next(&mut self, outbox: &Outbox) -> Result<Packet, TransportError> {
        if let Some(packet) = self.next_of_payload() {
            return packet;
        }
        loop {
            if let Some(websocket) = &mut self.websocket {
                return websocket.next(outbox).await;
            }
            let link = self.link();
            link.post_handled(outbox);
            let readable = poll_fn(|cx| {
                outbox.register_task(cx);
                link.take_readable().map_or(Poll::Pending, Poll::Ready)
            })
            .await;
            match readable {
                Readable::Payload(payload) => {
                    self.payload = Some(payload);
                    if let Some(packet) = self.next_of_payload() {
                        return packet;
                    }
                }
                Readable::WebSocket(source) => self.websocket = Some(source),
            }
        }
    }

    async fn linger(&mut self) {
        if let Some(websocket) = &mut self.websocket {
            websocket.linger().await;
        }
    }
}

impl Drop for PollingSource {
    fn drop(&mut self) {
        self.link().shut_down(self.session.outbox());
    }
}
