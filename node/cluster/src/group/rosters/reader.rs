//! The task that reads the changes of all watched rooms of a group, and distributes them.

use std::sync::Arc;
use std::time::Duration;

use roomcast_platform::metrics;
use roomcast_state::queries::{NamespaceChanges, RosterChanges, RosterMember, WatchedRooms};
use roomcast_state::thin::LocalState;
use roomcast_types::limits;
use tokio::task::coop::consume_budget;
use tokio::time::sleep;

use super::inboxes::{Change, Round, RoundResult};
use crate::group::Group;
use crate::replica::remote::ReadFailure;

/// The pause after a read, even if a refresh waits. It limits a gateway to 40 calls per second.
const READ_PAUSE: Duration = Duration::from_millis(25);

impl Group {
    /// Runs for as long as a room is watched.
    pub(super) async fn read_rosters(self: Arc<Self>) {
        let mut applied = self.applied();
        loop {
            applied.mark_unchanged();
            let Some((round, watched, refreshes)) = self.inboxes().begin_round() else {
                return;
            };
            let may_have_changes = |state: &LocalState| state.may_have_changes_after(round.from);
            // A gateway's other queries may have been ahead of its marks, so a refresh must ask.
            let result = match !refreshes.is_empty() || self.with_state(may_have_changes) {
                true => self.read_round(round, watched).await,
                false => Ok(()),
            };
            for refresh in refreshes {
                refresh.send(result).ok();
            }
            sleep(READ_PAUSE).await;
            let due = async {
                sleep(limits::PRESENCE_INTERVAL - READ_PAUSE).await;
                if result.is_ok() {
                    applied.changed().await.expect("the group has the sender");
                }
            };
            tokio::select! {
                biased;
                () = self.rosters.wanted.notified() => {}
                () = due => {}
            }
        }
    }

    async fn read_round(&self, round: Round, watched: WatchedRooms) -> Result<(), ReadFailure> {
        metrics::presence_reads("group").increment(1);
        let query = RosterChanges {
            after: round.from,
            watched,
            steps_max: limits::PRESENCE_READ_STEPS_MAX,
            bytes_max: limits::PRESENCE_READ_BYTES_MAX,
        };
        let (through, changes) = self.query(query).await?;
        // A shorter log is replacing this one.
        if through < round.from {
            return Err(ReadFailure::Unavailable);
        }
        let read = RoundResult { round, through };
        match changes {
            // Any room may have changed, and the lifecycle records do not tell how.
            None => self.inboxes().reload_all(read),
            Some(namespaces) => {
                for changes in namespaces {
                    self.distribute(read, changes).await;
                }
            }
        }
        match self.inboxes().end_round(read) {
            true => Ok(()),
            false => Err(ReadFailure::Unavailable),
        }
    }

    /// Passes a namespace's changes to its watches. Other tasks can run between two rooms.
    async fn distribute(&self, read: RoundResult, changes: NamespaceChanges) {
        let (namespace, members) = (&changes.namespace, &changes.members);
        let Some(rooms) = changes.rooms else {
            return self.inboxes().invalidate_namespace(read, namespace);
        };
        let member = |index: Option<usize>| members.get(index?).cloned();
        for changed in rooms {
            let changes = changed.sockets.map(|sockets| {
                let sockets = sockets.into_iter().map(|(id, index)| (id, member(index)));
                let changes: Vec<Change> = sockets.collect();
                let present = changes.iter().filter_map(|(_, member)| member.as_ref());
                let content_bytes = present.map(RosterMember::bytes).sum();
                let bytes = self.roster_bytes(changes.len(), content_bytes);
                (changes, bytes)
            });
            let room = (Arc::clone(namespace), changed.room);
            self.inboxes().deliver(read, room, changes);
            consume_budget().await;
        }
    }
}
