//! The payloads that the log must keep, and those that a gateway does not need.

use std::ops::RangeInclusive;

use bytes::Bytes;
use roomcast_proto::command::{Omitted, Publish};
use roomcast_proto::omitted::omit;
use roomcast_types::ids::{NodeId, Position};

use crate::group::GroupState;
use crate::group::publish::payload_bytes;
use crate::namespaces::body_digest;

/// The location and size of a replayable event in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Payload {
    /// The event's position.
    pub position: Position,
    /// The approximate size of its operation in the log.
    pub bytes: u64,
}

impl GroupState {
    /// Returns the first entry that holds a replayable payload, if any. The log may purge earlier
    /// entries.
    #[must_use]
    pub fn first_needed_index(&self) -> Option<u64> {
        let oldest = self
            .namespaces
            .iter()
            .filter_map(|namespace| namespace.events.readable().next());
        oldest.map(|event| event.position.index).min()
    }

    /// Returns the replayable events in a range of entries, in log order.
    #[must_use]
    pub fn payloads(&self, indexes: RangeInclusive<u64>) -> Vec<Payload> {
        let first = Position::new(*indexes.start(), 0);
        let last = Position::new(*indexes.end(), u32::MAX);
        let mut payloads = Vec::new();
        for namespace in self.namespaces.iter() {
            let events = namespace.events.readable_between(first, last);
            payloads.extend(events.map(|event| Payload {
                position: event.position,
                bytes: event.logged_bytes(&namespace.name),
            }));
        }
        payloads.sort_unstable_by_key(|payload| payload.position);
        payloads
    }

    /// Returns the approximate memory of a retained event after it was read from the log. A short
    /// room name then takes ten times its size in the log.
    #[doc(hidden)]
    #[must_use]
    pub fn decoded_bytes(&self, namespace: &str, position: Position) -> Option<u64> {
        let event = self.namespaces.get(namespace)?.events.get(position)?;
        Some(u64::from(event.bytes) + namespace.len() as u64)
    }

    /// Returns the entries that hold a replayable payload, in ascending order.
    #[must_use]
    pub fn needed_entries(&self) -> Vec<u64> {
        let events = self.namespaces.iter().flat_map(|it| it.events.readable());
        let mut needed: Vec<u64> = events.map(|event| event.position.index).collect();
        needed.sort_unstable();
        needed.dedup();
        needed
    }

    /// Rewrites an entry for a gateway, omitting the payloads of events for which the gateway has
    /// no socket. Returns `None` if the entry is to be sent unchanged.
    ///
    /// This state may be newer than the entry. If that omits a payload that the gateway needs, the
    /// gateway reads it from another node. Operations smaller than `bytes_min` are not inspected.
    #[must_use]
    pub fn for_gateway(&self, node: NodeId, entry: &Bytes, bytes_min: usize) -> Option<Bytes> {
        omit(entry, bytes_min, |publish| {
            let gateways = self
                .producers
                .gateways_of(&publish.namespace, &publish.rooms);
            // A broadcast with acknowledgements cannot be read from a log later.
            let is_needed = publish.request.is_some() || gateways.contains(&node);
            (!is_needed).then(|| describe_omitted(publish))
        })
    }
}

fn describe_omitted(publish: &Publish) -> Omitted {
    let digest = publish.key.as_ref().map(|_| body_digest(publish));
    Omitted {
        bytes: u32::try_from(payload_bytes(publish)).unwrap_or(u32::MAX),
        digest: digest.map_or(Bytes::new(), |digest| {
            Bytes::copy_from_slice(&digest.to_be_bytes())
        }),
    }
}
