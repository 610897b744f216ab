//! Previews a change of retention, and reports and ends the grace periods of earlier changes.
//!
//! All of this needs the whole state, so a gateway must send such a request to a member.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use roomcast_platform::clock::unix_ms;
use roomcast_platform::edge;
use roomcast_proto::command::{Configure, Settings, command::Body};
use roomcast_state::{Removals, StateView};
use roomcast_types::ids::{GroupId, NodeId};
use tokio::time::{Instant, sleep};

use super::pinned::catch_up;
use crate::command_error::CommandError;
use crate::group::Group;
use crate::local::LocalGroups;
use crate::propose::encode;

/// How long a group may take to apply a confirmation. It allows for several elections.
const CONFIRM_DEADLINE: Duration = Duration::from_secs(15);
/// How long a confirmation waits for a change to reach all groups.
const PROPAGATION_DEADLINE: Duration = Duration::from_secs(5);
/// The wait before a confirmation is checked and repeated. Proposals get no response.
const CONFIRM_PAUSE: Duration = Duration::from_millis(250);

/// The grace periods of all groups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GraceSummary {
    /// The periods of the group that has the most. One change begins a period in each group.
    pub periods: usize,
    /// The events that only a grace period retains.
    pub hidden_events: u64,
    /// The time until the first period ends; `None` if no period runs.
    pub remaining: Option<Duration>,
}

impl GraceSummary {
    fn of(state: &StateView) -> Self {
        let Some(grace) = state.grace() else {
            return Self::default();
        };
        let remaining_us = grace.ends_us.saturating_sub(state.log_time_at(unix_ms()));
        Self {
            periods: grace.periods,
            hidden_events: grace.hidden_events,
            remaining: Some(Duration::from_micros(remaining_us)),
        }
    }

    fn total(groups: impl IntoIterator<Item = Self>) -> Self {
        groups.into_iter().fold(Self::default(), |sum, group| Self {
            periods: sum.periods.max(group.periods),
            hidden_events: sum.hidden_events + group.hidden_events,
            remaining: sum.remaining.into_iter().chain(group.remaining).min(),
        })
    }
}

/// The periods that run now. A gateway knows none.
pub(crate) fn summary(local: &LocalGroups) -> GraceSummary {
    let views = local.groups.iter().filter_map(|it| it.replica.whole_view());
    GraceSummary::total(views.map(|view| GraceSummary::of(&view)))
}

/// Counts what `proposed` would remove from each group. `scanning` admits one scan at a time.
pub(crate) async fn preview(
    local: &LocalGroups,
    scanning: &Arc<tokio::sync::Mutex<()>>,
    proposed: Settings,
) -> Result<Vec<Removals>, String> {
    let scanning = Arc::clone(scanning).lock_owned().await;
    check_current(local)?;
    let groups = local.groups.to_vec();
    let task = edge::spawn_blocking(move || {
        // A view makes apply copy what it changes, so only one view exists at a time.
        let scan = |group: &Arc<Group>| {
            view(group).map(|state| state.removals(&proposed, state.log_time_at(unix_ms())))
        };
        let removals: Result<Vec<Removals>, String> = groups.iter().map(scan).collect();
        // Hold the lock until the work is done, even if the caller has gone.
        drop(scanning);
        removals
    });
    task.await.map_err(|error| error.to_string())?
}

/// Ends the periods that began before the call, and waits until this node has applied that.
pub(crate) async fn confirm(local: &LocalGroups) -> Result<GraceSummary, CommandError> {
    check_current(local).map_err(CommandError::Unavailable)?;
    catch_up(local).await.map_err(CommandError::Unavailable)?;
    let deadline = Instant::now() + PROPAGATION_DEADLINE;
    while lagging_group(local).is_some() && Instant::now() < deadline {
        sleep(CONFIRM_PAUSE).await;
    }
    let (node, lagging) = (local.consensus.node_id(), lagging_group(local));
    let ended = try_join_all(local.groups.iter().map(|group| end_periods(group, node))).await;
    let ended = ended.map_err(CommandError::UnknownOutcome)?;
    match lagging {
        Some(group) => Err(CommandError::UnknownOutcome(format!(
            "the latest change has not reached group {group} yet; repeat the confirmation"
        ))),
        None => Ok(GraceSummary::total(ended)),
    }
}

/// Returns a group whose period has yet to begin. A change reaches the first group first.
fn lagging_group(local: &LocalGroups) -> Option<GroupId> {
    let settings = |group: &Group| group.with_settings(|settings| settings.clone());
    let first = settings(&local.groups[0]);
    let lags = |group: &&Arc<Group>| first.retains_less_than(&settings(group));
    local.groups.iter().find(lags).map(|group| group.id)
}

/// The command has no events and belongs to no batch, so full disks and queues do not reject it. It
/// names a log index, so a late copy cannot end the period of a later change.
async fn end_periods(group: &Group, node_id: NodeId) -> Result<GraceSummary, String> {
    let (summary, through) = {
        let state = view(group)?;
        let Some(grace) = state.grace() else {
            return Ok(GraceSummary::default());
        };
        (GraceSummary::of(&state), grace.last_index)
    };
    let deadline = Instant::now() + CONFIRM_DEADLINE;
    while Instant::now() < deadline {
        group.propose_command(encode(Body::Configure(Configure {
            settings: None,
            node_id,
            end_grace_through: through,
        })));
        sleep(CONFIRM_PAUSE).await;
        let running = view(group)?.grace();
        if running.is_none_or(|grace| grace.first_index > through) {
            return Ok(summary);
        }
    }
    Err(format!(
        "group {} has not applied the confirmation in time; the outcome is unknown",
        group.id
    ))
}

/// Without a lease, this node's state may be arbitrarily old.
fn check_current(local: &LocalGroups) -> Result<(), String> {
    for group in &local.groups {
        view(group)?;
        if !group.holds_lease() {
            return Err(format!("this node has no lease in group {}", group.id));
        }
    }
    Ok(())
}

fn view(group: &Group) -> Result<StateView, String> {
    let view = group.replica.whole_view();
    view.ok_or_else(|| "a gateway holds no events".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_has_all_hidden_events_and_the_earliest_end() {
        let group = |periods, hidden_events, seconds| GraceSummary {
            periods,
            hidden_events,
            remaining: Some(Duration::from_secs(seconds)),
        };
        let groups = [group(1, 5, 60), GraceSummary::default(), group(2, 7, 90)];
        assert_eq!(GraceSummary::total(groups), group(2, 12, 60));
    }
}
