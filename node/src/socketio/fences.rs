//! Closes, opens and purges namespaces, and moves them between cells (see
//! `node/state/src/fences/mod.rs`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_cluster::Group;
use roomcast_platform::limiter::Permit;
use roomcast_proto::command::change_fences::Action;
use roomcast_proto::command::op::Kind;
use roomcast_proto::command::{ChangeFences, Offset};
use roomcast_state::queries::FenceStatus;
use roomcast_state::{FENCE_PATTERNS_MAX, Fence, Fences, is_namespace_pattern};
use roomcast_types::limits;
use tokio::time::{Instant, sleep};
use xxhash_rust::xxh3::xxh3_64;

use super::io::Io;
use super::operation::{Operation, OperationError};
use super::refusal::{Code, Refusal};
use crate::spelling;

/// The pattern that covers every namespace.
const ALL: &str = "/*";
/// How long a change waits for other changes, and for their disconnects and purges.
const RETRIED_FOR: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(25);

/// The fences of all groups.
#[derive(Debug)]
pub(crate) struct FenceReport {
    /// Sorted by pattern. The most specific rule applies.
    pub(crate) rules: Vec<FenceRule>,
    /// The namespaces whose clients are still being disconnected, or whose purge is running.
    pub(crate) pending: u64,
    /// While namespaces are arriving: identifies this cell and its backup to the old cell.
    pub(crate) ticket: Option<String>,
}

/// The status of the namespaces that a pattern covers.
#[derive(Debug)]
pub(crate) struct FenceRule {
    pub(crate) pattern: String,
    pub(crate) closed: bool,
    pub(crate) location: &'static str,
    /// False if the Raft groups disagree, because a call is in progress or has failed.
    pub(crate) complete: bool,
}

impl Io {
    /// Returns the namespace's fence, as far as this node has applied the log.
    pub(crate) fn fence(&self) -> Option<Fence> {
        self.group().fence(&self.namespace)
    }

    /// Rejects a read if another cell may have newer data.
    pub(crate) fn check_readable(&self) -> Result<(), Refusal> {
        let fence = self.fence().filter(|fence| *fence != Fence::Closed);
        fence.map_or(Ok(()), |fence| Err(Refusal::fenced(fence)))
    }

    /// Rejects a write that bypasses the log. Apply rejects the others.
    pub(crate) fn check_writable(&self) -> Result<(), Refusal> {
        self.fence()
            .map_or(Ok(()), |fence| Err(Refusal::fenced(fence)))
    }

    pub(crate) async fn close_namespaces(&self, patterns: &[String]) -> Result<(), Refusal> {
        self.change_selected(Action::Close, patterns).await
    }

    /// With `force`, the namespaces are opened even if another cell may have them.
    pub(crate) async fn open_namespaces(
        &self,
        patterns: &[String],
        force: bool,
    ) -> Result<(), Refusal> {
        let action = if force {
            Action::ForceOpen
        } else {
            Action::Open
        };
        self.change_selected(action, patterns).await
    }

    pub(crate) async fn purge_namespaces(&self, patterns: &[String]) -> Result<(), Refusal> {
        self.change_selected(Action::Purge, patterns).await
    }

    pub(crate) async fn begin_split(&self, patterns: &[String]) -> Result<(), Refusal> {
        self.change_selected(Action::BeginSplit, patterns).await
    }

    /// Keeps the leaving namespaces in this cell.
    pub(crate) async fn abandon_split(&self) -> Result<(), Refusal> {
        let (_turn, groups) = self.changeable_fences().await?;
        // A group that an interrupted `begin_split` has not reached still has the previous release.
        let changes = groups.iter().enumerate().map(|(group, fences)| {
            (group == 0 || !fences.is_released()).then(|| change(Action::AbandonSplit))
        });
        let changes = changes.collect();
        self.commit(groups, changes).await
    }

    /// Gives the leaving namespaces to the cell that has issued the ticket. Returns a receipt.
    pub(crate) async fn release_split(&self, ticket: &str) -> Result<String, Refusal> {
        let changes: Option<Vec<_>> = ticket.split('-').map(release_of).collect();
        let changes = changes
            .ok_or_else(|| Refusal::invalid("ticket must be the `ticket` of the new cell"))?;
        let (_turn, groups) = self.changeable_fences().await?;
        let mut pairs = self.cluster.groups().iter().zip(&changes);
        let is_copy = pairs.all(|(group, change)| {
            let Offset { epoch, index, .. } = change.copied.unwrap_or_default();
            group.with_state(|it| it.has_entry(epoch, index)) && group.epoch() != change.successor
        });
        if !is_copy || changes.len() != groups.len() {
            return Err(conflict(
                "the new cell was not restored from a backup of this cell",
            ));
        }
        self.commit(groups, changes.into_iter().map(Some).collect())
            .await?;
        Ok(receipt_for(ticket))
    }

    /// Takes over the arriving namespaces, after the old cell has released them.
    pub(crate) async fn accept_split(&self, receipt: &str) -> Result<(), Refusal> {
        let (_turn, groups) = self.changeable_fences().await?;
        if self
            .ticket(&groups)
            .is_none_or(|it| receipt_for(&it) != receipt)
        {
            return Err(conflict(
                "the receipt is not the response to this cell's ticket",
            ));
        }
        let changes = vec![Some(change(Action::Accept)); groups.len()];
        self.commit(groups, changes).await
    }

    /// `token` is the name of the caller's token, if it is limited.
    pub(crate) async fn fences(&self, token: Option<&str>) -> Result<FenceReport, Refusal> {
        let turn = self.cluster.listing_turn(token).await;
        let _turn = turn.map_err(OperationError::from)?;
        let (groups, pending) = self.read_fences().await?;
        let patterns: BTreeSet<String> = groups.iter().flat_map(Fences::patterns).collect();
        let rule = |pattern: String| {
            let holders = &groups[self.holders(&pattern)];
            let status = holders[0].status(&pattern);
            FenceRule {
                closed: status.is_closed,
                location: match status.fence() {
                    None | Some(Fence::Closed) => "here",
                    Some(Fence::Leaving) => "leaving",
                    Some(Fence::Arriving) => "arriving",
                    Some(Fence::Elsewhere) => "elsewhere",
                },
                complete: holders.iter().all(|it| it.status(&pattern) == status),
                pattern,
            }
        };
        Ok(FenceReport {
            rules: patterns.into_iter().map(rule).collect(),
            pending,
            ticket: self
                .ticket(&groups)
                .filter(|_| has(&groups, Fence::Arriving)),
        })
    }

    async fn change_selected(&self, action: Action, patterns: &[String]) -> Result<(), Refusal> {
        let patterns = parse_patterns(patterns)?;
        let (_turn, groups) = self.changeable_fences().await?;
        let is_split = action == Action::BeginSplit;
        let is_half_released = groups[0].is_released() && has(&groups, Fence::Leaving);
        if is_split && (is_half_released || has(&groups, Fence::Arriving)) {
            return Err(conflict("the previous split must be finished first"));
        }
        let mut changes = vec![is_split.then(|| change(action)); groups.len()];
        for pattern in patterns {
            let holders = self.holders(&pattern);
            let has_part = |it: &Fences| it.any(&pattern, |it| it != Some(Fence::Elsewhere));
            if !matches!(action, Action::ForceOpen | Action::Purge)
                && !groups[holders.clone()].iter().any(has_part)
            {
                return Err(conflict(format!(
                    "{pattern} belongs to another cell; if none serves it, open it with force"
                )));
            }
            for of_group in &mut changes[holders] {
                let of_group = of_group.get_or_insert_with(|| change(action));
                of_group.namespaces.push(pattern.clone());
            }
        }
        self.commit(groups, changes).await
    }

    /// Checks each group's change, and then applies the changes in order. Group 0 therefore decides
    /// between the steps of a split that race with each other.
    async fn commit(
        &self,
        groups: Vec<Fences>,
        changes: Vec<Option<ChangeFences>>,
    ) -> Result<(), Refusal> {
        // The loop drops the fences, because a gateway receives a whole new copy with each change.
        for (fences, change) in groups.into_iter().zip(&changes) {
            let checked = (change.as_ref()).map_or(Ok(()), |it| fences.check(it));
            checked.map_err(|error| conflict(error.to_string()))?;
        }
        let changes = self.cluster.groups().iter().zip(changes);
        let changes: Vec<_> = changes
            .filter_map(|(group, it)| Some((group, it?)))
            .collect();
        for (applied, (group, change)) in changes.into_iter().enumerate() {
            // An operator needs these lines to repeat changes after a restore.
            tracing::info!(group = group.id, action = ?change.action(),
                namespaces = ?change.namespaces, "changing fences");
            submit(group, change)
                .await
                .map_err(|error| failure(error, applied > 0))?;
        }
        Ok(())
    }

    /// Returns the groups that store the rule of a pattern.
    fn holders(&self, pattern: &str) -> std::ops::Range<usize> {
        if pattern.ends_with('*') {
            return 0..self.cluster.groups().len();
        }
        let group = self.cluster.group_of(pattern).id as usize;
        group..group + 1
    }

    fn ticket(&self, groups: &[Fences]) -> Option<String> {
        let parts = self.cluster.groups().iter().zip(groups).map(|(group, it)| {
            let origin = it.origin?;
            Some(format!(
                "{:x}.{:x}.{:x}",
                origin.epoch,
                origin.index,
                group.epoch()
            ))
        });
        Some(parts.collect::<Option<Vec<_>>>()?.join("-"))
    }

    /// Returns each group's fences after this node's earlier changes. The permit delays later ones.
    async fn changeable_fences(&self) -> Result<(Permit<str>, Vec<Fences>), Refusal> {
        // Another node may just have acknowledged a change. Apply rejects an empty change, and this
        // node is up to date when it sees that.
        let barriers = self
            .cluster
            .groups()
            .iter()
            .map(|it| submit(it, ChangeFences::default()));
        if join_all(barriers)
            .await
            .iter()
            .any(|it| *it != Err(OperationError::Invalid))
        {
            return Err(OperationError::Unavailable.into());
        }
        // The barriers come first, so that requests without a quorum fail together.
        let turn = self.cluster.fence_changes.reserve("operators", 1).await;
        let groups = self.cluster.groups();
        if !groups.iter().all(|it| it.holds_lease()) {
            return Err(OperationError::Unavailable.into());
        }
        Ok((turn, groups.iter().map(|it| it.fences()).collect()))
    }

    /// Returns each group's fences, and the number of namespaces with unfinished work.
    async fn read_fences(&self) -> Result<(Vec<Fences>, u64), Refusal> {
        let (mut all, mut pending) = (Vec::new(), 0);
        for group in self.cluster.groups() {
            if !group.holds_lease() {
                return Err(OperationError::Unavailable.into());
            }
            let status = group.query(FenceStatus).await;
            let (_, (fences, count)) = status.map_err(OperationError::from)?;
            all.push(fences);
            pending += count as u64;
        }
        Ok((all, pending))
    }
}

/// Submits one group's change. It retries briefly while another change is in its way.
async fn submit(group: &Arc<Group>, mut change: ChangeFences) -> Result<(), OperationError> {
    let deadline = Instant::now() + RETRIED_FOR;
    loop {
        change.seen_index = Some(group.with_state(|it| it.position().index));
        match Operation::new(Arc::clone(group), None, Kind::ChangeFences(change.clone())).await {
            Err(OperationError::Gone) if Instant::now() < deadline => sleep(RETRY_PAUSE).await,
            result => return result.map(drop),
        }
    }
}

fn parse_patterns(patterns: &[String]) -> Result<BTreeSet<String>, Refusal> {
    if !(1..=FENCE_PATTERNS_MAX).contains(&patterns.len()) {
        return Err(Refusal::invalid(format!(
            "namespaces must have 1 to {FENCE_PATTERNS_MAX} items"
        )));
    }
    let parse = |(at, written): (usize, &String)| {
        let pattern = spelling::namespace(written);
        let is_odd = written.is_empty() || written.contains(|c: char| c == ',' || c.is_control());
        match is_namespace_pattern(&pattern) && !is_odd {
            true => Ok(pattern),
            false => Err(Refusal::invalid(format!(
                "item {} of namespaces must be a name, or a prefix followed by *, with 1 to {} \
                 bytes and without commas or control characters",
                at + 1,
                limits::NAMESPACE_NAME_BYTES_MAX
            ))),
        }
    };
    patterns.iter().enumerate().map(parse).collect()
}

fn change(action: Action) -> ChangeFences {
    ChangeFences {
        action: action.into(),
        ..ChangeFences::default()
    }
}

/// Parses one group's part of a ticket.
fn release_of(part: &str) -> Option<ChangeFences> {
    let mut numbers = part
        .splitn(3, '.')
        .map(|it| u64::from_str_radix(it, 16).ok());
    let (epoch, index) = (numbers.next()??, numbers.next()??);
    Some(ChangeFences {
        copied: Some(Offset {
            epoch,
            index,
            op: 0,
        }),
        successor: numbers.next()??,
        ..change(Action::Release)
    })
}

/// A receipt guards against a skipped step. It is not a secret: an operator can also use force.
fn receipt_for(ticket: &str) -> String {
    format!("{:016x}", xxh3_64(ticket.as_bytes()))
}

fn has(groups: &[Fences], fence: Fence) -> bool {
    groups.iter().any(|it| it.any(ALL, |it| it == Some(fence)))
}

fn conflict(message: impl Into<String>) -> Refusal {
    Refusal::new(Code::Other("conflict"), message.into())
}

/// Converts the failure of one group's change. `is_partial` says that earlier groups have theirs.
fn failure(error: OperationError, is_partial: bool) -> Refusal {
    let refusal = match error {
        OperationError::Gone | OperationError::Invalid => conflict(
            "another change of these namespaces is in progress: retry after nothing is pending",
        ),
        OperationError::TooLarge => {
            Refusal::new(Code::TooLarge, "the list of namespaces is too long")
        }
        error => error.into(),
    };
    if !is_partial {
        return refusal;
    }
    let message = format!("only some Raft groups have the change: {}", refusal.message);
    Refusal::new(Code::UnknownOutcome, message)
}
