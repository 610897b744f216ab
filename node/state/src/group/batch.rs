//! Applies the operations of a batch, and suspends a batch that has done enough work
//! (docs/internals/design.md, "Bounded work").
//!
//! The proposer cannot know what an operation costs: a disconnect may end one membership or a
//! thousand. Apply therefore counts the work of a batch, and suspends the batch after 32,768 units.
//! The node sends the same batch again, and apply continues with the next operation. Nothing in the
//! batch is rejected or reordered, and other nodes' batches are applied in between. An operation's
//! position is in the entry that completes it.
//!
//! A broadcast with acknowledgements captures the member sets of its rooms without visiting the
//! members. Only the node that sent the broadcast lists them, in its fan-out.
//!
//! An entry can exceed the limit by one of these steps, each listed with its bound:
//!
//! - `socketsJoin` or `socketsLeave`, whose result holds at one position: more than 100,000
//!   memberships are rejected.
//! - Selecting sessions, and noting them in the backlog: one visit to each membership of the
//!   selection.
//! - Ending or resuming one session: `rooms_per_socket_max`, and one counter for each of
//!   `subscriber_events`.
//! - Publishing, pinning or dropping one event: 16,384 rooms, and `subscribers_max`.
//! - Discarding the old accounts before a rebuild: freeing one list for each publisher in each
//!   room.
//! - Passing changed settings or fences to the namespaces: one visit to each of `namespaces_max`.

use bytes::Bytes;
use prost::Message;
use roomcast_proto::command;
use roomcast_proto::command::op::Kind;
use roomcast_types::ids::{Position, SocketId};

use super::sessions::bytes16;
use super::{ApplyError, GroupState, OpContext};
use crate::effects::{Effect, OpResult, Refusal};
use crate::producers::{AppliedBatch, BatchProgress, SequenceCheck};
use crate::work::{Allowance, LOOKUPS_PER_UNIT};

impl GroupState {
    pub(super) fn apply_batch(
        &mut self,
        ctx: OpContext,
        batch: command::Batch,
        effects: &mut Vec<Effect>,
    ) {
        let command::Batch {
            incarnation,
            sequence,
            ops,
        } = batch;
        let Some(producer) = self.data.producers.get(incarnation) else {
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
        (sequence, start): (u64, BatchProgress),
        ops: Vec<command::Op>,
        effects: &mut Vec<Effect>,
    ) {
        let (index, incarnation) = (ctx.position.index, ctx.incarnation);
        self.work.begin_batch();
        let op_count = u32::try_from(ops.len()).expect("an entry is smaller than 4 GiB");
        let mut notable = Vec::new();
        for (op, operation) in (0..).zip(ops).skip(start.op as usize) {
            let position = Position::new(index, op);
            let ctx = OpContext { position, ..ctx };
            let result = if op == start.op && start.is_closing {
                self.continue_closures(ctx, self.allowance(), effects);
                self.notes.awaits_closures = self.data.sessions.next_closing().is_some();
                Some(OpResult::Done)
            } else if self.allowance().is_available() {
                self.work.count(self.base_work(&operation));
                Some(self.apply_operation(ctx, operation, effects))
            } else {
                None
            };
            let is_closing = std::mem::take(&mut self.notes.awaits_closures);
            let Some(result) = result.filter(|_| !is_closing) else {
                self.data
                    .producers
                    .suspend_batch(incarnation, BatchProgress { op, is_closing });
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
        self.data.producers.finish_batch(
            incarnation,
            AppliedBatch {
                sequence,
                index,
                op_count,
                notable,
            },
        );
    }

    fn apply_operation(
        &mut self,
        ctx: OpContext,
        operation: command::Op,
        effects: &mut Vec<Effect>,
    ) -> OpResult {
        if !self.data.access.fences().is_empty()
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
            Kind::CompleteSetup(setup) => self.complete_setup(&setup),
            Kind::Renew(renew) => self.renew(ctx, &renew),
            Kind::Join(join) => self.join(ctx, join, effects),
            Kind::TrimReplay(trim) => self.trim_replay(ctx, &trim),
            Kind::Trial(trial) => self.record_trial(ctx, &trial),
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

    /// Returns the work of reading an operation. Its changes are counted where they are made.
    fn base_work(&self, operation: &command::Op) -> usize {
        1 + match &operation.kind {
            Some(Kind::Connect(it)) => it.rooms.len(),
            Some(Kind::Publish(it)) => {
                let lookups = it.except.len() + it.after_keys.len();
                it.rooms.len() + lookups / LOOKUPS_PER_UNIT
            }
            Some(Kind::Join(it)) => it.rooms.len(),
            Some(Kind::Leave(it)) => it.rooms.len(),
            Some(Kind::AcknowledgeAll(it)) => it.except.len(),
            Some(Kind::Renew(it)) => {
                let id = it.socket.as_ref().and_then(|it| bytes16(&it.id).ok());
                let session = id.and_then(|id| self.data.sessions.get(&SocketId(id)));
                session.map_or(0, |it| it.room_grants().len())
            }
            _ => 0,
        }
    }

    /// Returns what the entry's operations may still do.
    pub(super) fn allowance(&self) -> Allowance {
        self.work.for_operations(self.data.log.level())
    }
}

/// Decodes a batch and checks that every operation has a known type.
pub(super) fn decode_batch(bytes: &Bytes) -> Result<command::Batch, ApplyError> {
    let batch = command::Batch::decode(bytes.clone())?;
    match batch.ops.iter().position(|op| op.kind.is_none()) {
        Some(op) => Err(ApplyError::UnknownOperation(op)),
        None => Ok(batch),
    }
}
