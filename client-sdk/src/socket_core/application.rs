//! The socket operations that the application's handles call. Only `readable` waits.

use roomcast_proto::socketio::Namespace;
use serde_json::{Map, Value};
use tokio::sync::oneshot;

use crate::error::EmitError;
use crate::event::{Args, DisconnectReason, Notice, ResumeToken};
use crate::outgoing::{AckResult, Outgoing, OutgoingKind};
use crate::socket_core::state::{Phase, SocketCore};
use crate::wire;

/// The application's side.
impl SocketCore {
    pub(crate) fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    pub(crate) fn id(&self) -> Option<String> {
        self.lock().id.clone()
    }

    pub(crate) fn resume_token(&self) -> Option<ResumeToken> {
        self.lock().resume.token()
    }

    pub(crate) fn acknowledge(&self, offset: &str) {
        self.lock().resume.acknowledge(offset);
    }

    /// Replaces the application's fields of the CONNECT payload for later connects.
    pub(crate) fn set_auth(&self, auth: Map<String, Value>) {
        self.lock().set_auth(auth);
        // The task may be waiting for the provider that was just removed.
        self.wake.notify_one();
    }

    /// Records a token that the server accepted. Without a provider, the next CONNECT sends it.
    pub(crate) fn renewed(&self, token: Value) {
        let mut state = self.lock();
        if state.provider.is_none() {
            state.auth.insert("token".to_owned(), token);
        }
    }

    /// Requests a new connect to the namespace.
    pub(crate) fn request_connect(&self) {
        let mut state = self.lock();
        state.has_retried_token = false;
        match state.phase {
            Phase::Idle => state.phase = Phase::Wanted,
            Phase::Leaving { .. } => state.phase = Phase::Leaving { then_connect: true },
            Phase::Wanted | Phase::Connecting { .. } | Phase::Connected => return,
        }
        drop(state);
        self.wake.notify_one();
    }

    /// Leaves the namespace and ends the session.
    pub(crate) fn leave(&self) {
        let mut state = self.lock();
        state.resume.end();
        match state.phase {
            Phase::Connected => {
                state.phase = Phase::Leaving {
                    then_connect: false,
                };
                state.id = None;
                state.inbox.push_state(Notice::Disconnected {
                    reason: DisconnectReason::ClientDisconnect,
                });
            }
            Phase::Connecting { .. } => {
                state.outgoing.clear();
                state.phase = Phase::Leaving {
                    then_connect: false,
                };
            }
            Phase::Leaving { .. } => {
                state.phase = Phase::Leaving {
                    then_connect: false,
                };
            }
            Phase::Idle | Phase::Wanted => state.settle(Phase::Idle),
        }
        drop(state);
        self.readable.notify_one();
        self.wake.notify_one();
    }

    /// Queues an event without an ack.
    pub(crate) fn emit(&self, name: &str, args: Args) -> Result<(), EmitError> {
        let event = wire::event(&self.namespace, name, args, OutgoingKind::Emit)?;
        self.queue(event)
    }

    /// Queues an event with an ack.
    pub(crate) fn request(
        &self,
        name: &str,
        args: Args,
    ) -> Result<(u64, oneshot::Receiver<AckResult>), EmitError> {
        let (id, answer) = self.lock().acks.register();
        let queued = wire::event(&self.namespace, name, args, OutgoingKind::Request(id))
            .and_then(|event| self.queue(event));
        if let Err(error) = queued {
            self.forget(id);
            return Err(error);
        }
        Ok((id, answer))
    }

    fn queue(&self, packet: Outgoing) -> Result<(), EmitError> {
        self.check_size(&packet)?;
        let mut state = self.lock();
        if matches!(state.phase, Phase::Idle | Phase::Leaving { .. }) {
            return Err(EmitError::Disconnected);
        }
        state.outgoing.push(packet)?;
        drop(state);
        self.wake.notify_one();
        Ok(())
    }

    /// Queues the acknowledgement of an event that arrived on connection number `connection`.
    pub(crate) fn send_ack(&self, connection: u64, id: u64, args: Args) -> Result<(), EmitError> {
        let packet = wire::ack(&self.namespace, id, args);
        self.check_size(&packet)?;
        let mut state = self.lock();
        if state.connection != connection || state.phase != Phase::Connected {
            return Err(EmitError::StaleAck);
        }
        state.outgoing.push(packet)?;
        drop(state);
        self.wake.notify_one();
        Ok(())
    }

    /// Stops waiting for the acknowledgement with this `id`.
    pub(crate) fn forget(&self, id: u64) {
        self.lock().acks.forget(id);
    }

    /// Removes a timed-out emit from the queue. Returns false if it was already sent.
    pub(crate) fn cancel_unsent(&self, id: u64) -> bool {
        self.lock().outgoing.cancel_unsent(id)
    }

    /// Takes the next notice. Returns `Ok(None)` if the inbox is empty and `Err` if it has ended.
    pub(crate) fn take_notice(&self) -> Result<Option<Notice>, Ended> {
        let mut state = self.lock();
        let was_full = state.inbox.is_full();
        let Some(entry) = state.inbox.pop() else {
            return if state.inbox.is_ended() {
                Err(Ended)
            } else {
                Ok(None)
            };
        };
        if let Some((session, offset)) = &entry.mark {
            state.resume.handed_over(*session, offset);
        }
        drop(state);
        if was_full {
            self.wake.notify_one();
        }
        Ok(Some(entry.notice))
    }

    /// Waits until the inbox may have something.
    pub(crate) async fn readable(&self) {
        self.readable.notified().await;
    }

    /// Closes the dropped inbox. All current and future events count as handed over.
    pub(crate) fn close_inbox(&self) {
        let mut state = self.lock();
        for entry in state.inbox.close() {
            if let Some((session, offset)) = &entry.mark {
                state.resume.handed_over(*session, offset);
            }
        }
        drop(state);
        self.wake.notify_one();
    }
}

/// The inbox is empty and will receive no more notices.
#[derive(Debug)]
pub(crate) struct Ended;
