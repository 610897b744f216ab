//! What one entry means for one gateway: the effects that concern it, and the changes to its
//! sessions. An update names its events by their operations, so it holds no payloads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use roomcast_proto::command::Command;
use roomcast_proto::command::op::Kind;
use roomcast_proto::ops::Ops;
use roomcast_types::ids::{Incarnation, NodeId, Position, SocketId};

use super::copies::{Change, Touched};
use super::journal::{Journal, Touch};
use crate::effects::{
    AckRequest, Effect, Event, JoinOutcome, OpResult, RecentRequests, Recipients, Verdict,
};
use crate::format::{Decoded, SnapshotError, ValueReader, ValueWriter, Wire, wire_enum};
use crate::group::{AppliedEntry, StateView};

/// The approximate memory of an update, without its contents.
pub(super) const UPDATE_BYTES: usize = 192;

/// An update shares its texts after so many joins and leaves. A lone one repeats too little.
const SHARED_AFTER_CHANGES: usize = 2;

/// The encoded update of one entry for one gateway.
#[derive(Debug)]
pub struct Update {
    /// The index of the entry.
    pub index: u64,
    /// The numbers of the operations whose events the gateway needs, in ascending order.
    pub(super) events: Vec<u32>,
    /// A sequence of [`Item`]s.
    pub(super) items: Bytes,
    /// The recipients of the gateway's own broadcasts with acknowledgements. They are listed only
    /// when the update is sent, because apply must not visit them.
    pub(super) recipients: Vec<(Position, Recipients)>,
}

/// A decoded update: what the fan-out of a node with a replica gets from apply.
#[derive(Debug, Default)]
pub struct EntryEffects {
    /// The index of the entry.
    pub index: u64,
    /// The effects that concern the gateway, in order.
    pub effects: Vec<Effect>,
    /// Set if the entry attaches sockets: what they need to know of earlier ack requests.
    pub requests: Option<RecentRequests>,
    pub(super) sessions: Vec<(SocketId, Change)>,
    pub(super) room_counts: Vec<(Arc<str>, usize)>,
}

/// One part of an update.
#[derive(Debug)]
enum Item {
    Effect(Effect),
    /// An [`Effect::Published`] whose event is in the entry, with the id of its ack request.
    Published(u32, Option<(u64, Incarnation)>),
    /// An [`Effect::Op`] for the operation after that of the previous one.
    NextOp(OpResult),
    /// This item and the next two complete the effect before them.
    Join(Position, JoinOutcome),
    Takeover(Position),
    /// The loss is encoded as the verdict of a failed resume.
    Loss(Position, OpResult),
    Session(SocketId, Change),
    RoomCount(Arc<str>, usize),
    /// Whether a client may still acknowledge a request, and what moved sockets have missed.
    Requests(bool, Vec<(Arc<Event>, SocketId)>),
    /// The later items spell out each text only once. A join of many sockets would otherwise repeat
    /// every name twice for each of them, on the wire and in the gateway's memory.
    ShareTexts,
}

wire_enum! {
    Item {
        0 => Effect(effect),
        1 => Published(op, request),
        2 => NextOp(result),
        3 => Join(position, outcome),
        4 => Takeover(position),
        5 => Loss(position, verdict),
        6 => Session(socket, change),
        7 => RoomCount(namespace, count),
        8 => Requests(is_outstanding, missed),
        9 => ShareTexts,
    }
}

/// The incarnation, the sequence number and the position of an operation.
type OpId = (Incarnation, u64, Position);

/// An update that is being written.
#[derive(Default)]
struct Draft {
    items: ValueWriter,
    events: Vec<u32>,
    recipients: Vec<(Position, Recipients)>,
    last_op: Option<OpId>,
    sessions: BTreeMap<SocketId, Touched>,
    has_attaches: bool,
    /// The joins and leaves so far.
    room_changes: usize,
    missed: Vec<(Arc<Event>, SocketId)>,
    /// The namespaces in which the gateway's sockets may have created rooms.
    namespaces: BTreeSet<Arc<str>>,
}

impl Draft {
    fn add(&mut self, item: &Item) {
        item.put(&mut self.items);
    }

    fn add_op(&mut self, (incarnation, sequence, position): OpId, result: &OpResult) {
        let previous = self.last_op.replace((incarnation, sequence, position));
        let (op, result) = (position.op, result.stored());
        match previous == Some((incarnation, sequence, position.previous())) {
            true => self.add(&Item::NextOp(result)),
            false => self.add(&Item::Effect(Effect::Op {
                incarnation,
                sequence,
                op,
                position,
                result,
            })),
        }
    }

    fn finish(mut self, state: &StateView, requests: &RecentRequests) -> Update {
        for (socket, touched) in std::mem::take(&mut self.sessions) {
            let session = state.sessions.get(&socket);
            self.namespaces
                .extend(session.map(|it| Arc::clone(&it.namespace)));
            self.add(&Item::Session(socket, touched.into_change(session)));
        }
        for namespace in std::mem::take(&mut self.namespaces) {
            let count = state.room_count(&namespace);
            self.add(&Item::RoomCount(namespace, count));
        }
        if self.has_attaches {
            let is_outstanding = requests.may_be_acknowledged(|id| state.is_socket_connected(id));
            let missed = std::mem::take(&mut self.missed);
            self.add(&Item::Requests(is_outstanding, missed));
        }
        Update {
            index: state.log.index(),
            events: self.events,
            items: self.items.finish_small(),
            recipients: self.recipients,
        }
    }
}

/// Splits the effects of the entry that a state has just applied among the gateways.
struct Splitter<'a> {
    state: &'a StateView,
    journal: &'a Journal,
    /// The gateway that wrote the entry's batch.
    producer: Option<NodeId>,
    drafts: BTreeMap<NodeId, Draft>,
}

/// Returns the update of each gateway that the last applied entry concerns. `requests` already has
/// that entry's ack requests.
pub(super) fn split(
    state: &StateView,
    entry: &AppliedEntry,
    requests: &RecentRequests,
) -> Vec<(NodeId, Update)> {
    let (effects, journal) = (&entry.effects, &entry.journal);
    let producer = effects.iter().find_map(|effect| match effect {
        Effect::Op { incarnation, .. } => Some(*incarnation),
        _ => None,
    });
    let mut splitter = Splitter {
        state,
        journal,
        producer: producer.and_then(|producer| state.producers.gateway_node(producer)),
        drafts: BTreeMap::new(),
    };
    effects.iter().for_each(|effect| splitter.effect(effect));
    for (node, socket, touch) in &journal.touched {
        let draft = splitter.draft(*node);
        draft.sessions.entry(*socket).or_default().add(touch);
        draft.has_attaches |= matches!(touch, Touch::Attached | Touch::Moved { .. });
        if let Touch::Moved { start, at } = touch {
            let missed = requests.after(*start, *socket);
            let missed = missed.filter(|event| event.position < *at);
            draft
                .missed
                .extend(missed.map(|event| (Arc::clone(event), *socket)));
        }
    }
    let drafts = splitter.drafts.into_iter();
    drafts
        .map(|(node, draft)| (node, draft.finish(state, requests)))
        .collect()
}

impl Splitter<'_> {
    fn draft(&mut self, node: NodeId) -> &mut Draft {
        self.drafts.entry(node).or_default()
    }

    /// Sends an effect to an incarnation, if that is a gateway, and returns its draft.
    fn send(&mut self, to: Incarnation, effect: &Effect) -> Option<&mut Draft> {
        let draft = self.draft(self.state.producers.gateway_node(to)?);
        draft.add(&Item::Effect(effect.clone()));
        Some(draft)
    }

    fn effect(&mut self, effect: &Effect) {
        match effect {
            Effect::Published(event) => self.event(event),
            Effect::Op {
                incarnation,
                sequence,
                position,
                result,
                ..
            } => self.operation((*incarnation, *sequence, *position), result),
            Effect::Joined {
                socket,
                owner,
                rooms,
                ..
            }
            | Effect::Left {
                socket,
                owner,
                rooms,
                ..
            } => {
                if let Some(draft) = self.send(*owner, effect) {
                    draft.sessions.entry(*socket).or_default().add_rooms(rooms);
                    draft.room_changes += 1;
                    if draft.room_changes == SHARED_AFTER_CHANGES {
                        draft.add(&Item::ShareTexts);
                        draft.items.share_texts();
                    }
                }
            }
            Effect::WentAway { socket, owner, .. } | Effect::Ended { socket, owner, .. } => {
                if let Some(draft) = self.send(*owner, effect) {
                    draft.sessions.entry(*socket).or_default();
                }
            }
            Effect::Fenced {
                position,
                owner,
                is_takeover,
                ..
            } => {
                if let Some(draft) = self.send(*owner, effect).filter(|_| *is_takeover) {
                    draft.add(&Item::Takeover(*position));
                }
            }
            Effect::Kicked { owner: to, .. }
            | Effect::Excluded { owner: to, .. }
            | Effect::Revoked { owner: to, .. }
            | Effect::CrowdedOut { owner: to, .. }
            | Effect::Expired { runner: to, .. }
            | Effect::Suspended {
                incarnation: to, ..
            }
            | Effect::Registered {
                incarnation: to, ..
            } => drop(self.send(*to, effect)),
            // The state no longer says whether the node is a gateway.
            Effect::Detached { node, .. } => self.draft(*node).add(&Item::Effect(effect.clone())),
            // A gateway's readers learn of the gap from their queries.
            Effect::Lost { .. } => {}
            // A gateway has seen its detach before its batches are rejected.
            Effect::UnknownProducer { .. } | Effect::Gap { .. } | Effect::Founded { .. } => {}
        }
    }

    fn event(&mut self, event: &Event) {
        let (position, request) = (event.position, event.request.as_ref());
        let routes = &self.journal.routes;
        let found = routes.binary_search_by_key(&position.op, |(op, _)| *op);
        let nodes = found.map_or(&[][..], |at| &routes[at].1);
        let mut requester = None;
        if let Some(node) = self.producer {
            let draft = self.draft(node);
            draft.namespaces.insert(Arc::clone(&event.namespace));
            if let Some(recipients) = request.and_then(|it| it.recipients.as_ref()) {
                draft.recipients.push((position, recipients.clone()));
                requester = Some(node).filter(|node| !nodes.contains(node));
            }
        }
        let request = request.map(|it| (it.number, it.incarnation));
        for node in nodes.iter().copied().chain(requester) {
            let draft = self.draft(node);
            draft.events.push(position.op);
            draft.add(&Item::Published(position.op, request));
        }
    }

    /// Reports an operation to its gateway, and to the gateways for whose sockets it starts a
    /// replay.
    fn operation(&mut self, id: OpId, result: &OpResult) {
        let position = id.2;
        if let Some(node) = self.producer {
            let draft = self.draft(node);
            draft.add_op(id, result);
            if let OpResult::Resume(Verdict::Recovered {
                loss: Some(loss), ..
            }) = result
            {
                let verdict = OpResult::Resume(Verdict::NotRecovered(*loss));
                draft.add(&Item::Loss(position, verdict));
            }
        }
        let OpResult::Joined(join) = result else {
            return;
        };
        let mut replaying = BTreeMap::from_iter(self.producer.map(|node| (node, Vec::new())));
        for (socket, owner) in &join.replaying {
            if let Some(node) = self.state.producers.gateway_node(*owner) {
                replaying.entry(node).or_default().push((*socket, *owner));
            }
        }
        for (node, replaying) in replaying {
            if Some(node) != self.producer {
                self.draft(node).add_op(id, result);
            }
            let outcome = JoinOutcome { replaying, ..*join };
            self.draft(node).add(&Item::Join(position, outcome));
        }
    }
}

impl Update {
    /// Whether sending the update needs its entry.
    #[must_use]
    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// The approximate memory that the update takes.
    pub(super) fn bytes(&self) -> usize {
        UPDATE_BYTES * (1 + self.recipients.len()) + self.items.len() + 4 * self.events.len()
    }
}

impl EntryEffects {
    /// Decodes the items of an update whose `index` is set. `command` is the entry, trimmed to the
    /// events among the items.
    pub(super) fn read_items(
        &mut self,
        command: Bytes,
        items: &[u8],
        mut recipients: BTreeMap<Position, Recipients>,
    ) -> Decoded<()> {
        let command = Command::decode(command).map_err(|_| SnapshotError::Invalid("entry"))?;
        let mut ops = command.body.and_then(Ops::of_command);
        let (mut from, mut last_op) = (ValueReader::new(items), None);
        while !from.is_empty() {
            match Item::get(&mut from)? {
                Item::Effect(effect) => self.push(effect, &mut last_op),
                Item::NextOp(result) => {
                    let (incarnation, sequence, previous): OpId =
                        last_op.ok_or(SnapshotError::Invalid("operation"))?;
                    let position = previous.next();
                    let effect = Effect::Op {
                        incarnation,
                        sequence,
                        op: position.op,
                        position,
                        result,
                    };
                    self.push(effect, &mut last_op);
                }
                Item::Published(op, request) => {
                    let kind = ops.as_mut().and_then(|ops| ops.advance_to(op)?.kind);
                    let Some(Kind::Publish(publish)) = kind else {
                        return Err(SnapshotError::Invalid("event"));
                    };
                    let position = Position::new(self.index, op);
                    let mut event = Event::of(publish, position, command.wall_ms);
                    event.request = request.map(|(number, incarnation)| AckRequest {
                        number,
                        incarnation,
                        recipients: recipients.remove(&position),
                    });
                    self.effects.push(Effect::Published(Arc::new(event)));
                }
                Item::Join(_, outcome) => *self.last_result()? = OpResult::Joined(outcome),
                Item::Takeover(_) => match self.effects.last_mut() {
                    Some(Effect::Fenced { is_takeover, .. }) => *is_takeover = true,
                    _ => return Err(SnapshotError::Invalid("takeover")),
                },
                Item::Loss(_, verdict) => match (self.last_result()?, verdict) {
                    (
                        OpResult::Resume(Verdict::Recovered { loss, .. }),
                        OpResult::Resume(Verdict::NotRecovered(reason)),
                    ) => *loss = Some(reason),
                    _ => return Err(SnapshotError::Invalid("a subscriber's loss")),
                },
                Item::ShareTexts => from.share_texts(),
                Item::Session(socket, change) => self.sessions.push((socket, change)),
                Item::RoomCount(namespace, count) => self.room_counts.push((namespace, count)),
                Item::Requests(is_outstanding, missed) => {
                    self.requests = Some(RecentRequests::given(is_outstanding, missed));
                }
            }
        }
        Ok(())
    }

    fn last_result(&mut self) -> Decoded<&mut OpResult> {
        match self.effects.last_mut() {
            Some(Effect::Op { result, .. }) => Ok(result),
            _ => Err(SnapshotError::Invalid("operation")),
        }
    }

    fn push(&mut self, effect: Effect, last_op: &mut Option<OpId>) {
        if let Effect::Op {
            incarnation,
            sequence,
            position,
            ..
        } = effect
        {
            *last_op = Some((incarnation, sequence, position));
        }
        self.effects.push(effect);
    }
}
