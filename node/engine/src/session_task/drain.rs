//! Ends a session without losing a packet that its client has sent.
//!
//! A client keeps sending until it notices the end of its connection. The session therefore reads
//! until the client has closed its own side.

use std::pin::pin;
use std::time::Duration;

use roomcast_platform::metrics;
use roomcast_types::limits;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tracing::debug;

use super::Reader;
use crate::close::CloseReason;
use crate::handler::Handler;
use crate::transport::PacketSource;

impl<S: PacketSource> Reader<'_, S> {
    /// Returns `Draining` if the node must close the transport, and otherwise how it has ended.
    pub(super) async fn drain(&mut self) -> CloseReason {
        let mut served = self.serve_until_quiet().await;
        if served.is_ok() && self.handle.ask_to_close() {
            served = self.read_until_silent(limits::RECONNECT_DEADLINE).await;
        }
        served.err().unwrap_or(CloseReason::Draining)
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

    /// Keeps reading until no input is pending and the client has no acknowledgement outstanding.
    /// If the client never becomes idle, stops reading and waits for the last acknowledgements.
    async fn serve_until_quiet(&mut self) -> Result<(), CloseReason> {
        let began = Instant::now();
        let mut read_deadline = pin!(sleep_until(began + limits::PARTING_READS));
        loop {
            let packet = tokio::select! {
                biased;
                () = read_deadline.as_mut() => break,
                packet = self.source.next(self.handle.outbox()) => packet,
                () = wait_until_quiet(&mut *self.handler) => return Ok(()),
            };
            self.handle_packet(packet).await?;
        }
        let answered = wait_until_quiet(&mut *self.handler);
        if timeout_at(began + limits::PARTING_DEADLINE, answered)
            .await
            .is_err()
        {
            debug!(sid = ?self.handle.sid(), "drain deadline passed with work in flight");
        }
        Ok(())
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
            metrics::limits_reached("drain_read").increment(1);
            // A packet may have been dropped, so no later one must be handled.
            Err(self.handle.begin_close(CloseReason::Draining))
        })
    }
}

async fn wait_until_quiet(handler: &mut dyn Handler) {
    while !handler.is_quiet() {
        sleep(limits::PARTING_STEP).await;
    }
}
