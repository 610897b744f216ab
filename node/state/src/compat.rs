//! Released items that must be defined in this crate. Only `roomcast::compat` and tests use them.
//! The internal types of the same names describe the variants.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_proto::command::Command;
use roomcast_types::ids::{GroupId, Incarnation, NodeId, Pid, Position, SocketId};

use crate::effects::{self, ExpiredSession, ResumeRefusal, SubscriberLimit};
use crate::group::{AppliedEntry, ApplyError, GroupState};
use crate::public::{Event, Settings};

/// One consequence of an entry. An operation's effects precede its [`Effect::Op`].
#[derive(Debug, Clone)]
pub enum Effect {
    Joined {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
        namespace: Arc<str>,
        rooms: Vec<Arc<str>>,
    },
    Left {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
        namespace: Arc<str>,
        rooms: Vec<Arc<str>>,
    },
    Published(Arc<Event>),
    Fenced {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
        generation: u64,
    },
    Kicked {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
        close: bool,
    },
    Revoked {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
    },
    CrowdedOut {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
    },
    WentAway {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
    },
    Ended {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
        namespace: Arc<str>,
        expired: bool,
        limit: Option<SubscriberLimit>,
    },
    Expired {
        position: Position,
        runner: Incarnation,
        session: ExpiredSession,
    },
    Op {
        incarnation: Incarnation,
        sequence: u64,
        op: u32,
        position: Position,
        result: OpResult,
    },
    Gap {
        incarnation: Incarnation,
        sequence: u64,
        expected: u64,
    },
    UnknownProducer {
        incarnation: Incarnation,
        sequence: u64,
    },
    Registered {
        node: NodeId,
        incarnation: Incarnation,
    },
    Detached {
        position: Position,
        node: NodeId,
        incarnation: Incarnation,
    },
    Founded {
        epoch: u64,
        group: GroupId,
    },
}

/// The outcome of one operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OpResult {
    Done,
    Duplicate { first: Position },
    Resume(Verdict),
    Refused(Refusal),
}

/// Why an operation was not applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    Stale,
    KeyReused,
    Limit,
    TooLarge,
    Invalid,
    NamespacesFull,
    SubscribersFull,
    TokenRevoked,
    TooManySessions,
    RevocationsFull,
}

/// The outcome of a resume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Recovered {
        socket: SocketId,
        pid: Option<Pid>,
        generation: u64,
        start: Position,
        rooms: Vec<Arc<str>>,
    },
    NotRecovered(ResumeRefusal),
}

impl GroupState {
    /// Applies an entry, and returns its effects.
    ///
    /// # Errors
    /// As for [`Self::apply_command`].
    pub fn apply(&mut self, index: u64, command: &Command) -> Result<Vec<Effect>, ApplyError> {
        self.apply_command(index, command).map(effects_of)
    }

    /// Decodes and applies an entry, and returns its effects.
    ///
    /// # Errors
    /// As for [`Self::apply_entry`].
    pub fn apply_encoded(&mut self, index: u64, entry: &Bytes) -> Result<Vec<Effect>, ApplyError> {
        self.apply_entry(index, entry).map(effects_of)
    }

    /// Returns the settings in effect.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        self.settings.public()
    }
}

/// Matches a value of an internal enum. The listed variants keep the listed fields, and the arms
/// after the semicolon convert the others.
macro_rules! convert {
    ($value:ident: $type:ident, $($variant:ident { $($field:ident),+ }),+; $($arms:tt)+) => {
        match $value {
            $(effects::$type::$variant { $($field,)+ .. } => $type::$variant { $($field),+ },)+
            $($arms)+
        }
    };
}

fn effects_of(entry: AppliedEntry) -> Vec<Effect> {
    entry.effects.into_iter().filter_map(effect_of).collect()
}

/// Returns `None` for an effect that no release had.
fn effect_of(effect: effects::Effect) -> Option<Effect> {
    Some(convert! { effect: Effect,
        Joined { position, socket, owner, namespace, rooms },
        Left { position, socket, owner, namespace, rooms },
        Fenced { position, socket, owner, generation },
        Kicked { position, socket, owner, close },
        Revoked { position, socket, owner },
        CrowdedOut { position, socket, owner },
        WentAway { position, socket, owner },
        Ended { position, socket, owner, namespace, expired, limit },
        Expired { position, runner, session },
        Gap { incarnation, sequence, expected },
        UnknownProducer { incarnation, sequence },
        Registered { node, incarnation },
        Detached { position, node, incarnation },
        Founded { epoch, group };
        effects::Effect::Suspended { .. } | effects::Effect::Lost { .. } => return None,
        effects::Effect::Excluded { .. } => return None,
        effects::Effect::Published(event) => {
            Effect::Published(Arc::new(Arc::unwrap_or_clone(event).into()))
        }
        effects::Effect::Op { incarnation, sequence, op, position, result } => {
            Effect::Op { incarnation, sequence, op, position, result: result_of(result) }
        }
    })
}

fn result_of(result: effects::OpResult) -> OpResult {
    match result {
        effects::OpResult::Done | effects::OpResult::Joined(_) => OpResult::Done,
        effects::OpResult::Duplicate { first } => OpResult::Duplicate { first },
        effects::OpResult::Refused(refusal) => OpResult::Refused(match refusal {
            effects::Refusal::Stale => Refusal::Stale,
            effects::Refusal::KeyReused => Refusal::KeyReused,
            effects::Refusal::Limit | effects::Refusal::Overloaded => Refusal::Limit,
            effects::Refusal::TooLarge => Refusal::TooLarge,
            effects::Refusal::Invalid
            | effects::Refusal::Fenced(_)
            | effects::Refusal::KeyExpired
            | effects::Refusal::OutOfOrder => Refusal::Invalid,
            effects::Refusal::NamespacesFull => Refusal::NamespacesFull,
            effects::Refusal::SubscribersFull => Refusal::SubscribersFull,
            effects::Refusal::TokenRevoked => Refusal::TokenRevoked,
            effects::Refusal::TooManySessions => Refusal::TooManySessions,
            effects::Refusal::RevocationsFull => Refusal::RevocationsFull,
        }),
        effects::OpResult::Resume(verdict) => OpResult::Resume(convert! { verdict: Verdict,
            Recovered { socket, pid, generation, start, rooms };
            effects::Verdict::NotRecovered(reason) => Verdict::NotRecovered(reason),
        }),
    }
}
