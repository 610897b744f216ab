//! A gateway's copy of one group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use roomcast_proto::peer as pb;
use roomcast_types::ids::{GroupId, NodeId};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tonic::Status;
use xxhash_rust::xxh3::xxh3_64;

use super::recent::Recent;
use crate::api::{Committed, Following, GroupStatus, ReadError, StateMachine};
use crate::convert::{check_counter, entry_from_wire};
use crate::peers::Peers;
use crate::types::Content;

/// The least time between two requests to report every entry. A replica does so for longer.
const HASTEN_EVERY: Duration = Duration::from_millis(100);

/// The state, status and recent entries of one group on a gateway.
pub(crate) struct FollowedGroup {
    pub(crate) id: GroupId,
    machine: Arc<dyn StateMachine>,
    status: watch::Sender<GroupStatus>,
    source: Mutex<Source>,
    recent: Mutex<Recent>,
    /// Notified when the source may be stale.
    pub(super) suspect_source: Notify,
    /// Notified when a task waits for an entry that may not concern this gateway.
    pub(super) hasten: Notify,
    hastened_at: Mutex<Option<Instant>>,
}

/// The last status report of the replica that the gateway follows.
#[derive(Debug, Default, Clone)]
pub(super) struct Source {
    pub(super) node: Option<NodeId>,
    /// The replica's last applied index.
    pub(super) applied: u64,
    /// The group's members and their addresses.
    pub(super) members: BTreeMap<NodeId, String>,
    /// The learners.
    pub(super) without_vote: Vec<NodeId>,
    /// The nodes that have responded at a seed since this report, and their addresses.
    found: BTreeMap<NodeId, String>,
}

/// The chunks of a snapshot or a page that have been received so far.
#[derive(Debug, Default)]
pub(super) struct SnapshotBuffer(Vec<u8>);

impl SnapshotBuffer {
    pub(super) fn is_begun(&self) -> bool {
        !self.0.is_empty()
    }
}

impl FollowedGroup {
    pub(super) fn new(id: GroupId, machine: Arc<dyn StateMachine>, recent_bytes: usize) -> Self {
        Self {
            id,
            machine,
            status: watch::Sender::default(),
            source: Mutex::default(),
            recent: Mutex::new(Recent::new(recent_bytes)),
            suspect_source: Notify::new(),
            hasten: Notify::new(),
            hastened_at: Mutex::default(),
        }
    }

    pub(crate) fn status(&self) -> GroupStatus {
        *self.status.borrow()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<GroupStatus> {
        self.status.subscribe()
    }

    pub(super) fn source(&self) -> Source {
        self.source.lock().clone()
    }

    pub(crate) fn without_vote(&self) -> Vec<NodeId> {
        self.source.lock().without_vote.clone()
    }

    pub(crate) fn members(&self) -> BTreeMap<NodeId, String> {
        self.source.lock().members.clone()
    }

    /// The nodes that this gateway may follow: the members, and the nodes found at the seeds. Until
    /// a replica has reported the members, all known nodes stand in for them.
    pub(super) fn replicas(&self, peers: &Peers) -> BTreeMap<NodeId, String> {
        let source = self.source();
        let mut replicas = source.found;
        replicas.extend(match source.members.is_empty() {
            true => peers.addresses(),
            false => source.members,
        });
        replicas
    }

    /// Adds a node to the replicas until the next status report.
    pub(super) fn add_found(&self, node: NodeId, address: &str) {
        self.source.lock().found.insert(node, address.to_owned());
    }

    /// Whether this node has applied everything that its source last reported.
    pub(super) fn has_caught_up(&self) -> bool {
        self.status().applied >= self.source.lock().applied
    }

    /// Waits until this node has a state and has caught up with its source's last report.
    pub(super) async fn caught_up(&self) {
        let mut status = self.watch();
        while self.status().applied == 0 || !self.has_caught_up() {
            // The sender lives as long as `self`.
            status.changed().await.ok();
        }
    }

    /// Reports that the source may be stale, because the leader has not confirmed it for a while.
    pub(crate) fn suspect_source(&self) {
        self.suspect_source.notify_one();
    }

    pub(crate) fn following(&self) -> Following {
        self.machine.following()
    }

    /// The replica that the gateway follows, or has followed last.
    pub(crate) fn source_node(&self) -> Option<NodeId> {
        self.source.lock().node
    }

    /// Makes a thin gateway's replica report every entry for a while, without the usual delay.
    pub(crate) fn hasten(&self) {
        let mut hastened_at = self.hastened_at.lock();
        if hastened_at.is_none_or(|at| at.elapsed() >= HASTEN_EVERY) {
            *hastened_at = Some(Instant::now());
            self.hasten.notify_one();
        }
    }

    /// Reads commands from memory, in the requested order. Returns all or none.
    pub(crate) fn read(&self, indexes: &[u64]) -> Result<Vec<(u64, Bytes)>, ReadError> {
        let applied = self.status().applied;
        // A thin gateway's queries name entries that no mark has covered yet.
        if let Some(&index) = indexes.iter().find(|index| **index > applied)
            && self.following() != Following::Effects
        {
            return Err(ReadError::NotACommand { index });
        }
        let here = self.read_some(indexes);
        match here.len() == indexes.len() {
            true => Ok(here),
            false => Err(ReadError::Hole { first: applied + 1 }),
        }
    }

    /// Reads those of the commands that are in memory.
    pub(crate) fn read_some(&self, indexes: &[u64]) -> Vec<(u64, Bytes)> {
        let recent = self.recent.lock();
        let here = indexes.iter();
        here.filter_map(|index| Some((*index, recent.get(*index)?)))
            .collect()
    }

    /// Caches commands that were fetched from another node, because other sockets may need them.
    pub(crate) fn remember(&self, commands: &[(u64, Bytes)]) {
        let mut recent = self.recent.lock();
        for (index, command) in commands {
            recent.keep(*index, command);
        }
    }

    /// Bytes of entries in memory.
    pub(crate) fn recent_bytes(&self) -> usize {
        self.recent.lock().bytes()
    }

    pub(crate) fn set_recent_bytes_max(&self, bytes_max: usize) {
        self.recent.lock().bytes_max = bytes_max;
    }

    /// Records the replica that is followed from now on.
    pub(super) fn set_source(&self, node: NodeId) {
        self.source.lock().node = Some(node);
    }

    pub(super) fn set_status(&self, standing: pb::Standing) {
        let leader = Some(standing.leader).filter(|leader| *leader != 0);
        let mut source = self.source.lock();
        (source.applied, source.members) =
            (standing.applied, standing.members.into_iter().collect());
        source.without_vote = standing.without_vote;
        source.found.clear();
        drop(source);
        self.status.send_if_modified(|status| {
            let before = (status.leader, status.term);
            (status.leader, status.term) = (leader, standing.term);
            before != (leader, standing.term)
        });
    }

    /// Applies the next entries of the log.
    pub(super) async fn apply(&self, next: pb::NextEntries) -> Result<(), Status> {
        let pb::NextEntries { entries, partial } = next;
        let mut applied = self.status().applied;
        let mut commands = Vec::with_capacity(entries.len());
        for entry in entries {
            let entry = entry_from_wire(entry)?;
            let index = entry.log_id.index;
            if index != applied + 1 {
                let what =
                    format!("expected the entry after {applied}, but received entry {index}");
                return Err(Status::data_loss(what));
            }
            applied = index;
            if let Content::Command(command) = entry.content {
                commands.push(Committed { index, command });
            }
        }
        {
            let mut recent = self.recent.lock();
            let whole = commands.iter().filter(|c| !partial.contains(&c.index));
            whole.for_each(|c| recent.keep(c.index, &c.command));
        }
        if !commands.is_empty() {
            self.machine.apply(commands).await;
        }
        self.has_applied(applied);
        Ok(())
    }

    /// Adds a snapshot chunk, and restores the state after the last one.
    pub(super) async fn restore(
        &self,
        buffer: &mut SnapshotBuffer,
        piece: pb::StatePiece,
    ) -> Result<(), Status> {
        check_counter(piece.index)?;
        let SnapshotBuffer(bytes) = buffer;
        bytes.extend_from_slice(&piece.data);
        if (bytes.len() as u64) < piece.length {
            return Ok(());
        }
        let state = std::mem::take(bytes);
        if state.len() as u64 != piece.length || xxh3_64(&state) != piece.checksum {
            return Err(Status::data_loss(
                "the snapshot has a wrong length or checksum",
            ));
        }
        let restored = self.machine.restore(state.into()).await;
        restored.map_err(|error| Status::data_loss(error.to_string()))?;
        self.recent.lock().clear();
        self.has_applied(piece.index);
        Ok(())
    }

    /// Adds a part of a page of effects, and applies the page after its last part.
    pub(super) async fn apply_effects(
        &self,
        SnapshotBuffer(buffer): &mut SnapshotBuffer,
        piece: pb::Piece,
    ) -> Result<(), Status> {
        let mut page = piece.data;
        if piece.more || !buffer.is_empty() {
            buffer.extend_from_slice(&page);
            if piece.more {
                return Ok(());
            }
            page = std::mem::take(buffer).into();
        }
        let applied = self.machine.apply_effects(page).await;
        let applied = applied.map_err(|error| Status::data_loss(error.0))?;
        check_counter(applied.through)?;
        if applied.is_start {
            self.recent.lock().clear();
        }
        self.has_applied(applied.through);
        Ok(())
    }

    fn has_applied(&self, index: u64) {
        self.status.send_modify(|status| {
            (status.applied, status.first) = (index, index + 1);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::entry_to_wire;
    use crate::tests::Memory;
    use crate::types::{LogEntry, log_id};

    fn entries(indexes: std::ops::Range<u64>) -> pb::NextEntries {
        let entry = |index| {
            let content = match index % 3 {
                0 => Content::Blank,
                _ => Content::Command(Bytes::from(format!("c{index}"))),
            };
            entry_to_wire(&LogEntry {
                log_id: log_id(1, index),
                content,
            })
        };
        pb::NextEntries {
            entries: indexes.map(entry).collect(),
            partial: vec![2],
        }
    }

    #[tokio::test]
    async fn entries_are_applied_without_a_gap_or_not_at_all() {
        let machine = Arc::new(Memory::default());
        let followed = FollowedGroup::new(0, Arc::<Memory>::clone(&machine), 1 << 20);
        followed.apply(entries(1..5)).await.unwrap();
        assert_eq!((followed.status().applied, machine.count()), (4, 3));
        assert!(followed.apply(entries(6..8)).await.is_err(), "5 is missing");
        assert!(followed.apply(entries(4..8)).await.is_err(), "4 was there");
        assert_eq!((followed.status().applied, machine.count()), (4, 3));
        let read = followed.read(&[4, 1]).unwrap();
        assert_eq!(read, [(4, "c4".into()), (1, "c1".into())]);
        assert!(matches!(
            followed.read(&[5]),
            Err(ReadError::NotACommand { index: 5 })
        ));
        for hole in [&[1, 3], &[1, 2]] {
            let read = followed.read(hole);
            assert!(matches!(read, Err(ReadError::Hole { .. })), "{hole:?}");
        }
    }

    #[tokio::test]
    async fn a_snapshot_is_installed_only_when_it_is_complete() {
        let machine = Arc::new(Memory::default());
        let followed = FollowedGroup::new(0, Arc::<Memory>::clone(&machine), 1 << 20);
        followed.apply(entries(1..5)).await.unwrap();
        let state = machine.freeze().expect("a state").encode();
        let piece = |data: &[u8]| pb::StatePiece {
            index: 40,
            length: state.len() as u64,
            checksum: xxh3_64(&state),
            data: Bytes::copy_from_slice(data),
        };
        let (head, tail) = state.split_at(7);
        let mut buffer = SnapshotBuffer::default();
        followed.restore(&mut buffer, piece(head)).await.unwrap();
        assert_eq!(followed.status().applied, 4);
        assert!(followed.restore(&mut buffer, piece(&state)).await.is_err());
        followed.restore(&mut buffer, piece(head)).await.unwrap();
        followed.restore(&mut buffer, piece(tail)).await.unwrap();
        assert_eq!(
            (followed.status().applied, *machine.restored.lock()),
            (40, 1)
        );
        assert!(followed.read(&[4]).is_err(), "of another life");
    }

    fn empty_snapshot(index: u64) -> pb::StatePiece {
        pb::StatePiece {
            index,
            checksum: xxh3_64(b""),
            ..pb::StatePiece::default()
        }
    }

    #[tokio::test]
    async fn a_snapshot_with_an_impossible_index_is_rejected() {
        let followed = FollowedGroup::new(0, Arc::new(Memory::default()), 1 << 20);
        let (mut buffer, piece) = (SnapshotBuffer::default(), empty_snapshot(u64::MAX));
        assert!(followed.restore(&mut buffer, piece).await.is_err());
    }

    #[test]
    fn fuzz_replication_to_a_gateway() {
        use futures_util::FutureExt;
        use pb::follow_response::Step;

        use crate::tests::fuzz::{mutated, runtime};

        let runtime = runtime();
        roomcast_types::fuzz::run(300, |mutator| {
            let followed = FollowedGroup::new(0, Arc::new(Memory::default()), 64);
            let mut buffer = SnapshotBuffer::default();
            let mut is_accepted = false;
            for _ in 0..6 {
                let next = followed.status().applied + 1;
                let step = match mutator.below(4) {
                    0 => Step::State(empty_snapshot(next)),
                    1 => Step::Standing(pb::Standing::default()),
                    _ => Step::Entries(entries(next..next + 3)),
                };
                let valid = pb::FollowResponse { step: Some(step) };
                let handled = match mutated(&valid, mutator).step {
                    Some(Step::State(piece)) => followed.restore(&mut buffer, piece).boxed(),
                    Some(Step::Entries(next)) => followed.apply(next).boxed(),
                    Some(Step::Standing(standing)) => {
                        followed.set_status(standing);
                        continue;
                    }
                    None => continue,
                };
                is_accepted |= runtime.block_on(handled).is_ok();
                drop(followed.read(&[next, mutator.number(next)]));
            }
            is_accepted
        });
    }
}
