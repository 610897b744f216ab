//! The latest rollback of each group (docs/internals/design.md, "Rollbacks").
//!
//! The records are stored and exchanged together with the disk generations. A leader therefore has
//! the records of all nodes that have voted for it.

use std::collections::BTreeMap;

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
}

impl Rollbacks {
    /// Replaces a group's record, unless another node has already reported the same rollback.
    pub(super) fn record(&mut self, group: GroupId, new: NewEpoch) {
        let record = self.0.entry(group).or_default();
        if record.epoch != new.epoch {
            *record = Record {
                number: record.number.saturating_add(1),
                epoch: new.epoch,
                shared_through: new.shared_through,
            };
        }
    }

    /// Adopts a peer's later records, and returns whether there were any.
    pub(super) fn merge(&mut self, received: &[pb::Rollback]) -> bool {
        let mut has_changed = false;
        for rollback in received.iter().filter(|it| it.group < GROUPS_MAX) {
            let record = Record {
                number: rollback.number,
                epoch: rollback.epoch,
                shared_through: rollback.shared_through,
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
        };
        self.0.iter().map(to_wire).collect()
    }

    pub(super) fn required_epoch(&self, group: GroupId) -> Option<NewEpoch> {
        let record = self.0.get(&group).filter(|record| record.epoch != 0)?;
        Some(NewEpoch {
            epoch: record.epoch,
            shared_through: record.shared_through,
        })
    }
}
