//! The state of one group, and how an entry moves it: log time first, then what became due, then
//! the body of the command, then early drops.

use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet, Vector};
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use roomcast_proto::command;

use super::bucket::{BUCKET_COUNT, default_table};
use super::effect::Effect;
use super::forgotten::Forgotten;
use super::identified::Identified;
use super::limited::Limited;
use super::lineage::Lineage;
use super::namespace::Namespace;
use super::nodes::GivenNode;
use super::producer::Producer;
use super::records::Records;
use super::revocations::Revocations;
use super::session::Session;
use super::settings::Settings;
use super::timers::Timers;
use roomcast_core::ids::{GroupId, Incarnation, Pid, Position, SocketId};

/// The command format that this build writes and understands.
pub const COMMAND_VERSION: u32 = 1;
/// The highest feature level that this build understands.
pub const FEATURE_LEVEL: u32 = 4;
/// The feature level that enables removing rooms on resume, token revocation and the limit on
/// sessions per identity. Below it, apply ignores those fields, as older builds do.
pub const LEVEL_OF_RIGHTS: u32 = 2;
/// The feature level at which gateways register their addresses and the log assigns node ids.
pub const LEVEL_OF_GATEWAYS: u32 = 3;
/// The feature level at which every node understands the backend messages of `Welcome.level` 1.
pub const LEVEL_OF_BACKENDS: u32 = 4;

/// The maximum log time (146,000 years), chosen so that adding a window cannot overflow.
const LOG_TIME_MAX_US: u64 = 1 << 62;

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
    pub(super) index: u64,
    /// Microseconds measured by leaders since the group was bootstrapped. It never decreases.
    pub(super) log_time_us: u64,
    /// When the last entry was written.
    pub(super) written: Written,
    /// Set by the `Founding` command. No other command is applied before it.
    pub(super) founding: Option<Identity>,
    /// The logs that this log was restored from.
    pub(super) lineage: Lineage,
    /// The replicated settings in effect.
    pub(super) settings: Settings,
    /// The feature level that all members are known to support.
    pub(super) feature_level: u32,
    /// The last assigned node id.
    pub(super) given: GivenNode,
    /// Registered incarnations.
    pub(super) producers: OrdMap<Incarnation, Producer>,
    /// Detached incarnations, oldest first; at most `RETIRED_MAX`.
    pub(super) retired: Vector<Incarnation>,
    /// All sessions, including away ones.
    pub(super) sessions: OrdMap<SocketId, Arc<Session>>,
    /// Sessions by pid, the secret that a client resumes with.
    pub(super) pids: OrdMap<Pid, SocketId>,
    /// Pids of expired sessions, oldest first; at most `EXPIRED_MAX`.
    pub(super) expired: Vector<Pid>,
    /// The pids of `expired`, for lookup.
    pub(super) expired_set: OrdSet<Pid>,
    /// Sessions by identity and token.
    pub(super) identified: Identified,
    /// Revoked tokens.
    pub(super) revocations: Revocations,
    /// Durable subscribers that exceeded a limit and have not reconnected.
    pub(super) limited: Limited,
    /// Durable subscribers that have pinned events.
    pub(super) sparing: OrdSet<SocketId>,
    /// Durable subscribers that are over their limits. Empty between entries.
    pub(super) overrun: OrdSet<SocketId>,
    /// Namespaces that have a session, a replayable event or a key, plus the dormant ones.
    pub(super) namespaces: OrdMap<Arc<str>, Arc<Namespace>>,
    /// Empty namespaces that once had events, ordered by low-water mark; at most `DORMANT_MAX`.
    /// They are kept so that history pages know what their rooms dropped.
    pub(super) dormant: OrdSet<(Position, Arc<str>)>,
    /// The low-water marks of deleted namespaces.
    pub(super) forgotten: Forgotten,
    /// Recent lifecycle records.
    pub(super) records: Records,
    /// Timers for session expiry, retention and idempotency keys.
    pub(super) timers: Timers,
    /// The next early-drop check of each namespace. A due check may be deferred to a later entry.
    pub(super) looks: Timers<Arc<str>>,
}

/// The leader's wall clock at an entry, in Unix milliseconds; 0 if unknown. It is for display only:
/// snapshots omit it, and comparisons of states ignore it.
#[derive(Debug, Clone, Copy, Default, Eq)]
pub(super) struct Written(pub(super) u64);

impl PartialEq for Written {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// The values that are fixed when a group is bootstrapped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Identity {
    /// Part of every offset of this log.
    pub(super) epoch: u64,
    /// This group's id.
    pub(super) group: GroupId,
    /// The group of each bucket.
    pub(super) table: Arc<[GroupId]>,
}

/// The context in which an operation is applied.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    pub(super) position: Position,
    /// The producer of the batch; 0 outside a batch.
    pub(super) incarnation: Incarnation,
    /// The leader's wall clock, in Unix milliseconds.
    pub(super) wall_ms: u64,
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
            index: 0,
            log_time_us: 0,
            written: Written::default(),
            founding: None,
            lineage: Lineage::default(),
            settings: Settings::DEFAULT,
            feature_level: 0,
            given: GivenNode::default(),
            producers: OrdMap::new(),
            retired: Vector::new(),
            sessions: OrdMap::new(),
            pids: OrdMap::new(),
            expired: Vector::new(),
            expired_set: OrdSet::new(),
            identified: Identified::default(),
            revocations: Revocations::default(),
            limited: Limited::default(),
            sparing: OrdSet::new(),
            overrun: OrdSet::new(),
            namespaces: OrdMap::new(),
            dormant: OrdSet::new(),
            forgotten: Forgotten::default(),
            records: Records::default(),
            timers: Timers::default(),
            looks: Timers::default(),
        }
    }

    /// Decodes and applies a log entry. Payloads in the effects share the entry's bytes.
    ///
    /// # Errors
    /// If this build cannot interpret the entry. The node must then stop.
    pub fn apply_encoded(&mut self, index: u64, entry: &Bytes) -> Result<Vec<Effect>, ApplyError> {
        let command = command::Command::decode(entry.clone())?;
        if command.body.is_none() && command.version == COMMAND_VERSION {
            refuse_unknown_body(entry)?;
        }
        self.apply(index, &command)
    }

    /// Applies an entry. `index` must increase from call to call.
    ///
    /// # Errors
    /// If this build cannot interpret the entry. The state is unchanged, and the node must stop.
    pub fn apply(
        &mut self,
        index: u64,
        command: &command::Command,
    ) -> Result<Vec<Effect>, ApplyError> {
        use command::command::Body;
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
            Some(Body::Founding(founding)) if self.founding.is_none() => founding.feature_level,
            Some(Body::RaiseLevel(raise)) if self.founding.is_some() => raise.feature_level,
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
        self.written = Written(command.wall_ms);
        let moment = Moment {
            position: Position::new(index, 0),
            incarnation: 0,
            wall_ms: command.wall_ms,
        };
        self.run_timers(moment, &mut effects);
        if let Some(Body::Founding(founding)) = &command.body
            && self.epoch().is_none()
        {
            self.found(founding, &mut effects);
            return Ok(effects);
        }
        if self.epoch().is_none() {
            return Ok(effects);
        }
        match &command.body {
            None | Some(Body::Founding(_) | Body::Kept(_)) => {}
            Some(Body::Register(register)) => self.register(moment, register, &mut effects),
            Some(Body::Detach(detach)) => self.detach(moment, detach.incarnation, &mut effects),
            Some(Body::Configure(configure)) => {
                self.configure(configure);
                self.run_timers(moment, &mut effects);
            }
            Some(Body::RaiseLevel(raise)) => {
                self.feature_level = self.feature_level.max(raise.feature_level);
            }
            Some(Body::GiveNode(give)) => self.give_node(*give),
            Some(Body::Batch(_)) => {
                let batch = batch.expect("the batch was decoded above");
                self.apply_batch(moment, batch, &mut effects);
            }
        }
        self.run_looks();
        self.end_overrun(moment, &mut effects);
        self.settle_records();
        Ok(effects)
    }

    fn found(&mut self, founding: &command::Founding, effects: &mut Vec<Effect>) {
        if let Some(identity) = &mut self.founding {
            // A restored log takes only the epoch. Everything else comes from the backup.
            identity.epoch = founding.epoch;
            self.lineage.awaits_epoch = false;
            effects.push(Effect::Founded {
                epoch: identity.epoch,
                group: identity.group,
            });
            return;
        }
        let table = if founding.table.len() == BUCKET_COUNT as usize {
            founding.table.clone()
        } else {
            default_table(1)
        };
        self.founding = Some(Identity {
            epoch: founding.epoch,
            group: founding.group,
            table: table.into(),
        });
        if let Some(settings) = &founding.settings {
            self.settings = self
                .settings
                .clone()
                .with(settings)
                .of_level(founding.feature_level);
        }
        self.feature_level = founding.feature_level;
        effects.push(Effect::Founded {
            epoch: founding.epoch,
            group: founding.group,
        });
    }

    fn configure(&mut self, configure: &command::Configure) {
        let Some(proposed) = &configure.settings else {
            return;
        };
        self.settings = self
            .settings
            .clone()
            .with(proposed)
            .of_level(self.feature_level);
        if self.settings.lifecycle_records == 0 {
            self.records.clear();
        }
        let names: Vec<_> = self.namespaces.keys().cloned().collect();
        for name in names {
            let settings = &self.settings;
            if let Some(namespace) = self.namespaces.get_mut(&name) {
                let namespace = Arc::make_mut(namespace);
                namespace.retention = settings.retention_of(&name);
                namespace.enforce_size(settings);
                namespace.keys.shrink(settings.keys_max);
            }
            self.settle(&name);
        }
        self.check_spared();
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
fn refuse_unknown_body(entry: &Bytes) -> Result<(), ApplyError> {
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
