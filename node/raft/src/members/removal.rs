//! How a node learns that it was removed: its leader falls silent, and a survey confirms it.
//! This file also has the checks of the stored membership at startup.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use roomcast_platform::edge;
use roomcast_proto::peer as pb;
use roomcast_wal::{Wal, is_damage};
use tokio::time::sleep;

use crate::api::StartError;
use crate::convert::{log_id_to_wire, membership_to_wire};
use crate::identify::survey::survey;
use crate::local::LocalNode;
use crate::peers::{QUERY_TIMEOUT, SECRET_FORM};
use crate::rules::PeerResponses;
use crate::rules::rejoin::was_removed;
use crate::storage::blocking::blocking;
use crate::storage::identity::snapshot_dir;
use crate::storage::log_store::LogStore;
use crate::storage::snapshot;
use crate::types::{Content, LogId, RaftMembership};

/// A leader sends several heartbeats per second, so this is a long silence.
const SILENT_AFTER: Duration = Duration::from_secs(2);

/// Waits until this node is no longer a member, and then signals `LocalNode::removed`.
pub(super) async fn wait_for_removal(local: &Arc<LocalNode>) {
    loop {
        sleep(SILENT_AFTER).await;
        let Some(first) = local.started().first() else {
            continue;
        };
        if first.status().leading || first.heard.is_within(SILENT_AFTER) {
            continue;
        }
        let responses = survey(local, QUERY_TIMEOUT).await;
        if was_removed(local.disk(&local.log_ends()), &responses) {
            tracing::warn!("this node was removed from its cluster; shutting down");
            local.removed.cancel();
            return;
        }
    }
}

/// A node that its cluster has removed does not start; its log is closed then. A leader's report
/// is compared with the membership in the node's own log, if that is readable.
pub(crate) async fn check_removed(
    local: &LocalNode,
    wal: Option<&Wal>,
    responses: &PeerResponses,
) -> Result<(), StartError> {
    if !was_removed(local.disk(&[]), responses) {
        return Ok(());
    }
    if let Some(wal) = wal {
        let (read, dir) = (wal.clone(), local.data_dir.clone());
        let logs = Vec::from_iter(blocking(move || last_membership(&read, &dir)).await);
        if !was_removed(local.disk(&logs), responses) {
            return Ok(());
        }
        let wal = wal.clone();
        edge::spawn_blocking(move || wal.close()).await.ok();
    }
    Err(StartError::Removed {
        dir: local.data_dir.clone(),
        node: local.peers.node_id(),
        cluster: local.peers.cluster_id().to_owned(),
    })
}

/// A node without a secret does not start if its log has other members; its log is closed then.
pub(crate) async fn check_alone(local: &LocalNode, wal: &Wal) -> Result<(), StartError> {
    if local.peers.tls.has_secret() {
        return Ok(());
    }
    let (read, dir) = (wal.clone(), local.data_dir.clone());
    let last = blocking(move || last_membership(&read, &dir)).await;
    let membership = last.ok().and_then(|last| last.membership);
    if membership.is_none_or(|it| it.nodes.len() <= 1) {
        return Ok(());
    }
    let wal = wal.clone();
    edge::spawn_blocking(move || wal.close()).await.ok();
    Err(StartError::Config(format!(
        "secret is missing, and the data directory's cluster has other nodes; expected: \
         {SECRET_FORM}"
    )))
}

/// The newest membership of group 0, before the group has started. Blocks.
pub(crate) fn last_membership(wal: &Wal, dir: &Path) -> io::Result<pb::LogEnd> {
    let report = |id: Option<&LogId>, membership: &RaftMembership| pb::LogEnd {
        membership: Some(membership_to_wire(membership)),
        membership_log_id: id.map(log_id_to_wire),
        ..pb::LogEnd::default()
    };
    let snapshot = match snapshot::newest(&snapshot_dir(dir, 0)) {
        Err(error) if is_damage(&error) => None,
        newest => newest?.map(|file| file.meta),
    };
    let covered = snapshot.as_ref().and_then(|meta| meta.last_log_id);
    let log = LogStore::new(wal.group(0), Arc::default());
    let first = covered.map_or(log.first(), |id| log.first().max(id.index + 1));
    let end = log.end().1.map_or(0, |last| last.index + 1);
    for index in (first..end).rev() {
        if let Some(entry) = log.entry(index)?
            && let Content::Membership(membership) = &entry.content
        {
            return Ok(report(Some(&entry.log_id), membership));
        }
    }
    let stored = snapshot
        .map(|meta| meta.last_membership)
        .unwrap_or_default();
    Ok(report(stored.log_id().as_ref(), stored.membership()))
}
