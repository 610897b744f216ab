//! Ends a session without losing a packet that its client has sent.
//!
//! A client keeps sending until it notices the end of its connection. The session therefore reads
//! until the client has closed its own side.
//!
//! The node first works off the client's backlog, which the next connection would overtake. It then
//! sends the JavaScript client a second OPEN packet with a heartbeat deadline of zero. That client
//! closes, buffers its further events and reconnects. For other clients, the node closes only its
//! own direction, at a moment when no acknowledgement is outstanding.
//!
//! The socket's disconnect enters the Raft log after the queued events have been handled, because
//! it would invalidate their operations. The node ends its backends' streams last. A node that only
//! tunnels a WebSocket asks the session's owner to drain it.

use std::pin::pin;
use std::time::Duration;

use roomcast_types::limits;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tracing::debug;

use super::Reader;
use crate::close::CloseReason;
use crate::handler::Handler;
use crate::registry::report_unread_packets;
use crate::session::SessionHandle;
use crate::transport::PacketSource;

type Condition = fn(&dyn Handler) -> bool;

impl<S: PacketSource> Reader<'_, S> {
    /// Returns `Draining` if the node must close the transport, and otherwise how it has ended.
    pub(super) async fn drain(&mut self) -> CloseReason {
        let draining = async {
            let began = Instant::now();
            self.wait_for_acks(began).await?;
            // The client's next connection would overtake the backlog.
            let deadline = began + limits::DRAIN_BACKLOG_DEADLINE;
            self.serve_until(deadline, |handler| !handler.has_backlog())
                .await?;
            if self.handle.ask_to_close() {
                self.read_until_silent(limits::RECONNECT_DEADLINE).await?;
            }
            Ok(())
        };
        draining.await.err().unwrap_or(CloseReason::Draining)
    }

    /// Handles the packets that were in flight when the node closed its side of the transport.
    pub(super) async fn read_last_packets(&mut self) {
        // A closed polling session accepts no further POST.
        let silence = match self.handle.is_websocket() {
            true => limits::CLOSE_LINGER_DEADLINE,
            false => Duration::ZERO,
        };
        self.read_until_silent(silence).await.ok();
    }

    /// Waits until the client has no acknowledgement outstanding. Pauses reading from a client
    /// that is never idle.
    async fn wait_for_acks(&mut self, began: Instant) -> Result<(), CloseReason> {
        let is_quiet: Condition = |handler| handler.is_quiet();
        self.serve_until(began + limits::PARTING_READS, is_quiet)
            .await?;
        let answered = wait_until(self.handle, &mut *self.handler, is_quiet);
        if timeout_at(began + limits::PARTING_DEADLINE, answered)
            .await
            .is_err()
        {
            debug!(sid = ?self.handle.sid(), "drain deadline passed with work in flight");
        }
        Ok(())
    }

    /// Handles packets until none is pending and `condition` holds, or until the deadline.
    async fn serve_until(
        &mut self,
        deadline: Instant,
        condition: Condition,
    ) -> Result<(), CloseReason> {
        let mut deadline = pin!(sleep_until(deadline));
        loop {
            let packet = tokio::select! {
                biased;
                () = deadline.as_mut() => return Ok(()),
                packet = self.source.next(self.handle.outbox()) => packet,
                () = wait_until(self.handle, &mut *self.handler, condition) => return Ok(()),
            };
            self.handle_packet(packet).await?;
            // After the task has used up its budget, the source would look empty.
            tokio::task::yield_now().await;
        }
    }

    /// Handles packets until none arrives for `silence`, or fails with the end of the transport.
    async fn read_until_silent(&mut self, silence: Duration) -> Result<(), CloseReason> {
        let reading = async {
            while let Ok(packet) = timeout(silence, self.source.next(self.handle.outbox())).await {
                self.handle_packet(packet).await?;
                tokio::task::coop::consume_budget().await;
            }
            Ok(())
        };
        let read = timeout(limits::DRAIN_READ_DEADLINE, reading).await;
        read.unwrap_or_else(|_| {
            report_unread_packets();
            // A packet may have been dropped, so no later one must be handled.
            Err(self.handle.begin_close(CloseReason::Draining))
        })
    }
}

/// Waits until `condition` holds and no upgrade is in progress.
async fn wait_until(session: &SessionHandle, handler: &mut dyn Handler, condition: Condition) {
    let mut step = limits::PARTING_STEP;
    while !condition(handler) || session.link().is_some_and(|link| link.is_upgrading()) {
        sleep(step).await;
        step = limits::DRAIN_STEP.min(step + step / 8);
    }
}
