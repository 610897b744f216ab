//! The head of a group's log: its position, time, epoch and feature level.
//!
//! - `identity`: the values that are fixed when a group is bootstrapped.
//! - `bucket`: maps namespaces to groups.
//! - `lineage`: the logs that a restored log continues.
//! - `numbering`: the numbers by which offsets name entries.

mod bucket;
mod identity;
mod lineage;
mod numbering;

use roomcast_proto::command;
use roomcast_types::ids::{GroupId, NodeId, Position};

pub use self::bucket::{BUCKET_COUNT, bucket_of, default_table};
pub(crate) use self::identity::GroupIdentity;
use self::lineage::Ancestor;
pub(crate) use self::lineage::Lineage;
pub(crate) use self::numbering::Jumps;
pub use self::numbering::Numbering;
use crate::features::ACCEPTED_LEVEL_MAX;
use crate::format::{Decoded, Format, SnapshotError, ValueReader, ValueWriter, Wire, wire_struct};
use crate::old_rules::{FeatureLevel, OldRule};

/// The maximum log time (146,000 years), chosen so that adding a window cannot overflow.
const LOG_TIME_MAX_US: u64 = 1 << 62;

/// The highest assigned node id. All lower ids count as assigned too, so that a new node is never
/// mistaken for a former one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GivenNode {
    /// The id; 0 if none was assigned since the cluster was bootstrapped.
    pub node: NodeId,
    /// A random number that identifies the request, because two leaders may propose the same id.
    pub token: u64,
}

wire_struct! { GivenNode { node, token } }

/// The leader's wall clock at an entry, in Unix milliseconds; 0 if unknown. It is for display only:
/// snapshots omit it, and comparisons of states ignore it.
#[derive(Debug, Clone, Copy, Default, Eq)]
pub(crate) struct WallClock(pub(crate) u64);

impl PartialEq for WallClock {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Wire for WallClock {
    fn put(&self, out: &mut ValueWriter) {
        out.int(self.0);
    }

    fn get(from: &mut ValueReader<'_>) -> Decoded<Self> {
        from.int().map(Self)
    }
}

/// The latest rollback in which damage may have destroyed acknowledged entries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct LostWrites {
    /// See [`command::NewEpoch::loss`].
    id: u64,
    /// The entry that follows the missing ones.
    position: Position,
}

wire_struct! { LostWrites { id, position } }

/// What is known of the log as a whole. A gateway has all of it except `lost_writes`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LogHead {
    /// The index of the last applied entry.
    index: u64,
    /// Microseconds measured by leaders since the group was bootstrapped. It never decreases.
    time_us: u64,
    /// When the last entry was written.
    wall_clock: WallClock,
    /// Set by the `Founding` command. No other command is applied before it.
    identity: Option<GroupIdentity>,
    lineage: Lineage,
    pub(crate) jumps: Jumps,
    /// The feature level that all members are known to support.
    level: FeatureLevel,
    assigned_node: GivenNode,
    lost_writes: LostWrites,
}

impl LogHead {
    /// Returns the head of a gateway that has received no header yet.
    pub(crate) fn with_identity(identity: GroupIdentity) -> Self {
        Self {
            identity: Some(identity),
            ..Self::default()
        }
    }

    pub(crate) fn index(&self) -> u64 {
        self.index
    }

    pub(crate) fn time_us(&self) -> u64 {
        self.time_us
    }

    pub(crate) fn wall_clock(&self) -> WallClock {
        self.wall_clock
    }

    pub(crate) fn identity(&self) -> Option<&GroupIdentity> {
        self.identity.as_ref()
    }

    pub(crate) fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    pub(crate) fn level(&self) -> FeatureLevel {
        self.level
    }

    pub(crate) fn replays(&self, rule: OldRule) -> bool {
        self.level.replays(rule)
    }

    pub(crate) fn assigned_node(&self) -> GivenNode {
        self.assigned_node
    }

    /// Returns `None` until the group is bootstrapped, or until a restored log has a new epoch.
    pub(crate) fn epoch(&self) -> Option<u64> {
        let identity = self.identity.as_ref()?;
        (!self.lineage.awaits_epoch).then_some(identity.epoch)
    }

    pub(crate) fn numbering(&self) -> Numbering {
        let (epoch, jumps) = (self.epoch().unwrap_or(0), self.jumps.clone());
        Numbering { epoch, jumps }
    }

    /// Returns the position that an offset names in this log.
    pub(crate) fn position_of(&self, offset: command::Offset) -> Option<Position> {
        let index = self.jumps.index_of(offset.index).ok()?;
        (self.has_entry(offset.epoch, index)).then_some(Position::new(index, offset.op))
    }

    /// If a revert has discarded an offset of this epoch, returns the position before the new
    /// entries.
    pub(crate) fn reverted_to(&self, offset: command::Offset) -> Option<Position> {
        let next = self.jumps.index_of(offset.index).err()?;
        (self.epoch() == Some(offset.epoch)).then_some(Position::new(next, 0).previous())
    }

    /// Whether this log has the entry that had this index in this epoch.
    pub(crate) fn has_entry(&self, epoch: u64, index: u64) -> bool {
        let shares = |of: &Ancestor| of.epoch == epoch && index <= of.shared_through;
        self.epoch() == Some(epoch) || self.lineage.ancestors.iter().any(shares)
    }

    /// Iterates over the epochs in whose offsets an entry can appear, newest first.
    pub(crate) fn epochs_of(&self, index: u64) -> impl Iterator<Item = u64> {
        let ancestors = self.lineage.ancestors.iter().rev();
        let sharing = ancestors.filter(move |ancestor| index <= ancestor.shared_through);
        (self.epoch().into_iter()).chain(sharing.map(|ancestor| ancestor.epoch))
    }

    /// Returns the last entry of an earlier epoch, if a loss of writes has followed that epoch.
    pub(crate) fn end_before_loss(&self, epoch: u64) -> Option<Position> {
        let ancestor = self.lineage.ancestors.iter().find(|it| it.epoch == epoch)?;
        Some(Position::new(ancestor.shared_through, u32::MAX)).filter(|it| *it < self.lost_before())
    }

    /// Whether this log continues a backup or copies of disks.
    pub(crate) fn is_restored(&self) -> bool {
        !self.lineage.ancestors.is_empty()
    }

    /// Whether the latest restore was from copies of disks.
    pub(crate) fn continues_copies(&self) -> bool {
        self.lineage.copies > 0
    }

    /// Returns the entry that the latest restore added, or zero.
    pub(crate) fn restored_at(&self) -> u64 {
        self.lineage.restored_at
    }

    /// The earlier epoch that the events of an entry keep, because they came from copies of disks.
    pub(crate) fn kept_epoch(&self, index: u64) -> Option<u64> {
        self.lineage.kept_epoch(index)
    }

    /// Returns the position before which events of any room may be missing, or zero.
    pub(crate) fn lost_before(&self) -> Position {
        self.lost_writes.position
    }

    /// Moves to the next entry.
    pub(crate) fn advance(&mut self, index: u64, command: &command::Command) {
        if let Some(command::command::Body::Jump(jump)) = &command.body
            && !self.replays(OldRule::NoJumps)
        {
            // Raft's own entries before the jump may have the indexes of discarded events too.
            self.jumps.add(self.index + 1, jump.number);
        }
        self.index = index;
        self.time_us = self
            .time_us
            .saturating_add(command.elapsed_us)
            .min(LOG_TIME_MAX_US);
        self.wall_clock = WallClock(command.wall_ms);
    }

    /// Applies a `Founding` command, and returns the group's id. A restored log takes only the
    /// epoch, because everything else comes from the backup.
    pub(crate) fn bootstrap(&mut self, bootstrap: &command::Founding) -> GroupId {
        if let Some(identity) = &mut self.identity {
            identity.epoch = bootstrap.epoch;
            self.lineage.awaits_epoch = false;
            return identity.group;
        }
        let table = if bootstrap.table.len() == BUCKET_COUNT as usize {
            bootstrap.table.clone()
        } else {
            default_table(1)
        };
        self.identity = Some(GroupIdentity {
            epoch: bootstrap.epoch,
            group: bootstrap.group,
            table: table.into(),
        });
        self.level = FeatureLevel(bootstrap.feature_level);
        bootstrap.group
    }

    pub(crate) fn raise_level(&mut self, level: u32) {
        self.level = self.level.max(FeatureLevel(level));
    }

    /// Assigns a node id, unless the same or a higher id was already assigned.
    pub(crate) fn assign_node_id(&mut self, give: command::GiveNode) {
        if give.node_id > self.assigned_node.node {
            self.assigned_node = GivenNode {
                node: give.node_id,
                token: give.token,
            };
        }
    }

    /// Starts an epoch after a rollback. Returns false if the log has already had that epoch.
    pub(crate) fn begin_epoch(&mut self, new: command::NewEpoch) -> bool {
        let is_due = !self.has_entry(new.epoch, 0);
        let Some(identity) = self.identity.as_mut().filter(|_| is_due) else {
            return false;
        };
        let previous = std::mem::replace(&mut identity.epoch, new.epoch);
        self.lineage
            .branch(previous, new.shared_through, self.index);
        self.lineage.copies = self.lineage.ancestors.len().min(self.lineage.copies + 1);
        if ![0, self.lost_writes.id].contains(&new.loss) {
            let (id, position) = (new.loss, Position::new(self.index, 0));
            self.lost_writes = LostWrites { id, position };
        }
        true
    }

    /// Adds the entry with which a restore continues a backup.
    pub(crate) fn begin_restored_log(&mut self, shared_through: u64) {
        if let Some(epoch) = self.epoch() {
            self.lineage.branch(epoch, shared_through, self.index + 1);
            self.lineage.copies = 0;
            self.lineage.awaits_epoch = true;
        }
        self.index += 1;
    }

    /// Moves a gateway forward. It may have come from a replica that was further ahead.
    pub(crate) fn follow_mark(&mut self, index: u64, time_us: u64) {
        self.index = self.index.max(index);
        self.time_us = self.time_us.max(time_us);
    }

    /// Takes the values of a header that a gateway has received.
    pub(crate) fn follow_header(
        &mut self,
        epoch: u64,
        lineage: Lineage,
        level: u32,
        assigned_node: GivenNode,
    ) {
        if let Some(identity) = &mut self.identity {
            identity.epoch = epoch;
        }
        self.lineage = lineage;
        self.level = FeatureLevel(level);
        self.assigned_node = assigned_node;
    }

    pub(crate) fn write(&self, out: &mut ValueWriter) {
        out.int(self.index);
        out.int(self.time_us);
        self.identity.put(out);
    }

    /// Also tells the reader the latest position and time that it may accept.
    pub(crate) fn read(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.index = from.counter()?;
        self.time_us = from.int_up_to(LOG_TIME_MAX_US, "log time")?;
        (from.last_index, from.now_us) = (self.index, self.time_us);
        self.identity = Wire::get(from)?;
        Ok(())
    }

    pub(crate) fn write_level(&self, out: &mut ValueWriter) {
        self.level.0.put(out);
    }

    pub(crate) fn read_level(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        let level = from.int32()?;
        if level > ACCEPTED_LEVEL_MAX {
            return Err(SnapshotError::UnknownLevel(level));
        }
        let is_too_new = from.format.has_level(9) && from.format > Format::of_level(level);
        if is_too_new && self.identity.is_some() {
            return Err(SnapshotError::Invalid("feature level"));
        }
        self.level = FeatureLevel(level);
        Ok(())
    }

    pub(crate) fn write_assigned_node(&self, out: &mut ValueWriter) {
        self.assigned_node.put(out);
    }

    pub(crate) fn read_assigned_node(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.assigned_node = Wire::get(from)?;
        Ok(())
    }

    pub(crate) fn write_lost_writes(&self, out: &mut ValueWriter) {
        self.lost_writes.put(out);
    }

    pub(crate) fn read_lost_writes(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.lost_writes = Wire::get(from)?;
        Ok(())
    }

    pub(crate) fn write_jumps(&self, out: &mut ValueWriter) {
        self.jumps.put(out);
    }

    pub(crate) fn read_jumps(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.jumps = Wire::get(from)?;
        Ok(())
    }

    pub(crate) fn write_lineage(&self, out: &mut ValueWriter) {
        self.lineage.put(out);
    }

    pub(crate) fn read_lineage(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.lineage = Lineage::read_from_snapshot(from)?;
        Ok(())
    }
}
