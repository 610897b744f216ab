//! Orders the acknowledgements that the server sends to a socket's client.
//!
//! Acknowledgements are not in the Raft log, so they are buffered in memory while the outbox is
//! full. If the buffer overflows, the transport is closed.

use std::collections::VecDeque;
use std::sync::Arc;

use roomcast_engine::{CloseReason, Frames, PushError};
use roomcast_types::ids::Position;
use roomcast_types::limits;

use super::delivery::{Delivery, Mode};
use super::local::LocalSocket;
use super::quota::FrameQuota;

/// Tracks the operations that handlers have issued for a socket. An acknowledgement is sent only
/// after the operations that were issued before it have completed.
#[derive(Debug, Default)]
pub(super) struct Operations {
    issued: u64,
    /// How many operations have an outcome. Invariant: `completed <= issued`.
    completed: u64,
    /// Waiting acknowledgements in order, each with the value that `completed` must reach first.
    acks: VecDeque<(u64, Arc<Frames>)>,
}

impl Operations {
    /// Whether every operation has an outcome.
    pub(super) fn are_completed(&self) -> bool {
        self.completed >= self.issued
    }

    /// Drops the waiting acknowledgements.
    pub(super) fn drop_acks(&mut self) {
        self.acks = VecDeque::new();
    }

    /// Takes the next acknowledgement whose operations have completed.
    fn pop_ack(&mut self) -> Option<Arc<Frames>> {
        let (issued, _) = self.acks.front()?;
        if *issued > self.completed {
            return None;
        }
        self.acks.pop_front().map(|(_, frames)| frames)
    }
}

impl LocalSocket {
    /// Sends an acknowledgement in log order: after the events before `position`, and before later
    /// events.
    pub fn ack_at(self: &Arc<Self>, position: Position, frames: Arc<Frames>) {
        let delivery = &mut *self.delivery.lock();
        if delivery.is_live() {
            if self.session.try_push(&frames) != Err(PushError::Full) {
                return;
            }
            self.fall_behind(delivery);
        }
        self.hold_at(delivery, position, frames);
    }

    /// Sends an acknowledgement as soon as the operations issued so far have completed.
    pub fn ack_after_operations(self: &Arc<Self>, frames: Arc<Frames>) {
        let delivery = &mut *self.delivery.lock();
        if delivery.is_closed() {
            return;
        }
        if delivery.operations.are_completed() {
            self.send(delivery, frames);
        } else if self.reserve(&mut delivery.quota, &frames) {
            let issued = delivery.operations.issued;
            delivery.operations.acks.push_back((issued, frames));
        }
    }

    /// Sends frames that have no log position, without waiting for a catch-up to finish.
    pub fn send_now(self: &Arc<Self>, frames: &Arc<Frames>) {
        let delivery = &mut *self.delivery.lock();
        if !delivery.is_closed() {
            self.send(delivery, Arc::clone(frames));
        }
    }

    /// Records that an operation was issued for this socket.
    pub fn operation_issued(&self) {
        self.delivery.lock().operations.issued += 1;
    }

    /// Records that an operation has completed, and sends the acknowledgements that waited for it.
    pub fn operation_completed(self: &Arc<Self>) {
        let delivery = &mut *self.delivery.lock();
        delivery.operations.completed += 1;
        while let Some(frames) = delivery.operations.pop_ack() {
            delivery.quota.release(&frames);
            self.send(delivery, frames);
        }
    }

    /// Whether every operation issued for this socket has an outcome.
    pub fn has_completed_operations(&self) -> bool {
        self.delivery.lock().operations.are_completed()
    }

    /// Waits until the acknowledgements that wait for operations now have been sent.
    pub async fn acks_sent(&self) {
        let issued = self.delivery.lock().operations.issued;
        while self.delivery.lock().operations.completed < issued && !self.is_stopped() {
            // About one commit. Few callers have to wait, so a socket has no notification for it.
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    }

    /// Records that a handler has yet to acknowledge an event from this socket.
    pub fn ack_opened(&self) {
        self.delivery.lock().acks_due += 1;
    }

    /// Records that the event was acknowledged, or never will be.
    pub fn ack_closed(&self) {
        self.delivery.lock().acks_due -= 1;
    }

    /// Pushes an acknowledgement that has no log position, or buffers it until the catch-up finds
    /// space. These acknowledgements keep their order.
    pub(super) fn send(self: &Arc<Self>, delivery: &mut Delivery, frames: Arc<Frames>) {
        let is_next = match &delivery.mode {
            Mode::CatchingUp(backlog) => backlog.acks.is_empty(),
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
            backlog.acks.push_back(frames);
        }
    }

    /// Buffers an ack request or acknowledgement until the socket's replay reaches `position`.
    pub(super) fn hold_at(&self, delivery: &mut Delivery, position: Position, frames: Arc<Frames>) {
        if let Mode::CatchingUp(backlog) = &mut delivery.mode
            && self.reserve(&mut delivery.quota, &frames)
        {
            backlog.early.push(position, frames);
        }
    }

    /// Reserves quota for frames that cannot be replayed. They must not be dropped, so the
    /// transport is closed if the quota or the socket's share of `deliveries` is exhausted.
    pub(super) fn reserve(&self, quota: &mut FrameQuota, frames: &Frames) -> bool {
        let (account, held) = (self.session.account(), quota.cost());
        let is_keeping_up = held <= limits::BURST_BYTES
            || held <= limits::SOCKET_ANSWERS_HELD_BYTES_MAX && self.session.is_writable();
        let free = account.memory().deliveries.free();
        let has_memory = is_keeping_up && account.may_overdraw(held, frames)
            || limits::is_within_share((held + frames.len()) as u64, free as u64);
        let has_capacity = has_memory && quota.try_acquire(frames);
        if !has_capacity {
            self.session.close(CloseReason::SlowConsumer);
        } else if quota.cost() > limits::QUEUE_ALLOWANCE_BYTES {
            account.charge(frames);
        }
        has_capacity
    }
}
