//! Lists of sockets and rooms, page by page, and what is searched for in them.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use super::group::GroupState;
use super::session::Session;
use roomcast_core::ids::SocketId;

impl GroupState {
    /// Returns a page of [`GroupState::targets`]: at most `limit` sessions after the id `after`.
    #[must_use]
    pub fn targets_page(
        &self,
        namespace: &str,
        (rooms, except): (&[impl AsRef<str>], &[impl AsRef<str>]),
        after: Option<SocketId>,
        limit: usize,
    ) -> Vec<&Session> {
        self.search_targets(namespace, (rooms, except), "", after, limit)
    }

    /// Like [`GroupState::targets_page`], but only sessions whose id or identity contains `search`,
    /// ignoring case.
    #[must_use]
    pub fn search_targets(
        &self,
        namespace: &str,
        (rooms, except): (&[impl AsRef<str>], &[impl AsRef<str>]),
        search: &str,
        after: Option<SocketId>,
        limit: usize,
    ) -> Vec<&Session> {
        let search = search.to_lowercase();
        let meant = |id: &SocketId| {
            let session = self.session_by_id(id)?;
            let spared = except.iter().any(|room| session.is_in(room.as_ref()));
            (!spared && is_found(session, &search)).then_some(session)
        };
        let everybody = rooms.is_empty().then_some(None);
        let named = rooms.iter().map(|room| Some(room.as_ref()));
        // The page is a subset of the first `limit` matches of each room.
        let mut found: BTreeMap<SocketId, &Session> = BTreeMap::new();
        for room in everybody.into_iter().chain(named) {
            let ids = self.member_ids(namespace, room).into_iter();
            let ids = ids.flat_map(|ids| ids.after(after));
            let sessions = ids.filter_map(meant).take(limit);
            found.extend(sessions.map(|session| (session.id, session)));
        }
        found.into_values().take(limit).collect()
    }

    /// Returns at most `limit` non-empty rooms after the name `after`, with their member counts,
    /// sorted by name. The sockets' private rooms are excluded.
    #[must_use]
    pub fn rooms(
        &self,
        namespace: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Vec<(Arc<str>, usize)> {
        self.search_rooms(namespace, "", after, limit)
    }

    /// Like [`GroupState::rooms`], but only rooms whose name contains `search`, ignoring case.
    #[must_use]
    pub fn search_rooms(
        &self,
        namespace: &str,
        search: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Vec<(Arc<str>, usize)> {
        let search = search.to_lowercase();
        let Some(namespace) = self.namespaces.get(namespace) else {
            return Vec::new();
        };
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let rooms = namespace.rooms.range::<_, str>((start, Bound::Unbounded));
        let shown = rooms.filter(|(_, room)| !room.private && !room.members.is_empty());
        let found = shown.filter(|(name, _)| is_in(name, &search));
        let counted = found.map(|(name, room)| (Arc::clone(name), room.members.len()));
        counted.take(limit).collect()
    }
}

fn is_found(session: &Session, search: &str) -> bool {
    let by_identity = || {
        let identity = session.identity.as_deref();
        identity.is_some_and(|identity| is_in(identity, search))
    };
    search.is_empty() || by_identity() || is_in(&session.id.to_string(), search)
}

/// Whether `name` contains `search`, ignoring case. `search` must be lowercase.
fn is_in(name: &str, search: &str) -> bool {
    search.is_empty() || name.to_lowercase().contains(search)
}
