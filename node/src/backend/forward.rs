//! Passes a client's events and acknowledgements through its channel, at most once each.
//!
//! A packet is repeated until the process has handled it, because the process recognises a
//! duplicate. Another process gets the packet only if the first one cannot have read it.

use roomcast_base::metrics;
use roomcast_core::limits;
use roomcast_proto::api::{self, SocketEvent, to_backend};
use tokio::time::{Instant, sleep};

use super::binding::{LockedSocket, wait_until_gone};
use super::call::{CallError, call_backend};
use super::channels;
use super::executor::Executor;
use super::handler::is_unread;
use super::registry::Binding;
use crate::adapter::Answer;
use crate::api::messages;
use crate::socketio::{Ack, Code, Event, Socket, has_numeric_name};

impl LockedSocket<'_> {
    /// Passes an event on. Returns false if it must be offered to the socket's next backend.
    pub(super) async fn forward_event(
        &mut self,
        binding: Binding,
        socket: &Socket,
        event: &Event,
        ack: Option<&Ack>,
    ) -> bool {
        let packet = SocketEvent {
            event: Some(messages::handled_event_of(event.clone())),
            numeric_name: has_numeric_name(),
            wants_answer: ack.is_some(),
            ack_id: ack.map_or(0, Ack::id),
            ..SocketEvent::default()
        };
        self.forward(binding, socket, packet).await
    }

    /// Passes an acknowledgement on, if the process that asked for it still has the socket.
    pub(crate) async fn on_channel_ack(&mut self, socket: &Socket, id: u64, ack: Answer) {
        let channel = channel_id(socket);
        if channel.is_some()
            && let Ok(binding) = self.bind_or_wait().await
            && channel_id(socket) == channel
        {
            let event = api::Event {
                name: String::new(),
                args: messages::text(&ack.data),
                attachments: ack.attachments,
            };
            let packet = SocketEvent {
                event: Some(event),
                is_ack: true,
                ack_id: id,
                ..SocketEvent::default()
            };
            self.forward(binding, socket, packet).await;
        }
    }

    /// Returns false if the channel has ended and its process has not read the packet.
    async fn forward(
        &mut self,
        mut binding: Binding,
        socket: &Socket,
        mut packet: SocketEvent,
    ) -> bool {
        let (hub, channel) = (self.hub, channel_id(socket));
        let deadline = Instant::now() + limits::BACKEND_END_DEADLINE;
        packet.socket = socket.id().to_owned();
        packet.sequence = socket.local.next_forwarded(packet.wants_answer);
        let mut may_be_read = false;
        loop {
            packet.report = channels::report(socket);
            let executor = Executor::for_socket(hub, socket.clone(), &binding.backend);
            let call = to_backend::Message::Event(packet.clone());
            match call_backend(hub, &binding.backend, call, &executor).await {
                Ok(reply) if is_unread(&reply) => {
                    may_be_read = false;
                    wait_until_gone(hub, &binding).await;
                }
                Ok(_) => return true,
                Err(error) => {
                    may_be_read |= matches!(error, CallError::Lost | CallError::TimedOut);
                    sleep(limits::BACKEND_RETRY_PAUSE).await;
                }
            }
            if Instant::now() >= deadline {
                socket.close_for_retry();
                break;
            }
            match self.bind_or_wait().await {
                Ok(next) if channel_id(socket) == channel => binding = next,
                _ if may_be_read => break,
                _ => return false,
            }
        }
        metrics::refusals(Code::UnknownOutcome.word()).increment(1);
        true
    }
}

fn channel_id(socket: &Socket) -> Option<u32> {
    socket.local.channel().map(|channel| channel.id)
}
