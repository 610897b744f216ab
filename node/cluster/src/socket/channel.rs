//! The state of a backend's channel to a socket (docs/internals/design.md, "Channels").

use std::sync::Arc;

use bytes::BytesMut;
use parking_lot::Mutex;
use roomcast_engine::Frames;
use roomcast_proto::api::Report;
use roomcast_proto::peer::MovedChannel;
use roomcast_types::ids::SocketId;
use roomcast_types::limits;
use tokio::sync::Notify;

use super::delivery::{Delivery, Mode};
use super::local::LocalSocket;
use super::quota::FrameQuota;
use super::replay::Advanced;

/// The quota for logged events that wait between a channel's packets.
const EVENTS_HELD: FrameQuota = FrameQuota::new(
    limits::CHANNEL_EVENTS_HELD_MAX,
    limits::CHANNEL_EVENT_BYTES_HELD_MAX,
);

/// The channels that have something to report to one backend. Each is listed at most once.
#[derive(Debug, Default)]
pub struct ChangedChannels {
    channels: Mutex<Vec<(SocketId, u32)>>,
    added: Notify,
}

impl ChangedChannels {
    /// Waits until a channel has changed.
    pub async fn wait(&self) {
        self.added.notified().await;
    }

    /// Takes the socket ID and the channel ID of each changed channel.
    pub fn take(&self) -> Vec<(SocketId, u32)> {
        std::mem::take(&mut self.channels.lock())
    }
}

/// One backend process's channel to one connection of a socket.
#[derive(Debug, Default)]
pub(super) struct Channel {
    /// The instance name of the process. Empty before the socket is bound.
    instance: Arc<str>,
    /// The channel's ID and sequence numbers, which move with the socket.
    pub(super) counters: MovedChannel,
    /// The fragments of the next packet.
    pub(super) fragments: BytesMut,
    /// The number of client events that the backend has not acknowledged.
    pub(super) acks_due: usize,
    /// Whether CONNECT and all later frames wait for the backend.
    is_gated: bool,
    changes: Option<Arc<ChangedChannels>>,
    /// Whether `changes` lists this channel.
    is_listed: bool,
    /// Whether the channel has changed since its last report.
    has_news: bool,
    have_rooms_changed: bool,
}

impl Channel {
    pub(super) fn is_quiet(&self) -> bool {
        self.acks_due == 0 && self.fragments.is_empty()
    }

    /// Schedules a report.
    pub(super) fn changed(&mut self, socket: SocketId) {
        self.has_news = true;
        if let (false, Some(changes)) = (self.is_listed, &self.changes) {
            self.is_listed = true;
            changes.channels.lock().push((socket, self.counters.id));
            changes.added.notify_one();
        }
    }
}

impl Delivery {
    /// Returns the channel, which is created if necessary.
    fn channel(&mut self) -> &mut Channel {
        self.ack_requests.share_ids();
        self.quota.resize(
            limits::CHANNEL_PACKETS_HELD_MAX,
            limits::CHANNEL_BYTES_HELD_MAX,
        );
        self.channel.get_or_insert_default()
    }

    /// Keeps a burst of events in memory. A disconnect that follows it ends the session, after
    /// which the events could not be replayed.
    pub(super) fn hold_events_between_packets(&mut self) {
        if let (Some(_), Mode::CatchingUp(backlog)) = (&self.channel, &mut self.mode) {
            backlog.early.hold_events(EVENTS_HELD);
        }
    }
}

impl LocalSocket {
    /// Holds back CONNECT and all later frames until [`Self::open_gate`], which also starts the
    /// socket's catch-up. A client thus never acts before its backend knows it.
    pub(crate) fn gate(&self, connect: Arc<Frames>) {
        let delivery = &mut *self.delivery.lock();
        delivery.channel().is_gated = true;
        if delivery.is_live() {
            delivery.mode = Mode::catching_up(delivery.delivered);
        }
        delivery.hold_events_between_packets();
        if let Mode::CatchingUp(backlog) = &mut delivery.mode
            && delivery.quota.try_acquire(&connect)
        {
            backlog.acks.push_back(connect);
        }
    }

    /// Starts delivery, if it was held back.
    pub fn open_gate(self: &Arc<Self>) {
        if self.with_channel(|channel| std::mem::take(&mut channel.is_gated)) == Some(true)
            && self.advance(self.delivered()) != Ok(Advanced::Live)
        {
            self.catch_ups.catch_up(Arc::clone(self), self.delivered());
        }
    }

    /// Connects the channel to a process's current stream, and returns the channel's ID. Another
    /// process than before gets a new channel with `new_id`.
    pub fn bind_channel(&self, instance: &str, new_id: u32, changes: &Arc<ChangedChannels>) -> u32 {
        let delivery = &mut *self.delivery.lock();
        let channel = delivery.channel();
        if *channel.instance != *instance {
            *channel = Channel {
                instance: instance.into(),
                is_gated: channel.is_gated,
                ..Channel::default()
            };
            channel.counters.id = new_id;
        }
        channel.changes = Some(Arc::clone(changes));
        (channel.is_listed, channel.have_rooms_changed) = (false, true);
        channel.counters.id
    }

    /// Ends the channel, because the socket's new backend uses none.
    pub fn drop_channel(self: &Arc<Self>) {
        self.open_gate();
        self.delivery.lock().channel = None;
    }

    /// Returns the channel's ID and sequence numbers.
    pub fn channel(&self) -> Option<MovedChannel> {
        self.with_channel(|channel| channel.counters)
    }

    /// Continues the channel of a socket that has moved here.
    pub(crate) fn adopt_channel(&self, instance: Arc<str>, counters: MovedChannel) {
        let delivery = &mut *self.delivery.lock();
        let channel = delivery.channel();
        (channel.instance, channel.counters) = (instance, counters);
        delivery.hold_events_between_packets();
    }

    /// Returns the sequence number for the client's next packets to the backend.
    pub fn next_forwarded(&self, acks_wanted: usize) -> u64 {
        let next = self.with_channel(|channel| {
            channel.acks_due += acks_wanted;
            channel.counters.forwarded = channel.counters.forwarded.wrapping_add(1);
            channel.counters.forwarded
        });
        next.unwrap_or_default()
    }

    /// Schedules a report of the socket's transport.
    pub fn transport_changed(&self) {
        self.with_channel(|channel| channel.changed(self.id));
    }

    /// Schedules a report of the socket's rooms.
    pub(crate) fn rooms_changed(&self) {
        self.with_channel(|channel| {
            channel.have_rooms_changed = true;
            channel.changed(self.id);
        });
    }

    /// Call after the channel was taken from [`ChangedChannels`]. Returns whether it still has
    /// something to report.
    pub fn unlist_channel(&self) -> bool {
        let has_news = self.with_channel(|channel| {
            channel.is_listed = false;
            channel.has_news
        });
        has_news == Some(true)
    }

    /// Returns the channel's report without rooms, and whether the rooms must be added.
    pub fn take_report(&self) -> Option<(Report, bool)> {
        self.with_channel(|channel| {
            channel.has_news = false;
            let report = Report {
                channel: channel.counters.id,
                accepted: channel.counters.accepted,
                websocket: self.session.is_websocket(),
                ..Report::default()
            };
            (report, std::mem::take(&mut channel.have_rooms_changed))
        })
    }

    fn with_channel<T>(&self, work: impl FnOnce(&mut Channel) -> T) -> Option<T> {
        self.delivery.lock().channel.as_deref_mut().map(work)
    }
}
