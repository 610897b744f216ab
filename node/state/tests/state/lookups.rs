//! Compares the lookups, lists and counts that other crates read with the reference model.

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use roomcast_proto::command::Token;
use roomcast_state::Fate;
use roomcast_state::queries::{self, FindSession, Query};
use roomcast_types::ids::{Pid, Position, SocketId};

use crate::model::ModelSession;
use crate::steps::{NAMESPACES, ROOMS, step};
use crate::world::World;

/// Runs a check after each step of a fixed set of random logs.
fn after_each_step(check: impl Fn(&World)) {
    let mut runner = TestRunner::deterministic();
    for _ in 0..8 {
        let mut world = World::new();
        for _ in 0..60 {
            world.step(&step().new_tree(&mut runner).expect("a step").current());
            check(&world);
        }
    }
}

fn ids_where(world: &World, wanted: impl Fn(&ModelSession) -> bool) -> Vec<SocketId> {
    let found = world.model.sessions.iter().filter(|(_, it)| wanted(it));
    found.map(|(id, _)| *id).collect()
}

#[test]
fn a_session_is_found_by_each_of_its_names_and_has_its_credentials() {
    after_each_step(|World { state, model, .. }| {
        for (id, expected) in &model.sessions {
            let session = FindSession::Id(*id).run(state).unwrap();
            let pid = Pid(expected.pid[..].try_into().unwrap());
            assert_eq!(FindSession::Pid(pid).run(state).unwrap().id, *id);
            assert_eq!(session.subscriber(), expected.subscriber.as_deref());
            if let Some(name) = expected.subscriber.clone() {
                let namespace = expected.namespace.as_str().into();
                let identity = expected.identity.clone();
                let query = FindSession::Subscriber {
                    namespace,
                    identity,
                    name,
                };
                assert_eq!(query.run(state).unwrap().id, *id);
            }
            let token = expected.token.clone().unwrap_or_default();
            assert_eq!(session.has_token(&token), expected.token.is_some());
            assert!(!session.has_token(&Token {
                issued_s: 99,
                ..token
            }));
            for (room, grant) in &expected.grants {
                let valid = (0..9).filter(|now_s| session.room_grant(room, *now_s).is_some());
                assert!(valid.eq(0..grant.expires_s));
            }
            for (room, from, _) in expected.intervals.iter().filter(|it| it.2.is_none()) {
                let by_right = session.rooms_by_right().any(|it| **it == **room);
                assert_ne!(
                    by_right,
                    expected.by_server.contains(&(room.clone(), *from))
                );
            }
            let node = model.producers.get(&expected.owner).map(|it| it.0);
            assert_eq!(state.node_of(&session), node);
            assert!(state.is_private(&expected.namespace, &id.to_string()));
            assert!(!state.is_private(&expected.namespace, "a"));
        }
    });
}

#[test]
fn sessions_are_listed_by_node_and_by_identity() {
    after_each_step(|world| {
        let World { state, model, .. } = world;
        let mut gateways = Vec::new();
        for (&owner, &(node, sequence)) in &model.producers {
            let own = ids_where(world, |it| it.owner == owner && model.is_connected(it));
            assert_eq!(state.sessions_of(owner), own);
            assert_eq!(state.producer_sequence(owner), Some(sequence));
            gateways.extend((node == 2).then_some((node, "h:2", own.len())));
        }
        assert!(
            state
                .gateways()
                .map(|it| (it.0, &**it.1, it.2))
                .eq(gateways)
        );
        let connected = ids_where(world, |it| model.is_connected(it));
        let listed = queries::ConnectedSessions { limit: 2 }.run(state);
        assert!(listed.iter().map(|it| &it.id).eq(connected.iter().take(2)));
        let mut of_alice = ids_where(world, |it| it.namespace == "/" && it.identity.is_some());
        of_alice.sort_by_key(|id| model.sessions[id].connect);
        assert!(
            state
                .sessions_of_identity("/", "alice")
                .map(|it| it.id)
                .eq(of_alice)
        );
    });
}

fn check_sockets(world: &World, rooms: &[&str], except: &[&str], search: &str) {
    let World { state, model, .. } = world;
    let mut expected = ids_where(world, |it| {
        let is_in = |rooms: &[&str]| rooms.iter().any(|room| it.rooms().contains(*room));
        it.namespace == "/" && (rooms.is_empty() || is_in(rooms)) && !is_in(except)
    });
    let page = state.targets_page("/", (rooms, except), None, usize::MAX);
    for all in [page, state.targets("/", rooms, except)] {
        assert!(all.iter().map(|it| &it.id).eq(&expected));
    }
    expected.retain(|id| {
        let identity = model.sessions[id].identity.as_deref().unwrap_or_default();
        format!("{id} {identity}")
            .to_uppercase()
            .contains(&search.to_uppercase())
    });
    let mut query = queries::Sockets {
        namespace: "/".into(),
        rooms: rooms.iter().map(|it| it.to_string()).collect(),
        except: except.iter().map(|it| it.to_string()).collect(),
        search: search.to_owned(),
        after: None,
        limit: 2,
    };
    for first in 0..=expected.len() {
        let (rest, (page, next)) = (&expected[first..], query.run(state));
        assert!(
            page.iter().map(|it| &it.session.id).eq(rest.iter().take(2)),
            "{query:?}"
        );
        assert_eq!(next, (rest.len() > 2).then(|| rest[1]));
        query.after = rest.first().copied();
    }
}

#[test]
fn pages_of_sockets_apply_the_selection_and_the_search() {
    after_each_step(|world| {
        for search in ["", "LiC", "g"] {
            check_sockets(world, &[], &[], search);
            check_sockets(world, &["a", "b"], &["c", "d"], search);
        }
    });
}

#[test]
fn pages_of_rooms_list_the_shared_rooms_that_have_members() {
    after_each_step(|world| {
        let mut counts: BTreeMap<Arc<str>, usize> = BTreeMap::new();
        for session in world
            .model
            .sessions
            .values()
            .filter(|it| it.namespace == "/")
        {
            for room in ROOMS.into_iter().filter(|it| session.rooms().contains(*it)) {
                *counts.entry(room.into()).or_default() += 1;
            }
        }
        let all = Vec::from_iter(counts);
        assert_eq!(world.state.rooms("/", None, 9), all);
        for (search, after, names) in [("", "", "abcd"), ("", "b", "cd"), ("C", "a", "c")] {
            let (namespace, search, after) = ("/".into(), search.into(), Some(after.into()));
            let page = queries::RoomNames {
                namespace,
                search,
                after,
                limit: 2,
            }
            .run(&world.state);
            assert!(
                page.iter()
                    .eq(all.iter().filter(|it| names.contains(&*it.0)).take(2))
            );
        }
    });
}

#[test]
fn the_sizes_of_namespaces_equal_a_recount() {
    after_each_step(|world| {
        let World { state, model, .. } = world;
        let sizes = queries::NamespaceSizes.run(state);
        for name in NAMESPACES {
            let sessions = [true, false].map(|wanted| {
                ids_where(world, |it| {
                    it.namespace == name && model.is_connected(it) == wanted
                })
                .len()
            });
            let size = sizes.iter().find(|it| &*it.name == name);
            assert_eq!(size.map_or([0, 0], |it| [it.connected, it.away]), sessions);
        }
        let bytes: u64 = sizes.iter().map(|it| it.event_bytes).sum();
        assert_eq!(bytes, state.counts().event_bytes);
    });
}

#[test]
fn the_fate_of_an_event_follows_from_the_memberships_at_its_position() {
    let shared = |names: &[String]| Vec::from_iter(names.iter().map(|it| Arc::<str>::from(&**it)));
    after_each_step(|World { state, model, .. }| {
        for (id, expected) in &model.sessions {
            let (session, mut count) = (state.session_by_id(id).unwrap(), 0);
            let events = model.events.iter().filter(|it| it.is_readable());
            for event in events.filter(|it| it.namespace == expected.namespace) {
                let (at, mut rooms) = (event.position, shared(&event.rooms));
                let fate = state.fate(session, at, &rooms, &shared(&event.except));
                let is_owed = expected.reached_by(event) && !expected.is_excepted(event);
                let acknowledged = at <= expected.cursor;
                assert_eq!(fate == Fate::Owed { acknowledged }, is_owed, "{event:?}");
                assert_eq!(fate == Fate::Early, at < expected.connect);
                let own = session.rooms_at(&rooms, at);
                rooms.retain(|room| expected.was_in(room, at));
                assert_eq!(own, rooms);
                count += usize::from(expected.reached_by(event));
            }
            assert_eq!(state.owed_count(session, Position::ZERO, 999), count);
            if model.is_connected(expected) {
                assert_eq!(
                    state.is_lost(session),
                    model.lost(expected, expected.cursor)
                );
            }
        }
    });
}
