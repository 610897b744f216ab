//! Reads of the group as a whole: its log's position and time, its settings and its nodes.

use std::sync::Arc;

use roomcast_types::ids::{GroupId, Incarnation, NodeId, Position};

use crate::group::StateView;
use crate::log::GivenNode;
use crate::settings::Settings;

impl StateView {
    /// Returns the end of the last applied entry. The state reflects every event up to this
    /// position.
    #[must_use]
    pub fn position(&self) -> Position {
        Position::new(self.log.index(), u32::MAX)
    }

    /// Returns the log's epoch, once bootstrapped. A restored log has none until its first leader
    /// chooses one.
    #[must_use]
    pub fn epoch(&self) -> Option<u64> {
        self.log.epoch()
    }

    /// Returns this group's id, once bootstrapped.
    #[must_use]
    pub fn group(&self) -> Option<GroupId> {
        self.log.identity().map(|identity| identity.group)
    }

    /// Returns the group of a bucket, once bootstrapped; see [`crate::bucket_of`].
    #[must_use]
    pub fn group_of_bucket(&self, bucket: u32) -> Option<GroupId> {
        self.log.identity()?.table.get(bucket as usize).copied()
    }

    /// Returns the settings in effect.
    #[must_use]
    pub fn current_settings(&self) -> &Settings {
        &self.settings
    }

    /// Returns the feature level that all members are known to support.
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        self.log.level().0
    }

    /// Returns the log time, in microseconds.
    #[must_use]
    pub fn log_time_us(&self) -> u64 {
        self.log.time_us()
    }

    /// Estimates the log time at wall-clock time `now_ms`. Log time itself does not advance while
    /// the log is idle.
    #[must_use]
    pub fn log_time_at(&self, now_ms: u64) -> u64 {
        let since_ms = match self.log.wall_clock().0 {
            0 => 0,
            wall_clock => now_ms.saturating_sub(wall_clock),
        };
        self.log
            .time_us()
            .saturating_add(since_ms.saturating_mul(1000))
    }

    /// Returns the log time of the next timer, in microseconds. If nothing is written by then, the
    /// leader writes a tick.
    #[must_use]
    pub fn next_due(&self) -> Option<u64> {
        let due = [
            self.sessions.next_expiry_us(),
            self.namespaces.next_timer_us(),
            self.namespaces.next_drop_check_us(),
            self.settings.grace_end_us(),
        ];
        let backlog = (self.has_deferred_work() || self.must_shed()).then_some(self.log.time_us());
        due.into_iter().flatten().chain(backlog).min()
    }

    /// Whether the last entry has left work that was due. The leader then writes further ticks.
    #[must_use]
    pub fn has_backlog(&self) -> bool {
        self.next_due().is_some_and(|due| due <= self.log.time_us())
    }

    /// Returns the registered incarnations with their nodes.
    #[must_use]
    pub fn producer_incarnations(&self) -> Vec<(NodeId, Incarnation)> {
        self.producers
            .iter()
            .map(|producer| (producer.node, producer.incarnation))
            .collect()
    }

    /// Returns the sequence number of the last applied batch of a registered incarnation.
    #[must_use]
    pub fn producer_sequence(&self, incarnation: Incarnation) -> Option<u64> {
        self.producers
            .get(incarnation)
            .map(|producer| producer.sequence)
    }

    /// Iterates over the registered gateways, with their addresses and their number of sessions in
    /// this group.
    pub fn gateways(&self) -> impl Iterator<Item = (NodeId, &Arc<str>, usize)> {
        self.producers.iter().filter_map(|producer| {
            let address = producer.gateway.as_ref()?;
            Some((producer.node, address, producer.sessions.len()))
        })
    }

    /// Returns the last assigned node id.
    #[must_use]
    pub fn given_node(&self) -> GivenNode {
        self.log.assigned_node()
    }
}
