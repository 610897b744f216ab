//! Reads events back from the Raft log by position.
//!
//! Entries that are missing from this node's log are read from a peer. A read returns all requested
//! events or fails.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use roomcast_proto::command::{Command, op::Kind};
use roomcast_proto::ops::Ops;
use roomcast_raft::Consensus;
use roomcast_state::Event;
use roomcast_types::ids::{GroupId, Position};
use roomcast_types::limits;

/// Reads a group's events.
#[derive(Debug, Clone)]
pub struct History {
    pub(crate) group: GroupId,
    pub consensus: Consensus,
}

/// An event could not be read from any node.
#[derive(Debug, thiserror::Error)]
#[error("no node's Raft log has the event at {0}")]
pub struct Unreadable(pub(crate) Position);

impl History {
    /// The index of the last readable entry.
    pub(crate) fn applied(&self) -> u64 {
        self.consensus.status(self.group).applied
    }

    /// Waits until the entry at `index` is applied. Returns false on timeout.
    pub async fn reaches(&self, index: u64) -> bool {
        let reached = self.consensus.reaches(self.group, index);
        let reached = tokio::time::timeout(limits::READ_WAIT_DEADLINE, reached);
        reached.await.unwrap_or(false)
    }

    /// Reads the events at `positions`, which must be in ascending order.
    pub async fn events(&self, positions: &[Position]) -> Result<Vec<Event>, Unreadable> {
        // A view of the state can be slightly ahead of the Raft log's applied index. A thin
        // gateway has its positions from a replica that can already read them.
        if let Some(last) = positions.last()
            && !self.consensus.is_thin(self.group)
            && !self.reaches(last.index).await
        {
            return Err(Unreadable(*last));
        }
        let mut indexes: Vec<u64> = positions.iter().map(|position| position.index).collect();
        indexes.dedup();
        let entries = self.entries(&indexes).await;
        let mut events = Vec::with_capacity(positions.len());
        let mut current: Option<(u64, Decoded)> = None;
        for &position in positions {
            if current
                .as_ref()
                .is_none_or(|(index, _)| *index != position.index)
            {
                let decoded = entries.get(&position.index).and_then(decode);
                current = decoded.map(|decoded| (position.index, decoded));
            }
            let event = current
                .as_mut()
                .and_then(|(_, decoded)| decoded.event(position));
            events.push(event.ok_or(Unreadable(position))?);
        }
        Ok(events)
    }

    async fn entries(&self, indexes: &[u64]) -> BTreeMap<u64, Bytes> {
        if indexes.is_empty() {
            return BTreeMap::new();
        }
        match self.consensus.read_anywhere(self.group, indexes).await {
            Ok(entries) => entries.into_iter().collect(),
            Err(error) => {
                tracing::warn!(group = self.group, %error,
                    "cannot read Raft log entries from this node or any peer");
                BTreeMap::new()
            }
        }
    }
}

/// An entry that is decoded only up to the last requested event. Reading an event costs no more
/// than skipping the operations before it, however large the batch is.
struct Decoded {
    wall_ms: u64,
    ops: Ops,
}

fn decode(command: &Bytes) -> Option<Decoded> {
    let command = Command::decode(command.clone()).ok()?;
    Some(Decoded {
        wall_ms: command.wall_ms,
        ops: Ops::of_command(command.body?)?,
    })
}

impl Decoded {
    /// Decodes the event at `position`, which must follow all positions requested earlier.
    fn event(&mut self, position: Position) -> Option<Event> {
        match self.ops.advance_to(position.op)?.kind {
            Some(Kind::Publish(publish)) => Some(Event::of(publish, position, self.wall_ms)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
