//! Derives a group's status from openraft's metrics.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftMetrics;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{Instant as _, ServerState};
use roomcast_types::ids::GroupId;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::api::{FatalHook, GroupStatus};
use crate::storage::log_store::LogStore;
use crate::types::TypeConfig;

/// The minimum interval between status updates while only entries change. Each entry changes the
/// metrics several times, and handling every change would cost more than the entry itself.
const CHECK_EVERY: Duration = Duration::from_millis(20);

/// Publishes a group's status, and reports a failure of openraft as fatal.
pub(crate) struct StatusPublisher {
    pub(crate) id: GroupId,
    /// Provides the first index, and announces a new leader.
    pub(crate) log: LogStore,
    pub(crate) publish: watch::Sender<GroupStatus>,
    /// A leader that has not heard from a quorum for this long no longer counts as leading.
    pub(crate) lease: Duration,
    /// Set when a deliberate shutdown begins.
    pub(crate) stopping: Arc<AtomicBool>,
    /// Called on a failure, because a group never recovers from a panic in openraft's core.
    pub(crate) on_fatal: FatalHook,
}

/// Returns when the leader's lease ends, or `None` for a sole voter.
pub(crate) fn lease_end(metrics: &RaftMetrics<TypeConfig>, lease: Duration) -> Option<Instant> {
    // This runs for every change of the metrics, and `voter_ids` would build three sets.
    let mut voters = metrics
        .membership_config
        .get_joint_config()
        .iter()
        .flatten();
    if voters
        .next()
        .is_some_and(|first| voters.all(|id| id == first))
    {
        return None;
    }
    // A lease that no quorum has acknowledged counts as expired.
    let acked = metrics.last_quorum_acked.map(|acked| acked.elapsed());
    let left = acked.map_or(Duration::ZERO, |age| lease.saturating_sub(age));
    Some(Instant::now() + left)
}

impl StatusPublisher {
    /// Runs until the group stops.
    pub(crate) async fn run(
        self,
        mut metrics: WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>,
    ) {
        let mut votes = self.log.vote_changes();
        let mut has_changed = false;
        loop {
            let (status, lease_end, own, failure) = {
                let metrics = metrics.borrow_watched();
                let lease_end = lease_end(&metrics, self.lease);
                let status = self.status_of(&metrics, lease_end);
                let failure = metrics.running_state.clone().err();
                (status, lease_end, metrics.id, failure)
            };
            let has_news = self
                .publish
                .send_if_modified(|last| std::mem::replace(last, status) != status);
            let recheck_at = lease_end.filter(|_| status.leading);
            // Only a leader's first entry can change `leading`.
            let is_settled = status.leading || status.leader.is_some_and(|leader| leader != own);
            // A vote is saved a moment before the metrics show it.
            let may_pause = has_news && !has_changed && failure.is_none() && is_settled;
            has_changed = may_pause && {
                let pause_until = Instant::now() + CHECK_EVERY;
                let pause_until = recheck_at.map_or(pause_until, |end| pause_until.min(end));
                tokio::time::timeout_at(pause_until, votes.changed())
                    .await
                    .is_ok()
            };
            let reason = match failure {
                Some(failure) => failure.to_string(),
                None => match change_or(metrics.changed(), recheck_at).await {
                    Ok(()) => continue,
                    Err(_) => "openraft stopped without reporting an error".to_owned(),
                },
            };
            if !self.stopping.load(Ordering::Acquire) {
                (self.on_fatal)(&format!("group {} failed: {reason}", self.id));
            }
            return;
        }
    }

    fn status_of(
        &self,
        metrics: &RaftMetrics<TypeConfig>,
        lease_end: Option<Instant>,
    ) -> GroupStatus {
        let is_leader = metrics.state == ServerState::Leader;
        let has_quorum = lease_end.is_none_or(|end| Instant::now() < end);
        let applied_term = metrics.last_applied.map(|id| id.leader_id.term);
        GroupStatus {
            // A leader without a quorum rejects proposals, so it reports no leader.
            leader: metrics.current_leader.filter(|_| !is_leader || has_quorum),
            term: metrics.current_term,
            // A leader's first entry is its blank one: an applied entry of its term means that all
            // entries of earlier terms are applied.
            leading: is_leader && has_quorum && applied_term == Some(metrics.current_term),
            applied: metrics.last_applied.map_or(0, |id| id.index),
            first: self.log.first(),
        }
    }
}

/// Waits for a change, or until the deadline.
async fn change_or<E>(
    changed: impl Future<Output = Result<(), E>>,
    until: Option<Instant>,
) -> Result<(), E> {
    match until {
        Some(until) => tokio::time::timeout_at(until, changed)
            .await
            .unwrap_or(Ok(())),
        None => changed.await,
    }
}
