//! What a gateway needs of an entry to come to the same state: all but the payloads of events for
//! which it has no socket.

use bytes::Bytes;
use roomcast_proto::command::{Omitted, Publish};
use roomcast_proto::omitted::omit;

use super::group::GroupState;
use super::keys::body_digest;
use super::publish::payload_bytes;
use roomcast_core::ids::NodeId;

impl GroupState {
    /// Rewrites an entry for a gateway, omitting the payloads of events for which the gateway has
    /// no socket. Returns `None` if the entry is to be sent unchanged.
    ///
    /// This state may be newer than the entry. If that omits a payload that the gateway needs, the
    /// gateway reads it from another node. Operations smaller than `bytes_min` are not inspected.
    #[must_use]
    pub fn for_gateway(&self, node: NodeId, entry: &Bytes, bytes_min: usize) -> Option<Bytes> {
        let of_node = self.producers.values().filter(|p| p.node == node);
        let gateways: Vec<_> = of_node.filter_map(|p| p.gateway.as_ref()).collect();
        omit(entry, bytes_min, |publish| {
            // A broadcast with acknowledgements cannot be read from a log later.
            let is_needed = publish.request.is_some()
                || gateways
                    .iter()
                    .any(|g| g.is_in(&publish.namespace, &publish.rooms));
            (!is_needed).then(|| omitted(publish))
        })
    }
}

fn omitted(publish: &Publish) -> Omitted {
    let digest = publish.key.as_ref().map(|_| body_digest(publish));
    Omitted {
        bytes: u32::try_from(payload_bytes(publish)).unwrap_or(u32::MAX),
        digest: digest.map_or(Bytes::new(), |digest| {
            Bytes::copy_from_slice(&digest.to_be_bytes())
        }),
    }
}
