//! The state of a group on one node, and the reads that every kind of node can do without help.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use roomcast_proto::command;
use roomcast_proto::offset::Offset;
use roomcast_types::ids::{GroupId, Incarnation, NodeId, Position, SocketId};

use super::copies::Change;
use super::page::{Contents, Page, Summary};
use super::update::EntryEffects;
use crate::access::AccessControl;
use crate::document::StoredDocument;
use crate::effects::Effect;
use crate::fences::{Fence, Fences};
use crate::group::{GroupState, StateView};
use crate::group_settings::GroupSettings;
use crate::log::{GivenNode, LogHead, Numbering};
use crate::sessions::{Presence, Session};
use crate::settings::Settings;

/// How long, in log time, a gateway keeps its copy of a session that it no longer owns. The
/// session's disconnect handlers still read that copy.
const DEPARTED_US: u64 = 30_000_000;
/// The most such copies that one page removes.
const FORGOTTEN_PER_PAGE: usize = 1024;

/// A group's whole state, or the part that a gateway holds.
///
/// Its methods are correct for both. Any other read is a [`crate::queries::Query`].
#[derive(Debug, Default)]
pub struct LocalState {
    /// On a gateway, it has only the fields of the header and the copies of sessions.
    state: GroupState,
    thin: Option<Box<Thin>>,
}

/// What a gateway holds in place of the other nodes' sessions.
#[derive(Debug, Default)]
struct Thin {
    /// The entry after which the header was taken.
    header_index: u64,
    summary: Summary,
    last_change: Position,
    private_rooms: Vec<SocketId>,
    /// The gateway's last detached incarnation.
    detached: Incarnation,
    /// The namespaces of the copies.
    namespaces: BTreeMap<Arc<str>, NamespaceUse>,
    /// The namespaces whose bytes have changed since they were last taken.
    resized: BTreeSet<Arc<str>>,
    /// When the gateway lost each session, with the generation of its copy. Oldest first.
    departed: VecDeque<(u64, SocketId, u64)>,
    /// The state that this one has replaced, and the log time of that. It has the sessions of the
    /// sockets that were closing then.
    former: Option<(u64, StateView)>,
    /// See [`LocalState::limit_away_copies`].
    away_bytes_max: Option<usize>,
}

#[derive(Debug, Default)]
struct NamespaceUse {
    copies: usize,
    /// The memory of the copies.
    bytes: usize,
    room_count: usize,
}

impl From<GroupState> for LocalState {
    fn from(state: GroupState) -> Self {
        Self { state, thin: None }
    }
}

impl LocalState {
    /// Returns the whole state, or `None` on a gateway.
    #[must_use]
    pub fn whole(&self) -> Option<&StateView> {
        self.thin.is_none().then_some(&self.state.data)
    }

    /// Like [`Self::whole`], for apply.
    pub fn whole_mut(&mut self) -> Option<&mut GroupState> {
        self.thin.is_none().then_some(&mut self.state)
    }

    /// Applies a page, and returns its entries. Returns `None` and changes nothing if the page does
    /// not continue this state.
    pub fn apply_page(&mut self, page: Page) -> Option<Vec<EntryEffects>> {
        let (mark, mut entries) = (page.mark, page.entries);
        if let Some(start) = page.start {
            (page.header.is_some() && entries.is_empty()).then_some(())?;
            let former = std::mem::take(&mut self.state).data;
            self.state.data.log = LogHead::with_identity(start.identity);
            self.thin = Some(Box::new(Thin {
                private_rooms: start.private_rooms,
                former: Some((mark.log_time_us, former)),
                ..Thin::default()
            }));
        }
        let (state, thin) = (&mut self.state.data, self.thin.as_mut()?);
        if entries
            .first()
            .is_some_and(|it| it.index <= state.log.index())
        {
            return None;
        }
        if let Some((_, Contents { jumps, .. })) = &page.header {
            // The numbers differ if a revert has discarded entries that this gateway has applied.
            let index = state.log.index();
            (jumps.number_of(index) == state.log.jumps.number_of(index)).then_some(())?;
            if jumps.latest() > state.log.jumps.latest() {
                state.log.jumps = jumps.clone();
            }
        }
        state.log.follow_mark(mark.index, mark.log_time_us);
        thin.last_change = thin.last_change.max(mark.last_change);
        // A feed sends each large part once, even in a header that is older than the gateway's.
        if let Some((_, header)) = &page.header
            && header.document.changed_at > state.document.changed_at
        {
            state.document = header.document.clone();
        }
        if let Some((_, header)) = &page.header
            && header.fences.changed_at > state.access.fences().changed_at
        {
            state.access = AccessControl::with_fences(header.fences.clone());
        }
        if let Some((index, header)) = page.header.filter(|(at, _)| *at >= thin.header_index) {
            thin.header_index = index;
            thin.set_header(state, header);
        }
        entries.iter_mut().for_each(|it| thin.apply(state, it));
        thin.forget_departed(state);
        Some(entries)
    }

    /// Makes the next pages remove the rooms from larger copies of away sessions, while memory is
    /// short. Only disconnect handlers read those rooms, and a resume brings a new copy.
    pub fn limit_away_copies(&mut self, bytes_max: Option<usize>) {
        if let Some(thin) = &mut self.thin {
            thin.away_bytes_max = bytes_max;
        }
    }

    /// Removes the state that a gateway had before its last start, as soon as no handler needs
    /// it. Freeing it can be slow.
    pub fn take_former(&mut self) -> Option<StateView> {
        let now_us = self.state.log.time_us();
        let former = &mut self.thin.as_mut()?.former;
        Some(
            former
                .take_if(|(at_us, _)| now_us - *at_us >= DEPARTED_US)?
                .1,
        )
    }

    /// See [`StateView::position`].
    #[must_use]
    pub fn position(&self) -> Position {
        self.state.position()
    }

    /// See [`StateView::epoch`].
    #[must_use]
    pub fn epoch(&self) -> Option<u64> {
        self.state.epoch()
    }

    /// See [`StateView::group_of_bucket`].
    #[must_use]
    pub fn group_of_bucket(&self, bucket: u32) -> Option<GroupId> {
        self.state.group_of_bucket(bucket)
    }

    /// See [`StateView::current_settings`].
    #[must_use]
    pub fn settings(&self) -> &Settings {
        self.state.current_settings()
    }

    /// See [`StateView::feature_level`].
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        self.state.feature_level()
    }

    /// Returns why a namespace accepts no operations.
    #[must_use]
    pub fn fence(&self, namespace: &str) -> Option<Fence> {
        self.state.access.fences().of(namespace)
    }

    /// Returns the fences of all namespaces.
    #[must_use]
    pub fn fences(&self) -> &Fences {
        self.state.access.fences()
    }

    /// Whether some namespace is leaving or arriving.
    #[must_use]
    pub fn is_splitting(&self) -> bool {
        self.state.access.fences().is_splitting()
    }

    /// See [`StateView::given_node`].
    #[must_use]
    pub fn given_node(&self) -> GivenNode {
        self.state.given_node()
    }

    /// See [`StateView::has_entry`].
    #[must_use]
    pub fn has_entry(&self, epoch: u64, index: u64) -> bool {
        self.state.has_entry(epoch, index)
    }

    /// See [`StateView::numbering`].
    #[must_use]
    pub fn numbering(&self) -> Numbering {
        self.state.numbering()
    }

    /// Returns the position of an offset, unless the offset is discarded or from another log.
    #[must_use]
    pub fn position_of(&self, offset: Offset) -> Option<Position> {
        let position = self.state.position_of(command::Offset::of(offset));
        position.filter(|_| !self.is_far_ahead(offset))
    }

    /// Whether only a jump can reach an offset. If this node has not missed one, a revert has
    /// discarded the offset, and the clock was then earlier than at the offset's jump.
    #[must_use]
    pub fn is_far_ahead(&self, offset: Offset) -> bool {
        // A node that holds a lease lags by seconds, which is far fewer entries.
        const LAG_ENTRIES_MAX: u64 = 1 << 16;
        let position = self.state.position_of(command::Offset::of(offset));
        position.is_some_and(|it| it.index > self.position().index + LAG_ENTRIES_MAX)
    }

    /// Iterates over the epochs in whose offsets an entry can appear, newest first.
    pub fn epochs_of(&self, index: u64) -> impl Iterator<Item = u64> {
        self.state.log.epochs_of(index)
    }

    /// The earlier epoch that the events of an entry keep, because they came from copies of disks.
    #[must_use]
    pub fn kept_epoch(&self, index: u64) -> Option<u64> {
        self.state.log.kept_epoch(index)
    }

    /// Where a reader with a discarded offset continues, if the log was reverted or restored.
    #[must_use]
    pub fn restore_point(&self, discarded: Offset) -> Option<Position> {
        match self.is_far_ahead(discarded) {
            // Any jump may be the one that followed the revert.
            true => Some(Position::ZERO),
            false => self.state.restore_point(command::Offset::of(discarded)),
        }
    }

    /// Returns the session of a socket that is or recently was on this node. On a gateway it
    /// is a copy, whose past memberships, status and cursor are those of the attach.
    #[must_use]
    pub fn own_session(&self, id: &SocketId) -> Option<&Session> {
        let former = || self.thin.as_ref()?.former.as_ref()?.1.session_by_id(id);
        self.state.session_by_id(id).or_else(former)
    }

    /// Whether [`Self::own_session`] has the current generation of a socket's session. A
    /// gateway gets no updates for the sessions of an incarnation that it has lost.
    #[must_use]
    pub fn knows_generation(&self, id: &SocketId) -> bool {
        let Some(thin) = &self.thin else {
            return true;
        };
        match self.state.session_by_id(id) {
            Some(copy) => copy.owner != thin.detached,
            None => self.own_session(id).is_none(),
        }
    }

    /// Whether the session of a socket of this node has a connection.
    #[must_use]
    pub fn is_connected(&self, id: &SocketId) -> bool {
        self.state.is_socket_connected(id)
    }

    /// Whether a room is, or was, the private room of a session.
    #[must_use]
    pub fn is_private_room(&self, namespace: &str, id: SocketId) -> bool {
        id.is_generated()
            || match &self.thin {
                Some(thin) => thin.private_rooms.binary_search(&id).is_ok(),
                None => {
                    self.state.sessions.contains(&id)
                        || self.state.is_private(namespace, &id.to_string())
                }
            }
    }

    /// See [`StateView::room_count`]. A gateway has the count from its sockets' last
    /// operation in the namespace.
    #[must_use]
    pub fn room_count(&self, namespace: &str) -> usize {
        match &self.thin {
            Some(thin) => thin.namespaces.get(namespace).map_or(0, |it| it.room_count),
            None => self.state.room_count(namespace),
        }
    }

    /// Whether [`Self::room_count`] is known. A gateway needs a session in the namespace.
    #[must_use]
    pub fn knows_room_count(&self, namespace: &str) -> bool {
        self.thin
            .as_ref()
            .is_none_or(|thin| thin.namespaces.contains_key(namespace))
    }

    /// See [`StateView::document`].
    #[must_use]
    pub fn document(&self) -> &StoredDocument {
        self.state.document()
    }

    /// Whether a session of any node may have changed after a position.
    #[must_use]
    pub fn may_have_changes_after(&self, position: Position) -> bool {
        let thin = self.thin.as_ref();
        thin.is_none_or(|thin| thin.last_change > position)
    }

    /// See [`StateView::gateways`]. A gateway has the counts of its last header.
    #[must_use]
    pub fn gateways(&self) -> Vec<(NodeId, Arc<str>, usize)> {
        match &self.thin {
            Some(thin) => thin.summary.gateways.clone(),
            None => self.state.gateway_list(),
        }
    }

    /// Counts the connected and the away sessions of all nodes. A gateway has the counts of
    /// its last header.
    #[must_use]
    pub fn session_counts(&self) -> (usize, usize) {
        match &self.thin {
            Some(thin) => (thin.summary.connected, thin.summary.away),
            None => (self.state.connected_count(), self.state.away_count()),
        }
    }

    /// See [`StateView::last_event`]. A gateway has the position of its last header.
    #[must_use]
    pub fn last_event(&self) -> Position {
        match &self.thin {
            Some(thin) => thin.summary.last_event,
            None => self.state.last_event(),
        }
    }

    /// Counts the sessions that this node holds in memory.
    #[must_use]
    pub fn held_count(&self) -> usize {
        self.state.sessions.len()
    }

    /// Returns the namespaces whose copies have changed their size since the last call, with the
    /// bytes that they take now.
    pub fn take_resized_namespaces(&mut self) -> Vec<(Arc<str>, usize)> {
        let Some(thin) = &mut self.thin else {
            return Vec::new();
        };
        let with_bytes = |name: Arc<str>| {
            let bytes = thin.namespaces.get(&name).map_or(0, |used| used.bytes);
            (name, bytes)
        };
        let resized = std::mem::take(&mut thin.resized);
        resized.into_iter().map(with_bytes).collect()
    }

    /// Returns a gateway's copy of a session, and the bytes that it takes.
    #[must_use]
    pub fn copy_size(&self, id: &SocketId) -> Option<(&Session, usize)> {
        let copy = self.thin.as_ref().and(self.state.session_by_id(id))?;
        Some((copy, copy.copy_bytes()))
    }

    /// Returns the average size of a gateway's copies in a namespace, or 0 without any.
    #[must_use]
    pub fn average_copy_bytes(&self, namespace: &str) -> usize {
        let thin = self.thin.as_ref();
        let used = thin.and_then(|thin| thin.namespaces.get(namespace));
        used.map_or(0, |used| used.bytes / used.copies)
    }
}

impl Thin {
    fn set_header(&mut self, state: &mut StateView, header: Contents) {
        let level = header.feature_level;
        state
            .log
            .follow_header(header.epoch, header.lineage, level, header.assigned_node);
        state.settings = GroupSettings::new(header.settings);
        self.summary = header.summary;
    }

    fn apply(&mut self, state: &mut StateView, entry: &mut EntryEffects) {
        for effect in &entry.effects {
            if let Effect::Detached { incarnation, .. } = effect {
                self.detach(state, *incarnation);
            }
        }
        for (id, change) in std::mem::take(&mut entry.sessions) {
            match change {
                Change::Remove => self.remove(state, &id),
                Change::Replace(session) => self.insert(state, session),
                Change::Patch(patch) => {
                    // After a start, the gateway has no copies of an earlier incarnation.
                    let Some(copy) = state.sessions.copy_mut(&id) else {
                        continue;
                    };
                    let now_us = state.log.time_us();
                    let (owner, bytes) = (copy.owner, copy.copy_bytes());
                    patch.apply(copy);
                    let is_large = |max| copy.copy_bytes() > max;
                    if !copy.is_connected() && self.away_bytes_max.is_some_and(is_large) {
                        copy.forget_rooms();
                    }
                    self.resize(&copy.namespace, bytes, copy.copy_bytes());
                    if copy.owner != owner {
                        self.departed.push_back((now_us, id, copy.generation));
                    }
                }
            }
        }
        for (namespace, count) in std::mem::take(&mut entry.room_counts) {
            if let Some(used) = self.namespaces.get_mut(&namespace) {
                used.room_count = count;
            }
        }
    }

    fn insert(&mut self, state: &mut StateView, session: Arc<Session>) {
        self.remove(state, &session.id);
        let used = self.namespaces.entry(Arc::clone(&session.namespace));
        used.or_default().copies += 1;
        self.resize(&session.namespace, 0, session.copy_bytes());
        state.sessions.insert_copy(session);
    }

    fn remove(&mut self, state: &mut StateView, id: &SocketId) {
        let Some(copy) = state.sessions.remove_copy(id) else {
            return;
        };
        let used = self.resize(&copy.namespace, copy.copy_bytes(), 0);
        used.copies -= 1;
        if used.copies == 0 {
            debug_assert_eq!(used.bytes, 0, "only copies take bytes");
            self.namespaces.remove(&copy.namespace);
        }
    }

    /// Records a change of one copy's bytes.
    fn resize(&mut self, namespace: &Arc<str>, before: usize, after: usize) -> &mut NamespaceUse {
        if before != after {
            self.resized.insert(Arc::clone(namespace));
        }
        let used = self.namespaces.get_mut(namespace);
        let used = used.expect("the namespace of each copy is listed");
        used.bytes = used.bytes + after - before;
        used
    }

    /// Marks the sessions of one of the gateway's incarnations as away. It gets no more updates
    /// for them.
    fn detach(&mut self, state: &mut StateView, incarnation: Incarnation) {
        self.detached = incarnation;
        let owned = state.sessions.iter().filter(|it| it.owner == incarnation);
        for id in owned.map(|copy| copy.id).collect::<Vec<_>>() {
            let now_us = state.log.time_us();
            let copy = state
                .sessions
                .copy_mut(&id)
                .expect("the copy was just listed");
            copy.presence = Presence::Away { expires_us: now_us };
            self.departed.push_back((now_us, id, copy.generation));
        }
    }

    fn forget_departed(&mut self, state: &mut StateView) {
        let kept_min = self.departed.len().saturating_sub(FORGOTTEN_PER_PAGE);
        while let Some(&(at_us, id, generation)) = self.departed.front()
            && state.log.time_us() - at_us >= DEPARTED_US
            && self.departed.len() > kept_min
        {
            self.departed.pop_front();
            // A session that has returned to this gateway has a later generation.
            if state.session_by_id(&id).map(|copy| copy.generation) == Some(generation) {
                self.remove(state, &id);
            }
        }
    }
}
