//! Compares every query of the state with the reference model.

use std::collections::BTreeSet;

use roomcast_state::{HistoryFrom, MembersQuery};
use roomcast_types::ids::{Position, SocketId};

use crate::model::ModelEvent;
use crate::steps::{NAMESPACES, ROOMS};
use crate::world::World;

impl World {
    /// Each event that a durable subscriber has yet to acknowledge must have a reserved pin.
    fn check_reserved_pins(&self, namespace: &str) {
        let sessions = self.model.sessions.values();
        let subscribers = sessions.filter(|session| session.subscriber.is_some());
        let pending = subscribers.flat_map(|session| {
            self.model.events.iter().filter(move |event| {
                let is_stored = event.namespace == namespace && !event.dropped;
                is_stored && event.position > session.cursor && session.reached_by(event)
            })
        });
        let (pending, reserved) = (pending.count(), self.state.reserved_pins(namespace));
        assert!(pending as u64 <= reserved, "{reserved} of {pending} pins");
    }

    /// Runs every query for every namespace, room and session.
    pub(crate) fn check(&self, salt: u64) {
        let sessions: BTreeSet<_> = self.model.sessions.keys().copied().collect();
        assert_eq!(self.told.keys().copied().collect::<BTreeSet<_>>(), sessions);
        let away = self
            .model
            .sessions
            .values()
            .filter(|s| !self.model.is_connected(s))
            .count();
        assert_eq!(self.state.away_count(), away);
        assert_eq!(self.state.connected_count(), sessions.len() - away);
        for back in [0, salt % 5, salt % 17, self.index] {
            let after = Position::new(self.index.saturating_sub(back), (salt % 5) as u32);
            sessions.iter().for_each(|id| self.check_owed(id, after));
            self.check_histories(after);
        }
        for (id, session) in &self.model.sessions {
            let grants = self
                .state
                .session_by_id(id)
                .expect("a session")
                .room_grants()
                .iter();
            let expected = session
                .grants
                .iter()
                .map(|(room, grant)| (&**room, grant.expires_s));
            assert!(
                grants
                    .map(|grant| (&*grant.room, grant.expires_s))
                    .eq(expected)
            );
        }
        sessions.iter().for_each(|id| self.check_notices(id));
        self.check_followers(salt);
        for room in ROOMS {
            self.check_members(room);
        }
        let kept = self.model.events.iter().filter(|event| event.is_readable());
        assert_eq!(
            self.state.first_needed_index(),
            kept.map(|e| e.position.index).min()
        );
        self.check_payloads(salt);
        for namespace in NAMESPACES {
            let acknowledged = self.model.acknowledged(namespace);
            assert_eq!(self.state.acknowledged(namespace), acknowledged);
            self.check_reserved_pins(namespace);
        }
        assert_eq!(self.state.lag_us(), self.model.lag_us());
        let spared = |event: &&ModelEvent| event.beyond && !event.dropped;
        let spared = self.model.events.iter().filter(spared).count();
        assert_eq!(self.state.counts().spared, spared);
        let is_settled = self.model.orphans().is_empty() && self.model.closing.is_empty();
        assert_eq!(self.state.has_backlog(), !is_settled);
    }

    /// A session stores each removal that its client may not know of, and its undeliverable events.
    fn check_notices(&self, id: &SocketId) {
        let model = &self.model.sessions[id];
        let session = self.state.session_by_id(id).expect("the model has it");
        let stored = session.removals().iter();
        let stored = BTreeSet::from_iter(stored.map(|it| (it.position, it.room.to_string())));
        let all = BTreeSet::from_iter(model.removals.iter().cloned());
        assert!(stored.is_subset(&all), "{stored:?} {all:?}");
        assert!((&all - &stored).iter().all(|(at, _)| *at <= model.cursor));
        let failures = session.delivery_failures().into_iter();
        let undeliverable = BTreeSet::from_iter(failures.flat_map(|it| it.undeliverable()));
        assert_eq!(
            undeliverable,
            model.undeliverable().map(|(at, _)| at).collect()
        );
    }

    fn check_payloads(&self, salt: u64) {
        let kept = self.model.events.iter().filter(|event| event.is_readable());
        let mut kept: Vec<Position> = kept.map(|event| event.position).collect();
        kept.sort_unstable();
        let payloads = |indexes| -> Vec<Position> {
            let payloads = self.state.payloads(indexes).into_iter();
            payloads.map(|payload| payload.position).collect()
        };
        assert_eq!(payloads(0..=self.index), kept);
        let some = salt % (self.index + 1)..=self.index - self.index / 3;
        let in_range = |position: &Position| some.contains(&position.index);
        let in_range: Vec<_> = kept.iter().copied().filter(in_range).collect();
        assert_eq!(payloads(some.clone()), in_range);
        let mut entries: Vec<u64> = kept.iter().map(|position| position.index).collect();
        entries.dedup();
        assert_eq!(self.state.needed_entries(), entries);
    }

    fn check_owed(&self, id: &SocketId, after: Position) {
        let model = &self.model.sessions[id];
        let session = self.state.session_by_id(id).expect("the model has it");
        let rooms: BTreeSet<String> = session.rooms().map(|room| room.to_string()).collect();
        assert_eq!(rooms, model.rooms());
        assert_eq!(session.status, model.status);
        assert_eq!(Some(&rooms), self.told.get(id));
        assert_eq!(self.state.cursor(id), Some(model.cursor), "{id}");
        assert_eq!(session.generation, model.generation);
        assert_eq!(session.spared_count(), self.model.spared(id).len(), "{id}");
        let early = |event: &&ModelEvent| event.early && event.dropped;
        for event in self.model.events.iter().filter(early) {
            let owed = model.reached_by(event) && event.position > model.cursor;
            assert!(!owed, "dropped before it was acknowledged: {event:?}");
        }
        let owed = self.state.owed(id, model.generation, after, 4);
        assert_eq!(owed.is_some(), self.model.is_connected(model));
        assert_eq!(self.state.owed(id, model.generation - 1, after, 4), None);
        let Some(mut owed) = owed else { return };
        assert_eq!(owed.lost, self.model.lost(model, after));
        assert!(
            owed.lost || !self.model.lost_exactly(model, after),
            "a hole was hidden"
        );
        // Read page by page, as a replay does.
        let mut positions = Vec::new();
        while owed.through < self.state.position() {
            positions.append(&mut owed.positions);
            owed = self
                .state
                .owed(id, model.generation, owed.through, 4)
                .expect("current");
        }
        positions.append(&mut owed.positions);
        let kept = |event: &&ModelEvent| event.position > after && event.is_readable();
        let events = self
            .model
            .events
            .iter()
            .filter(kept)
            .filter(|e| model.reached_by(e));
        let events: Vec<_> = events.collect();
        let expected: Vec<_> = events.iter().map(|event| event.position).collect();
        assert_eq!(positions, expected);
        for event in events {
            let excepted = self.state.is_excepted(id, &event.except, event.position);
            assert_eq!(excepted, model.is_excepted(event), "{event:?}");
        }
    }

    fn check_histories(&self, after: Position) {
        let loss = self.model.loss.1;
        for namespace in NAMESPACES {
            for room in ROOMS {
                let of_room = |event: &&ModelEvent| {
                    event.namespace == namespace && event.rooms.iter().any(|name| name == room)
                };
                let mut all: Vec<_> = self.model.events.iter().filter(of_room).collect();
                all.retain(|event| event.dropped || !event.deleted);
                let later = |position: Position| all.iter().filter(move |e| e.position > position);
                for (from, start) in [
                    (HistoryFrom::After(after), after),
                    (HistoryFrom::Oldest, Position::ZERO),
                ] {
                    let page = self.state.room_events(namespace, room, from, 100);
                    let kept = later(start).filter(|event| event.is_readable());
                    assert_eq!(page.positions, kept.map(|e| e.position).collect::<Vec<_>>());
                    assert_eq!(
                        page.complete,
                        start >= loss && !later(start).any(|event| event.dropped)
                    );
                    assert!(!page.more);
                }
                all.retain(|event| event.dropped || !event.is_notice);
                let page = self
                    .state
                    .room_events(namespace, room, HistoryFrom::Last(2), 100);
                let last = &all[all.len().saturating_sub(2)..];
                let spans_loss =
                    loss > Position::ZERO && (last.len() < 2 || last[0].position < loss);
                assert_eq!(
                    page.complete,
                    !spans_loss && last.iter().all(|event| !event.dropped)
                );
                let hole = all.iter().filter(|event| event.dropped).map(|e| e.position);
                let hole = hole.max().unwrap_or_default().max(loss);
                let kept = all.iter().filter(|event| event.is_readable());
                let mut older: Vec<_> = kept.map(|event| event.position).collect();
                assert_eq!(page.positions, older[older.len().saturating_sub(2)..]);

                let page = self.state.room_events_before(namespace, room, after, 2);
                older.retain(|at| *at < after);
                assert_eq!(page.positions, older[older.len().saturating_sub(2)..]);
                assert_eq!(page.more, older.len() > 2);
                assert_eq!(
                    page.complete,
                    page.more && hole < page.positions[0] || hole == Position::ZERO
                );
            }
        }
    }

    fn check_members(&self, room: &str) {
        for include_away in [false, true] {
            let query = MembersQuery {
                namespace: "/",
                room: Some(room),
                after: None,
                limit: 2,
                include_away,
            };
            let mut page = self.state.members(&query);
            let count = page.count;
            let mut ids: Vec<SocketId> = page.members.iter().map(|member| member.id).collect();
            while let Some(next) = page.next {
                page = self.state.members(&MembersQuery {
                    after: Some(next),
                    ..query
                });
                ids.extend(page.members.iter().map(|member| member.id));
            }
            let listed = self.model.sessions.iter().filter(|(_, session)| {
                session.namespace == "/"
                    && session.rooms().contains(room)
                    && (include_away || self.model.is_connected(session))
            });
            let expected: Vec<SocketId> = listed.map(|(id, _)| *id).collect();
            assert_eq!(ids, expected);
            assert_eq!(count, expected.len());
            for member in page.members {
                let session = &self.model.sessions[&member.id];
                assert_eq!(member.connected, self.model.is_connected(session));
            }
            if !include_away {
                let none: [&str; 0] = [];
                assert_eq!(self.state.connected_members("/", &[room], &none), expected);
            }
        }
    }
}
