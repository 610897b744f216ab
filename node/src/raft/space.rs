//! What a node does whose disk is nearly full, or does not keep up: it says so to whoever asks, and
//! the floor above hands the leadership of its groups to nodes that do better. Below half of the
//! reserve, and while the disk does not keep up, it takes no entries from leaders either, and its
//! clients are sent away. All of it ends by itself with its cause.

use std::time::Duration;

use roomcast_proto::peer as pb;
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::consensus::Consensus;
use super::group::Group;
use super::state_machine::blocking;
use crate::ids::GroupId;
use crate::limits;
use crate::wal::{Space, Wal};

/// How often the disk is looked at. A segment is preallocated, so that what is written meanwhile
/// has its place already.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Runs until the node stops.
pub(super) async fn watch(wal: Wal, stop: CancellationToken) {
    let mut every = interval(LOOK_EVERY);
    every.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut stalled = false;
    let mut looking: Option<JoinHandle<()>> = None;
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            _ = every.tick() => {}
        }
        // A disk that hangs may not even answer this.
        if looking.as_ref().is_none_or(JoinHandle::is_finished) {
            looking = Some(tokio::spawn(look_at_space(wal.clone())));
        }
        if wal.look_at_pace(limits::LOG_WRITE_MAX) != stalled {
            stalled = !stalled;
            match wal.trouble() {
                Some(trouble) if stalled => tracing::error!("{trouble}: others take over"),
                _ => tracing::info!("this node's disk keeps up again"),
            }
        }
        gauges(&wal);
    }
}

async fn look_at_space(wal: Wal) {
    if let Err(error) = blocking(move || wal.look_at_space()).await {
        tracing::warn!(%error, "the disk's space is not known");
    }
}

#[allow(clippy::cast_precision_loss, reason = "gauges")]
fn gauges(wal: &Wal) {
    let (free, reserve) = wal.free_and_reserve();
    if free < u64::MAX {
        crate::metrics::disk_free_bytes().set(free as f64);
    }
    crate::metrics::disk_reserve_bytes().set(reserve as f64);
    crate::metrics::log_space_low().set(match wal.space() {
        Space::Enough => 0.0,
        Space::Low => 1.0,
        Space::Exhausted => 2.0,
    });
    crate::metrics::log_stalled().set(f64::from(u8::from(wal.is_stalled())));
    crate::metrics::log_waiting_bytes().set(wal.waiting_bytes() as f64);
}

/// Whether the disk can store new events: it has room for them and keeps up.
pub(super) fn can_store(wal: &Wal) -> bool {
    wal.space() > Space::Exhausted && !wal.is_stalled()
}

/// Rejects entries from a leader that this node's disk cannot store.
pub(super) fn admit(group: &Group, entries: &[pb::Entry]) -> Result<(), Status> {
    if entries.is_empty() || can_store(&group.wal) {
        return Ok(());
    }
    let trouble = group.wal.trouble().unwrap_or_default();
    Err(Status::resource_exhausted(trouble))
}

impl Consensus {
    /// What is wrong with this node's disk, for people; `None` when it has room and keeps up.
    #[must_use]
    pub fn disk_trouble(&self) -> Option<String> {
        self.inner()?.wal.trouble()
    }

    /// Whether what a group's leader writes reaches this node's disk: a node that takes no entries
    /// knows less every moment.
    #[must_use]
    pub fn takes_entries(&self, group: GroupId) -> bool {
        let Some(inner) = self.inner() else {
            return true;
        };
        let wal = &inner.wal;
        !wal.is_stalled() && (wal.space() > Space::Exhausted || self.status(group).leading)
    }
}
