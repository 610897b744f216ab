//! A gateway's view of one group.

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

use super::recent::Recent;
use crate::api::{GroupStatus, ReadError, StateMachine};
use crate::convert::check_counter;
use crate::peers::Peers;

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

/// The pieces of a page that have been received so far.
#[derive(Debug, Default)]
pub(super) struct PageBuffer(Vec<u8>);

impl PageBuffer {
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

    /// The replica that the gateway follows, or has followed last.
    pub(crate) fn source_node(&self) -> Option<NodeId> {
        self.source.lock().node
    }

    /// Makes the gateway's replica report every entry for a while, without the usual delay.
    pub(crate) fn hasten(&self) {
        let mut hastened_at = self.hastened_at.lock();
        if hastened_at.is_none_or(|at| at.elapsed() >= HASTEN_EVERY) {
            *hastened_at = Some(Instant::now());
            self.hasten.notify_one();
        }
    }

    /// Reads commands from memory, in the requested order. Returns all or none.
    pub(crate) fn read(&self, indexes: &[u64]) -> Result<Vec<(u64, Bytes)>, ReadError> {
        let here = self.read_some(indexes);
        match here.len() == indexes.len() {
            true => Ok(here),
            false => Err(ReadError::Hole {
                first: self.status().first,
            }),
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

    /// Adds a part of a page of effects, and applies the page after its last part.
    pub(super) async fn apply(
        &self,
        PageBuffer(buffer): &mut PageBuffer,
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
        self.status.send_modify(|status| {
            (status.applied, status.first) = (applied.through, applied.through + 1);
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::tests::Memory;
    use crate::tests::fuzz::{mutated, runtime};
    use crate::tests::higher_layers::TestPage;

    fn page(after: u64, through: u64) -> Bytes {
        let commands = BTreeMap::from([(through, b"command".to_vec())]);
        let page = TestPage {
            after,
            through,
            commands,
        };
        page.encode_to_vec().into()
    }

    fn piece(data: Bytes, more: bool) -> pb::Piece {
        pb::Piece { data, more }
    }

    fn followed() -> (FollowedGroup, PageBuffer) {
        let followed = FollowedGroup::new(0, Arc::new(Memory::default()), 1 << 20);
        (followed, PageBuffer::default())
    }

    #[tokio::test]
    async fn a_page_is_applied_only_when_it_is_complete() {
        let ((followed, mut buffer), mut tail) = (followed(), page(0, 40));
        let head = piece(tail.split_to(4), true);
        followed.apply(&mut buffer, head).await.unwrap();
        assert_eq!((followed.status().applied, buffer.is_begun()), (0, true));
        let tail = piece(tail, false);
        followed.apply(&mut buffer, tail).await.unwrap();
        assert_eq!((followed.status().applied, buffer.is_begun()), (40, false));
    }

    #[tokio::test]
    async fn only_a_new_start_empties_the_cache() {
        let (followed, mut buffer) = followed();
        followed.remember(&[(4, "fetched".into())]);
        for (after, is_cached) in [(4, true), (0, false)] {
            let whole = piece(page(after, 9), false);
            followed.apply(&mut buffer, whole).await.unwrap();
            assert_eq!(followed.read(&[4]).is_ok(), is_cached);
        }
    }

    #[tokio::test]
    async fn a_page_with_an_impossible_index_is_rejected() {
        let ((followed, mut buffer), whole) = (followed(), piece(page(0, u64::MAX), false));
        assert!(followed.apply(&mut buffer, whole).await.is_err());
    }

    #[test]
    fn fuzz_replication_to_a_gateway() {
        use pb::follow_effects_response::Step;

        let runtime = runtime();
        roomcast_types::fuzz::run(300, |mutator| {
            let ((followed, mut buffer), mut is_accepted) = (followed(), false);
            for _ in 0..6 {
                let applied = followed.status().applied;
                let step = match mutator.below(4) {
                    0 => Step::Standing(pb::Standing::default()),
                    _ => Step::Page(piece(page(applied, applied + 3), false)),
                };
                let valid = pb::FollowEffectsResponse { step: Some(step) };
                match mutated(&valid, mutator).step {
                    Some(Step::Page(piece)) => {
                        is_accepted |= runtime.block_on(followed.apply(&mut buffer, piece)).is_ok();
                    }
                    Some(Step::Standing(standing)) => followed.set_status(standing),
                    None => {}
                }
                drop(followed.read(&[applied, mutator.number(applied)]));
            }
            is_accepted
        });
    }
}
