//! What a node does when its disk is nearly full or does not keep up (docs/guides/disks.md). It
//! reports the problem, and the node transfers its groups to healthier nodes.
//!
//! Below half of the reserve, a follower rejects entries with events and disconnects its clients.
//! The exception is a leader that rejects new events itself, which happens when all disks are low.
//! Its followers then keep up with it, because only committed entries can free space.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use roomcast_platform::cadence::Cadence;
use roomcast_platform::edge;
use roomcast_platform::files::DirectoryWrites;
use roomcast_proto::command::command::Body;
use roomcast_proto::command::op::Kind;
use roomcast_proto::command::{Batch, Command};
use roomcast_proto::peer as pb;
use roomcast_types::ids::GroupId;
use roomcast_types::limits;
use roomcast_wal::{Space, Wal};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// How often the disk is checked. Segments are preallocated, so writes between two checks already
/// have their space.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How long a leader's report that it rejects new events stays valid. Each renewal repeats it.
pub(crate) const OVERDRAFT_FOR: Duration = Duration::from_secs(10);
/// Events never take the last free bytes of a follower: a snapshot needs them to free space.
const OVERDRAFT_RESERVE_BYTES: u64 = 4 << 20;

/// Checks the disk's space and speed until the node stops.
pub(crate) async fn watch(
    wal: Wal,
    writes: DirectoryWrites,
    cadence: Cadence,
    stop: CancellationToken,
) {
    let mut due = Instant::now();
    let mut stalled = false;
    let mut checking: Option<JoinHandle<()>> = None;
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = sleep_until(due) => due = cadence.after(CHECK_EVERY),
        }
        // On a hanging disk even this check may never return.
        if checking.as_ref().is_none_or(JoinHandle::is_finished) {
            checking = Some(edge::spawn(check_space(wal.clone(), writes.clone())));
        }
        if wal.check_stall(limits::LOG_WRITE_MAX) != stalled {
            stalled = !stalled;
            match wal.disk_problem() {
                Some(trouble) if stalled => tracing::error!("{trouble}: other nodes take over"),
                _ => tracing::info!("this node's disk keeps up again"),
            }
        }
        gauges(&wal);
    }
}

/// The check counts as a write, because it restores the ballast file.
async fn check_space(wal: Wal, writes: DirectoryWrites) {
    if let Err(error) = writes.run(move || wal.check_space()).await
        && !writes.is_closed()
    {
        tracing::warn!(%error, "cannot determine the free disk space");
    }
}

#[allow(clippy::cast_precision_loss, reason = "gauges")]
fn gauges(wal: &Wal) {
    let (free, reserve) = wal.free_and_reserve();
    // The free space is unknown until the first check, and 0 would mean a full disk.
    let is_known = free < u64::MAX;
    roomcast_platform::metrics::disk_free_bytes().set(if is_known {
        free as f64
    } else {
        f64::NAN
    });
    roomcast_platform::metrics::disk_reserve_bytes().set(reserve as f64);
    roomcast_platform::metrics::log_space_low().set(match wal.space() {
        Space::Enough => 0.0,
        Space::Low => 1.0,
        Space::Exhausted => 2.0,
    });
    roomcast_platform::metrics::log_stalled().set(f64::from(u8::from(wal.is_stalled())));
    roomcast_platform::metrics::log_waiting_bytes().set(wal.waiting_bytes() as f64);
}

/// Whether the disk can store new events: it has room for them and keeps up.
pub(crate) fn can_store(wal: &Wal) -> bool {
    wal.space() > Space::Exhausted && !wal.is_stalled()
}

/// Rejects entries from a leader that this node's disk must not store.
pub(crate) fn admit(wal: &Wal, group: GroupId, entries: &[pb::Entry]) -> Result<(), Status> {
    if entries.is_empty() || can_store(wal) {
        return Ok(());
    }
    let (free, _) = wal.free_and_reserve();
    let overdraft = wal.may_overdraw(group).then_some(free);
    if !wal.is_stalled() && fits_below_half(entries, overdraft) {
        return Ok(());
    }
    let trouble = wal.disk_problem().unwrap_or_default();
    Err(Status::resource_exhausted(trouble))
}

/// Whether a disk below half of its reserve takes these entries. `overdraft` has the free bytes if
/// the leader rejects new events.
///
/// A log has no holes, so events that the leader accepted earlier stand before the entries that
/// make room. They are taken as long as they leave space for a snapshot.
fn fits_below_half(entries: &[pb::Entry], overdraft: Option<u64>) -> bool {
    let commands = entries.iter().filter_map(|entry| match &entry.payload {
        Some(pb::entry::Payload::Command(command)) => Some(command),
        _ => None,
    });
    let with_events = commands.filter(|command| has_events(command));
    let bytes: u64 = with_events.map(|command| command.len() as u64).sum();
    bytes == 0
        || overdraft.is_some_and(|free| bytes <= free.saturating_sub(OVERDRAFT_RESERVE_BYTES))
}

/// Whether a command publishes an event.
fn has_events(command: &Bytes) -> bool {
    let body = Command::decode(command.clone()).ok().and_then(|of| of.body);
    let Some(Body::Batch(batch)) = body else {
        return false;
    };
    let ops = Batch::decode(batch).unwrap_or_default().ops;
    ops.iter()
        .any(|op| matches!(op.kind, Some(Kind::Publish(_))))
}

/// Whether this node has room for a leader's snapshot. A snapshot has no event payloads, and it
/// tells a lagging node which events it may delete, so even an exhausted disk takes one that fits.
pub(crate) fn has_room_for_snapshot(wal: &Wal, bytes: u64) -> bool {
    wal.space() > Space::Exhausted || bytes <= wal.free_and_reserve().0 / 2
}

#[cfg(test)]
mod tests {
    use roomcast_proto::command::{Configure, Join, Op, Publish};

    use super::*;

    fn entry(body: Option<Body>) -> pb::Entry {
        let command = Command {
            body,
            ..Command::default()
        };
        pb::Entry {
            log_id: None,
            payload: Some(pb::entry::Payload::Command(command.encode_to_vec().into())),
        }
    }

    fn batch(kind: Kind) -> pb::Entry {
        let batch = Batch {
            ops: vec![Op { kind: Some(kind) }],
            ..Batch::default()
        };
        entry(Some(Body::Batch(batch.encode_to_vec().into())))
    }

    #[test]
    fn an_exhausted_disk_takes_events_only_from_a_leader_that_rejects_new_ones() {
        let mut entries = vec![
            pb::Entry::default(),
            entry(None),
            entry(Some(Body::Configure(Configure::default()))),
            batch(Kind::Join(Join::default())),
        ];
        assert!(fits_below_half(&entries, None));
        entries.push(batch(Kind::Publish(Publish::default())));
        assert!(!fits_below_half(&entries, None));
        assert!(fits_below_half(&entries, Some(2 * OVERDRAFT_RESERVE_BYTES)));
        assert!(!fits_below_half(&entries, Some(OVERDRAFT_RESERVE_BYTES)));
    }

    #[test]
    fn an_overdraft_admits_the_events_of_one_group_until_it_ends() {
        let dir = tempfile::tempdir().unwrap();
        let options = roomcast_wal::Options {
            groups: 2,
            owner: 1,
            reserve_bytes: u64::MAX,
            segment_bytes: 4096,
            cache_bytes: 0,
        };
        let wal = Wal::open(dir.path(), options, std::sync::Arc::new(|_: &str| {})).unwrap();
        let events = [batch(Kind::Publish(Publish::default()))];
        let admitted = || [0, 1].map(|group| admit(&wal, group, &events).is_ok());
        assert_eq!(admitted(), [true, true]);
        assert!(has_room_for_snapshot(&wal, u64::MAX));
        assert_eq!(wal.check_space().unwrap(), Space::Exhausted);
        let now = std::time::Instant::now();
        let later = now + Duration::from_secs(3600);
        for (until, admits) in [(Some(later), true), (None, false), (Some(now), false)] {
            wal.allow_overdraft(0, until);
            assert_eq!(admitted(), [admits, false]);
            assert!(admit(&wal, 1, &[entry(None)]).is_ok());
        }
        let half = wal.free_and_reserve().0 / 2;
        assert!(has_room_for_snapshot(&wal, half) && !has_room_for_snapshot(&wal, half + 1));
    }
}
