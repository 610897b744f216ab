//! Sends unlogged events and acknowledgements to other nodes.
//!
//! Each peer has one stream and one bounded queue, which preserves order. A full queue drops
//! events, which have no delivery guarantee, and acknowledgements, which then count as missing.
//! The events of one user or namespace can take only a part of a queue.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use roomcast_platform::edge;
use roomcast_platform::limiter::User;
use roomcast_platform::memory::Pool;
use roomcast_proto::peer::{self, Emit, RelayRequest, relay_request::Kind};
use roomcast_raft::Consensus;
use roomcast_raft::peers;
use roomcast_state::Event;
use roomcast_types::ids::{NodeId, SocketId};
use roomcast_types::limits;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};

use super::server_events::ServerEvent;
use crate::fanout::requests::AckArguments;
use crate::group::Group;
use crate::socket::queue_shares::{QueueShare, QueueShares};
use crate::socket::unlogged::{QueueMemory, UnloggedClass};

/// The shortest time between two attempts to open a stream to one peer.
const REOPEN_PAUSE: Duration = Duration::from_millis(200);

/// The queue for one peer.
#[derive(Debug)]
struct Link {
    queue: mpsc::Sender<(RelayRequest, QueueShare, QueueMemory)>,
    shares: QueueShares,
    pool: Arc<Pool>,
    /// The link is an owner in the pool, so that a slow peer leaves space for the others.
    owner: String,
    opened: Instant,
}

impl Link {
    fn new(to: NodeId, pool: Arc<Pool>) -> (Self, impl Stream<Item = RelayRequest>) {
        let (queue, receiver) = mpsc::channel(2 * limits::RELAY_QUEUE_MAX);
        let shares = QueueShares::default();
        let requests = ReceiverStream::new(receiver).map(|(request, _, _)| request);
        let owner = format!("relay to node {to}");
        (
            Self {
                queue,
                shares,
                pool,
                owner,
                opened: Instant::now(),
            },
            requests,
        )
    }

    /// Whether the stream is broken and may be replaced. Until then, its requests are dropped.
    fn is_replaceable(&self) -> bool {
        self.queue.is_closed() && self.opened.elapsed() >= REOPEN_PAUSE
    }

    /// Returns false if the request is dropped. For an acknowledgement that does not fit into
    /// memory, the requesting node is told that it was omitted.
    fn push(&self, mut request: RelayRequest, user: Option<User>) -> bool {
        let reserve = match request.kind {
            Some(Kind::Emit(_)) => QueueMemory::reserve,
            _ => QueueMemory::for_awaited,
        };
        let memory = reserve(&self.pool, &self.owner, request.encoded_len());
        if let (None, Some(Kind::Answer(ack))) = (&memory, &request.kind) {
            request.kind = Some(Kind::OmittedAnswer(peer::Answer {
                request: ack.request,
                socket_id: ack.socket_id.clone(),
                ..peer::Answer::default()
            }));
            self.push(request, user);
            return false;
        }
        let namespace = match &request.kind {
            Some(Kind::Emit(emit)) => emit.namespace.as_str(),
            Some(Kind::ServerEvent(event)) => event.namespace.as_str(),
            _ => "acknowledgements",
        };
        match (self.shares.admit(&self.queue, namespace, user), memory) {
            (Some(share), Some(memory)) => self.queue.try_send((request, share, memory)).is_ok(),
            _ => false,
        }
    }
}

/// The outgoing relay streams of this node.
#[derive(Debug)]
pub(crate) struct Relay {
    consensus: Consensus,
    links: Mutex<HashMap<NodeId, Link>>,
}

impl Relay {
    pub(crate) fn new(consensus: Consensus) -> Self {
        Self {
            consensus,
            links: Mutex::new(HashMap::new()),
        }
    }

    /// Sends an unlogged event to the other nodes. The event takes a part of `user`'s share.
    ///
    /// A volatile event goes only to the gateways that have a socket in its rooms. A transient
    /// event goes to all, because a second hop or a lagging replica could reorder or lose it.
    pub(crate) fn emit(
        &self,
        group: &Group,
        event: &Event,
        class: UnloggedClass,
        user: Option<User>,
    ) {
        let strings = |names: &[Arc<str>]| names.iter().map(|n| n.to_string()).collect();
        let emit = Emit {
            to_gateways: false,
            group: group.id,
            namespace: event.namespace.to_string(),
            rooms: strings(&event.rooms),
            except: strings(&event.except),
            event: event.event.clone(),
            attachments: event.attachments.clone(),
            volatile: class == UnloggedClass::Volatile,
            by_server: event.source.by_server,
            sender: event.source.sender.clone(),
            user: user.map(|user| user.0),
        };
        if !emit.volatile {
            for node in self.consensus.others() {
                self.send(node, Kind::Emit(emit.clone()), user);
            }
            return;
        }
        // A gateway has no routing table, so the replica that it follows does the routing.
        let mut to_gateways = self.consensus.is_gateway();
        for node in self.consensus.replicas_to_read(group.id) {
            let emit = Emit {
                to_gateways: std::mem::take(&mut to_gateways),
                ..emit.clone()
            };
            self.send(node, Kind::Emit(emit), user);
        }
        self.pass_on(group, self.consensus.node_id(), event, emit);
    }

    /// Sends a volatile event to the gateways that have a socket in its rooms, except `origin`.
    pub(crate) fn pass_on(&self, group: &Group, origin: NodeId, event: &Event, mut emit: Emit) {
        emit.to_gateways = false;
        let gateways = group
            .with_state(|state| Some(state.whole()?.gateways_of(&event.namespace, &event.rooms)));
        for node in gateways.into_iter().flatten().filter(|it| *it != origin) {
            self.send(node, Kind::Emit(emit.clone()), emit.user.map(User));
        }
    }

    /// Sends a client's acknowledgement to the requesting node. The target derives from client
    /// input, so a target that is not a node of the cluster gets no link.
    pub(crate) fn send_ack(&self, to: NodeId, number: u64, socket: SocketId, ack: AckArguments) {
        if !self.consensus.others().contains(&to) {
            roomcast_platform::metrics::relay_dropped("answer").increment(1);
            return;
        }
        let ack = peer::Answer {
            request: number,
            socket_id: socket.0.to_vec().into(),
            data: ack.data,
            attachments: ack.attachments,
        };
        self.send(to, Kind::Answer(ack), None);
    }

    /// Sends a server event to the application on these nodes.
    pub(crate) fn server_event(&self, nodes: &[NodeId], event: &ServerEvent, request: Option<u64>) {
        for node in nodes {
            let event = peer::ServerEvent {
                namespace: event.namespace.clone(),
                event: event.event.clone(),
                request,
            };
            self.send(*node, Kind::ServerEvent(event), None);
        }
    }

    /// Sends the application's acknowledgement of a server event.
    pub(crate) fn send_server_ack(&self, to: NodeId, request: u64, data: Bytes) {
        self.send(
            to,
            Kind::ServerAnswer(peer::ServerAnswer { request, data }),
            None,
        );
    }

    /// The number of open links.
    pub(crate) fn links(&self) -> usize {
        self.links.lock().len()
    }

    fn send(&self, to: NodeId, kind: Kind, user: Option<User>) {
        let header = Some(self.consensus.peers().header(to));
        let label = match &kind {
            Kind::Emit(_) => "emit",
            Kind::Answer(_) | Kind::OmittedAnswer(_) => "answer",
            Kind::ServerEvent(_) => "server_event",
            Kind::ServerAnswer(_) => "server_answer",
        };
        let mut links = self.links.lock();
        if links.get(&to).is_none_or(Link::is_replaceable) {
            // This also forgets the links to nodes that have left.
            links.retain(|_, link| !link.is_replaceable());
        }
        let link = match links.entry(to) {
            Entry::Occupied(known) => known.into_mut(),
            // The target can derive from client input, so only known nodes get a link.
            Entry::Vacant(new) => match self.open(to) {
                Some(link) => new.insert(link),
                None => return roomcast_platform::metrics::relay_dropped(label).increment(1),
            },
        };
        let kind = Some(kind);
        if link.push(RelayRequest { header, kind }, user) {
            return roomcast_platform::metrics::relay_sent(label).increment(1);
        }
        roomcast_platform::metrics::relay_dropped(label).increment(1);
    }

    /// Opens a link; `None` if the node is unknown.
    fn open(&self, to: NodeId) -> Option<Link> {
        let peers = self.consensus.peers();
        let mut client = peers.client(to, peers::Class::Traffic)?;
        let (link, requests) = Link::new(to, Arc::clone(&peers.memory.deliveries));
        edge::spawn(async move {
            if let Err(status) = client.relay(requests).await {
                tracing::debug!(to, %status, "relay stream ended");
            }
        });
        Some(link)
    }
}

#[cfg(test)]
mod tests {
    use roomcast_platform::limiter::table;

    use super::*;

    #[test]
    fn large_events_for_a_stalled_peer_leave_memory_for_other_peers() {
        let pool = Pool::new(&table::DELIVERIES, 1_100_000);
        let links = [2, 3].map(|to| Link::new(to, Arc::clone(&pool)));
        let emit = Emit {
            event: vec![0; 100_000].into(),
            ..Emit::default()
        };
        let large = RelayRequest {
            header: None,
            kind: Some(Kind::Emit(emit)),
        };
        let fill = |link: &Link| (0..100).filter(|_| link.push(large.clone(), None)).count();
        assert_eq!([fill(&links[0].0), fill(&links[1].0)], [3, 2]);
        assert!(links[0].0.push(RelayRequest::default(), None));
        drop(links);
        assert_eq!(pool.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_that_fails_at_once_is_replaced_only_after_a_pause() {
        let (intact, _requests) = Link::new(2, Pool::new(&table::DELIVERIES, 0));
        let (broken, requests) = Link::new(3, Pool::new(&table::DELIVERIES, 0));
        drop(requests);
        assert!(!broken.push(RelayRequest::default(), None) && !broken.is_replaceable());
        tokio::time::sleep(REOPEN_PAUSE).await;
        assert!(broken.is_replaceable() && !intact.is_replaceable());
    }

    #[tokio::test]
    async fn a_flood_of_one_user_leaves_space_for_other_users_and_acknowledgements() {
        let (link, mut requests) = Link::new(2, Pool::new(&table::DELIVERIES, 0));
        let push = |user: Option<&str>| link.push(RelayRequest::default(), user.map(User::new));
        let queued = (0..limits::RELAY_QUEUE_MAX).filter(|_| push(Some("eve")));
        assert_eq!(queued.count(), limits::VOLATILE_PER_USER_MAX);
        assert!(push(Some("ada")) && push(None));
        requests.next().await.unwrap();
        assert_eq!([push(Some("eve")), push(Some("eve"))], [true, false]);
    }

    #[tokio::test]
    async fn an_acknowledgement_that_does_not_fit_is_reported_as_omitted() {
        let (link, requests) = Link::new(2, Pool::new(&table::DELIVERIES, 1_000_000));
        for request in 0..20 {
            let kind = Some(Kind::Answer(peer::Answer {
                request,
                data: vec![b' '; 300_000].into(),
                ..peer::Answer::default()
            }));
            assert_eq!(
                link.push(RelayRequest { header: None, kind }, None),
                request < 2
            );
        }
        drop(link);
        let sent: Vec<_> = requests.collect().await;
        assert_eq!(sent.len(), 20);
        for (number, sent) in (0..).zip(sent).skip(2) {
            assert!(matches!(sent.kind, Some(Kind::OmittedAnswer(ack))
                if ack.request == number && ack.data.is_empty()));
        }
    }
}
