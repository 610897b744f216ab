//! Commits a version of the document, and copies its settings to the other groups.
//!
//! The first group decides by compare-and-set. A copy has the version, so a late or repeated one
//! changes nothing. The committing node sends the copies at once. If it stops, the first group's
//! leader finishes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use roomcast_proto::command::{Apply, Settings, command::Body};
use roomcast_state::StoredDocument;
use roomcast_types::ids::{NodeId, Position};
use tokio::time::timeout;

use super::pinned::pass_barrier;
use crate::group::Group;
use crate::local::LocalGroups;
use crate::propose::encode;

/// The wait before a proposal is repeated. Proposals get no response.
const REPEAT_AFTER: Duration = Duration::from_millis(700);
/// How long a barrier or a commit may take. It allows for several elections.
const DEADLINE: Duration = Duration::from_secs(10);
/// How often the first group's leader compares the groups. This bounds how long a version stays
/// half applied after its node has stopped.
const ALIGN_INTERVAL: Duration = Duration::from_secs(2);

/// A version that is about to be committed.
#[derive(Debug)]
pub struct NewDocument {
    /// The version that the first group must still have.
    pub replaces: u64,
    /// A random number that is not 0.
    pub id: u64,
    /// The encrypted document.
    pub sealed: Bytes,
    /// The settings that take effect with it.
    pub settings: Settings,
    /// Whether they begin no grace period.
    pub is_initial: bool,
}

/// Why a version was not committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommitError {
    /// Another request has committed this version instead.
    Conflict(u64),
    /// It may have been committed, or may still be.
    UnknownOutcome(String),
}

/// The replicated document, as this node's groups have it.
#[derive(Debug, Clone, Copy)]
pub struct DocumentLog<'a>(pub(crate) &'a LocalGroups);

impl DocumentLog<'_> {
    fn first(&self) -> &Group {
        &self.0.groups[0]
    }

    /// The newest version that this node has applied, and the settings that are in effect with it.
    #[must_use]
    pub fn current(&self) -> (StoredDocument, Settings) {
        let header = self.first().replica.header();
        (header.document.clone(), header.settings.to_command())
    }

    /// Waits until this node has loaded every version that was committed before the call.
    ///
    /// # Errors
    /// If this node does not reach the first group's majority.
    pub async fn catch_up(&self) -> Result<(), String> {
        self.pass_barriers(&self.0.groups[..1]).await?;
        // The groups of a restored cluster can have different versions. The next must exceed all.
        match self.current().0.sealed.is_empty() {
            true => self.pass_barriers(&self.0.groups).await,
            false => Ok(()),
        }
    }

    async fn pass_barriers(&self, groups: &[Arc<Group>]) -> Result<(), String> {
        let barriers = join_all(groups.iter().map(|group| pass_barrier(group)));
        timeout(DEADLINE, barriers).await.map(drop).map_err(|_| {
            let reason = self.0.serves().err();
            reason.unwrap_or_else(|| "this node lags behind its leaders".to_owned())
        })
    }

    /// Whether no group has an event that other settings could remove.
    ///
    /// # Errors
    /// If this node does not reach the majority of every group.
    pub async fn has_no_events(&self) -> Result<bool, String> {
        self.pass_barriers(&self.0.groups).await?;
        let is_empty = |it: &Arc<Group>| it.with_state(|it| it.last_event() == Position::default());
        Ok(self.0.groups.iter().all(is_empty))
    }

    /// Commits a version in the first group, and returns its number.
    ///
    /// # Errors
    /// See [`CommitError`].
    pub async fn commit(&self, new: NewDocument) -> Result<u64, CommitError> {
        let versions = self.0.groups.iter().map(|group| version_of(group));
        let version = versions.max().unwrap_or_default() + 1;
        let command = encode(Body::Apply(Apply {
            version,
            replaces: new.replaces,
            id: new.id,
            settings: Some(new.settings),
            document: new.sealed,
            is_initial: new.is_initial,
        }));
        let proposed = propose_until(self.first(), command, |now| now != new.replaces);
        let is_decided = timeout(DEADLINE, proposed).await.is_ok();
        let unknown = |reason: &str| Err(CommitError::UnknownOutcome(reason.to_owned()));
        match self.current().0 {
            now if now.id == new.id => Ok(version),
            _ if !is_decided => unknown("the cluster has not committed the document in time"),
            now if now.version <= version => Err(CommitError::Conflict(now.version)),
            _ => unknown("a later version has been committed meanwhile"),
        }
    }

    /// Returns when every group has the first group's present version, or a later one.
    pub async fn spread(&self) {
        let (version, copy) = self.copy();
        let others = self.0.groups.iter().skip(1);
        join_all(others.map(|it| propose_until(it, copy.clone(), move |now| now >= version))).await;
    }

    fn copy(&self) -> (u64, Bytes) {
        let (document, settings) = self.current();
        let copy = Apply {
            version: document.version,
            id: document.id,
            settings: Some(settings),
            is_initial: document.is_initial,
            ..Apply::default()
        };
        (document.version, encode(Body::Apply(copy)))
    }

    /// The nodes that have a lease in any group, and can thus have sessions. A gateway knows none.
    #[must_use]
    pub fn leaseholders(&self) -> BTreeSet<NodeId> {
        let of = |group: &Arc<Group>| {
            group.with_state(|state| state.whole().map(|it| it.producer_incarnations()))
        };
        let producers = self.0.groups.iter().filter_map(of).flatten();
        producers.map(|(node, _)| node).collect()
    }
}

fn version_of(group: &Group) -> u64 {
    group.replica.header().document.version
}

async fn propose_until(group: &Group, command: Bytes, is_done: impl Fn(u64) -> bool) {
    let mut applied = group.replica.applied();
    while !is_done(version_of(group)) {
        group.propose_command(command.clone());
        let done = applied.wait_for(|_| is_done(version_of(group)));
        drop(timeout(REPEAT_AFTER, done).await);
    }
}

/// Copies the first group's settings to every group that has an older version, while this node
/// leads the first group. Runs until the node stops.
pub(crate) async fn align(local: Arc<LocalGroups>) {
    let log = DocumentLog(&local);
    loop {
        local.consensus.cadence().sleep(ALIGN_INTERVAL).await;
        let version = version_of(log.first());
        let lags = |group: &&Arc<Group>| group.epoch() != 0 && version_of(group) < version;
        if local.consensus.status(0).leading {
            for group in local.groups.iter().filter(lags) {
                group.propose_command(log.copy().1);
            }
        }
    }
}
