//! Generates the API requests that publish, read and change sockets.

use std::sync::Arc;

use super::Reach::{Caller, Memberships, Namespace, Page, Room, Watchers};
use super::{Action, Operation as Op, Request, get, post};
use crate::search::budget::batch_size;
use crate::search::ledger::Published;
use crate::search::plan::Followed;
use crate::search::scene::{Rooms, Turn, namespace};
use crate::search::sizes::Dimension as D;

/// With more room names in a batch, too few customers would take part in filling the state.
const FILLING_NAMES_MAX: u64 = 1_000;
/// A stream follows at most this many rooms.
const FOLLOWED_ROOMS_MAX: u64 = 100;
/// The head of a request has at most 16 KiB.
const QUERY_BYTES_MAX: u64 = 12_000;

const EVENT: &[D] = &[D::EventBytes, D::RoomSize, D::EventRooms, D::ExceptRooms];
const BATCH: &[D] = &[D::Batch, D::EventBytes, D::RoomSize, D::EventRooms];
const INBOX: &[D] = &[D::Customers, D::EventRooms, D::NameBytes, D::EventBytes];
const INBOXES: &[D] = &[D::Customers, D::Batch, D::EventRooms, D::EventBytes];
const QUESTION: &[D] = &[D::AckBytes, D::RoomSize, D::EventBytes, D::Concurrency];
const LISTING: &[D] = &[D::Page, D::RoomSize, D::Concurrency];
const MOVE: &[D] = &[D::RoomSize, D::EventRooms];

pub(in crate::search) const FOLLOW: Op = Op::new("GET /v1/follow", "", |turn| follow(turn, ""))
    .drawn(2, Caller, &[D::Streams])
    .at_most(1_000);

pub(in crate::search) const PUBLISH: Op =
    Op::new("POST /v1/publish", "", |turn| vec![to_team(turn)]).drawn(12, Room, EVENT);

pub(super) const ALL: &[Op] = &[
    PUBLISH,
    Op::new("POST /v1/publish", "new inboxes", |turn| {
        vec![to_inboxes(turn)]
    })
    .drawn(5, Caller, INBOX)
    .filling(D::EventRooms),
    Op::new("POST /v1/publish", "whole namespace", |turn| {
        let fields = arguments(turn, "broadcast");
        let body = within(turn, &format!(r#""all":true,{fields}"#));
        vec![Action::Post("/v1/publish", body).adding(1)]
    })
    .drawn(4, Namespace, &[D::EventBytes, D::RoomSize]),
    Op::new("POST /v1/publish", "volatile or transient", |turn| {
        let class = ["volatile", "transient"][turn.number as usize % 2];
        let fields = format!(r#""class":"{class}",{}"#, arguments(turn, class));
        post("/v1/publish", selecting(turn, &turn.event_rooms(), &fields))
    })
    .drawn(6, Room, EVENT),
    Op::new("POST /v1/publish-batch", "", |turn| batch(turn, to_team))
        .drawn(6, Room, BATCH)
        .filling(D::Batch),
    Op::new("POST /v1/publish-batch", "new inboxes", |turn| {
        batch(turn, to_inboxes)
    })
    .drawn(6, Caller, INBOXES)
    .filling(D::Batch),
    Op::new("POST /v1/emit-with-ack", "", |turn| {
        let fields = format!(r#""timeout_ms":3000,{}"#, arguments(turn, "question"));
        post("/v1/emit-with-ack", to_members(turn, &fields))
    })
    .drawn(7, Room, QUESTION),
    Op::new("POST /v1/server-side-emit", "", |turn| {
        let (with_ack, args) = (turn.number % 2, &turn.scene.option);
        let fields = format!(r#""event":"e","args":[{args}],"with_ack":{with_ack}"#);
        post("/v1/server-side-emit", within(turn, &fields))
    })
    .drawn(2, Caller, &[D::OptionBytes, D::Concurrency]),
    Op::new("GET /v1/history", "", |turn| {
        let start = ["last", "limit"][turn.number as usize % 2];
        get(format!(
            "/v1/history?{}&{start}={}",
            room_query(turn),
            turn.size(D::Page)
        ))
    })
    .drawn(5, Page, &[D::Page, D::Concurrency])
    .replaying(),
    FOLLOW,
    Op::new("GET /v1/follow", "after an offset", |turn| {
        follow(turn, &format!("&after={}", turn.offsets().oldest))
    })
    .drawn(3, Page, &[D::Concurrency])
    .replaying()
    .at_most(500),
    Op::new("POST /v1/delete-event", "", |turn| {
        let publish = to_team(turn).action;
        let publish = publish.adding(1 + turn.size(D::EventRooms));
        let notice = 1 + turn.size(D::EventRooms);
        vec![publish, Action::DeletePublished.adding(notice)]
    })
    .drawn(2, Room, EVENT),
    Op::new("GET /v1/event", "", |turn| {
        let publish = to_team(turn).action;
        let publish = publish.adding(1 + turn.size(D::EventRooms));
        vec![publish, Action::ReadPublished.into()]
    })
    .drawn(1, Room, EVENT),
    Op::new("GET /v1/sockets", "", |turn| list(turn, "sockets")).drawn(3, Page, LISTING),
    Op::new("GET /v1/members", "", |turn| {
        get(format!(
            "/v1/members?{}&away=true&limit={}",
            room_query(turn),
            turn.size(D::Page)
        ))
    })
    .drawn(3, Page, LISTING),
    Op::new("GET /v1/rooms", "", |turn| list(turn, "rooms")).drawn(2, Page, LISTING),
    Op::new("GET /v1/namespaces", "", |turn| {
        let sort = ["name", "memory_bytes"][turn.number as usize % 2];
        get(format!(
            "/v1/namespaces?sort={sort}&limit={}",
            turn.size(D::Page)
        ))
    })
    .drawn(2, Page, &[D::Customers, D::Page, D::Concurrency]),
    Op::new("POST /v1/sockets-join", "new rooms", |turn| {
        sockets_join(turn, &turn.new_rooms("chat:n"), "")
    })
    .drawn(3, Memberships, MOVE)
    .growing_sessions(),
    Op::new("POST /v1/sockets-join", "after an offset", |turn| {
        let after = format!(r#","after":"{}""#, turn.offsets().oldest);
        sockets_join(turn, &turn.event_rooms(), &after)
    })
    .drawn(2, Memberships, MOVE)
    .replaying()
    .growing_sessions(),
    Op::new("POST /v1/sockets-leave", "", |turn| {
        let leave = format!(
            r#""leave":{}"#,
            turn.rooms(1..turn.size(D::EventRooms) + 1).json()
        );
        post("/v1/sockets-leave", to_members(turn, &leave))
    })
    .drawn(3, Memberships, MOVE),
    Op::new("POST /v1/set-data", "", |turn| {
        let (socket, data) = (turn.socket_id(), &turn.scene.status);
        let body = within(turn, &format!(r#""socket":"{socket}","data":{data}"#));
        vec![Action::Post("/v1/set-data", body).adding(2)]
    })
    .drawn(3, Watchers, &[D::StatusBytes, D::WatchedRooms, D::RoomSize]),
    Op::new("POST /v1/renew-tokens", "", |turn| {
        let identity = format!(r#""identity":"{}""#, turn.scene.identity(turn.connection));
        post("/v1/renew-tokens", within(turn, &identity))
    })
    .drawn(1, Namespace, &[D::Tabs]),
    Op::new("POST /v1/revoke", "unused tokens", |turn| {
        let body = format!(r#"{{"token":"{}"}}"#, turn.new_name("j"));
        vec![Action::Post("/v1/revoke", body).adding(4)]
    })
    .drawn(2, Caller, &[D::NameBytes, D::Requests]),
    Op::new("POST /v1/lift-revocation", "of a connected user", |turn| {
        let body = format!(
            r#"{{"identity":"{}"}}"#,
            turn.scene.identity(turn.connection)
        );
        let request = |path| Action::Post(path, body.clone()).into();
        vec![request("/v1/revoke"), request("/v1/lift-revocation")]
    })
    .drawn(2, Watchers, &[D::Tabs, D::Connections]),
    Op::new("GET /v1/revocations", "", |turn| {
        get(format!("/v1/revocations?limit={}", turn.size(D::Page)))
    }),
    Op::new("POST /v1/disconnect-sockets", "", |turn| {
        let close = format!(r#""close":{}"#, turn.number % 2);
        post("/v1/disconnect-sockets", to_members(turn, &close))
    })
    .drawn(
        3,
        Memberships,
        &[D::RoomSize, D::Connections, D::WatchedRooms],
    ),
];

/// The fields of an event.
fn arguments(turn: &Turn<'_>, event: &str) -> String {
    let (args, attachments) = (&turn.payload().json, turn.payload().attachments());
    format!(r#""event":"{event}","args":[{args}],"attachments":{attachments}"#)
}

/// A body for the namespace of the turn's connection.
fn within(turn: &Turn<'_>, fields: &str) -> String {
    format!(r#"{{"namespace":"{}",{fields}}}"#, turn.namespace())
}

fn selecting(turn: &Turn<'_>, rooms: &Rooms, fields: &str) -> String {
    let (rooms, except) = (rooms.json(), turn.excepted().json());
    within(
        turn,
        &format!(r#""rooms":{rooms},"except":{except},{fields}"#),
    )
}

/// A body that selects the team of the turn's connection.
fn to_members(turn: &Turn<'_>, fields: &str) -> String {
    within(
        turn,
        &format!(r#""rooms":{},{fields}"#, turn.rooms(0..1).json()),
    )
}

fn room_query(turn: &Turn<'_>) -> String {
    format!(
        "namespace={}&room={}",
        turn.namespace(),
        turn.rooms(0..1).first()
    )
}

/// Every second listing searches for a text that no name has.
fn list(turn: &Turn<'_>, route: &str) -> Vec<Request> {
    let (namespace, limit) = (turn.namespace(), turn.size(D::Page));
    let search = ["", "&search=absent"][turn.number as usize % 2];
    let all = if route == "sockets" { "&all=true" } else { "" };
    get(format!(
        "/v1/{route}?namespace={namespace}&limit={limit}{search}{all}"
    ))
}

fn sockets_join(turn: &Turn<'_>, rooms: &Rooms, options: &str) -> Vec<Request> {
    let body = to_members(turn, &format!(r#""join":{}{options}"#, rooms.json()));
    let memberships = rooms.count() * turn.size(D::RoomSize);
    vec![Action::Post("/v1/sockets-join", body).adding(memberships)]
}

fn follow(turn: &Turn<'_>, options: &str) -> Vec<Request> {
    let fitting = QUERY_BYTES_MAX / (turn.size(D::NameBytes) + 20);
    let count = turn
        .size(D::EventRooms)
        .min(FOLLOWED_ROOMS_MAX)
        .min(fitting);
    let rooms = match turn.scene.plan.habits.followed {
        Followed::IdleRooms => vec![turn.new_name("chat:idle")],
        Followed::BusyRooms => turn.rooms(0..count).names(),
        Followed::Namespaces => Vec::new(),
    };
    let mut target = format!("/v1/follow?namespace={}{options}", turn.namespace());
    target.extend(rooms.iter().flat_map(|room| ["&room=", room]));
    target.extend(rooms.is_empty().then_some("&all=true"));
    vec![Action::Follow(target).into()]
}

/// A stored event, as a request to `/v1/publish`.
fn stored(turn: &Turn<'_>, customer: u64, rooms: &Rooms, options: &str) -> Request {
    let (namespace, event) = (namespace(customer), format!("e{}", turn.serial()));
    let (except, fields) = (turn.excepted(), arguments(turn, &event));
    let target = format!(r#""rooms":{},"except":{}"#, rooms.json(), except.json());
    let body = format!(r#"{{"namespace":"{namespace}",{target},{fields}{options}}}"#);
    Request {
        action: Action::Post("/v1/publish", body),
        additions: 2 + rooms.count() + except.count(),
        published: Some(Published {
            namespace,
            room: rooms.first(),
            event,
            payload: Arc::clone(turn.payload()),
        }),
    }
}

fn to_team(turn: &Turn<'_>) -> Request {
    stored(turn, turn.customer, &turn.event_rooms(), "")
}

/// A notification for users that are not connected. Every second request has a key.
fn to_inboxes(turn: &Turn<'_>) -> Request {
    let key = match turn.number % 2 {
        0 => format!(r#","key":"{}""#, turn.new_name("k")),
        _ => String::new(),
    };
    stored(turn, turn.any_customer, &turn.new_rooms("user:n"), &key)
}

/// The response to a batch starts with the outcome of its first event, so only that is verified.
fn batch(turn: &Turn<'_>, event: fn(&Turn<'_>) -> Request) -> Vec<Request> {
    let body_of = |request: Request| match request.action {
        Action::Post(_, body) => body,
        _ => unreachable!("an event is a POST"),
    };
    let mut first = event(turn);
    let (published, additions) = (first.published.take(), first.additions);
    let mut bodies = vec![body_of(first)];
    let mut count = batch_size(turn.size(D::Batch), bodies[0].len() as u64);
    if turn.is_filling {
        count = count.min(FILLING_NAMES_MAX.div_ceil(additions));
    }
    bodies.extend((1..count).map(|_| body_of(event(turn))));
    let body = format!(r#"{{"publishes":[{}]}}"#, bodies.join(","));
    vec![Request {
        action: Action::Post("/v1/publish-batch", body),
        published,
        additions: additions * count,
    }]
}
