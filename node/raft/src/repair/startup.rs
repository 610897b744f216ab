//! Completes each group's snapshot and log before the group starts.
//!
//! A group needs a snapshot and every later entry. The node keeps all that is intact, because it
//! may hold the only copy of what another node has lost.
//!
//! The node fetches substitutes for a hole, or else a snapshot that covers it. Members serve both
//! before their own groups start, so three damaged nodes repair each other.
//!
//! - **A substitute must be the entry that the node had.** That is certain if both nodes know it as
//!   committed, or if the member's log agrees with the first known entry after the hole.
//!   Substitutes take at most half as much memory as the pool `reads`, and one page.
//! - **A hole that is not known to be committed is truncated** if the leader lacks the entry, or if
//!   every member lacks it. The disk is then in doubt. With any other hole, the node waits and a
//!   single node fails, because skipping an entry would produce another state.
//! - **The disk is also in doubt unless a checkpoint follows the damage.** A checkpoint has every
//!   group's vote and last entry. One joins a write about every second, and one is written at
//!   shutdown. Doubt must be rare: it costs the majority while another node is down.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use openraft::storage::RaftLogStorage;
use roomcast_platform::probe;
use roomcast_proto::peer as pb;
use roomcast_types::ids::{GroupId, NodeId};
use roomcast_types::limits::NODE_ID_MAX;
use roomcast_wal::{RECOVERY_ADVICE, Wal};
use tokio::time::Instant;

use super::source::{Copied, Source};
use crate::api::StartError;
use crate::group::start_error;
use crate::identify::survey::{configured, survey_with};
use crate::local::LocalNode;
use crate::members::last_membership;
use crate::peers::{PeerAddress, QUERY_TIMEOUT, root_cause};
use crate::progress::{ROUND, WaitReporter};
use crate::rules::Listened;
use crate::storage::blocking::blocking;
use crate::storage::group_files::GroupFiles;
use crate::storage::log_store::{from_log_id, to_log_id};
use crate::storage::snapshot::SnapshotFile;
use crate::types::{LeaderId, NO_NODE, Vote};

/// All members must lack an entry for this long, because their own repairs can change that.
const CONFIRMATION: Duration = Duration::from_secs(3);

/// An entry that a group needs, and that is neither in its log nor in its snapshot. If the snapshot
/// is unusable, this is the last purged entry.
pub(super) fn first_missing(files: &GroupFiles) -> Option<u64> {
    let needed = files.snapshot_end().map_or(0, |id| id.index + 1);
    match files.log.first() {
        first if first > needed => Some(first - 1),
        _ => files.log.log.first_hole(needed),
    }
}

async fn truncate_from(files: &GroupFiles, index: u64) -> io::Result<()> {
    let last = index
        .checked_sub(1)
        .and_then(|last| files.log.log.next_known(last));
    files.log.clone().truncate_after(last.map(to_log_id)).await
}

/// Fails if no damaged file explains a hole after the snapshot. A lost purge explains only the
/// holes that the snapshot covers.
fn check_holes(files: &GroupFiles, wal: &Wal) -> io::Result<()> {
    let is_damaged = wal.needs_repair() || files.snapshots.damaged_at_start.is_some();
    match first_missing(files) {
        Some(index) if files.log.holds(index) && !is_damaged => Err(io::Error::other(format!(
            "entry {index} is missing, so this node's log is incomplete. {RECOVERY_ADVICE}"
        ))),
        _ => Ok(()),
    }
}

/// The members that one round of requests can ask.
struct Sources<'a> {
    reachable: Vec<Source<'a>>,
    /// Describes a member that may exist and has not responded.
    silent: Option<String>,
}

/// The groups of a starting node that have not started yet.
pub(crate) struct AtStart<'a> {
    local: &'a LocalNode,
    wal: &'a Wal,
    pending: Vec<GroupFiles>,
    /// When all members first lacked an entry.
    lacked_since: BTreeMap<(GroupId, u64), Instant>,
}

impl<'a> AtStart<'a> {
    /// Opens the files of all groups, and offers them to other damaged nodes.
    pub(crate) async fn open(
        local: &'a LocalNode,
        wal: &'a Wal,
        groups: u32,
    ) -> Result<Self, StartError> {
        let mut pending = Vec::new();
        for id in 0..groups {
            let (dir, shared) = (local.data_dir.clone(), wal.clone());
            let opened = blocking(move || GroupFiles::open(&dir, &shared, id)).await;
            let mut files = opened.map_err(|error| start_error(id, &error))?;
            check_holes(&files, wal).map_err(|error| start_error(id, &error))?;
            files.log.page_bytes = local.peers.memory.stream_page_bytes();
            pending.push(files);
        }
        local.group_files.get_or_init(|| pending.clone());
        Ok(Self {
            local,
            wal,
            pending,
            lacked_since: BTreeMap::new(),
        })
    }

    /// Returns the next group that can start. It waits indefinitely for the members that may have
    /// copies, and closes the vote barrier if acknowledged data may be missing.
    pub(crate) async fn next_complete(&mut self) -> Result<Option<GroupFiles>, StartError> {
        if self.pending.is_empty() {
            return Ok(None);
        }
        let at = match self
            .pending
            .iter()
            .position(|it| first_missing(it).is_none())
        {
            Some(at) => at,
            // Boxed, because nearly every start skips this large future.
            None => Box::pin(self.complete_any()).await?,
        };
        let files = self.pending.remove(at);
        let finished = self.finish(&files).await;
        finished.map_err(|error| start_error(files.id, &error))?;
        if self.wal.has_loss() {
            self.local.generations.barrier.close();
        }
        Ok(Some(files))
    }

    /// Completes one of the pending groups, and returns its position.
    async fn complete_any(&mut self) -> Result<usize, StartError> {
        let members = self.stored_members().await;
        let members = members.map_err(|error| start_error(0, &error))?;
        let mut waiting = WaitReporter::new(self.local.peers.waits.clone());
        loop {
            let (sources, mut reason) = (self.sources(members.as_deref()).await, String::new());
            for (at, files) in self.pending.clone().iter().enumerate() {
                reason = loop {
                    let Some(index) = first_missing(files) else {
                        return Ok(at);
                    };
                    let (group, obstacle) = (files.id, self.replace(files, index, &sources).await);
                    if let Some(obstacle) = obstacle.map_err(|e| start_error(group, &e))? {
                        break format!("a copy of entry {index} of group {group} ({obstacle})");
                    }
                };
            }
            waiting.set_reason(reason);
            tokio::time::sleep(ROUND).await;
        }
    }

    /// The other members, according to the intact part of this node's data, if it names any node.
    async fn stored_members(&self) -> io::Result<Option<Vec<PeerAddress>>> {
        let (wal, dir) = (self.wal.clone(), self.local.data_dir.clone());
        let stored = blocking(move || last_membership(&wal, &dir)).await?;
        let nodes = BTreeMap::from_iter(stored.membership.unwrap_or_default().nodes);
        let (peers, is_known) = (&self.local.peers, !nodes.is_empty());
        let others = nodes.into_iter().filter(|(id, _)| *id != peers.node_id());
        let member = |(id, node): (NodeId, pb::Node)| PeerAddress {
            id,
            address: peers.address(id).unwrap_or(node.peer_addr),
        };
        Ok(is_known.then(|| others.map(member).collect()))
    }

    async fn sources(&self, stored: Option<&[PeerAddress]>) -> Sources<'a> {
        let (local, own) = (self.local, self.local.peers.node_id());
        let listened = local.listened();
        let mut known = stored.unwrap_or_default().to_vec();
        let mut members = Vec::from_iter(known.iter().map(|member| member.id));
        known.extend(configured(local, QUERY_TIMEOUT).await);
        let (mut reachable, mut silent) = (BTreeMap::new(), None);
        for (peer, response) in survey_with(local, &known, QUERY_TIMEOUT).await {
            match response {
                Ok(it)
                    if it.cluster_id == local.peers.cluster_id() && it.node_id <= NODE_ID_MAX =>
                {
                    members.extend(it.members.keys());
                    let source = Source::new(local, it.node_id, &peer.address);
                    reachable.extend(source.map(|source| (it.node_id, source)));
                }
                Err(_) if stored.is_none() => {
                    silent = Some(format!("{} does not respond", peer.address))
                }
                _ => {}
            }
        }
        reachable.remove(&own);
        if let Some(id) = members
            .iter()
            .find(|id| **id != own && !reachable.contains_key(id))
        {
            silent = Some(format!("node {id} does not respond"));
        } else if listened != Listened::ForStartingNodes {
            silent.get_or_insert_with(|| "other members may still be starting".to_owned());
        }
        let reachable = reachable.into_values().collect();
        Sources { reachable, silent }
    }

    /// Replaces a missing entry. Returns the obstacle if that has to wait.
    async fn replace(
        &mut self,
        files: &GroupFiles,
        index: u64,
        sources: &Sources<'_>,
    ) -> io::Result<Option<String>> {
        let (mut obstacle, mut leader) = (sources.silent.clone(), None);
        let describe = |node, status| Some(format!("node {node}: {}", root_cause(&status)));
        for source in sources.reachable.iter().filter(|_| files.log.holds(index)) {
            match source.copy_entries(files, index).await {
                Ok(Copied::Some) => {
                    probe!("damaged entries copied at start-up");
                    return Ok(None);
                }
                Ok(Copied::None { leads }) => leader = leader.or(leads.then_some(source.node)),
                Err(status) => obstacle = describe(source.node, status),
            }
        }
        let mut leader_lacks_it = false;
        for source in &sources.reachable {
            match source.copy_snapshot(files, index).await {
                Ok(Some(file)) => return self.adopt(files, file).await.map(|()| None),
                Ok(None) => leader_lacks_it |= leader == Some(source.node),
                Err(status) => obstacle = describe(source.node, status),
            }
        }
        let mut all_lack_it = false;
        if obstacle.is_none() {
            if sources.reachable.is_empty() {
                return Err(self.no_copy(files, index));
            }
            let since = self.lacked_since.entry((files.id, index));
            all_lack_it = since.or_insert_with(Instant::now).elapsed() >= CONFIRMATION;
        }
        // A majority stores each committed entry, and the leader has all of them.
        if index >= files.log.log.marks().settled_next() && (leader_lacks_it || all_lack_it) {
            probe!("damaged entries discarded as uncommitted");
            return self.discard_from(files, index).await.map(|()| None);
        }
        // The node keeps running, because other members may need its intact data.
        Ok(obstacle.or_else(|| Some(self.no_copy(files, index).to_string())))
    }

    fn no_copy(&self, files: &GroupFiles, index: u64) -> io::Error {
        let damage = match files.log.holds(index) {
            true => self.wal.damaged_files().join(", "),
            false => "the group's snapshot is damaged or missing".to_owned(),
        };
        io::Error::other(format!(
            "{damage}, and no other member has a copy of entry {index}. {RECOVERY_ADVICE}"
        ))
    }

    /// Makes another member's snapshot this group's own.
    async fn adopt(&self, files: &GroupFiles, file: SnapshotFile) -> io::Result<()> {
        probe!("snapshot copied at start-up");
        let (log, end) = (
            &files.log.log,
            file.meta.last_log_id.as_ref().map(from_log_id),
        );
        let marks = log.marks();
        let unsettled = marks.settled_next()..marks.next();
        if end.is_some_and(|end| unsettled.contains(&end.index) && !log.agrees_with(end)) {
            self.discard_from(files, unsettled.start).await?;
        }
        let snapshots = files.snapshots.clone();
        self.local.writes.run(move || snapshots.keep(&file)).await
    }

    /// Truncates the log. This node may have acknowledged the entries, so it is then in doubt.
    async fn discard_from(&self, files: &GroupFiles, index: u64) -> io::Result<()> {
        tracing::warn!(
            group = files.id,
            index,
            "discarding the end of a damaged log"
        );
        self.record_loss().await?;
        self.purge_holes(files).await?;
        truncate_from(files, index).await
    }

    async fn record_loss(&self) -> io::Result<()> {
        let wal = self.wal.clone();
        self.local.writes.run(move || wal.record_loss()).await
    }

    /// Purges the log up to the snapshot if it has holes there, because Raft may read any entry.
    async fn purge_holes(&self, files: &GroupFiles) -> io::Result<()> {
        match files.snapshot_end().zip(files.log.log.first_hole(0)) {
            Some((end, hole)) if hole <= end.index => files.log.clone().purge(end).await,
            _ => Ok(()),
        }
    }

    /// Makes a complete group's files consistent with each other.
    async fn finish(&self, files: &GroupFiles) -> io::Result<()> {
        // A lost end may have replaced the entries that the snapshot contradicts.
        let (log, end) = (&files.log.log, files.snapshot_end());
        if self.wal.has_loss() && end.is_some_and(|end| log.conflicts_with(from_log_id(&end))) {
            truncate_from(files, log.marks().settled_next()).await?;
        }
        self.purge_holes(files).await?;
        let marks = log.marks();
        let last = marks.last.map(to_log_id).max(files.snapshot_end());
        if let Some(index) = files.snapshots.damaged_at_start {
            if last.is_none_or(|last| last.index < index) {
                self.record_loss().await?;
            }
            let snapshots = files.snapshots.clone();
            self.local
                .writes
                .run(move || snapshots.remove_damaged())
                .await?;
        }
        // The vote for the last entry's leader is missing if it was damaged, or if that entry is
        // the end of a copied snapshot. Raft's term must not be older than its log.
        let term = last.map_or(0, |last| last.leader_id.term);
        let (saved, has_leader) = marks.vote.map_or((0, false), |it| (it.term, it.committed));
        let was_repaired =
            self.wal.has_loss() || last != marks.last.map(to_log_id) || marks.last == marks.purged;
        if saved < term || (term > 0 && saved == term && !has_leader && was_repaired) {
            let (leader_id, committed) = (
                LeaderId {
                    term,
                    voted_for: NO_NODE,
                },
                false,
            );
            files
                .log
                .clone()
                .save_vote(&Vote {
                    leader_id,
                    committed,
                })
                .await?;
        }
        Ok(())
    }
}
