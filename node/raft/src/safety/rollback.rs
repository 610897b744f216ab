//! The latest rollback of each group.
//!
//! The records are stored and exchanged together with the disk generations. A leader therefore has
//! the records of all nodes that have voted for it.
//!
//! If a majority of the voters' disks is in doubt, even the furthest log may lack acknowledged
//! entries. The group would then give their positions to other events. An offset must never name
//! two events, so the group starts a new epoch.
//!
//! 1. A node that finds too few trusted disks records a *rollback* in `life.json`.
//! 2. The node forces an election. Votes carry the record, so every later leader has it, even a
//!    leader whose own disk is trusted.
//! 3. A leader whose log has never had the recorded epoch proposes it, and rejects all other
//!    commands until it is applied. The record is never deleted, so a crash cannot skip this step.
//!
//! A node that crashes while a majority is still in doubt can cause a second epoch.
//!
//! If damage has destroyed the end of a voter's log, the rollback is also a *loss*, of which
//! readers must be told. Later records keep the ID of the latest loss, so that a second rollback
//! cannot hide a loss whose epoch has not been applied.

use std::collections::BTreeMap;

use roomcast_platform::clock::unix_ms;
use roomcast_proto::command::NewEpoch;
use roomcast_proto::peer as pb;
use roomcast_types::ids::GroupId;
use roomcast_types::limits::GROUPS_MAX;
use serde::{Deserialize, Serialize};

/// One record for each group that has been rolled back.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Rollbacks(BTreeMap<GroupId, Record>);

/// See [`pb::Rollback`]. All nodes converge on the greatest record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Record {
    number: u64,
    epoch: u64,
    shared_through: u64,
    #[serde(default)]
    loss: u64,
    #[serde(default)]
    loss_at_ms: u64,
}

impl Rollbacks {
    /// Replaces a group's record, unless another node has already reported the same rollback.
    pub(super) fn record(&mut self, group: GroupId, new: NewEpoch) {
        let record = self.0.entry(group).or_default();
        let is_new_loss = ![0, record.loss].contains(&new.loss);
        if record.epoch != new.epoch || is_new_loss {
            record.number = record.number.saturating_add(1);
            (record.epoch, record.shared_through) = (new.epoch, new.shared_through);
        }
        if is_new_loss {
            (record.loss, record.loss_at_ms) = (new.loss, unix_ms());
        }
    }

    /// Returns when the latest loss of any group was detected, in Unix milliseconds.
    pub(super) fn latest_loss_ms(&self) -> Option<u64> {
        let losses = self.0.values().filter(|record| record.loss != 0);
        losses.map(|record| record.loss_at_ms).max()
    }

    /// Adopts a peer's later records, and returns whether there were any.
    pub(super) fn merge(&mut self, received: &[pb::Rollback]) -> bool {
        let mut has_changed = false;
        for rollback in received.iter().filter(|it| it.group < GROUPS_MAX) {
            let record = Record {
                number: rollback.number,
                epoch: rollback.epoch,
                shared_through: rollback.shared_through,
                loss: rollback.loss,
                loss_at_ms: rollback.loss_at_ms,
            };
            if self.0.get(&rollback.group) < Some(&record) {
                self.0.insert(rollback.group, record);
                has_changed = true;
            }
        }
        has_changed
    }

    pub(super) fn to_wire(&self) -> Vec<pb::Rollback> {
        let to_wire = |(group, record): (&GroupId, &Record)| pb::Rollback {
            group: *group,
            number: record.number,
            epoch: record.epoch,
            shared_through: record.shared_through,
            loss: record.loss,
            loss_at_ms: record.loss_at_ms,
        };
        self.0.iter().map(to_wire).collect()
    }

    pub(super) fn required_epoch(&self, group: GroupId) -> Option<NewEpoch> {
        let record = self.0.get(&group).filter(|record| record.epoch != 0)?;
        Some(NewEpoch {
            epoch: record.epoch,
            shared_through: record.shared_through,
            loss: record.loss,
        })
    }
}
