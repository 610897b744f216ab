//! Collects the heartbeats and the renewal of one tick, and passes each response to its sender.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::OptionFuture;
use futures_util::{Stream, StreamExt, stream};
use roomcast_platform::edge;
use roomcast_proto::peer as pb;
use roomcast_proto::peer::peer_client::PeerClient;
use roomcast_types::ids::GroupId;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::Channel;

use super::{Awaited, LINGER, RESPONSE_TIMEOUT, ended};

/// The capacity of a stream's two queues. It covers several ticks of all groups.
pub(super) const QUEUED_MAX: usize = 512;
/// The pause before a stream is opened again.
const REOPEN_PAUSE: Duration = Duration::from_secs(1);

/// One part of a message.
#[derive(Debug)]
pub(super) enum Item {
    /// The flag says whether a success needs a response.
    Heartbeat(pb::AppendRequest, bool, Awaited),
    Renewal(pb::RenewRequest, oneshot::Sender<pb::RenewResponse>),
}

/// The stream to one peer. It ends when all handles are dropped.
#[derive(Debug, Clone)]
pub(crate) struct HeartbeatStream {
    items: mpsc::Sender<Item>,
    is_open: Arc<AtomicBool>,
}

impl HeartbeatStream {
    pub(super) fn open(
        mut client: PeerClient<Channel>,
        header: pb::Header,
        interval: Duration,
    ) -> Self {
        let (items, mut queued) = mpsc::channel(QUEUED_MAX);
        let is_open = Arc::<AtomicBool>::default();
        let call = Self {
            items,
            is_open: Arc::clone(&is_open),
        };
        edge::spawn(async move {
            let (requests, rest) = mpsc::channel(QUEUED_MAX);
            let first = pb::HeartbeatsRequest {
                header: Some(header),
                ..pb::HeartbeatsRequest::default()
            };
            let opening = client.heartbeats(stream::iter([first]).chain(ReceiverStream::new(rest)));
            let collector = Collector::new(requests, interval);
            if let Ok(Ok(responses)) = timeout(RESPONSE_TIMEOUT, opening).await {
                is_open.store(true, Relaxed);
                collector.run(&mut queued, responses.into_inner()).await;
                is_open.store(false, Relaxed);
            }
            drop(client);
            sleep(REOPEN_PAUSE).await;
        });
        call
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_open.load(Relaxed) && !self.has_ended()
    }

    pub(super) fn has_ended(&self) -> bool {
        self.items.is_closed()
    }

    pub(super) fn send(&self, item: Item) -> Result<(), Status> {
        self.items.try_send(item).map_err(|_| ended())
    }
}

/// The state of an open stream.
pub(super) struct Collector {
    requests: mpsc::Sender<pb::HeartbeatsRequest>,
    interval: Duration,
    message: pb::HeartbeatsRequest,
    /// When `message` is sent at the latest; `None` while it is empty.
    send_at: Option<Instant>,
    /// The time of each group's last heartbeat, and when its next one is expected. The key of the
    /// renewals is `None`.
    rhythms: BTreeMap<Option<GroupId>, (Instant, Instant)>,
    heartbeats: BTreeMap<(u64, GroupId), Awaited>,
    renewals: BTreeMap<u64, oneshot::Sender<pb::RenewResponse>>,
    /// When the first message that wants a response was sent, since the last response.
    owed_since: Option<Instant>,
}

impl Collector {
    pub(super) fn new(requests: mpsc::Sender<pb::HeartbeatsRequest>, interval: Duration) -> Self {
        Self {
            requests,
            interval,
            message: pb::HeartbeatsRequest::default(),
            send_at: None,
            rhythms: BTreeMap::new(),
            heartbeats: BTreeMap::new(),
            renewals: BTreeMap::new(),
            owed_since: None,
        }
    }

    /// Runs until the stream fails or is stuck, or until `items` ends.
    pub(super) async fn run(
        mut self,
        items: &mut mpsc::Receiver<Item>,
        mut responses: impl Stream<Item = Result<pb::HeartbeatsResponse, Status>> + Unpin,
    ) -> Option<()> {
        loop {
            tokio::select! {
                biased;
                response = responses.next() => self.receive(response?.ok()?),
                item = items.recv() => self.add(item?)?,
                Some(()) = OptionFuture::from(self.send_at.map(sleep_until)) => self.send()?,
            }
        }
    }

    /// Sends the message once it has all parts that are expected at this tick.
    fn add(&mut self, item: Item) -> Option<()> {
        let (now, sequence) = (Instant::now(), self.message.sequence);
        let source = match item {
            Item::Heartbeat(heartbeat, wants_response, awaited) => {
                let group = heartbeat.group;
                // A response names only the message and the group.
                self.message.heartbeats.retain(|it| it.group != group);
                self.message.heartbeats.push(heartbeat);
                self.message.wants_response |= wants_response;
                self.heartbeats.insert((sequence, group), awaited);
                Some(group)
            }
            Item::Renewal(renewal, reply) => {
                (self.message.renewal, self.message.wants_response) = (Some(renewal), true);
                self.renewals.insert(sequence, reply);
                None
            }
        };
        let last = self.rhythms.get(&source).map_or(now, |(last, _)| *last);
        let next = now + (now - last).max(self.interval);
        self.rhythms.insert(source, (now, next));
        self.send_at.get_or_insert(now + LINGER);
        let margin = self.interval / 2;
        let is_due = |(_, next): &(Instant, Instant)| *next < now + margin && now < *next + margin;
        match self.rhythms.values().any(is_due) {
            true => Some(()),
            false => self.send(),
        }
    }

    fn send(&mut self) -> Option<()> {
        let (now, message) = (Instant::now(), std::mem::take(&mut self.message));
        (self.message.sequence, self.send_at) = (message.sequence + 1, None);
        while let Some(oldest) = self.heartbeats.first_entry()
            && now - oldest.get().sent > RESPONSE_TIMEOUT
        {
            oldest.remove();
        }
        self.renewals.retain(|_, reply| !reply.is_closed());
        if message.wants_response && now - *self.owed_since.get_or_insert(now) > RESPONSE_TIMEOUT {
            return None;
        }
        self.requests.try_send(message).ok()
    }

    fn receive(&mut self, message: pb::HeartbeatsResponse) {
        self.owed_since = None;
        for result in message.heartbeats {
            if let Some(awaited) = self.heartbeats.remove(&(result.sequence, result.group)) {
                awaited.complete(
                    result
                        .response
                        .ok_or_else(|| Status::unavailable(result.error)),
                );
            }
        }
        for result in message.renewals {
            let reply = self.renewals.remove(&result.sequence);
            if let Some((reply, response)) = reply.zip(result.response) {
                reply.send(response).ok();
            }
        }
    }
}
