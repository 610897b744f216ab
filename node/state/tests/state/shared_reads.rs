//! Tests the queries that serve all watched rooms, or all idle streams, at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;
use roomcast_state::queries::{
    ActiveTopics, ChangedMembers, NamespaceChanges, Query, RoomChanges, RoomUpdate, RosterChanges,
    RosterMember, Stream, StreamActivity, StreamFrom, WatchedRooms,
};
use roomcast_state::{FollowPage, GroupState};
use roomcast_types::ids::{Position, SocketId};

use crate::group::Group;
use crate::steps::{NAMESPACES, ROOMS, Step, step};
use crate::world::World;

type Roster = BTreeMap<SocketId, RosterMember>;

fn watching<'a>(rooms: impl IntoIterator<Item = (&'a str, &'a str)>) -> WatchedRooms {
    let mut watched = WatchedRooms::default();
    for (namespace, room) in rooms {
        for bucket in WatchedRooms::buckets(namespace, room) {
            watched.set(bucket, true);
        }
    }
    watched
}

/// A takeover changes only `since_ms`, and no diff reports that.
fn without_time(mut member: RosterMember) -> (SocketId, RosterMember) {
    member.member.since_ms = 0;
    (member.id, member)
}

fn roster(state: &GroupState, namespace: &str, room: &str) -> Roster {
    let query = RoomChanges {
        namespace: namespace.into(),
        room: room.to_owned(),
        after: None,
    };
    match query.run(state) {
        RoomUpdate::All(members) => members.into_iter().map(without_time).collect(),
        changes => panic!("{changes:?}"),
    }
}

/// Applies a room's changes to a copy. Returns `None` if the room must be read separately.
fn updated(mut copy: Roster, changes: Option<&NamespaceChanges>, room: &str) -> Option<Roster> {
    let Some(NamespaceChanges { rooms, members, .. }) = changes else {
        return Some(copy);
    };
    for changed in rooms.as_ref()?.iter().filter(|of| *of.room == *room) {
        for (id, index) in changed.sockets.as_ref()? {
            copy.remove(id);
            copy.extend(index.map(|index| without_time(members[index].clone())));
        }
    }
    Some(copy)
}

/// Returns the shared rooms, and the private rooms of both states' sessions.
fn room_names(before: &GroupState, now: &GroupState) -> BTreeSet<String> {
    let sessions = before.sessions().chain(now.sessions());
    let private = sessions.map(|session| session.id.to_string());
    private.chain(ROOMS.map(str::to_owned)).collect()
}

fn check_rosters(before: &GroupState, now: &GroupState, limits: Option<(usize, usize)>) {
    let names = room_names(before, now);
    let rooms = NAMESPACES.map(|namespace| names.iter().map(move |room| (namespace, &**room)));
    let rooms = Vec::from_iter(rooms.into_iter().flatten());
    let (steps_max, bytes_max) = limits.unwrap_or((usize::MAX, usize::MAX));
    let query = RosterChanges {
        after: before.position(),
        watched: watching(rooms.iter().copied()),
        steps_max,
        bytes_max,
    };
    let Some(changes) = query.run(now) else {
        return;
    };
    let members = changes.iter().flat_map(|of| &of.members);
    assert!(members.map(RosterMember::bytes).sum::<usize>() <= bytes_max);
    for (namespace, room) in rooms {
        let changes = changes.iter().find(|of| *of.namespace == *namespace);
        match updated(roster(before, namespace, room), changes, room) {
            Some(copy) => assert_eq!(copy, roster(now, namespace, room), "{namespace} {room}"),
            None => assert!(limits.is_some(), "{namespace} {room}"),
        }
    }
}

/// Checks that each stream without an active topic has nothing to read up to the activity's end.
fn check_activity(before: &GroupState, now: &GroupState, activity: &StreamActivity) {
    let rooms = room_names(before, now).into_iter().map(|room| vec![room]);
    for rooms in rooms.chain([Vec::new()]) {
        for (namespace, events) in NAMESPACES.map(|of| [(of, true), (of, false)]).concat() {
            let stream = Stream {
                namespace: namespace.into(),
                rooms: rooms.clone(),
                events,
                lifecycle: !events,
                from: StreamFrom::Cursor(before.follow_cursor(before.position())),
            };
            let nothing = FollowPage::Told {
                items: Vec::new(),
                next: activity.through,
                is_split: false,
            };
            let is_active = |topic: &u64| activity.topics.contains(topic);
            if !stream.topics().iter().any(is_active) {
                assert_eq!(stream.run(now).page, nothing, "{stream:?}");
            }
        }
    }
}

fn active_topics(after: Position, namespaces: &[&str]) -> ActiveTopics {
    let namespaces = namespaces.iter().map(|name| Arc::from(*name)).collect();
    ActiveTopics { after, namespaces }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]

    #[test]
    fn one_read_brings_every_room_and_every_idle_stream_up_to_date(
        steps in prop::collection::vec(step(), 1..60),
        every in 2..8u64,
        limits in (0..40usize, 0..200usize),
    ) {
        let mut world = World::new();
        let is_entry = |step: &&Step| !matches!(step, Step::Restore { .. });
        steps.iter().filter(is_entry).for_each(|step| world.step(step));
        let (mut state, mut read) = (GroupState::new(), GroupState::new());
        for (entry, index) in world.entries.iter().zip(1..) {
            let before = state.clone();
            let effects = state.apply_entry(index, entry).expect("a known command").effects;
            let activity = StreamActivity::of_entry(&state, before.position(), &effects, |_| true);
            check_activity(&before, &state, &activity);
            if index % every == 0 {
                let activity = active_topics(read.position(), &NAMESPACES).run(&state);
                check_activity(&read, &state, &activity);
                check_rosters(&read, &state, None);
                check_rosters(&read, &state, Some(limits));
                read = state.clone();
            }
        }
    }
}

/// Returns a group in which the socket of `/quiet` and then each socket of `/storm`, alone in its
/// room, have changed their status after the returned position.
fn storm(rooms: u8) -> (Group, Position, WatchedRooms) {
    let mut group = Group::configured("");
    let namespace = |number| if number == 1 { "/quiet" } else { "/storm" };
    let names = Vec::from_iter((1..=rooms + 1).map(|number| (number, format!("r{number}"))));
    for (number, room) in &names {
        let namespace = namespace(*number);
        group.ops(&[&format!(
            "connect s{number} pid=p{number} {namespace} rooms={room}"
        )]);
    }
    let after = group.state.position();
    for (number, _) in &names {
        group.ops(&[&format!("set-status s{number}#1 1")]);
    }
    let watched = watching(
        names
            .iter()
            .map(|(number, room)| (namespace(*number), &**room)),
    );
    (group, after, watched)
}

/// Counts a namespace's rooms whose changes are listed, or returns `None` if it was abandoned.
fn listed(changes: &[NamespaceChanges], namespace: &str) -> Option<usize> {
    let changes = changes.iter().find(|of| *of.namespace == *namespace);
    let rooms = changes.expect("a changed namespace").rooms.as_ref()?;
    Some(rooms.iter().filter(|room| room.sockets.is_some()).count())
}

#[test]
fn the_steps_grow_with_the_changes_and_a_storm_exhausts_only_its_own_share() {
    for rooms in [20, 200] {
        let (group, after, watched) = storm(rooms);
        let rooms = usize::from(rooms);
        let read = |steps_max, bytes_max| {
            let query = RosterChanges {
                after,
                watched: watched.clone(),
                steps_max,
                bytes_max,
            };
            let changes = query.run(&group.state).expect("retained records");
            (listed(&changes, "/storm"), listed(&changes, "/quiet"))
        };
        // A change takes three steps, and one namespace may use half of all.
        assert_eq!(read(6 * rooms, usize::MAX), (Some(rooms), Some(1)));
        assert_eq!(read(30, usize::MAX), (None, Some(1)));
        assert_eq!(read(6 * rooms, 4 * 33), (Some(3), Some(1)));
    }
}

#[test]
fn a_small_room_is_listed_instead_of_searching_the_records_of_many_others() {
    for (further, is_searched) in [(0, true), (100, false)] {
        let (mut group, after, _) = storm(200);
        group.ops(&["set-status s2#1 2", "set-status s2#1 3"].repeat(further));
        let query = ChangedMembers {
            namespace: "/quiet".into(),
            room: "r1".to_owned(),
            after,
        };
        assert_eq!(query.run(&group.state).is_some(), is_searched);
    }
}

#[test]
fn only_the_streams_of_an_events_rooms_are_active_unless_their_namespace_floods() {
    let stream = |namespace: &str, room: &str| Stream {
        namespace: namespace.into(),
        rooms: vec![room.to_owned()],
        events: true,
        lifecycle: true,
        from: StreamFrom::Now,
    };
    let streams = [stream("/a", "r0"), stream("/a", "idle"), stream("/b", "r0")];
    let rooms = Vec::from_iter((0..1_000).map(|number| format!("r{number}"))).join(",");
    for (events, expected) in [(1, [true, false, false]), (20, [true, true, false])] {
        let mut group = Group::configured("");
        let after = group.state.position();
        group.ops(&vec![&*format!("publish server /a to={rooms} x"); events]);
        let activity = active_topics(after, &["/a", "/b"]).run(&group.state);
        let is_active = |topic: &u64| activity.topics.contains(topic);
        let active = streams
            .each_ref()
            .map(|of| of.topics().iter().any(is_active));
        assert_eq!(active, expected);
    }
}
