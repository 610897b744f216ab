//! Pins the events of all groups in this node's log while a backup reads them.
//!
//! A backup can take longer than the retention period. Only one pin exists at a time, which bounds
//! the disk space that it costs.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use roomcast_platform::edge;
use roomcast_platform::memory::Reservation;
use roomcast_proto::command::{Acknowledge, op::Kind};
use roomcast_state::queries::{NamespaceUsage, WholeState};
use roomcast_state::{GroupState, StateView};
use roomcast_types::limits;
use roomcast_types::units::show_mebibytes;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::group::Group;
use crate::local::LocalGroups;
use crate::propose::completion::Completion;
use crate::propose::result::OperationError;

/// The pause before a barrier that failed is submitted again.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The encoded copy of a state takes about this fraction of the decoded one.
const ENCODED_DIVISOR: u64 = 4;

/// The pinned states, shared with the task that reclaims log files.
pub(crate) type PinnedStates = Arc<Mutex<Option<Vec<StateView>>>>;

/// The states of all groups at one moment. Their events stay readable until this is dropped.
#[derive(Debug)]
pub struct PinnedEvents {
    /// Indexed by group id.
    pub views: Vec<StateView>,
    pinned: PinnedStates,
    /// The memory of the states that a gateway has fetched.
    memory: Option<Reservation>,
}

impl PinnedEvents {
    /// Takes the only pin, which has no states yet.
    fn claim(states: &PinnedStates) -> Result<Self, String> {
        let mut pinned = states.lock();
        if pinned.is_some() {
            return Err("a backup of this node is already in progress".to_owned());
        }
        *pinned = Some(Vec::new());
        Ok(Self {
            views: Vec::new(),
            pinned: Arc::clone(states),
            memory: None,
        })
    }
}

impl Drop for PinnedEvents {
    fn drop(&mut self) {
        *self.pinned.lock() = None;
    }
}

/// Catches up with the leaders, then pins the current state of every group.
pub(crate) async fn pin(
    local: &LocalGroups,
    states: &PinnedStates,
) -> Result<PinnedEvents, String> {
    let mut held = PinnedEvents::claim(states)?;
    catch_up(local).await?;
    held.memory = reserve_states(local).await?;
    for group in &local.groups {
        held.views.push(match group.replica.whole_view() {
            Some(view) => view,
            None => fetch_state(group).await?,
        });
    }
    let mut pinned = states.lock();
    // Take the views again under the lock, so that any later reclaim sees them.
    for (view, group) in held.views.iter_mut().zip(&local.groups) {
        if let Some(replica) = group.replica.whole() {
            *view = replica.view();
        }
    }
    *pinned = Some(held.views.clone());
    Ok(held)
}

/// Reserves the memory for the states that a gateway must fetch. The state's limit does not
/// protect the gateway, because the members can have more memory.
async fn reserve_states(local: &LocalGroups) -> Result<Option<Reservation>, String> {
    let mut state_bytes = 0;
    for group in &local.groups {
        if group.replica.whole().is_none() {
            let usage = group.query(NamespaceUsage).await;
            let (_, usage) = usage.map_err(|error| error.to_string())?;
            state_bytes += usage.iter().map(|(_, bytes, _)| bytes).sum::<u64>();
        }
    }
    if state_bytes == 0 {
        return Ok(None);
    }
    let needed = state_bytes + state_bytes / ENCODED_DIVISOR;
    let pool = &local.consensus.peers().memory.connections;
    if !limits::is_within_share(needed, (pool.free() as u64).saturating_sub(needed)) {
        let needed = show_mebibytes(needed);
        return Err(format!(
            "this gateway lacks {needed} of memory for the state: back up through a member"
        ));
    }
    Ok(Some(pool.charge("backup", needed as usize)))
}

/// Fetches a group's whole state for a gateway, which holds it only during the backup.
async fn fetch_state(group: &Group) -> Result<StateView, String> {
    let (_, state) = group.query(WholeState).await.map_err(|it| it.to_string())?;
    let decoded = edge::spawn_blocking(move || GroupState::decode(&state)).await;
    let decoded = decoded.map_err(|error| error.to_string())?;
    decoded
        .map(StateView::from)
        .map_err(|error| error.to_string())
}

/// Waits until this node has applied everything that is committed now, in every group.
pub(super) async fn catch_up(local: &LocalGroups) -> Result<(), String> {
    let barriers = join_all(local.groups.iter().map(|group| pass_barrier(group)));
    if timeout(limits::BACKUP_CATCH_UP_DEADLINE, barriers)
        .await
        .is_ok()
    {
        return Ok(());
    }
    let reason = local.serves().err();
    Err(reason.unwrap_or_else(|| "this node lags behind its leaders".into()))
}

/// Sends a no-op through the Raft log, and waits until this node has applied it. Querying the
/// leader would not be enough, because it may have been replaced without knowing it yet.
pub(crate) async fn pass_barrier(group: &Group) {
    loop {
        let (reply, outcome) = oneshot::channel();
        let completion = Completion::Call(Box::new(move |outcome, _| {
            reply.send(outcome).ok();
        }));
        // It names no socket, so every version rejects it when it is applied.
        group.submit(Kind::Acknowledge(Acknowledge::default()), completion);
        if let Ok(Ok(_) | Err(OperationError::Gone | OperationError::Invalid)) = outcome.await {
            return;
        }
        sleep(RETRY_PAUSE).await;
    }
}
