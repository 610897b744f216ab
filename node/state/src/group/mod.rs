//! [`GroupState`], which applies entries by coordinating the components. This file applies the
//! commands. All reads are methods of [`StateView`].
//!
//! The steps of an entry:
//!
//! - `timers`: the timers of all components, and early drops.
//! - `batch`: the operations of a batch, and the limit on their work.
//! - `backlog`: the work that later entries continue.
//!
//! Commands and operations:
//!
//! - `connect`, `resume`: create a session, or give it a new owner.
//! - `sessions`: how sessions go away and end, revocations, and the lifecycle records.
//! - `closures`: closing the many sessions that one operation selects.
//! - `trials`: the events that a client may be unable to receive.
//! - `tokens`: token renewal, and the grants of room tokens.
//! - `rooms`, `join_replay`: join, leave, and the server's operations on many sockets.
//! - `publish`, `evictions`: new events, and the size limits.
//! - `cursors`, `pins`: acknowledgements, and the events that durable subscribers keep.
//! - `moderation`, `losses`: deleting events, lifting revocations, and lost payloads.
//! - `fences`, `purge`: namespaces that accept no operations, and the removal of their data.
//! - `detach`: registering and detaching an incarnation.
//! - `configure`, `memory`: changes of the document, the feature level and the memory limit.
//! - `epochs`: restores and rollbacks.
//! - `old_rules`: what differs at the levels that are only replayed.
//!
//! The state as a whole, mostly through its view:
//!
//! - `replay`: reads of event sequences, for replays, history and stream consumers.
//! - `queries`: all other reads, and the form in which a gateway sends reads to a replica.
//! - `thin`: what a gateway receives and holds.
//! - `snapshot`: the table of a snapshot's parts.
//! - `invariants`: the checks of all components.
//!
//! An entry is applied in this order: log time advances, due timers fire, the command runs, the
//! backlog continues, acknowledged events are dropped early, subscribers over their limits end, and
//! the lifecycle records are stored. Each operation of a batch is applied whole or rejected whole.

mod backlog;
mod batch;
mod closures;
mod configure;
mod connect;
mod cursors;
mod detach;
mod epochs;
mod evictions;
mod fences;
mod invariants;
mod join_replay;
mod losses;
mod memory;
mod moderation;
mod old_rules;
mod pins;
mod publish;
mod purge;
pub mod queries;
mod replay;
mod resume;
mod rooms;
mod sessions;
mod snapshot;
pub mod thin;
mod timers;
mod tokens;
mod trials;

use std::ops::Deref;

use bytes::Bytes;
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use roomcast_proto::command;
use roomcast_proto::command::command::Body;
use roomcast_types::ids::{Incarnation, Position};

use self::batch::decode_batch;
pub use self::cursors::ACKNOWLEDGE_EXCEPT_MAX;
pub use self::memory::NamespaceMemory;
pub use self::publish::{AFTER_KEYS_MAX, KEY_BYTES_MAX};
pub use self::queries::{Counts, Fate, MembersPage, MembersQuery, NamespaceCounts, Payload};
pub use self::replay::{
    FollowCursor, FollowItem, FollowPage, FollowQuery, HistoryFrom, HistoryPage, Owed,
};
pub use self::rooms::TARGETS_MAX;
use crate::access::AccessControl;
use crate::document::StoredDocument;
use crate::effects::{Effect, WindowCuts};
use crate::features::{ACCEPTED_LEVEL_MAX, COMMAND_VERSION, FEATURE_LEVEL};
use crate::group_settings::GroupSettings;
use crate::log::LogHead;
use crate::namespaces::{NamespaceState, NamespaceTable};
use crate::old_rules::OldRule;
use crate::producers::ProducerTable;
use crate::records::Records;
use crate::sessions::SessionTable;
use crate::settings::Settings;
use crate::work::WorkMeter;

/// The most target and excluded rooms that the server may name. Part of the format.
pub const SERVER_TARGETS_MAX: usize = 16_384;

/// The most memberships that one operation may change, or sessions that it may select. Every
/// replica pauses meanwhile. It equals the sessions of a full node. Part of the format.
const AFFECTED_MAX: usize = 100_000;

/// Why an entry cannot be applied. Every error is fatal, because a replica that skipped an entry
/// would diverge.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    /// The entry was written by a newer build.
    #[error("log entry has command version {0}; this build supports only {COMMAND_VERSION}")]
    UnknownVersion(u32),
    /// The entry is not a valid command.
    #[error("log entry cannot be decoded")]
    Undecodable(#[from] prost::DecodeError),
    /// The entry is a kind of command that this build does not have.
    #[error("log entry has an unknown command type {0}")]
    UnknownBody(u32),
    /// The entry is a trimmed copy from an archive, so this log is incomplete.
    #[error("log entry was trimmed for an archive and cannot be applied: it holds only events")]
    Trimmed,
    /// The entry has a kind of operation that this build does not have.
    #[error("operation {0} of the log entry's batch has an unknown type")]
    UnknownOperation(usize),
    /// The cluster was raised to a feature level that this build does not support.
    #[error("entry needs feature level {0}; this build has {FEATURE_LEVEL}")]
    UnknownLevel(u32),
    /// A bug in the caller: entries must be applied in order, each once.
    #[error("log entry {index} is out of order: entry {applied} was already applied")]
    OutOfOrder {
        /// Index of the entry.
        index: u64,
        /// Index of the last applied entry.
        applied: u64,
    },
}

/// The replicated state of one group. Its own methods are what an entry, or a restore, can do. It
/// dereferences to a [`StateView`], which has all reads. Cloning is O(1).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupState {
    data: StateView,
    work: WorkMeter,
    notes: EntryNotes,
}

/// The components of a group's state between two entries. Its methods only read, so its holder
/// cannot make replicas diverge. Cloning is O(1), and a clone does not see later entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateView {
    log: LogHead,
    settings: GroupSettings,
    document: StoredDocument,
    producers: ProducerTable,
    sessions: SessionTable,
    /// Each namespace holds its rooms and its retained events.
    namespaces: NamespaceTable,
    access: AccessControl,
    records: Records,
}

impl Deref for GroupState {
    type Target = StateView;

    fn deref(&self) -> &StateView {
        &self.data
    }
}

impl Default for StateView {
    fn default() -> Self {
        GroupState::new().data
    }
}

impl From<GroupState> for StateView {
    fn from(state: GroupState) -> Self {
        state.data
    }
}

/// What the current entry has noted for its own end. It has its default value between entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct EntryNotes {
    /// Whether the current operation has left sessions to the backlog.
    awaits_closures: bool,
    /// The early evictions.
    cuts: WindowCuts,
    /// The records for the gateways' router.
    journal: thin::Journal,
}

/// The result of applying one entry.
#[derive(Debug)]
pub struct AppliedEntry {
    /// The entry's effects, in order.
    pub effects: Vec<Effect>,
    /// Whether the entry has no command.
    pub is_tick: bool,
    /// Whether the entry may change the document, the feature level, the fences or the nodes.
    pub changes_header: bool,
    /// What the size limits have evicted too early.
    pub cuts: WindowCuts,
    journal: thin::Journal,
}

/// The context in which an operation is applied.
#[derive(Debug, Clone, Copy)]
struct OpContext {
    position: Position,
    /// The producer of the batch; 0 outside a batch.
    incarnation: Incarnation,
    /// The leader's wall clock, in Unix milliseconds.
    wall_ms: u64,
}

impl Default for GroupState {
    fn default() -> Self {
        Self::new()
    }
}

impl GroupState {
    /// Creates the state before the first entry.
    #[must_use]
    pub fn new() -> Self {
        Self {
            data: StateView {
                log: LogHead::default(),
                settings: GroupSettings::new(Settings::DEFAULT),
                document: StoredDocument::default(),
                producers: ProducerTable::default(),
                sessions: SessionTable::default(),
                namespaces: NamespaceTable::default(),
                access: AccessControl::default(),
                records: Records::default(),
            },
            work: WorkMeter::default(),
            notes: EntryNotes::default(),
        }
    }

    /// Decodes and applies a log entry. Payloads in the effects share the entry's bytes.
    ///
    /// # Errors
    /// If this build cannot interpret the entry. The node must then stop.
    pub fn apply_entry(&mut self, index: u64, entry: &Bytes) -> Result<AppliedEntry, ApplyError> {
        let command = command::Command::decode(entry.clone())?;
        if command.body.is_none() && command.version == COMMAND_VERSION {
            reject_unknown_body(entry)?;
        }
        self.apply_command(index, &command)
    }

    /// Applies an entry. `index` must increase from call to call.
    ///
    /// # Errors
    /// If this build cannot interpret the entry. The state is unchanged, and the node must stop.
    pub fn apply_command(
        &mut self,
        index: u64,
        command: &command::Command,
    ) -> Result<AppliedEntry, ApplyError> {
        if command.version != COMMAND_VERSION {
            return Err(ApplyError::UnknownVersion(command.version));
        }
        if index <= self.data.log.index() {
            return Err(ApplyError::OutOfOrder {
                index,
                applied: self.data.log.index(),
            });
        }
        let level = match &command.body {
            Some(Body::Founding(bootstrap)) if self.data.log.identity().is_none() => {
                bootstrap.feature_level
            }
            Some(Body::RaiseLevel(raise)) if self.data.log.identity().is_some() => {
                raise.feature_level
            }
            _ => 0,
        };
        if level > ACCEPTED_LEVEL_MAX {
            return Err(ApplyError::UnknownLevel(level));
        }
        let mut batch = match &command.body {
            Some(Body::Batch(bytes)) => Some(decode_batch(bytes)?),
            Some(Body::Kept(_)) => return Err(ApplyError::Trimmed),
            _ => None,
        };

        debug_assert!(
            self.work == WorkMeter::default() && self.notes == EntryNotes::default(),
            "an earlier change has left its work or its notes behind"
        );
        let mut body = command.body.clone();
        if self.feature_level() < FEATURE_LEVEL {
            old_rules::omit_later_fields(&self.data.log, &mut body, batch.as_mut());
        }

        let mut effects = Vec::new();
        self.data.log.advance(index, command);
        let ctx = OpContext {
            position: Position::new(index, 0),
            incarnation: 0,
            wall_ms: command.wall_ms,
        };
        let operations = batch.as_ref().map(|batch| batch.ops.len());
        self.work = WorkMeter::of_entry(self.data.log.level(), operations);
        let changes_header = !matches!(
            command.body,
            None | Some(Body::Batch(_) | Body::MemoryLimit(_))
        );
        if self.epoch().is_some() {
            self.run_timers(ctx, &mut effects);
            self.run_body(ctx, body.as_ref(), batch, &mut effects);
            self.continue_backlog(ctx, &mut effects);
        } else {
            self.await_epoch(ctx, body.as_ref(), &mut effects);
        }
        self.count_sessions();
        self.work = WorkMeter::default();
        let notes = std::mem::take(&mut self.notes);
        Ok(AppliedEntry {
            effects,
            is_tick: command.body.is_none(),
            changes_header: changes_header || self.data.access.fences().changed_at == index,
            cuts: notes.cuts,
            journal: notes.journal,
        })
    }

    fn run_body(
        &mut self,
        ctx: OpContext,
        body: Option<&Body>,
        batch: Option<command::Batch>,
        effects: &mut Vec<Effect>,
    ) {
        match body {
            None | Some(Body::Founding(_) | Body::Kept(_) | Body::Jump(_)) => {}
            Some(Body::Register(register)) => self.register(ctx, register, effects),
            Some(Body::Detach(detach)) => self.detach(ctx, detach.incarnation, effects),
            Some(Body::Configure(configure)) => {
                self.configure(configure);
                self.run_timers(ctx, effects);
            }
            Some(Body::Apply(apply)) => {
                self.apply_document(ctx, apply);
                self.run_timers(ctx, effects);
            }
            Some(Body::RaiseLevel(raise)) => self.raise_level(raise.feature_level),
            Some(Body::GiveNode(give)) => self.data.log.assign_node_id(*give),
            Some(Body::MemoryLimit(limit)) => self.limit_memory(*limit),
            Some(Body::NewEpoch(new)) => self.begin_epoch(ctx, *new, effects),
            Some(Body::Batch(_)) => {
                let batch = batch.expect("the caller has decoded the batch");
                self.apply_batch(ctx, batch, effects);
            }
        }
    }

    /// A new or restored log applies nothing until a `Founding` command brings its epoch.
    fn await_epoch(&mut self, ctx: OpContext, body: Option<&Body>, effects: &mut Vec<Effect>) {
        if self.data.log.replays(OldRule::TimersBeforeEpoch) {
            self.run_timers(ctx, effects);
        }
        if let Some(Body::Founding(bootstrap)) = body {
            self.bootstrap(bootstrap, effects);
            (self.data.access.revocations_mut()).date_restore(ctx.wall_ms / 1000);
        }
    }

    fn bootstrap(&mut self, bootstrap: &command::Founding, effects: &mut Vec<Effect>) {
        let is_restored = self.data.log.identity().is_some();
        let group = self.data.log.bootstrap(bootstrap);
        effects.push(Effect::Founded {
            epoch: bootstrap.epoch,
            group,
        });
        if is_restored {
            return;
        }
        if let Some(proposed) = &bootstrap.settings {
            self.data.settings = GroupSettings::new(self.data.settings.merged(proposed));
        }
        self.adopt_room_rules();
        self.data
            .producers
            .set_sweep_sessions_max(bootstrap.sweep_sessions_max);
    }

    /// Returns a namespace, creating it if necessary. The caller must then call
    /// [`Self::reconcile_namespace`], unless the namespace existed and its sessions, events and
    /// keys are unchanged.
    fn namespace_mut(&mut self, name: &str) -> &mut NamespaceState {
        self.data
            .namespaces
            .get_or_create(name, &self.data.settings, self.data.log.level())
    }

    /// Changes a namespace, if it exists, and then calls [`Self::reconcile_namespace`].
    fn change_namespace(&mut self, name: &str, change: impl FnOnce(&mut NamespaceState)) {
        if let Some(namespace) = self.data.namespaces.get_mut(name) {
            change(namespace);
            self.reconcile_namespace(name);
        }
    }

    /// Restores a namespace's invariants after a change, and pins or drops the events that have
    /// left retention.
    fn reconcile_namespace(&mut self, name: &str) {
        while let Some(leaving) = self.data.namespaces.reconcile(name, &self.data.settings) {
            self.pin_or_drop(name, leaving);
        }
    }
}

/// Checks that a command without a known body is a tick, and not a command of a newer build.
fn reject_unknown_body(entry: &Bytes) -> Result<(), ApplyError> {
    const KNOWN: [u32; 3] = [1, 2, 3];
    let mut rest = entry.clone();
    while !rest.is_empty() {
        let (tag, wire_type) = decode_key(&mut rest)?;
        if !KNOWN.contains(&tag) {
            return Err(ApplyError::UnknownBody(tag));
        }
        skip_field(wire_type, tag, &mut rest, DecodeContext::default())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use roomcast_proto::command::{Command, Founding, GiveNode};
    use roomcast_types::ids::NodeId;

    use super::*;
    use crate::log::GivenNode;

    fn apply(state: &mut GroupState, index: u64, body: Body) {
        let command = Command {
            version: COMMAND_VERSION,
            body: Some(body),
            ..Command::default()
        };
        state.apply_command(index, &command).unwrap();
    }

    fn give(node_id: NodeId, token: u64) -> Body {
        Body::GiveNode(GiveNode { node_id, token })
    }

    #[test]
    fn a_node_id_is_assigned_once_and_survives_a_snapshot() {
        let mut state = GroupState::new();
        let founding = Founding {
            epoch: 1,
            feature_level: FEATURE_LEVEL,
            ..Founding::default()
        };
        apply(&mut state, 1, Body::Founding(founding));

        apply(&mut state, 4, give(4, 1));
        for (index, later) in [(5, give(4, 2)), (6, give(3, 3))] {
            apply(&mut state, index, later);
            assert_eq!(state.given_node(), GivenNode { node: 4, token: 1 });
        }
        let restored = GroupState::decode(&state.encode()).unwrap();
        assert_eq!((restored.given_node().node, &restored), (4, &state));
    }
}
