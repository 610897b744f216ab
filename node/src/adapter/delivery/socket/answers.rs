//! Answers to events of a socket's client: where they stand in its stream, and the operations that
//! they wait for. None of it is in the log, so it is held in memory while the outbox is full; at
//! the bound the transport is closed.

use std::collections::VecDeque;
use std::sync::Arc;

use super::delivery::{Delivery, Mode};
use super::local::LocalSocket;
use super::quota::Quota;
use roomcast_core::ids::Position;
use roomcast_engine::{CloseReason, Frames, PushError};

/// Operations that handlers have issued for a socket, and the answers that wait for them: an answer
/// leaves after the operations that were issued before it.
#[derive(Debug, Default)]
pub(super) struct Operations {
    issued: u64,
    /// How many of them have their outcome. Invariant: `completed <= issued`.
    completed: u64,
    /// Answers, each with how many operations must be completed before it leaves; in their order.
    answers: VecDeque<(u64, Arc<Frames>)>,
}

impl Operations {
    /// Whether every operation has its outcome.
    pub(super) fn are_completed(&self) -> bool {
        self.completed >= self.issued
    }

    /// Drops the answers that wait.
    pub(super) fn drop_answers(&mut self) {
        self.answers = VecDeque::new();
    }

    /// Takes the next answer that has nothing more to wait for.
    fn pop_answer(&mut self) -> Option<Arc<Frames>> {
        let (issued, _) = self.answers.front()?;
        if *issued > self.completed {
            return None;
        }
        self.answers.pop_front().map(|(_, frames)| frames)
    }
}

impl LocalSocket {
    /// Puts an answer into the stream at its position: after the events before it, before those
    /// after.
    pub(crate) fn answer_at(self: &Arc<Self>, position: Position, frames: Arc<Frames>) {
        let delivery = &mut *self.delivery.lock();
        if delivery.is_live() {
            if self.session.try_push(&frames) != Err(PushError::Full) {
                return;
            }
            self.fall_behind(delivery);
        }
        self.hold_at(delivery, position, frames);
    }

    /// Sends an answer as soon as the operations issued so far are completed.
    pub(crate) fn answer_after_issued(self: &Arc<Self>, frames: Arc<Frames>) {
        let delivery = &mut *self.delivery.lock();
        if delivery.is_closed() {
            return;
        }
        if delivery.operations.are_completed() {
            self.send(delivery, frames);
        } else if self.reserve(&mut delivery.quota, &frames) {
            let issued = delivery.operations.issued;
            delivery.operations.answers.push_back((issued, frames));
        }
    }

    /// Sends a frame now, whatever the mode: for answers that have no place in the log.
    pub(crate) fn answer_now(self: &Arc<Self>, frames: &Arc<Frames>) {
        let delivery = &mut *self.delivery.lock();
        if !delivery.is_closed() {
            self.send(delivery, Arc::clone(frames));
        }
    }

    /// An operation was issued for this socket.
    pub(crate) fn operation_issued(&self) {
        self.delivery.lock().operations.issued += 1;
    }

    /// An operation of this socket has its outcome; answers that waited for it leave.
    pub(crate) fn operation_completed(self: &Arc<Self>) {
        let delivery = &mut *self.delivery.lock();
        delivery.operations.completed += 1;
        while let Some(frames) = delivery.operations.pop_answer() {
            delivery.quota.release(&frames);
            self.send(delivery, frames);
        }
    }

    /// Whether every operation that was issued for this socket has its outcome.
    pub(crate) fn has_completed_operations(&self) -> bool {
        self.delivery.lock().operations.are_completed()
    }

    /// A handler has an event of this socket to answer.
    pub(crate) fn answer_opened(&self) {
        self.delivery.lock().answers_due += 1;
    }

    /// The event was answered, or will not be.
    pub(crate) fn answer_closed(&self) {
        self.delivery.lock().answers_due -= 1;
    }

    /// Pushes an answer without a place in the log, or holds it until the catch-up finds space:
    /// none overtakes another.
    fn send(self: &Arc<Self>, delivery: &mut Delivery, frames: Arc<Frames>) {
        let is_next = match &delivery.mode {
            Mode::CatchingUp(backlog) => backlog.answers.is_empty(),
            Mode::Live | Mode::Closed => true,
        };
        if is_next && self.session.try_push(&frames) != Err(PushError::Full) {
            return;
        }
        if delivery.is_live() {
            self.fall_behind(delivery);
        }
        if let Mode::CatchingUp(backlog) = &mut delivery.mode
            && self.reserve(&mut delivery.quota, &frames)
        {
            backlog.answers.push_back(frames);
        }
    }

    /// Holds a question or an answer of a socket that catches up until the replay has reached its
    /// place.
    pub(super) fn hold_at(&self, delivery: &mut Delivery, position: Position, frames: Arc<Frames>) {
        if let Mode::CatchingUp(backlog) = &mut delivery.mode
            && self.reserve(&mut delivery.quota, &frames)
        {
            backlog.early.push(position, frames);
        }
    }

    /// Takes room for frames that no replay brings. Without room the transport is closed: they
    /// cannot be dropped.
    fn reserve(&self, quota: &mut Quota, frames: &Frames) -> bool {
        let has_room = quota.try_acquire(frames);
        if !has_room {
            self.session.close(CloseReason::SlowConsumer);
        }
        has_room
    }
}
