//! The members of a room, and the sessions that a selection of rooms targets.

use std::collections::{BTreeMap, BTreeSet};

use roomcast_types::ids::SocketId;

use crate::collections::Members;
use crate::effects::Recipients;
use crate::format::wire_struct;
use crate::group::StateView;
use crate::rooms::RoomState;
use crate::sessions::{Member, Session};

/// Which members to list.
#[derive(Debug, Clone, Copy)]
pub struct MembersQuery<'a> {
    /// The namespace, with its leading slash.
    pub namespace: &'a str,
    /// The room, or `None` for the whole namespace.
    pub room: Option<&'a str>,
    /// Only ids after this one.
    pub after: Option<SocketId>,
    /// The most members to return; 0 returns only the count.
    pub limit: usize,
    /// Whether to include away sessions.
    pub include_away: bool,
}

/// A page of members, sorted by id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MembersPage {
    /// The number of matching members on all pages.
    pub count: usize,
    /// The members on this page.
    pub members: Vec<Member>,
    /// The value of `after` for the next page, if there is one.
    pub next: Option<SocketId>,
}

wire_struct! { MembersPage { count, members, next } }

impl StateView {
    /// Returns a page of a room's members, sorted by id.
    #[must_use]
    pub fn members(&self, query: &MembersQuery<'_>) -> MembersPage {
        let mut page = MembersPage {
            count: 0,
            members: Vec::new(),
            next: None,
        };
        let Some(ids) = self.member_ids(query.namespace, query.room) else {
            return page;
        };
        let listed = |id: &SocketId| {
            let session = self.sessions.get(id)?;
            (query.include_away || self.is_connected(session)).then_some(session)
        };
        page.count = match query.include_away {
            true => ids.len(),
            false => self.count_connected(query.namespace, query.room),
        };
        if query.limit == 0 {
            return page;
        }
        for session in ids.after(query.after).filter_map(listed) {
            if page.members.len() == query.limit {
                page.next = page.members.last().map(|member| member.id);
                break;
            }
            page.members.push(self.as_member(session));
        }
        page
    }

    /// Returns a session as an entry of a member list.
    #[must_use]
    pub fn as_member(&self, session: &Session) -> Member {
        Member {
            connected: self.is_connected(session),
            ..session.as_member()
        }
    }

    /// Counts the connected members of a room or a namespace. It visits them only in a private
    /// room, and while a detach is being swept.
    pub(super) fn count_connected(&self, namespace: &str, room: Option<&str>) -> usize {
        let sets = match room {
            None => self
                .namespaces
                .get(namespace)
                .map(|it| (it.sessions.all(), it.sessions.away())),
            Some(room) => {
                let room = self.room(namespace, room).filter(|room| !room.private);
                room.map(|room| (&room.members, &room.away))
            }
        };
        match sets.filter(|_| self.producers.detached().next().is_none()) {
            Some((all, away)) => all.len() - away.len(),
            None => self
                .recipients(namespace, room.as_slice(), &[""; 0])
                .iter()
                .count(),
        }
    }

    /// Captures the connected sockets among [`StateView::targets`].
    pub(in crate::group) fn recipients(
        &self,
        namespace: &str,
        rooms: &[impl AsRef<str>],
        except: &[impl AsRef<str>],
    ) -> Recipients {
        let Some(namespace) = self.namespaces.get(namespace) else {
            return Recipients::default();
        };
        let members = |room: &str| Some(namespace.rooms.get(room)?.members.clone());
        let everyone = rooms.is_empty().then(|| namespace.sessions.all().clone());
        let targets = rooms.iter().filter_map(|room| members(room.as_ref()));
        let orphans = self.producers.detached().map(|(_, of)| &of.sessions);
        let except = except.iter().filter_map(|it| members(it.as_ref()));
        Recipients::new(
            targets.chain(everyone).collect(),
            except.collect(),
            orphans
                .chain([namespace.sessions.away()])
                .cloned()
                .collect(),
        )
    }

    /// Returns the connected sockets among [`StateView::targets`].
    #[must_use]
    pub fn connected_members(
        &self,
        namespace: &str,
        rooms: &[impl AsRef<str>],
        except: &[impl AsRef<str>],
    ) -> Vec<SocketId> {
        self.recipients(namespace, rooms, except).to_vec()
    }

    /// Returns the sessions, connected or away, that are in any of `rooms` and in none of `except`,
    /// sorted by id. Empty `rooms` selects the whole namespace.
    #[must_use]
    pub fn targets(
        &self,
        namespace: &str,
        rooms: &[impl AsRef<str>],
        except: &[impl AsRef<str>],
    ) -> Vec<&Session> {
        let mut found: BTreeSet<SocketId> = BTreeSet::new();
        if rooms.is_empty() {
            found.extend(
                self.member_ids(namespace, None)
                    .into_iter()
                    .flat_map(Members::iter),
            );
        }
        for room in rooms.iter().map(AsRef::as_ref).collect::<BTreeSet<&str>>() {
            found.extend(
                self.member_ids(namespace, Some(room))
                    .into_iter()
                    .flat_map(Members::iter),
            );
        }
        let sessions = found.iter().filter_map(|id| self.session_by_id(id));
        let except: BTreeSet<&str> = except.iter().map(AsRef::as_ref).collect();
        // Either list can have thousands of rooms.
        let is_excluded = |session: &&Session| match except.len() < session.open.len() {
            true => except.iter().any(|room| session.is_in(room)),
            false => session.rooms().any(|room| except.contains(&**room)),
        };
        sessions.filter(|session| !is_excluded(session)).collect()
    }

    pub(in crate::group) fn member_ids(
        &self,
        namespace: &str,
        room: Option<&str>,
    ) -> Option<&Members> {
        let namespace = self.namespaces.get(namespace)?;
        match room {
            None => Some(namespace.sessions.all()),
            Some(room) => namespace.rooms.get(room).map(|room| &room.members),
        }
    }

    /// Returns a page of [`StateView::targets`]: at most `limit` sessions after the id `after`.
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

    /// Like [`StateView::targets_page`], but only sessions whose id or identity contains `search`,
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
        let matching = |id: &SocketId| {
            let session = self.session_by_id(id)?;
            let is_excluded = except.iter().any(|room| session.is_in(room.as_ref()));
            (!is_excluded && matches_search(session, &search)).then_some(session)
        };
        let whole_namespace = rooms.is_empty().then_some(None);
        let named = rooms.iter().map(|room| Some(room.as_ref()));
        // The page is a subset of the first `limit` matches of each room.
        let mut found: BTreeMap<SocketId, &Session> = BTreeMap::new();
        for room in whole_namespace.into_iter().chain(named) {
            let ids = self.member_ids(namespace, room).into_iter();
            let ids = ids.flat_map(|ids| ids.after(after));
            let sessions = ids.filter_map(matching).take(limit);
            found.extend(sessions.map(|session| (session.id, session)));
        }
        found.into_values().take(limit).collect()
    }

    pub(super) fn room(&self, namespace: &str, room: &str) -> Option<&RoomState> {
        self.namespaces.get(namespace)?.rooms.get(room)
    }
}

fn matches_search(session: &Session, search: &str) -> bool {
    let by_identity = || {
        let identity = session.identity.as_deref();
        identity.is_some_and(|identity| contains_ignore_case(identity, search))
    };
    search.is_empty() || by_identity() || contains_ignore_case(&session.id.to_string(), search)
}

/// Whether `name` contains `search`, ignoring case. `search` must be lowercase.
pub(super) fn contains_ignore_case(name: &str, search: &str) -> bool {
    search.is_empty() || name.to_lowercase().contains(search)
}
