//! Drives the state, the reference model and a twin restored from a snapshot in lockstep.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use roomcast_proto::command::{self, command::Body};
use roomcast_state::{
    COMMAND_VERSION, Effect, FEATURE_LEVEL, GroupState, OpResult, Refusal, Verdict,
};
use roomcast_types::ids::{Position, SocketId};

use crate::model::Model;
use crate::script;
use crate::steps::{Act, EPOCH, SETTINGS, Step};

/// So few that most detaches leave orphans for the next entries.
const SWEEP_SESSIONS_MAX: u32 = 1;

/// The state and everything that it is compared with.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) state: GroupState,
    pub(crate) model: Model,
    /// Restored from a snapshot during the run; it must stay equal to `state`.
    pub(crate) twin: Option<GroupState>,

    /// Receives one `Acknowledge` per session where the others receive an `AcknowledgeAll`.
    pub(crate) plain: Option<GroupState>,
    /// The next entry for `plain`, if it differs.
    instead: Option<Body>,
    pub(crate) index: u64,
    pub(crate) next_incarnation: u64,
    pub(crate) next_socket: u8,
    /// Batches that were accepted: incarnation, sequence, bytes.
    pub(crate) sent: Vec<(u64, Bytes)>,
    /// Every applied entry, in order.
    pub(crate) entries: Vec<Bytes>,
    /// Each socket's rooms, according to the effects.
    pub(crate) told: BTreeMap<SocketId, BTreeSet<String>>,
}

impl World {
    pub(crate) fn new() -> Self {
        let mut world = Self {
            state: GroupState::new(),
            model: Model::new(EPOCH, SETTINGS),
            twin: None,

            plain: None,
            instead: None,
            index: 0,
            next_incarnation: 1,
            next_socket: 1,
            sent: Vec::new(),
            entries: Vec::new(),
            told: BTreeMap::new(),
        };
        let rules = script::room_rules("/:a:0:1,/:b:20000:2");
        world.model.room_rules.clone_from(&rules.rules);
        let settings = Some(command::Settings {
            room_retentions: Some(rules),
            ..SETTINGS.to_command()
        });
        world.apply(
            0,
            Some(Body::Founding(command::Founding {
                epoch: EPOCH,
                group: 1,
                table: Vec::new(),
                settings,
                feature_level: FEATURE_LEVEL,
                sweep_sessions_max: SWEEP_SESSIONS_MAX,
            })),
        );
        world.step(&Step::Register {
            node: 1,
            fresh: true,
        });
        world.step(&Step::Register {
            node: 2,
            fresh: true,
        });
        world
    }

    fn apply(&mut self, elapsed_ms: u64, body: Option<Body>) -> Vec<Effect> {
        self.index += 1;
        let elapsed_us = self.model.unambiguous_ms(elapsed_ms) * 1000;
        let wall_ms = 1_000_000 + self.index;
        let entry = command::Command {
            version: COMMAND_VERSION,
            elapsed_us,
            wall_ms,
            body,
        };
        let bytes: Bytes = entry.encode_to_vec().into();
        self.entries.push(bytes.clone());
        let before = self.state.clone();
        let effects = self
            .state
            .apply_entry(self.index, &bytes)
            .expect("a known command")
            .effects;
        assert_eq!(self.state.check_since(&before), Ok(()));

        if let Some(twin) = &mut self.twin {
            let same = twin
                .apply_entry(self.index, &bytes)
                .expect("a known command")
                .effects;
            assert_eq!(format!("{effects:?}"), format!("{same:?}"));
        }
        if let Some(plain) = &mut self.plain {
            let body = self.instead.take().or(entry.body);
            let entry = command::Command { body, ..entry };
            plain
                .apply_command(self.index, &entry)
                .expect("a known command");
        }
        self.model.index = self.index;
        self.model.pass(elapsed_us);
        self.listen(&effects);
        effects
    }

    /// Tracks the effects as a node's fan-out would.
    fn listen(&mut self, effects: &[Effect]) {
        for effect in effects {
            match effect {
                Effect::Joined { socket, rooms, .. } => {
                    let told = self.told.entry(*socket).or_default();
                    for room in rooms {
                        assert!(told.insert(room.to_string()), "joined twice");
                    }
                }
                Effect::Left { socket, rooms, .. } => {
                    let told = self.told.get_mut(socket).expect("it has joined");
                    for room in rooms {
                        assert!(told.remove(&**room), "left without having joined");
                    }
                }
                Effect::Ended { socket, .. } => {
                    assert_eq!(self.told.remove(socket), Some(BTreeSet::new()));
                }
                Effect::Op {
                    result: OpResult::Resume(Verdict::Recovered { socket, rooms, .. }),
                    position,
                    ..
                } if position.index == self.index => {
                    let rooms: BTreeSet<String> = rooms.iter().map(|r| r.to_string()).collect();
                    assert_eq!(self.told.get(socket), Some(&rooms));
                }
                _ => {}
            }
        }
    }

    pub(crate) fn step(&mut self, step: &Step) {
        let index = self.index;
        self.entry(step);
        if self.index > index {
            self.finish_entry();
        }
    }

    fn finish_entry(&mut self) {
        let end = Position::new(self.index, u32::MAX);
        self.model.close_waiting(end, None);
        self.model.sweep(end, SWEEP_SESSIONS_MAX as usize);
        self.model.drop_early();
        self.model.end_over_limit();
        self.model.commit_records();
    }

    fn entry(&mut self, step: &Step) {
        match step {
            Step::Tick { elapsed_ms } => drop(self.apply(*elapsed_ms, None)),
            Step::Register { node, fresh } => {
                self.next_incarnation += u64::from(*fresh);
                let (node_id, incarnation) = (*node, self.next_incarnation * 10);
                let register = command::Register {
                    node_id,
                    incarnation,
                    address: if node_id == 2 { "h:2" } else { "" }.to_owned(),
                };
                self.apply(0, Some(Body::Register(register)));
                self.model.register(node_id, incarnation);
            }
            Step::Detach { pick } => {
                let Some(&incarnation) = self.model.producers.keys().nth(*pick) else {
                    return;
                };
                self.apply(0, Some(Body::Detach(command::Detach { incarnation })));
                self.model.detach(incarnation);
            }
            Step::Configure { count, bytes, ms } => self.configure(*count, *bytes, *ms),
            Step::Batch {
                producer,
                elapsed_ms,
                acts,
            } => self.batch(*producer, *elapsed_ms, acts),
            Step::Report {
                producer,
                back,
                except,
                more,
                odd,
            } => {
                let Some(incarnation) = self.pick(*producer) else {
                    return;
                };
                let report = self.report(incarnation, (*back, except), *more, *odd);
                // A session that is cut off follows reports, but cannot acknowledge.
                if self.model.closing.is_empty() && !self.model.suspended.contains_key(&incarnation)
                {
                    self.instead = Some(self.one_by_one(incarnation, &report));
                } else if self.plain.is_some() {
                    return;
                }
                self.send(incarnation, 0, vec![report]);
            }
            Step::Restore { unconfirmed } => self.restore(*unconfirmed),
            Step::NewEpoch { unconfirmed, loss } => self.new_epoch(*unconfirmed, *loss),
            Step::Restart { discarded } => self.restart(*discarded),
            Step::Memory { free, of_sessions } => self.limit_memory(*free, *of_sessions),
            Step::Repeat { back } => self.repeat(*back),
            Step::Gap => {
                let Some((&incarnation, &(_, last))) = self.model.producers.iter().next() else {
                    return;
                };
                let act = command::op::Kind::Publish(command::Publish {
                    namespace: "/".to_owned(),
                    ..command::Publish::default()
                });
                let ops = vec![command::Op { kind: Some(act) }];
                let bytes = script::batch(incarnation, last + 2, ops);
                self.without_consequence(bytes);
            }
        }
    }

    /// Restores every state from itself. A first leader bootstraps it, and both nodes register.
    fn restore(&mut self, unconfirmed: u64) {
        let shared_through = self.index - unconfirmed;
        self.index += 1;
        let states = std::iter::once(&mut self.state);
        for state in states.chain(&mut self.twin).chain(&mut self.plain) {
            state.begin_restored_log(shared_through, 1_000_000 + self.index);
        }
        self.model.index = self.index;
        self.model.restore(shared_through);
        self.model.commit_records();
        self.told
            .retain(|id, _| self.model.sessions.contains_key(id));
        let founding = command::Founding {
            epoch: self.model.epoch,
            ..command::Founding::default()
        };
        self.apply(0, Some(Body::Founding(founding)));
        self.register_again();
    }

    fn restart(&mut self, discarded: u64) {
        self.model.restarts.insert(self.index + 1, discarded);
        let number = self.model.number(self.index + 1);
        self.apply(0, Some(Body::Jump(command::Jump { number })));
    }

    fn new_epoch(&mut self, unconfirmed: u64, loss: u64) {
        let new = command::NewEpoch {
            epoch: self.model.epoch + 1,
            shared_through: self.index - unconfirmed,
            loss,
        };
        self.apply(0, Some(Body::NewEpoch(new)));
        self.model.new_epoch(new.shared_through, loss);
        self.finish_entry();
        self.register_again();
    }

    /// The capacity is so large that no record or tombstone has to give way.
    fn limit_memory(&mut self, free: u64, of_sessions: bool) {
        let (capacity, own) = (1 << 31, self.state.state_bytes());
        let other_bytes =
            capacity / 8 * 7 - free - if of_sessions { own.sessions } else { own.total };
        let limit = command::MemoryLimit {
            capacity,
            node_id: 1,
            own_bytes: own.total,
            other_bytes,
            own_session_bytes: own.sessions,
            other_session_bytes: other_bytes * u64::from(of_sessions),
            groups: 2,
        };
        self.apply(0, Some(Body::MemoryLimit(limit)));
    }

    fn register_again(&mut self) {
        self.step(&Step::Register {
            node: 1,
            fresh: true,
        });
        self.entry(&Step::Register {
            node: 2,
            fresh: true,
        });
    }

    fn configure(&mut self, count: u64, bytes: u64, ms: u64) {
        let proposed = command::Settings {
            retention_count: count,
            retention_bytes: bytes,
            retention_ms: ms,
            retention_min_ms: ms / 7,
            key_window_ms: ms / 2,
            subscriber_events: count / 2,
            subscriber_bytes: bytes / 2,
            subscriber_window_ms: ms / 3,
            retention_overrides: overrides(count + bytes, ms),
            room_retentions: Some(script::room_rules(&room_rules(ms))),
            sessions_per_identity_max: Some((count % 4) as u32),
            sessions_per_identity_policy: (bytes % 3) as i32,
            ..command::Settings::default()
        };
        let replaces = self.state.document().version;
        let apply = command::Apply {
            version: replaces + 1,
            replaces,
            id: replaces + 1,
            settings: Some(proposed.clone()),
            document: Bytes::from_static(b"sealed"),
            is_initial: false,
        };
        self.apply(0, Some(Body::Apply(apply)));
        self.model.settings = self.model.settings.clone().with(&proposed);
        self.model.overrides(proposed.retention_overrides);
        self.model.room_rules = proposed.room_retentions.expect("rules").rules;
        self.model.enforce();
    }

    /// Applies a batch that must change nothing; a tick in its place would leave the same state.
    fn without_consequence(&mut self, bytes: Bytes) -> Vec<Effect> {
        let mut ticked = self.state.clone();
        let tick = command::Command {
            version: COMMAND_VERSION,
            wall_ms: 1_000_000 + self.index + 1,
            ..command::Command::default()
        };
        ticked.apply_command(self.index + 1, &tick).expect("a tick");
        let effects = self.apply(0, Some(Body::Batch(bytes)));
        assert_eq!(self.state, ticked);
        effects
    }

    fn repeat(&mut self, back: usize) {
        let Some((incarnation, bytes)) = self.sent.iter().rev().nth(back).cloned() else {
            return;
        };
        let effects = self.without_consequence(bytes);
        let known = self.model.producers.contains_key(&incarnation);
        for effect in &effects {
            match effect {
                Effect::Op { position, .. } => assert!(known && position.index < self.index),
                Effect::UnknownProducer { .. } => assert!(!known),
                // The backlog continues in any entry.
                Effect::Revoked { .. } | Effect::WentAway { .. } => {}
                Effect::Left { .. } | Effect::Ended { .. } | Effect::Expired { .. } => {}
                other => panic!("a repeat has no other effects: {other:?}"),
            }
        }
    }

    /// The batch in which a report's sessions are acknowledged each by itself.
    fn one_by_one(&self, incarnation: u64, report: &command::Op) -> Body {
        let mut model = self.model.clone();
        model.operate(incarnation, Position::new(self.index + 1, 0), report);
        let moved = model.sessions.iter().filter(|(id, session)| {
            session.owner == incarnation && session.cursor > self.model.sessions[id].cursor
        });
        let acknowledge = moved.map(|(id, session)| command::Acknowledge {
            socket: Some(command::SocketRef {
                id: Bytes::copy_from_slice(&id.0),
                generation: session.generation,
            }),
            offset: Some(command::Offset {
                epoch: self.model.epoch,
                index: self.model.number(session.cursor.index),
                op: session.cursor.op,
            }),
            replayed: None,
        });
        let ops = acknowledge.map(|acknowledge| command::Op {
            kind: Some(command::op::Kind::Acknowledge(acknowledge)),
        });
        let last = self.model.producers[&incarnation].1;
        Body::Batch(script::batch(incarnation, last + 1, ops.collect()))
    }

    fn pick(&self, producer: usize) -> Option<u64> {
        let count = self.model.producers.len().max(1);
        self.model.producers.keys().nth(producer % count).copied()
    }

    fn batch(&mut self, producer: usize, elapsed_ms: u64, acts: &[Act]) {
        let Some(incarnation) = self.pick(producer) else {
            return;
        };
        // Ids are chosen from the state before the batch, as a node would choose them.
        let ops = acts.iter().map(|act| self.operation(incarnation, act));
        let mut ops: Vec<command::Op> = ops.collect();
        // After the first operation a used id may be free again, but ids must never be reused.
        let mut number = 0;
        ops.retain(|op| {
            number += 1;
            number == 1 || !self.connects_taken(op)
        });
        self.send(incarnation, elapsed_ms, ops);
    }

    fn connects_taken(&self, op: &command::Op) -> bool {
        let Some(command::op::Kind::Connect(connect)) = &op.kind else {
            return false;
        };
        let mut taken = self.model.sessions.keys();
        taken.any(|id| id.0[..] == connect.id[..])
    }

    /// Applies the producer's next batch, and checks its results against the model. A suspended
    /// batch is sent in its place.
    fn send(&mut self, incarnation: u64, elapsed_ms: u64, ops: Vec<command::Op>) {
        let last = self.model.producers[&incarnation].1;
        let suspended = self.model.suspended.remove(&incarnation);
        let (ops, waiting) = suspended.map_or((ops, None), |(ops, number)| (ops, Some(number)));
        let bytes = script::batch(incarnation, last + 1, ops.clone());
        let before = self.state.clone();
        let effects = self.apply(elapsed_ms, Some(Body::Batch(bytes.clone())));
        let is_suspended = effects
            .iter()
            .any(|it| matches!(it, Effect::Suspended { .. }));
        let mut results = effects.iter().filter_map(|effect| match effect {
            Effect::Op {
                op,
                position,
                result,
                ..
            } => Some((*op, *position, result.stored())),
            _ => None,
        });
        for (number, op) in (0..).zip(&ops).skip(waiting.unwrap_or(0) as usize) {
            let at = Position::new(self.index, number);
            let result = results.next();
            // The model counts no bytes. It checks that rejected growth changes nothing, and that
            // one budget does not reject the growth of the other.
            if result == Some((number, at, OpResult::Refused(Refusal::Overloaded))) {
                self.check_scarcity(op);
                assert_eq!(
                    deleted_by(&self.model, op),
                    None,
                    "a deletion needs no memory"
                );
                let otherwise = self.model.clone().operate(incarnation, at, op);
                assert!(!matches!(otherwise, OpResult::Duplicate { .. }), "{op:?}");
                continue;
            }
            let expected = if waiting == Some(number) {
                self.model.close_waiting(at, None);
                self.model.has_deferred = !self.model.closing.is_empty();
                OpResult::Done
            } else {
                self.model.operate(incarnation, at, op)
            };
            if std::mem::take(&mut self.model.has_deferred) {
                self.model
                    .suspended
                    .insert(incarnation, (ops.clone(), number));
                return assert_eq!((result, is_suspended), (None, true));
            }
            if let Some(deleted) =
                deleted_by(&self.model, op).filter(|_| expected == OpResult::Done)
                && self.was_full(&before, (incarnation, last + 1), &ops[..=number as usize])
            {
                self.check_scarcity(op);
                self.model.evict_at(deleted);
            }
            assert_eq!(result, Some((number, at, expected)), "{op:?}");
        }
        assert_eq!((results.next(), is_suspended), (None, false));
        self.sent.push((incarnation, bytes));
        self.model
            .producers
            .entry(incarnation)
            .and_modify(|producer| producer.1 = last + 1);
    }

    /// Checks that the budget in which an operation grows is scarce.
    fn check_scarcity(&self, op: &command::Op) {
        let limit = self.state.memory_limit().expect("a limit");
        let is_scarce = limit.other_bytes > limit.capacity / 2;
        let is_of_sessions = limit.other_session_bytes > 0;
        assert!(
            is_scarce && grows_sessions(op) == Some(is_of_sessions),
            "{op:?}"
        );
    }

    /// Whether there was no memory for the notice that ends `ops`. The model counts no bytes, so
    /// this repeats the last entry on a copy, with an ordinary event instead of the notice.
    fn was_full(&self, before: &GroupState, batch: (u64, u64), ops: &[command::Op]) -> bool {
        let (mut state, mut ops, last) = (before.clone(), ops.to_vec(), ops.len() - 1);
        if let Some(command::op::Kind::Publish(notice)) = &mut ops[last].kind {
            notice.deletes = None;
        }
        let entry = self.entries.last().expect("an entry").clone();
        let mut entry = command::Command::decode(entry).expect("a command");
        entry.body = Some(Body::Batch(script::batch(batch.0, batch.1, ops)));
        let bytes: Bytes = entry.encode_to_vec().into();
        let applied = state.apply_entry(self.index, &bytes);
        let is_rejection = |effect: &Effect| match effect {
            Effect::Op { op, result, .. } => {
                *op as usize == last && *result == OpResult::Refused(Refusal::Overloaded)
            }
            _ => false,
        };
        let effects = applied.expect("a known command").effects;
        effects.iter().any(is_rejection)
    }
}

/// Returns no proposal, an empty list, or overrides for one namespace, for both, or twice for one.
fn overrides(pick: u64, ms: u64) -> Option<command::RetentionOverrides> {
    let some: &[(&str, u64, u64)] = match pick % 6 {
        0 => return None,
        1 => &[],
        2 => &[("/x", ms * 2, ms)],
        3 => &[("/*", ms / 2, 0), ("/x*", ms / 3, ms / 30)],
        4 => &[("/*", ms / 3, ms / 4), ("/x", ms, 0), ("/xy*", 1, 1)],
        _ => &[("/x", ms / 2, 0), ("/x", ms / 2, 0)],
    };
    let overrides = some
        .iter()
        .map(|(name, ms, min)| command::RetentionOverride {
            namespaces: (*name).to_owned(),
            retention_ms: *ms,
            retention_min_ms: *min,
        });
    Some(command::RetentionOverrides {
        overrides: overrides.collect(),
    })
}

/// Returns no rules, or rules by time, by count or by both. Some of them overlap.
fn room_rules(ms: u64) -> String {
    match ms % 5 {
        0 | 1 => "none".to_owned(),
        2 => format!("/:a:{}:0,/*:b:0:2", 1 + 2 * ms),
        3 => format!("/*:*:{}:1,/x:c:0:3,/:a*:{}:0", 1 + 3 * ms, 1 + ms / 2),
        _ => "/*:*:0:1".to_owned(),
    }
}

/// Returns whether an operation grows the sessions or the events, or `None` if it grows neither.
fn grows_sessions(op: &command::Op) -> Option<bool> {
    use command::op::Kind::{Connect, Join, Publish, SetData, SetStatus, SocketsJoin};
    match op.kind.as_ref()? {
        Connect(_) | Join(_) | SetData(_) | SetStatus(_) | SocketsJoin(_) => Some(true),
        Publish(_) => Some(false),
        _ => None,
    }
}

/// Returns the event that an operation deletes with a notice.
fn deleted_by(model: &Model, op: &command::Op) -> Option<Position> {
    let command::op::Kind::Publish(publish) = op.kind.as_ref()? else {
        return None;
    };
    model.position(&publish.deletes?)
}
