//! The transport in use and the server's size limit, which all sockets of a client share.

use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use roomcast_proto::engineio::OpenPacket;

use crate::error::EmitError;
use crate::outgoing::Outgoing;
use crate::transport::Transport;

/// The results of the most recent handshake and upgrade.
#[derive(Debug, Default)]
pub(crate) struct Negotiated {
    /// The server's `maxPayload`, 0 before the first handshake.
    max_payload: AtomicUsize,
    /// `None` while no transport is open.
    transport: Mutex<Option<Transport>>,
}

impl Negotiated {
    pub(super) fn opened(&self, transport: Transport, open: &OpenPacket) {
        let max_payload = usize::try_from(open.max_payload).unwrap_or(usize::MAX);
        self.max_payload.store(max_payload, Ordering::Relaxed);
        self.set_transport(Some(transport));
    }

    pub(crate) fn max_payload(&self) -> usize {
        self.max_payload.load(Ordering::Relaxed)
    }

    pub(crate) fn transport(&self) -> Option<Transport> {
        *self.transport.lock()
    }

    pub(crate) fn set_transport(&self, transport: Option<Transport>) {
        *self.transport.lock() = transport;
    }

    /// Rejects a packet with a message larger than the server's `maxPayload`.
    pub(crate) fn check_size(&self, packet: &Outgoing) -> Result<(), EmitError> {
        let binary = packet.attachments.iter().map(|bytes| bytes.len()).max();
        let (text, binary) = (packet.text.len(), binary.unwrap_or(0));
        let bytes = match self.transport() {
            // The limit applies to the request's body, with the type character and base64.
            Some(Transport::Polling) => text.max(1 + binary.div_ceil(3) * 4),
            _ => text.saturating_sub(1).max(binary),
        };
        let max = self.max_payload();
        if max > 0 && bytes > max {
            return Err(EmitError::TooLarge { bytes, max });
        }
        Ok(())
    }
}
