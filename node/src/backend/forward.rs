//! Passes a client's events and acknowledgements through its channel, at most once each.
//!
//! A packet is repeated until the process has handled it, because the process recognises a
//! duplicate. Another process gets the packet only if the first one cannot have read it.

use roomcast_platform::metrics;
use roomcast_proto::api::{self, SocketEvent, to_backend};
use roomcast_types::limits;
use tokio::time::{Instant, sleep};

use super::binding::{LockedSocket, wait_until_gone};
use super::call::{CallError, call_backend};
use super::channels;
use super::executor::Executor;
use super::handler::is_unread;
use super::registry::Binding;
use crate::api::messages;
use crate::socketio::Answer;
use crate::socketio::{Ack, Code, Event, HandlerInput, Socket, has_numeric_name};

impl LockedSocket<'_> {
    /// Passes an event on. Returns false if it must be offered to the socket's next backend.
    pub(super) async fn forward_event(
        &mut self,
        binding: Binding,
        socket: &Socket,
        event: &Event,
        ack: Option<&Ack>,
    ) -> bool {
        let packet = event_packet(event.clone(), ack.map(Ack::id), has_numeric_name());
        self.forward(binding, socket, packet).await
    }

    /// Passes an acknowledgement on, if the process that asked for it still has the socket.
    pub(crate) async fn on_channel_ack(&mut self, socket: &Socket, id: u64, ack: Answer) {
        let channel = channel_id(socket);
        if channel.is_some()
            && let Ok(binding) = self.bind_or_wait().await
            && channel_id(socket) == channel
        {
            let packet = ack_packet(id, ack);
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
        // One packet per round trip would limit the rate of a client's events.
        let queued = socket.peek_queued().into_iter();
        packet.more = queued
            .map_while(|next| queued_packet(&binding, socket, next))
            .collect();
        let wanting = packet
            .more
            .iter()
            .chain([&packet])
            .filter(|it| it.wants_answer);
        packet.sequence = socket.local.next_forwarded(wanting.count());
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
                Ok(_) => {
                    socket.skip_queued(packet.more.len());
                    return true;
                }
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
                _ if socket.was_revoked().await => return true,
                Ok(next) if channel_id(socket) == channel => binding = next,
                _ if may_be_read => break,
                _ => return false,
            }
        }
        metrics::refusals(Code::UnknownOutcome.word()).increment(1 + packet.more.len() as u64);
        socket.skip_queued(packet.more.len());
        true
    }
}

fn channel_id(socket: &Socket) -> Option<u32> {
    socket.local.channel().map(|channel| channel.id)
}

fn event_packet(event: Event, ack: Option<u64>, numeric_name: bool) -> SocketEvent {
    SocketEvent {
        event: Some(messages::handled_event_of(event)),
        numeric_name,
        wants_answer: ack.is_some(),
        ack_id: ack.unwrap_or_default(),
        ..SocketEvent::default()
    }
}

fn ack_packet(ack_id: u64, ack: Answer) -> SocketEvent {
    let event = api::Event {
        name: String::new(),
        args: messages::text(&ack.data),
        attachments: ack.attachments,
    };
    SocketEvent {
        event: Some(event),
        is_ack: true,
        ack_id,
        ..SocketEvent::default()
    }
}

/// Converts a queued packet. Returns `None` unless it is meant for the backend.
fn queued_packet(binding: &Binding, socket: &Socket, queued: HandlerInput) -> Option<SocketEvent> {
    let registered = binding.registered();
    match queued {
        HandlerInput::Event {
            event,
            ack,
            is_numeric,
        } => {
            let is_wanted =
                registered.wants(&event.name) && !registered.leaves_acknowledgement(socket, &event);
            is_wanted.then(|| event_packet(event, ack, is_numeric))
        }
        HandlerInput::ChannelAck { id, ack } => Some(ack_packet(id, ack)),
        HandlerInput::Disconnected { .. } => None,
    }
}
