//! Reserves memory for operations, and passes them to a group's proposer.
//!
//! Operations hold memory of the pool `writes` until they are applied. A further quarter of that
//! size is for operations other than publishes, and for the publishes of namespaces that hold
//! almost nothing. Disconnects are never rejected.

use std::sync::Arc;

use roomcast_platform::limiter::{Limiter, Permit, User, table};
use roomcast_platform::memory::{Memory, Pool, Reservation};
use roomcast_proto::command::op::Kind;
use roomcast_raft::ENTRY_BYTES_MAX;
use roomcast_types::limits;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

use super::completion::Completion;
use super::result::OperationError;
use crate::socket::LocalSocket;

const _: () = assert!(
    limits::OPERATION_BYTES_MAX + 64 * 1024 <= ENTRY_BYTES_MAX
        && limits::BATCH_BYTES_MAX <= limits::OPERATION_BYTES_MAX,
    "every batch must fit an entry"
);

/// The memory of a queued operation and its completion, apart from its encoded size.
const OPERATION_OVERHEAD_BYTES: usize = size_of::<Submission>() + 256;
/// The same for each room that an operation names.
const ROOM_OVERHEAD_BYTES: usize = 40;
/// One user's operations in a group hold at most this fraction of the pool.
const USER_DIVISOR: usize = 8;
/// A namespace that holds at most this fraction of the spare memory may publish from it. A flood
/// exceeds that at once, whereas dozens of quiet namespaces fit.
const QUIET_NAMESPACE_DIVISOR: usize = 64;
/// Publishes leave this fraction of the spare memory to the other operations.
const SPARE_KEPT_DIVISOR: usize = 2;

/// A sequence of operations that keep their order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    /// Operations that concern all namespaces, such as reports about this node.
    NodeWide,
    /// Revocations, fences and barriers, which no flood may delay.
    Admin,
    Namespace(Arc<str>),
}

impl Lane {
    /// The lane of an operation that belongs to no socket.
    fn of(kind: &Kind) -> Self {
        let namespace = match kind {
            Kind::Connect(it) => Some(&it.namespace),
            Kind::Resume(it) => Some(&it.namespace),
            Kind::Publish(it) => Some(&it.namespace),
            Kind::SetData(it) => Some(&it.namespace),
            Kind::DeleteEvent(it) => Some(&it.namespace),
            Kind::SocketsJoin(it) => it.sockets.as_ref().map(|it| &it.namespace),
            Kind::SocketsLeave(it) => it.sockets.as_ref().map(|it| &it.namespace),
            Kind::DisconnectSockets(it) => it.sockets.as_ref().map(|it| &it.namespace),
            Kind::Revoke(_)
            | Kind::LiftRevocation(_)
            | Kind::LoseEvent(_)
            | Kind::ChangeFences(_) => return Self::Admin,
            Kind::Acknowledge(it) if it.socket.is_none() => return Self::Admin,
            _ => None,
        };
        namespace.map_or(Self::NodeWide, |name| Self::Namespace(name.as_str().into()))
    }

    fn of_socket(socket: &LocalSocket) -> Self {
        Self::Namespace(Arc::clone(&socket.namespace))
    }

    /// The owner that the memory pools charge. Only a namespace begins with a slash.
    fn owner(&self) -> &str {
        match self {
            Self::NodeWide => "",
            Self::Admin => "admin commands",
            Self::Namespace(name) => name,
        }
    }
}

/// A queued operation.
#[derive(Debug)]
pub(crate) struct Submission {
    pub(super) lane: Lane,
    pub(super) kind: Kind,
    /// The encoded size.
    pub(super) bytes: usize,
    pub(super) completion: Completion,
    /// When to fail the operation; `None` if it must be applied eventually.
    pub(super) deadline: Option<Instant>,
    /// Once queued, it is not rejected before its deadline, because later operations depend on it.
    pub(super) is_ordered: bool,
    /// Held until the operation is applied. `None` for small operations whose number is bounded by
    /// the number of sockets.
    pub(super) memory: Option<Reservation>,
    /// What the operation adds to a gateway's sessions. It is held for the same time.
    pub(super) growth: Option<Reservation>,
}

impl Submission {
    /// A submission whose outcome no caller waits for.
    pub(super) fn new(lane: Lane, kind: Kind) -> Self {
        Self {
            lane,
            bytes: kind.encoded_len(),
            kind,
            completion: Completion::Nothing,
            deadline: None,
            is_ordered: false,
            memory: None,
            growth: None,
        }
    }

    pub(super) fn is_publish(&self) -> bool {
        matches!(self.kind, Kind::Publish(_))
    }

    /// What the operation counts towards [`limits::BATCH_ROOMS_MAX`].
    pub(super) fn room_count(&self) -> usize {
        room_count(&self.kind)
    }
}

/// The memory for the operations of all groups.
#[derive(Debug, Clone)]
pub(crate) struct WriteMemory {
    writes: Arc<Pool>,
    /// A flood of publishes cannot fill this, so it rejects no other operation.
    spare: Arc<Pool>,
}

impl WriteMemory {
    pub(crate) fn of(memory: &Memory) -> Self {
        Self {
            writes: Arc::clone(&memory.writes),
            spare: Arc::clone(&memory.spare_writes),
        }
    }

    #[cfg(test)]
    fn new(writes: &Arc<Pool>) -> Self {
        Self {
            writes: Arc::clone(writes),
            spare: table::SPARE_WRITES.limiter_from(writes.capacity()),
        }
    }

    /// Whether a publish may use the spare memory. Many namespaces together can fill `writes`.
    fn is_light(&self, namespace: &str, bytes: usize) -> bool {
        let held = self.writes.held_by(namespace) + self.spare.held_by(namespace);
        held + bytes <= self.spare.capacity() / QUIET_NAMESPACE_DIVISOR
            && self.spare.used() < self.spare.capacity() / SPARE_KEPT_DIVISOR
    }

    fn reserve(&self, submission: &Submission) -> Option<Reservation> {
        use Kind::{Connect, Join, Publish, SetData, SetStatus, SocketsJoin};
        let bytes = submission.bytes + overhead_bytes(&submission.kind);
        let owner = submission.lane.owner();
        let reserved = self.writes.try_reserve(owner, bytes);
        reserved.or_else(|| match submission.kind {
            Publish(_) if !self.is_light(owner, bytes) => None,
            // As one owner, these leave space for resumes, acknowledgements, leaves and deletions.
            Connect(_) | Join(_) | SocketsJoin(_) | SetData(_) | SetStatus(_) => {
                self.spare.try_reserve("growth", bytes)
            }
            _ => self.spare.try_reserve(owner, bytes),
        })
    }
}

/// The sending side of the queue.
#[derive(Debug)]
pub(crate) struct Submissions {
    queue: mpsc::Sender<Submission>,
    memory: WriteMemory,
    /// Each user's part of the queue. Callers charge it and wait for it.
    pub(crate) shares: Arc<Limiter<User>>,
}

impl Submissions {
    /// Creates the queue and the proposer's receiver.
    pub(crate) fn new(memory: WriteMemory) -> (Self, mpsc::Receiver<Submission>) {
        // The memory bounds the queue.
        let (queue, submitted) = mpsc::channel(Semaphore::MAX_PERMITS);
        let shares = table::OPERATIONS_PER_USER.limiter();
        (
            Self {
                queue,
                memory,
                shares,
            },
            submitted,
        )
    }

    /// Charges an operation to its user's share. The share's units shrink with the pool.
    pub(crate) fn charge(&self, user: User, kind: &Kind) -> Permit<User> {
        let unit = self.memory.writes.capacity() / USER_DIVISOR / limits::OPERATIONS_PER_USER_MAX;
        let bytes = kind.encoded_len() + overhead_bytes(kind);
        let units = bytes.div_ceil(unit.clamp(1, limits::OPERATION_UNIT_BYTES));
        self.shares.charge(&user, units)
    }

    /// Queues an operation of a socket or of the server. It fails immediately if it is too large,
    /// or if its namespace has used its share of the memory.
    pub(crate) fn submit(
        &self,
        socket: Option<&LocalSocket>,
        kind: Kind,
        completion: Completion,
        is_ordered: bool,
        growth: Option<Reservation>,
    ) {
        let lane = socket.map_or_else(|| Lane::of(&kind), Lane::of_socket);
        let mut submission = Submission::new(lane, kind);
        if submission.bytes > limits::OPERATION_BYTES_MAX {
            return completion.fail(OperationError::TooLarge);
        }
        submission.completion = match (socket, &submission.kind) {
            (Some(socket), Kind::Join(join)) => completion.holding(
                socket
                    .session
                    .account()
                    .first_work(1 + join.rooms.len() / 2),
            ),
            _ => completion,
        };
        (submission.is_ordered, submission.growth) = (is_ordered, growth);
        submission.deadline = Some(Instant::now() + limits::OPERATION_DEADLINE);
        self.reserve_and_send(submission);
    }

    /// Queues a report about this node. Returns false if there is no memory for it.
    pub(crate) fn try_submit(&self, kind: Kind) -> bool {
        self.reserve_and_send(Submission::new(Lane::NodeWide, kind))
    }

    /// Queues an operation that must be applied eventually.
    pub(crate) fn submit_reliably(&self, socket: &LocalSocket, kind: Kind) {
        self.send(Submission::new(Lane::of_socket(socket), kind));
    }

    fn reserve_and_send(&self, mut submission: Submission) -> bool {
        submission.memory = self.memory.reserve(&submission);
        let is_reserved = submission.memory.is_some();
        match is_reserved {
            true => self.send(submission),
            false => submission.completion.fail(OperationError::Overloaded),
        }
        is_reserved
    }

    fn send(&self, submission: Submission) {
        if let Err(stopped) = self.queue.try_send(submission) {
            let completion = stopped.into_inner().completion;
            completion.fail(OperationError::Unavailable);
        }
    }

    /// Whether the queue is empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.capacity() == self.queue.max_capacity()
    }
}

fn room_count(kind: &Kind) -> usize {
    match kind {
        Kind::Connect(connect) => connect.rooms.len(),
        Kind::Join(join) => join.rooms.len(),
        Kind::Leave(leave) => leave.rooms.len(),
        Kind::Publish(publish) => publish.rooms.len() / 8,
        _ => 0,
    }
}

/// The memory of a queued operation, apart from its encoded size.
fn overhead_bytes(kind: &Kind) -> usize {
    let rooms = match kind {
        Kind::Publish(publish) => publish.rooms.len() + publish.except.len(),
        _ => room_count(kind),
    };
    OPERATION_OVERHEAD_BYTES + rooms * ROOM_OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_waits_long_before_the_namespace_is_rejected() {
        for (bytes, rooms) in [(0, 0), (8_000, 1), (50_000, 1), (0, 1_000)] {
            let (pool, eve) = (Pool::new(&table::WRITES, 1 << 20), User::new("eve"));
            let (queue, _submitted) = Submissions::new(WriteMemory::new(&pool));
            let kind = Kind::Publish(roomcast_proto::command::Publish {
                event: vec![0; bytes].into(),
                rooms: vec!["r".to_owned(); rooms],
                ..Default::default()
            });
            let allowed = (0..10_000).take_while(|_| !queue.shares.is_used_up(&eve));
            let charges: Vec<_> = allowed.map(|_| queue.charge(eve, &kind)).collect();
            assert!(charges.iter().all(|_| queue.try_submit(kind.clone())));
            assert!((1..pool.capacity() / 4).contains(&pool.used()));
        }
    }

    #[test]
    fn a_quiet_namespace_can_publish_while_others_fill_the_pool() {
        let pool = Pool::new(&table::WRITES, 1 << 20);
        let (memory, _full) = (WriteMemory::new(&pool), pool.charge("/flood", 1 << 20));
        let publish = |name: &str| {
            Submission::new(
                Lane::Namespace(name.into()),
                Kind::Publish(Default::default()),
            )
        };
        assert!(memory.reserve(&publish("/flood")).is_none());
        assert!(memory.reserve(&publish("/quiet")).is_some());
    }

    #[test]
    fn floods_of_publishes_and_joins_leave_memory_for_resumes_and_for_other_namespaces() {
        let (memory, mut held) = (
            WriteMemory::new(&Pool::new(&table::WRITES, 1 << 20)),
            Vec::new(),
        );
        for (namespace, kind) in [
            ("/flood", Kind::Publish(Default::default())),
            ("/flood", Kind::Join(Default::default())),
            ("/flood", Kind::Resume(Default::default())),
            ("/quiet", Kind::Publish(Default::default())),
        ] {
            let (submission, before) = (
                Submission::new(Lane::Namespace(namespace.into()), kind),
                held.len(),
            );
            held.extend((0..10_000).map_while(|_| memory.reserve(&submission)));
            assert!(
                (10..10_000).contains(&(held.len() - before)),
                "{submission:?}"
            );
        }
    }
}
