//! Describes the events that fill a node, and predicts their memory.

use crate::load::publishers::PAYLOAD_BYTES;

const EVENTS_PER_INBOX: usize = 10;

/// Events that are spread evenly over rooms, which are spread evenly over namespaces.
#[derive(Clone, Copy)]
pub(super) struct Workload {
    pub(super) events: usize,
    rooms: usize,
    namespaces: usize,
    has_rule: bool,
}

impl Workload {
    /// Events that their namespaces retain.
    pub(super) fn plain(events: usize, rooms: usize, namespaces: usize) -> Self {
        Self {
            events,
            rooms,
            namespaces,
            has_rule: false,
        }
    }

    /// Events that only a room rule retains.
    pub(super) fn inboxes(events: usize) -> Self {
        Self {
            has_rule: true,
            ..Self::plain(events, events.div_ceil(EVENTS_PER_INBOX), 1)
        }
    }

    /// The formula of docs/guides/sizing.md without its base, for one publisher.
    pub(super) fn predicted_bytes(self) -> f64 {
        let plain = 100 * self.events + 260 * self.rooms + 2_000 * self.namespaces;
        let rule = 30 * self.events + 200 * self.rooms;
        (plain + usize::from(self.has_rule) * rule) as f64
    }

    /// The JSON of up to `count` publishes. It avoids serde, which is slow without optimisation.
    pub(super) fn publishes(self, first: usize, count: usize) -> Vec<String> {
        let kind = if self.has_rule { "ruled" } else { "plain" };
        let event = format!(r#""event":"m","args":["{}"]"#, "x".repeat(PAYLOAD_BYTES));
        let publish = |number: usize| {
            let room = number % self.rooms;
            let namespace = room % self.namespaces;
            format!(r#"{{"namespace":"/{kind}{namespace}","rooms":["inbox:{room}"],{event}}}"#)
        };
        (first..self.events).take(count).map(publish).collect()
    }
}
