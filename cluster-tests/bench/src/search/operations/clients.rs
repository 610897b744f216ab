//! Generates connects, disconnects and the events of the built-in handler.

use std::sync::Arc;

use super::Reach::{Caller, Page, Room, Watchers};
use super::{Action, Operation as Op, Request};
use crate::search::client::Payload;
use crate::search::ledger::Published;
use crate::search::scene::{Rooms, Turn};
use crate::search::sizes::Dimension as D;

const LOGIN: &[D] = &[D::AuthBytes, D::ClaimBytes, D::Concurrency];
const EVENT: &[D] = &[D::EventBytes, D::RoomSize, D::EventRooms, D::ExceptRooms];
const DEPARTURE: &[D] = &[D::Connections, D::WatchedRooms, D::Concurrency];
const MEMBERS: &[D] = &[D::RoomSize, D::Page, D::Concurrency];
const PAST: &[D] = &[D::Page, D::Concurrency];
const NEW_ROOMS: &[D] = &[D::EventRooms, D::NameBytes];

pub(in crate::search) const CONNECT: Op = Op::new("connect", "", |turn| {
    vec![Action::Connect(String::new()).adding(1 + turn.size(D::ClaimedRooms))]
})
.drawn(4, Caller, LOGIN)
.at_most(3_000)
.growing_sessions();

pub(in crate::search) const JOIN: Op = Op::new("join", "own rooms", |turn| {
    join(&turn.rooms(0..turn.size(D::JoinedRooms)), "{}")
})
.drawn(2, Watchers, &[D::JoinedRooms]);

pub(in crate::search) const WATCH: Op = Op::new("presence", "", |turn| watch(turn, "{}")).drawn(
    4,
    Page,
    &[D::WatchedRooms, D::RoomSize, D::Concurrency],
);

pub(in crate::search) const LEAVE: Op = Op::new("leave", "", |turn| {
    let number = turn.number / turn.size(D::Connections) % turn.size(D::JoinedRooms);
    let room = turn.rooms(number..number + 1).first();
    vec![emit(format!(r#""leave","{room}""#)).into()]
})
.drawn(4, Watchers, DEPARTURE);

pub(in crate::search) const BREAK: Op =
    Op::new("broken connection", "", |_| vec![Action::Break.into()])
        .drawn(3, Watchers, DEPARTURE)
        .at_most(5_000);

pub(in crate::search) const DISCONNECT: Op =
    Op::new("disconnect", "", |_| vec![Action::Disconnect.into()])
        .drawn(3, Watchers, DEPARTURE)
        .at_most(5_000);

pub(super) const ALL: &[Op] = &[
    CONNECT,
    Op::new("connect", "with rooms", |turn| {
        let rooms = turn.rooms(0..turn.size(D::JoinedRooms));
        let auth = format!(r#","roomcast:join":{}"#, rooms.json());
        vec![Action::Connect(auth).adding(1 + turn.size(D::ClaimedRooms) + rooms.count())]
    })
    .drawn(2, Watchers, &[D::JoinedRooms, D::AuthBytes, D::ClaimBytes])
    .at_most(3_000)
    .growing_sessions(),
    Op::new("connect", "resume", |_| vec![Action::Resume.into()])
        .drawn(6, Page, LOGIN)
        .replaying()
        .at_most(5_000),
    JOIN,
    Op::new("join", "new rooms", |turn| {
        join(&turn.new_rooms("chat:n"), "{}")
    })
    .drawn(3, Caller, NEW_ROOMS)
    .filling(D::EventRooms)
    .growing_sessions(),
    Op::new("join", "after an offset", |turn| {
        replay(turn, &format!(r#"{{"after":"{}"}}"#, turn.offsets().oldest))
    })
    .drawn(4, Page, &[D::EventRooms, D::Concurrency])
    .replaying()
    .growing_sessions(),
    Op::new("join", "last events", |turn| {
        replay(turn, &format!(r#"{{"last":{}}}"#, turn.size(D::Page)))
    })
    .drawn(3, Page, &[D::EventRooms, D::Page, D::Concurrency])
    .replaying()
    .growing_sessions(),
    Op::new("join", "room token", |turn| {
        vec![Action::JoinWithToken(turn.new_name("dm:")).adding(1)]
    })
    .drawn(2, Caller, &[D::NameBytes])
    .at_most(1_500),
    Op::new("join", "unknown option", with_unknown_option)
        .drawn(4, Caller, &[D::OptionBytes, D::Concurrency])
        .failing(),
    LEAVE,
    Op::new("publish", "", |turn| stored(turn, &turn.event_rooms(), "")).drawn(12, Room, EVENT),
    Op::new("publish", "new rooms, with a key", |turn| {
        let key = format!(r#","key":"{}""#, turn.new_name("k"));
        stored(turn, &turn.new_rooms("chat:n"), &key)
    })
    .drawn(3, Caller, &[D::EventRooms, D::NameBytes, D::EventBytes])
    .filling(D::EventRooms),
    Op::new("publish", "volatile", |turn| {
        let rooms = turn.event_rooms();
        vec![publish(turn, &rooms, r#","volatile":true"#, "volatile").into()]
    })
    .drawn(6, Room, EVENT),
    Op::new("history", "", |turn| {
        let start = ["last", "limit"][turn.number as usize % 2];
        read(
            turn,
            "history",
            &format!(r#""{start}":{}"#, turn.size(D::Page)),
        )
    })
    .drawn(5, Page, PAST)
    .replaying(),
    Op::new("members", "", |turn| {
        let options = format!(r#""away":true,"limit":{}"#, turn.size(D::Page));
        read(turn, "members", &options)
    })
    .drawn(4, Page, MEMBERS),
    WATCH,
    Op::new("presence", "end", |turn| watch(turn, r#"{"end":true}"#)).drawn(1, Caller, &[]),
    Op::new("status", "", |turn| {
        // A status that differs from the previous one reaches the watchers.
        let status = [turn.scene.status.as_str(), "1"][turn.number as usize % 5 / 4];
        vec![emit(format!(r#""status",{status}"#)).adding(2)]
    })
    .drawn(5, Watchers, &[D::StatusBytes, D::WatchedRooms, D::RoomSize]),
    Op::new("ack", "", |turn| {
        vec![emit(format!(r#""ack","{}""#, turn.offsets().newest)).into()]
    })
    .drawn(2, Caller, &[D::Requests]),
    Op::new("token", "", |_| vec![Action::Renew.into()]).drawn(3, Watchers, &[D::ClaimBytes]),
    BREAK,
    DISCONNECT,
];

fn emit(json: String) -> Action {
    Action::Emit(Payload {
        json,
        attachment: 0,
    })
}

fn join(rooms: &Rooms, options: &str) -> Vec<Request> {
    vec![emit(format!(r#""join",{},{options}"#, rooms.json())).adding(rooms.count())]
}

/// Leaves the first room, because a replay omits what the session's rooms have delivered.
fn replay(turn: &Turn<'_>, options: &str) -> Vec<Request> {
    let rooms = turn.event_rooms();
    let mut requests = vec![emit(format!(r#""leave","{}""#, rooms.first())).into()];
    requests.extend(join(&rooms, options));
    requests
}

fn watch(turn: &Turn<'_>, options: &str) -> Vec<Request> {
    let rooms = turn.rooms(0..turn.size(D::WatchedRooms).max(1)).names();
    let request = |room| emit(format!(r#""presence","{room}",{options}"#)).into();
    rooms.into_iter().map(request).collect()
}

fn read(turn: &Turn<'_>, event: &str, options: &str) -> Vec<Request> {
    let room = turn.rooms(0..1).first();
    vec![emit(format!(r#""{event}","{room}",{{{options}}}"#)).into()]
}

/// Each event that takes options gets the large value in turn.
fn with_unknown_option(turn: &Turn<'_>) -> Vec<Request> {
    let option = format!(r#""unknown":{}"#, turn.scene.option);
    match ["join", "history", "members", "presence"].get(turn.number as usize % 5) {
        Some(event) => read(turn, event, &option),
        None => vec![emit(format!(r#""publish",{{"rooms":"chat:x",{option}}},"e""#)).into()],
    }
}

fn publish(turn: &Turn<'_>, rooms: &Rooms, options: &str, event: &str) -> Action {
    let (rooms, except, payload) = (rooms.json(), turn.excepted().json(), turn.payload());
    let target = format!(r#"{{"rooms":{rooms},"except":{except}{options}}}"#);
    Action::Emit(Payload {
        json: format!(r#""publish",{target},"{event}",{}"#, payload.json),
        attachment: payload.attachment,
    })
}

fn stored(turn: &Turn<'_>, rooms: &Rooms, options: &str) -> Vec<Request> {
    let event = format!("e{}", turn.serial());
    vec![Request {
        action: publish(turn, rooms, options, &event),
        additions: 2 + rooms.count() + turn.excepted().count(),
        published: Some(Published {
            namespace: turn.namespace(),
            room: rooms.first(),
            event,
            payload: Arc::clone(turn.payload()),
        }),
    }]
}
