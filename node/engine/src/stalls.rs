//! Closes connections that hold scarce memory and make no progress. Their clients can resume.

use std::sync::Arc;

use roomcast_platform::metrics;
use roomcast_types::limits;
use tokio::task::coop::consume_budget;
use tokio::time::sleep;

use super::close::CloseReason;
use super::engine::Engine;
use super::outbox::{REPLAYS, STALL_CHECKS};

/// What the kernel holds for a client that does not read. A container's limit includes it.
const KERNEL_BYTES: usize = 2 * limits::SEND_BUFFER_BYTES as usize;

impl Engine {
    /// Closes stalled connections whenever their memory is needed. Never returns.
    pub async fn close_stalled(self: Arc<Self>) {
        loop {
            sleep(limits::STALL_DEADLINE / STALL_CHECKS as u32).await;
            let memory = self.memory();
            let are_uploads_due = memory.are_uploads_contended();
            let has_borrowed = |owner: &str| memory.requests.held_by(owner) > 0;
            let is_loan_due = memory.requests.is_scarce() && REPLAYS.into_iter().any(has_borrowed);
            let readers_max = match is_loan_due || memory.deliveries.is_scarce() {
                true => 0,
                false => memory.connections.free() / KERNEL_BYTES,
            };
            if !are_uploads_due && self.registry().count() <= readers_max {
                continue;
            }
            let mut readers = 0;
            for session in self.registry().sessions() {
                consume_budget().await;
                let is_not_reading = session.outbox().count_stalled_check() > STALL_CHECKS;
                readers += usize::from(is_not_reading);
                let reason = if is_not_reading && readers > readers_max {
                    CloseReason::SlowConsumer
                } else if are_uploads_due && session.account().is_stalled() {
                    CloseReason::Overloaded
                } else {
                    continue;
                };
                if !session.is_closed() {
                    metrics::limits_reached("stalled_transfer").increment(1);
                    session.close(reason);
                }
            }
        }
    }
}
