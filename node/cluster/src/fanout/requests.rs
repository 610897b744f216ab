//! Collects the acknowledgements for requests that this node sent to many sockets or nodes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use roomcast_types::ids::{NodeId, SocketId};
use tokio::sync::oneshot;

use super::ack_memory::{AckAccount, AckPools};

/// A request number is the requesting node's id, followed by a counter with this many bits. Clients
/// see a per-socket ack id instead ([`crate::socket::PendingAck`]).
const COUNTER_BITS: u32 = 40;

/// The arguments of a client's acknowledgement, as a JSON array and its attachments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AckArguments {
    pub data: Bytes,
    pub attachments: Vec<Bytes>,
}

impl AckArguments {
    fn bytes(&self) -> usize {
        let attachments = self.attachments.iter();
        let attachments = attachments.map(|bytes| size_of::<Bytes>() + bytes.len());
        self.data.len() + attachments.sum::<usize>()
    }

    /// A copy that does not keep the buffers in which the arguments arrived.
    fn detached(&self) -> Self {
        let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        Self {
            data: copy(&self.data),
            attachments: self.attachments.iter().map(copy).collect(),
        }
    }
}

/// What a request has collected.
#[derive(Debug)]
pub struct CollectedAcks<Recipient = SocketId, Ack = AckArguments> {
    pub answers: BTreeMap<Recipient, Ack>,
    /// The recipients that are not in `answers`, sorted.
    pub missing: Vec<Recipient>,
    /// Those of `missing` whose acknowledgement did not fit into memory, sorted.
    pub omitted: Vec<Recipient>,
    /// The sessions that were selected but had no connection, sorted. They are not in `missing`.
    pub away: Vec<Recipient>,
}

impl<Recipient: Ord, Ack> CollectedAcks<Recipient, Ack> {
    /// Counts the away sessions as missing, because the event is not replayed to them.
    #[must_use]
    pub fn with_away_missing(mut self) -> Self {
        self.missing.append(&mut self.away);
        self.missing.sort();
        self
    }
}

/// This node's open requests. By default, the recipients are sockets.
#[derive(Debug)]
pub struct Requests<Recipient = SocketId, Ack = AckArguments> {
    node: NodeId,
    counter: AtomicU64,
    open: Mutex<HashMap<u64, Open<Recipient, Ack>>>,
    /// Without pools, every acknowledgement is kept.
    pools: Option<AckPools>,
}

#[derive(Debug)]
struct Open<Recipient, Ack> {
    /// The recipients that have not acknowledged; `None` until the recipients are known.
    missing: Option<BTreeSet<Recipient>>,
    /// The acknowledgements so far. Until the recipients are known, any sender is accepted.
    /// `None` stands for an omitted one.
    answers: BTreeMap<Recipient, Option<Ack>>,
    away: Vec<Recipient>,
    account: Option<AckAccount>,
    done: Option<oneshot::Sender<()>>,
}

impl<Recipient: Copy + Ord, Ack> Requests<Recipient, Ack> {
    /// Numbers this node's requests from `first` on. `first` should be random, because
    /// acknowledgements for the previous process's requests may still arrive.
    pub(crate) fn new(node: NodeId, first: u64) -> Self {
        Self {
            node,
            counter: AtomicU64::new(first),
            open: Mutex::new(HashMap::new()),
            pools: None,
        }
    }

    /// Opens a request and assigns its number.
    pub fn open(&self) -> Request<'_, Recipient, Ack> {
        self.open_with(None)
    }

    fn open_with(&self, account: Option<AckAccount>) -> Request<'_, Recipient, Ack> {
        let count = self.counter.fetch_add(1, Ordering::Relaxed) & ((1 << COUNTER_BITS) - 1);
        let number = (self.node << COUNTER_BITS) | count;
        let (done, receiver) = oneshot::channel();
        let open = Open {
            missing: None,
            answers: BTreeMap::new(),
            away: Vec::new(),
            account,
            done: Some(done),
        };
        self.open.lock().insert(number, open);
        Request {
            number,
            done: receiver,
            registry: self,
        }
    }

    /// Records the selected sessions that cannot acknowledge. Call it before [`Self::expect`].
    pub(crate) fn note_away(&self, number: u64, away: Vec<Recipient>) {
        if let Some(open) = self.open.lock().get_mut(&number) {
            open.away = away;
        }
    }

    /// Sets the recipients of a request. Acknowledgements from other senders are discarded.
    pub(crate) fn expect(&self, number: u64, expected: &[Recipient]) {
        if let Some(open) = self.open.lock().get_mut(&number) {
            let mut missing: BTreeSet<Recipient> = expected.iter().copied().collect();
            open.answers
                .retain(|recipient, _| missing.remove(recipient));
            open.missing = Some(missing);
            open.finish_when_complete();
        }
    }

    /// Records an acknowledgement. Only the first one from each recipient counts.
    pub(crate) fn record_ack(&self, number: u64, recipient: Recipient, ack: Ack) {
        self.record(number, recipient, |_| Some(ack));
    }

    /// Records that a recipient has acknowledged, but that its arguments are lost.
    pub(crate) fn record_omitted(&self, number: u64, recipient: Recipient) {
        self.record(number, recipient, |_| None);
    }

    fn record(
        &self,
        number: u64,
        recipient: Recipient,
        keep: impl FnOnce(&mut Open<Recipient, Ack>) -> Option<Ack>,
    ) {
        if let Some(open) = self.open.lock().get_mut(&number) {
            let counts = match &mut open.missing {
                Some(missing) => missing.remove(&recipient),
                None => !open.answers.contains_key(&recipient),
            };
            if counts {
                let ack = keep(open);
                open.answers.insert(recipient, ack);
                open.finish_when_complete();
            }
        }
    }
}

/// A handle to an open request. Dropping it removes the request, so a caller can give up early.
#[derive(Debug)]
pub struct Request<'a, Recipient = SocketId, Ack = AckArguments> {
    pub number: u64,
    done: oneshot::Receiver<()>,
    registry: &'a Requests<Recipient, Ack>,
}

impl<Recipient: Copy + Ord, Ack> Request<'_, Recipient, Ack> {
    /// Waits until every recipient has acknowledged.
    pub async fn answered(&mut self) {
        let done = (&mut self.done).await;
        done.expect("the sender stays registered until the request is dropped");
    }

    /// Returns the acknowledgements and the missing recipients; `None` if the recipients were never
    /// set.
    pub fn close(self) -> Option<(BTreeMap<Recipient, Ack>, Vec<Recipient>)> {
        let collected = self.collect()?;
        Some((collected.answers, collected.missing))
    }

    /// Like [`Self::close`], and also names the omitted acknowledgements.
    pub fn collect(self) -> Option<CollectedAcks<Recipient, Ack>> {
        let open = self.registry.open.lock().remove(&self.number)?;
        let (mut missing, mut answers, mut omitted) = (open.missing?, BTreeMap::new(), Vec::new());
        for (recipient, ack) in open.answers {
            match ack {
                Some(ack) => drop(answers.insert(recipient, ack)),
                None => omitted.push(recipient),
            }
        }
        missing.extend(omitted.iter().copied());
        Some(CollectedAcks {
            answers,
            missing: missing.into_iter().collect(),
            omitted,
            away: open.away,
        })
    }
}

impl<Recipient, Ack> Drop for Request<'_, Recipient, Ack> {
    fn drop(&mut self) {
        self.registry.open.lock().remove(&self.number);
    }
}

impl Requests {
    /// Bounds the acknowledgements of the requests that [`Self::open_in`] opens.
    pub(crate) fn within(self, pools: AckPools) -> Self {
        let pools = Some(pools);
        Self { pools, ..self }
    }

    /// Opens a request whose acknowledgements count against a namespace's share.
    pub fn open_in(&self, namespace: &str) -> Request<'_> {
        self.open_with(self.pools.as_ref().map(|pools| pools.account(namespace)))
    }

    /// Records a client's acknowledgement, or that it did not fit. The last one of a request is
    /// always kept, because it does not wait.
    pub(crate) fn record_arguments(&self, number: u64, socket: SocketId, ack: AckArguments) {
        self.record(number, socket, |open| {
            let is_last = open.missing.as_ref().is_some_and(BTreeSet::is_empty);
            match open.account.as_mut().filter(|_| !is_last) {
                Some(account) => account.admit(ack.bytes()).then(|| ack.detached()),
                None => Some(ack),
            }
        });
    }

    /// The node that opened the request with this number.
    pub(crate) fn requester(number: u64) -> NodeId {
        number >> COUNTER_BITS
    }
}

impl<Recipient, Ack> Open<Recipient, Ack> {
    fn finish_when_complete(&mut self) {
        if self.missing.as_ref().is_some_and(BTreeSet::is_empty)
            && let Some(done) = self.done.take()
            && done.send(()).is_err()
        {
            tracing::trace!("the caller no longer waits for the acknowledgements");
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::testing::id;

    fn requests() -> Requests {
        Requests::new(3, 0)
    }

    fn answer(text: &'static str) -> AckArguments {
        AckArguments {
            data: Bytes::from_static(text.as_bytes()),
            attachments: Vec::new(),
        }
    }

    fn is_done<Recipient: Copy + Ord, Ack>(request: &mut Request<'_, Recipient, Ack>) -> bool {
        request.answered().now_or_never().is_some()
    }

    #[test]
    fn a_request_completes_when_every_expected_socket_has_acknowledged() {
        let requests = requests();
        let mut request = requests.open();
        requests.expect(request.number, &[id(1), id(2)]);
        requests.record_ack(request.number, id(1), answer("first"));
        requests.record_ack(request.number, id(1), answer("again"));
        assert!(!is_done(&mut request), "one socket of two");
        requests.record_ack(request.number, id(2), answer("second"));
        assert!(is_done(&mut request));
        let (answers, missing) = request.close().unwrap();
        assert_eq!((answers.len(), missing), (2, vec![]));
        assert_eq!(answers[&id(1)], answer("first"));
    }

    #[test]
    fn missing_acks_are_listed_and_unexpected_acks_are_ignored() {
        let requests = requests();
        let mut request = requests.open();
        requests.record_ack(request.number, id(4), answer("not asked, early"));
        requests.expect(request.number, &[id(1), id(2), id(3)]);
        requests.record_ack(request.number, id(2), answer("second"));
        requests.record_ack(request.number, id(5), answer("not asked, late"));
        assert!(!is_done(&mut request), "one of three has answered");
        let (answers, missing) = request.close().unwrap();
        assert_eq!(missing, [id(1), id(3)]);
        assert_eq!(answers.into_keys().collect::<Vec<_>>(), [id(2)]);
    }

    #[test]
    fn acks_may_reach_the_requesting_node_before_the_event() {
        let requests = requests();
        let mut request = requests.open();
        requests.record_ack(request.number, id(1), answer("early"));
        assert!(
            !is_done(&mut request),
            "nobody knows yet how many there are"
        );
        requests.expect(request.number, &[id(1)]);
        assert!(is_done(&mut request));
    }

    #[test]
    fn a_request_without_recipients_completes_immediately() {
        let requests = requests();
        let mut request = requests.open();
        requests.expect(request.number, &[]);
        assert!(is_done(&mut request));
        assert_eq!(request.close(), Some((BTreeMap::new(), vec![])));
    }

    #[test]
    fn a_server_side_request_completes_when_every_node_has_responded() {
        let requests = Requests::<NodeId, &str>::new(1, 0);
        let mut request = requests.open();
        requests.expect(request.number, &[2, 3]);
        requests.record_ack(request.number, 2, "[1]");
        requests.record_ack(request.number, 2, "[2]");
        requests.record_ack(request.number, 4, "[3]");
        assert!(!is_done(&mut request), "one of two");
        requests.record_ack(request.number, 3, "[4]");
        assert!(is_done(&mut request));
        let answers = BTreeMap::from([(2, "[1]"), (3, "[4]")]);
        assert_eq!(request.close(), Some((answers, vec![])));
    }

    #[test]
    fn a_request_whose_event_was_never_seen_has_no_count() {
        let requests = requests();
        let request = requests.open();
        let number = request.number;
        assert_eq!(request.close(), None);
        requests.record_ack(number, id(1), answer("late"));
        requests.expect(number, &[id(1)]);
        assert!(requests.open.lock().is_empty(), "closed is closed");
    }

    #[test]
    fn a_dropped_request_is_removed() {
        let requests = requests();
        let request = requests.open();
        requests.expect(request.number, &[id(1)]);
        drop(request);
        assert!(requests.open.lock().is_empty());
    }

    #[test]
    fn a_request_number_identifies_the_requesting_node() {
        // The counter wraps around.
        let requests: Requests = Requests::new(roomcast_types::limits::NODE_ID_MAX, u64::MAX);
        let (first, second) = (requests.open(), requests.open());
        assert_ne!(first.number, second.number);
        for request in [first, second] {
            assert_eq!(
                Requests::requester(request.number),
                roomcast_types::limits::NODE_ID_MAX
            );
        }
    }

    #[test]
    fn acks_beyond_a_namespaces_share_are_omitted_and_named() {
        use roomcast_platform::limiter::table;
        let pool = roomcast_platform::memory::Pool::new(&table::REQUESTS, 2_000_000);
        let requests = requests().within(AckPools::new(&pool));
        let large = || AckArguments {
            data: vec![b' '; 50_000].into(),
            attachments: vec![vec![7; 50_000].into()],
        };
        let sockets = Vec::from_iter((1..=50).map(id));
        let (mut flood, other) = (requests.open_in("/flood"), requests.open_in("/other"));
        for number in [flood.number, other.number] {
            requests.expect(number, &sockets);
        }
        for socket in &sockets[..47] {
            requests.record_arguments(flood.number, *socket, large());
        }
        assert!((700_000..1_000_000).contains(&pool.used()));
        requests.record_arguments(other.number, sockets[0], large());
        assert_eq!(other.collect().unwrap().answers.len(), 1);
        requests.record_omitted(flood.number, sockets[47]);
        requests.record_arguments(flood.number, sockets[48], answer("[\"small\"]"));
        requests.record_arguments(flood.number, sockets[49], large());
        assert!(is_done(&mut flood), "an omitted acknowledgement counts");
        let collected = flood.collect().unwrap();
        let kept = [&sockets[..7], &sockets[48..]].concat();
        assert_eq!(Vec::from_iter(collected.answers.into_keys()), kept);
        assert_eq!(collected.omitted, sockets[7..48]);
        assert_eq!((collected.missing, pool.used()), (collected.omitted, 0));
    }
}
