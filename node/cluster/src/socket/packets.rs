//! Delivers the packets of a backend's channel to the client, once and in order.
//!
//! A packet can arrive directly, through the Raft log, or both. The first copy counts.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use roomcast_engine::{CloseReason, Frames, PushError};
use roomcast_platform::clock::unix_ms;
use roomcast_platform::edge;
use roomcast_platform::metrics;
use roomcast_proto::api::Packet;
use roomcast_proto::api::packet::Kind;
use roomcast_proto::offset::Offset;
use roomcast_proto::socketio::{Outgoing, args};
use roomcast_state::{Event, Numbering, Source};
use roomcast_types::ids::Position;
use roomcast_types::limits;
use tokio::time::{Instant, sleep};

use super::delivery::{Delivery, Mode};
use super::local::LocalSocket;
use super::meta::{self, MetaView};

/// The request number of a logged event whose attachment is a packet. No node has the ID 0, so no
/// real request has this number.
pub const PACKET_REQUEST: u64 = 0;

impl LocalSocket {
    /// Accepts the packet that a logged event carries, if it is addressed to this socket.
    pub(crate) fn accept_logged(self: &Arc<Self>, event: &Event, numbering: &Numbering) {
        let packet = event.attachments.first().cloned().map(Packet::decode);
        if let Some(Ok(packet)) = packet
            && packet.socket == *self.id_text
        {
            self.accept(packet, event.position, numbering);
        }
    }

    /// Accepts a packet if it is the channel's next one. The client receives it after the events
    /// before `position`, and before later ones.
    pub fn accept(self: &Arc<Self>, mut packet: Packet, position: Position, numbering: &Numbering) {
        self.open_gate();
        let delivery = &mut *self.delivery.lock();
        let (Mode::Live | Mode::CatchingUp(_), Some(channel)) =
            (&delivery.mode, &mut delivery.channel)
        else {
            return;
        };
        // A duplicate is reported too, because the backend may have missed the last report.
        channel.changed(self.id);
        let counters = &mut channel.counters;
        if packet.channel != counters.id || packet.sequence != counters.accepted.wrapping_add(1) {
            return;
        }
        counters.accepted = packet.sequence;
        let kind = packet.kind();
        if kind == Kind::Fragment || !channel.fragments.is_empty() {
            if channel.fragments.len() + packet.data.len() > limits::CHANNEL_BYTES_HELD_MAX {
                return self.close_at_limit();
            }
            channel.fragments.extend_from_slice(&packet.data);
            if kind == Kind::Fragment {
                return;
            }
            packet.data = std::mem::take(&mut channel.fragments).freeze();
        }
        channel.acks_due = channel
            .acks_due
            .saturating_sub(usize::from(kind == Kind::Ack));
        // A buffered packet follows the events that the catch-up has yet to deliver.
        let stamp = match delivery.is_live() {
            true => self.unlogged_position(delivery),
            false => delivery.delivered.max(position.previous()),
        };
        match kind {
            Kind::Close => match &mut delivery.mode {
                Mode::CatchingUp(backlog) => {
                    backlog.early.end_at(position);
                    edge::spawn(Arc::clone(self).close_after_backlog());
                }
                _ => self.session.close(CloseReason::ServerClosed),
            },
            Kind::Reconnect => drop(edge::spawn(Arc::clone(self).reconnect_after_backlog())),
            Kind::VolatileEvent if !delivery.is_live() || !self.session.is_writable() => {
                metrics::volatile_dropped().increment(1);
            }
            _ => match self.encode(packet, numbering.offset(stamp)) {
                Some(frames) => self.push_or_hold(delivery, position, frames),
                None => {
                    tracing::warn!(socket = %self.id,
                        "closing a connection: its backend sent an invalid packet");
                    self.session.close(CloseReason::ServerClosed);
                }
            },
        }
    }

    /// Encodes an event or an acknowledgement. Returns `None` if it is malformed.
    fn encode(&self, mut packet: Packet, delivered: Offset) -> Option<Arc<Frames>> {
        let mut attachments: Vec<Bytes> = Vec::new();
        for length in packet.attachment_lengths.iter().rev() {
            let start = packet.data.len().checked_sub(*length as usize)?;
            attachments.push(packet.data.split_off(start));
        }
        attachments.reverse();
        if packet.kind() == Kind::Ack {
            let data = args::check_array(&packet.data, usize::MAX).ok()?;
            return Some(Frames::of(self.parser.ack(
                &self.namespace,
                packet.ack_id?,
                &data,
                &attachments,
            )));
        }
        let mut data = args::check_event(&packet.data, usize::MAX).ok()?;
        if self.meta.is_some() {
            let rooms = std::slice::from_ref(&self.id_text);
            let meta = MetaView::default().unstored(delivered, unix_ms(), rooms, &Source::SERVER);
            data = meta::append(&data, &meta).into();
        }
        // A recovering client would take a string in the last argument for an offset.
        let has_stamp = self.recoverable && packet.ack_id.is_none();
        Some(Frames::of(self.parser.event(&Outgoing {
            namespace: &self.namespace,
            data: &data,
            offset: has_stamp.then(|| delivered.to_string()).as_deref(),
            id: packet.ack_id,
            attachments: &attachments,
        })))
    }

    fn push_or_hold(
        self: &Arc<Self>,
        delivery: &mut Delivery,
        position: Position,
        frames: Arc<Frames>,
    ) {
        if delivery.is_live() {
            if self.session.try_push(&frames) != Err(PushError::Full) {
                return;
            }
            self.fall_behind(delivery);
        }
        match &mut delivery.mode {
            Mode::CatchingUp(backlog) if self.reserve(&mut delivery.quota, &frames) => {
                backlog.early.push(position, frames);
            }
            _ => self.close_at_limit(),
        }
    }

    fn close_at_limit(&self) {
        metrics::limits_reached("channel_bytes_held").increment(1);
        self.session.close(CloseReason::SlowConsumer);
    }

    /// Closes the connection even if the catch-up does not reach the close in time.
    async fn close_after_backlog(self: Arc<Self>) {
        self.wait_until_live().await;
        self.session.close(CloseReason::ServerClosed);
    }

    /// Makes the client reconnect after its pending frames.
    pub async fn reconnect_after_backlog(self: Arc<Self>) {
        self.wait_until_live().await;
        // The backend has waited only for this socket's acknowledgements.
        let deadline = Instant::now() + limits::RECONNECT_ACKS_DEADLINE;
        while self.shares_busy_connection() && Instant::now() < deadline {
            sleep(limits::CHANNEL_REPORT_DELAY).await;
        }
        self.session.request_reconnect().await;
    }

    async fn wait_until_live(&self) {
        let deadline = Instant::now() + limits::CHANNEL_FLUSH_DEADLINE;
        while !self.is_live() && !self.is_stopped() && Instant::now() < deadline {
            sleep(limits::PARTING_STEP).await;
        }
    }
}
