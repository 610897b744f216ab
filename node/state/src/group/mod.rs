//! [`GroupState`] and all its methods. This file applies entries and their commands.
//!
//! - `connect`: the connect and resume operations.
//! - `sessions`: how sessions go away and end, and their lifecycle records.
//! - `detach`: detaching an incarnation, and marking its sessions as away.
//! - `closures`: closing the many sessions that one operation selects.
//! - `work`: the limit on an entry's work, and the evictions and drops beyond it.
//! - `epochs`: starting a new epoch, and the offsets of earlier ones.
//! - `tokens`: token renewal, and the grants of room tokens.
//! - `rooms`: join, leave, publish, and the server's operations on many sockets.
//! - `join_replay`: joins with a starting point.
//! - `retention`: timers, acknowledgements, and dropping or pinning events.
//! - `rules`: what room rules need beyond a single namespace.
//! - `configure`, `grace`: changes of the settings, and the time in which they can be undone.
//! - `shares`: each identity's share of the durable subscribers and namespaces.
//! - `memory`: the memory limit, and the growth that it rejects.
//! - `moderation`: deleting events, and listing and lifting revocations.
//! - `fences`, `purge`: namespaces that accept no operations, and the removal of their data.
//! - `losses`: dropping events whose payloads are lost.
//! - `replay`: reads of event sequences, for replays, history and stream consumers.
//! - `queries`: all other reads, and the form in which a thin gateway sends reads to a replica.
//! - `thin`: what a thin gateway receives and holds.
//! - `snapshot`: encoding, decoding, and restoring from a backup.
//!
//! An entry is applied in this order: log time advances, due timers fire, the command runs, the
//! backlog continues, acknowledged events are dropped early, subscribers over their limits end, and
//! the lifecycle records are stored. Each operation of a batch is applied whole or rejected whole.

mod closures;
mod configure;
mod connect;
mod detach;
mod epochs;
mod fences;
mod grace;
mod join_replay;
mod losses;
mod memory;
mod moderation;
mod purge;
pub mod queries;
mod replay;
mod retention;
mod rooms;
mod rules;
mod sessions;
mod shares;
mod snapshot;
pub mod thin;
mod tokens;
mod work;

use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet, Vector};
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use roomcast_proto::command;
use roomcast_proto::command::command::Body;
use roomcast_proto::command::op::Kind;
use roomcast_types::ids::{Incarnation, NodeId, Pid, Position, SocketId};

use crate::backlog::Backlog;
use crate::bucket::{BUCKET_COUNT, default_table};
use crate::budget::Budget;
use crate::effect::{Effect, OpResult, Refusal, WindowCuts};
use crate::features::{COMMAND_VERSION, FEATURE_LEVEL, Feature, Features};
use crate::fences::Fences;
use crate::format::wire_struct;
use crate::identity::GroupIdentity;
use crate::lineage::Lineage;
use crate::namespace::Namespace;
use crate::producer::{AppliedBatch, Producer, Progress, SequenceCheck};
use crate::public;
use crate::records::{Records, WallClock};
use crate::revocations::Revocations;
use crate::routes::Routes;
use crate::rule_bounds::RuleBounds;
use crate::session::Session;
use crate::session_index::SessionIndex;
use crate::settings::Settings;
use crate::subscribers::EndedByLimit;
use crate::timers::Timers;
use crate::tombstones::Tombstones;
pub use grace::{GraceStatus, Removals};
pub use memory::NamespaceMemory;
pub use queries::{Counts, Fate, MembersPage, MembersQuery, NamespaceCounts, Payload};
pub use replay::{
    FollowCursor, FollowItem, FollowPage, FollowQuery, HistoryFrom, HistoryPage, Owed,
};
pub use retention::ACKNOWLEDGE_EXCEPT_MAX;
pub use rooms::{KEY_BYTES_MAX, TARGETS_MAX};

/// The most target and excluded rooms that the server may name from `Feature::Channels` on. Part
/// of the format.
pub const SERVER_TARGETS_MAX: usize = 16_384;

/// The most memberships that one operation may change, or sessions that it may select. Every
/// replica pauses meanwhile. It equals the sessions of a full node. Part of the format.
const AFFECTED_MAX: usize = 100_000;

/// The maximum log time (146,000 years), chosen so that adding a window cannot overflow.
const LOG_TIME_MAX_US: u64 = 1 << 62;

/// The longest address of a gateway: a host name and a port. Part of the format.
const ADDRESS_BYTES_MAX: usize = 253 + 6;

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

/// The replicated state of one group. Cloning is O(1).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupState {
    /// The index of the last applied entry.
    index: u64,
    /// Microseconds measured by leaders since the group was bootstrapped. It never decreases.
    log_time_us: u64,
    /// When the last entry was written.
    wall_clock: WallClock,
    /// Set by the `Founding` command. No other command is applied before it.
    identity: Option<GroupIdentity>,
    /// The logs that this log was restored from.
    lineage: Lineage,
    /// The replicated settings in effect. Only `set_settings` changes them.
    settings: Settings,
    /// The same settings, for applications to borrow.
    pub(crate) public_settings: Arc<public::Settings>,
    /// The former settings that still decide which events are stored.
    grace: grace::Periods,
    /// The features that all members are known to support.
    features: Features,
    /// The last assigned node id.
    assigned_node: GivenNode,
    /// Registered incarnations.
    producers: OrdMap<Incarnation, Producer>,
    /// The gateways of each room.
    routes: Routes,
    /// Detached incarnations, oldest first; at most `RETIRED_MAX`.
    retired: Vector<Incarnation>,
    /// All sessions, including away ones.
    sessions: OrdMap<SocketId, Arc<Session>>,
    /// Sessions by pid, the secret that a client resumes with.
    pids: OrdMap<Pid, SocketId>,
    /// Pids of expired sessions, oldest first; at most `EXPIRED_MAX`.
    expired: Vector<Pid>,
    /// The pids of `expired`, for lookup.
    expired_set: OrdSet<Pid>,
    /// Sessions by identity and token.
    session_index: SessionIndex,
    /// Revoked tokens.
    revocations: Revocations,
    /// The namespaces that accept no operations.
    fences: Fences,
    /// Durable subscribers that exceeded a limit and have not reconnected.
    ended_by_limit: EndedByLimit,
    /// Durable subscribers that have pinned events.
    pinning: OrdSet<SocketId>,
    /// The work that later entries continue.
    backlog: Backlog,
    /// What the current entry may still do of that work. Zero between entries.
    budget: Budget,
    /// The work that the current entry has done, or its batch has. Zero between entries.
    work: usize,
    /// Whether the current operation has left sessions to the backlog. False between operations.
    awaits_closures: bool,
    /// Namespaces that have a session, a replayable event or a key, plus the dormant ones.
    namespaces: OrdMap<Arc<str>, Arc<Namespace>>,
    /// Empty namespaces that once had events, ordered by low-water mark; at most `DORMANT_MAX`.
    /// They are kept so that history pages know what their rooms dropped.
    dormant: OrdSet<(Position, Arc<str>)>,
    /// The creator and the name of each namespace that has a creator.
    creators: OrdSet<(Arc<str>, Arc<str>)>,
    /// The low-water marks of deleted namespaces.
    tombstones: Tombstones,
    /// What the rooms of each rule have dropped in deleted namespaces.
    rule_bounds: RuleBounds,
    /// The memory limit and its use.
    ledger: memory::Ledger,
    /// Recent lifecycle records.
    records: Records,
    /// Timers for session expiry, retention and idempotency keys.
    timers: Timers,
    /// The next early-drop check of each namespace. A due check may be deferred to a later entry.
    drop_checks: Timers<Arc<str>>,
    /// The current entry's early evictions. Empty between entries.
    cuts: WindowCuts,
    /// The current entry's records for the gateways' router. Empty between entries.
    journal: thin::Journal,
}

/// The result of applying one entry.
#[derive(Debug)]
pub struct AppliedEntry {
    /// The entry's effects, in order.
    pub effects: Vec<Effect>,
    /// Whether the entry has no command.
    pub is_tick: bool,
    /// Whether the entry may change the settings, the feature level, the fences or the nodes.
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

impl GroupState {
    /// Creates the state before the first entry.
    #[must_use]
    pub fn new() -> Self {
        Self {
            index: 0,
            log_time_us: 0,
            wall_clock: WallClock::default(),
            identity: None,
            lineage: Lineage::default(),
            settings: Settings::DEFAULT,
            public_settings: Arc::new(public::Settings::DEFAULT),
            grace: grace::Periods::default(),
            features: Features::default(),
            assigned_node: GivenNode::default(),
            producers: OrdMap::new(),
            routes: Routes::default(),
            retired: Vector::new(),
            sessions: OrdMap::new(),
            pids: OrdMap::new(),
            expired: Vector::new(),
            expired_set: OrdSet::new(),
            session_index: SessionIndex::default(),
            revocations: Revocations::default(),
            fences: Fences::default(),
            ended_by_limit: EndedByLimit::default(),
            pinning: OrdSet::new(),
            backlog: Backlog::default(),
            budget: Budget::default(),
            work: 0,
            awaits_closures: false,
            namespaces: OrdMap::new(),
            dormant: OrdSet::new(),
            creators: OrdSet::new(),
            tombstones: Tombstones::default(),
            rule_bounds: RuleBounds::default(),
            ledger: memory::Ledger::default(),
            records: Records::default(),
            timers: Timers::default(),
            drop_checks: Timers::default(),
            cuts: WindowCuts::default(),
            journal: thin::Journal::default(),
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
        if index <= self.index {
            return Err(ApplyError::OutOfOrder {
                index,
                applied: self.index,
            });
        }
        let level = match &command.body {
            Some(Body::Founding(bootstrap)) if self.identity.is_none() => bootstrap.feature_level,
            Some(Body::RaiseLevel(raise)) if self.identity.is_some() => raise.feature_level,
            _ => 0,
        };
        if level > FEATURE_LEVEL {
            return Err(ApplyError::UnknownLevel(level));
        }
        let batch = match &command.body {
            Some(Body::Batch(bytes)) => Some(decode_batch(bytes)?),
            Some(Body::Kept(_)) => return Err(ApplyError::Trimmed),
            _ => None,
        };

        let mut effects = Vec::new();
        self.index = index;
        let log_time_us = self.log_time_us.saturating_add(command.elapsed_us);
        self.log_time_us = log_time_us.min(LOG_TIME_MAX_US);
        self.wall_clock = WallClock(command.wall_ms);
        let ctx = OpContext {
            position: Position::new(index, 0),
            incarnation: 0,
            wall_ms: command.wall_ms,
        };
        self.budget = match self.features().has(Feature::Slices) {
            true => Budget::of_entry(batch.as_ref().map(|batch| batch.ops.len())),
            false => Budget::UNLIMITED,
        };
        let changes_header = !matches!(
            command.body,
            None | Some(Body::Batch(_) | Body::MemoryLimit(_))
        );
        self.run_timers(ctx, &mut effects);
        match (self.epoch(), &command.body) {
            (Some(_), body) => {
                self.run_body(ctx, body.as_ref(), batch, &mut effects);
                self.finish_entry(ctx, &mut effects);
            }
            (None, Some(Body::Founding(bootstrap))) => self.bootstrap(bootstrap, &mut effects),
            (None, _) => {}
        }
        self.count_sessions();
        (self.budget, self.work) = (Budget::default(), 0);
        Ok(AppliedEntry {
            effects,
            is_tick: command.body.is_none(),
            changes_header: changes_header || self.fences.changed_at == index,
            cuts: std::mem::take(&mut self.cuts),
            journal: std::mem::take(&mut self.journal),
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
            None | Some(Body::Founding(_) | Body::Kept(_)) => {}
            Some(Body::Register(register)) => self.register(ctx, register, effects),
            Some(Body::Detach(detach)) => self.detach(ctx, detach.incarnation, effects),
            Some(Body::Configure(configure)) => {
                self.configure(configure);
                self.run_timers(ctx, effects);
            }
            Some(Body::RaiseLevel(raise)) => self.raise_level(raise.feature_level),
            Some(Body::GiveNode(give)) => self.assign_node_id(*give),
            Some(Body::MemoryLimit(limit)) => self.limit_memory(*limit),
            Some(Body::NewEpoch(new)) => self.begin_epoch(ctx, *new, effects),
            Some(Body::Batch(_)) => {
                let batch = batch.expect("the caller has decoded the batch");
                self.apply_batch(ctx, batch, effects);
            }
        }
    }

    fn finish_entry(&mut self, ctx: OpContext, effects: &mut Vec<Effect>) {
        let position = self.position();
        self.budget.reserve();
        if !self.backlog.is_empty() {
            self.budget =
                self.continue_closures(OpContext { position, ..ctx }, self.budget, effects);
            self.budget.reserve();
            self.fit_oversized();
            self.budget.reserve();
            self.drop_unpinned();
            self.budget.reserve();
            self.exclude_sessions(OpContext { position, ..ctx }, effects);
            self.continue_purges(effects);
            self.budget.reserve();
        }
        self.sweep(OpContext { position, ..ctx }, effects);
        self.budget.reserve();
        self.release_acknowledged();
        self.run_early_drops();
        self.budget.reserve();
        self.end_over_limit(ctx, effects);
        // An ended subscriber may have been the last orphan, which would leave an empty backlog.
        self.forget_swept();
        self.commit_records();
        self.budget.reserve();
        self.shed_tombstones();
    }

    fn bootstrap(&mut self, bootstrap: &command::Founding, effects: &mut Vec<Effect>) {
        if let Some(identity) = &mut self.identity {
            // A restored log takes only the epoch. Everything else comes from the backup.
            identity.epoch = bootstrap.epoch;
            self.lineage.awaits_epoch = false;
            effects.push(Effect::Founded {
                epoch: identity.epoch,
                group: identity.group,
            });
            return;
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
        self.features = Features::of_level(bootstrap.feature_level);
        if let Some(settings) = &bootstrap.settings {
            let settings = self.settings.clone().with(settings);
            self.set_settings(settings.limited_to(self.features));
        }

        self.adopt_rules();
        if self.features().has(Feature::Slices) {
            self.backlog.sweep_sessions_max = bootstrap.sweep_sessions_max;
        }
        effects.push(Effect::Founded {
            epoch: bootstrap.epoch,
            group: bootstrap.group,
        });
    }

    fn raise_level(&mut self, level: u32) {
        let before = self.features;
        self.features = Features::of_level(before.level().max(level));
        if !before.has(Feature::ExactRules) && self.features().has(Feature::ExactRules) {
            self.begin_exact_rules();
        }
        if !before.has(Feature::SafeResumes) {
            for id in self.pinning.clone() {
                self.record_earlier_drops(&id);
            }
        }
    }

    /// Assigns a node id, unless the same or a higher id was already assigned.
    fn assign_node_id(&mut self, give: command::GiveNode) {
        if self.features().has(Feature::Gateways) && give.node_id > self.assigned_node.node {
            self.assigned_node = GivenNode {
                node: give.node_id,
                token: give.token,
            };
        }
    }

    fn register(
        &mut self,
        ctx: OpContext,
        register: &command::Register,
        effects: &mut Vec<Effect>,
    ) {
        let (node, incarnation) = (register.node_id, register.incarnation);
        let has_orphans = self.backlog.detached.contains_key(&incarnation);
        if has_orphans || self.retired.contains(&incarnation) {
            return;
        }
        if !self.producers.contains_key(&incarnation) {
            let older: Vec<Incarnation> = self
                .producers
                .values()
                .filter(|producer| producer.node == node)
                .map(|producer| producer.incarnation)
                .collect();
            for older in older {
                self.detach(ctx, older, effects);
            }
            let mut producer = Producer::new(node, incarnation);
            let is_known = self.features().has(Feature::Gateways);
            let address = Some(register.address.as_str()).filter(|_| is_known);
            let fits = |address: &&str| (1..=ADDRESS_BYTES_MAX).contains(&address.len());
            producer.gateway = address.filter(fits).map(Arc::from);
            self.routes.gateway_count += usize::from(producer.gateway.is_some());
            self.producers.insert(incarnation, producer);
        }
        effects.push(Effect::Registered { node, incarnation });
    }

    fn apply_batch(&mut self, ctx: OpContext, batch: command::Batch, effects: &mut Vec<Effect>) {
        let command::Batch {
            incarnation,
            sequence,
            ops,
        } = batch;
        let Some(producer) = self.producers.get(&incarnation) else {
            effects.push(Effect::UnknownProducer {
                incarnation,
                sequence,
            });
            return;
        };
        match producer.check_sequence(sequence) {
            SequenceCheck::Next => {}
            SequenceCheck::Old => return,
            SequenceCheck::Gap { expected } => {
                effects.push(Effect::Gap {
                    incarnation,
                    sequence,
                    expected,
                });
                return;
            }
            SequenceCheck::Repeat(applied) => {
                for (op, result) in applied.results() {
                    let position = Position::new(applied.index, op);
                    effects.push(Effect::Op {
                        incarnation,
                        sequence,
                        op,
                        position,
                        result,
                    });
                }
                return;
            }
        }
        let start = producer.suspended.unwrap_or_default();
        self.apply_operations(
            OpContext { incarnation, ..ctx },
            (sequence, start),
            ops,
            effects,
        );
    }

    /// Applies a batch from `start` on, and suspends it when the entry has done enough work.
    fn apply_operations(
        &mut self,
        ctx: OpContext,
        (sequence, start): (u64, Progress),
        ops: Vec<command::Op>,
        effects: &mut Vec<Effect>,
    ) {
        let (index, incarnation) = (ctx.position.index, ctx.incarnation);
        // Due timers must not keep the batch from advancing.
        self.work = 0;
        let op_count = u32::try_from(ops.len()).expect("an entry is smaller than 4 GiB");
        let mut notable = Vec::new();
        for (op, operation) in (0..).zip(ops).skip(start.op as usize) {
            let position = Position::new(index, op);
            let ctx = OpContext { position, ..ctx };
            let result = if op == start.op && start.is_closing {
                self.continue_closures(ctx, self.allowance(), effects);
                self.awaits_closures = !self.backlog.closing.is_empty();
                Some(OpResult::Done)
            } else if self.allowance().has_work() {
                self.work += self.base_work(&operation);
                Some(self.apply_operation(ctx, operation, effects))
            } else {
                None
            };
            let is_closing = std::mem::take(&mut self.awaits_closures);
            let Some(result) = result.filter(|_| !is_closing) else {
                if let Some(producer) = self.producers.get_mut(&incarnation) {
                    producer.suspended = Some(Progress { op, is_closing });
                }
                return effects.push(Effect::Suspended {
                    incarnation,
                    sequence,
                });
            };
            if !matches!(result, OpResult::Done | OpResult::Joined(_)) {
                notable.push((op, result.stored()));
            }
            effects.push(Effect::Op {
                incarnation,
                sequence,
                op,
                position,
                result,
            });
        }
        if let Some(producer) = self.producers.get_mut(&incarnation) {
            producer.applied(AppliedBatch {
                sequence,
                index,
                op_count,
                notable,
            });
        }
    }

    fn apply_operation(
        &mut self,
        ctx: OpContext,
        operation: command::Op,
        effects: &mut Vec<Effect>,
    ) -> OpResult {
        if !self.fences.is_empty()
            && let Some(fence) = operation.kind.as_ref().and_then(|it| self.fence_of(it))
        {
            return OpResult::Refused(Refusal::Fenced(fence));
        }
        let result = match operation
            .kind
            .expect("the operation's type was checked when the batch was decoded")
        {
            Kind::Connect(connect) => self.connect(ctx, connect, effects),
            Kind::Resume(resume) => self.resume(ctx, &resume, effects),
            Kind::Renew(renew) => self.renew(ctx, &renew),
            Kind::Join(join) => self.join(ctx, join, effects),
            Kind::TrimReplay(trim) => self.trim_replay(ctx, &trim),
            Kind::Leave(leave) => self.leave(ctx, leave, effects),
            Kind::Publish(publish) => self.publish(ctx, publish, effects),
            Kind::Away(away) => self.away(ctx, away, effects),
            Kind::Disconnect(disconnect) => self.disconnect(ctx, disconnect, effects),
            Kind::Acknowledge(acknowledge) => self.acknowledge(ctx, acknowledge),
            Kind::AcknowledgeAll(report) => self.acknowledge_all(ctx, &report),
            Kind::SocketsJoin(join) => self.sockets_join(ctx, &join, effects),
            Kind::SocketsLeave(leave) => self.sockets_leave(ctx, &leave, effects),
            Kind::DisconnectSockets(disconnect) => {
                self.disconnect_sockets(ctx, &disconnect, effects)
            }
            Kind::SetStatus(set) => self.set_status(ctx, &set),
            Kind::SetData(set) => self.set_data(ctx, &set),
            Kind::DeleteEvent(delete) => self.delete_event(&delete),
            Kind::LoseEvent(lose) => self.lose_event(ctx, &lose, effects),
            Kind::LiftRevocation(lift) => self.lift_revocation(&lift),
            Kind::ChangeFences(change) => self.change_fences(&change),
            Kind::Revoke(revoke) => self.revoke(ctx, &revoke, effects),
        };
        self.count_sessions();
        result.unwrap_or_else(OpResult::Refused)
    }
}

/// Decodes a batch and checks that every operation has a known type.
fn decode_batch(bytes: &Bytes) -> Result<command::Batch, ApplyError> {
    let batch = command::Batch::decode(bytes.clone())?;
    match batch.ops.iter().position(|op| op.kind.is_none()) {
        Some(op) => Err(ApplyError::UnknownOperation(op)),
        None => Ok(batch),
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
    use roomcast_proto::command::{Command, Founding, GiveNode, RaiseLevel};

    use super::*;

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
            feature_level: Feature::Permissions.level(),
            ..Founding::default()
        };
        apply(&mut state, 1, Body::Founding(founding));
        apply(&mut state, 2, give(4, 9));
        assert_eq!(state.given_node(), GivenNode::default(), "not understood");
        let without = GroupState::decode(&state.encode()).unwrap();
        assert_eq!(without, state);
        let feature_level = Feature::Gateways.level();
        apply(
            &mut state,
            3,
            Body::RaiseLevel(RaiseLevel { feature_level }),
        );
        apply(&mut state, 4, give(4, 1));
        for (index, later) in [(5, give(4, 2)), (6, give(3, 3))] {
            apply(&mut state, index, later);
            assert_eq!(state.given_node(), GivenNode { node: 4, token: 1 });
        }
        let restored = GroupState::decode(&state.encode()).unwrap();
        assert_eq!((restored.given_node().node, &restored), (4, &state));
    }
}
