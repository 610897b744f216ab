//! The names and values of a plan, and what its requests have learnt from the cluster.
//!
//! Consecutive connections form a *team* of `RoomSize`. A team has its own rooms, and belongs to
//! one customer.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use roomcast_cluster_tests::reference;
use serde_json::{Value, json};

use super::client::Payload;
use super::plan::{Plan, Step, Times};
use super::shapes::DEPTH;
use super::sizes::Dimension as D;

/// Payloads take no part of the state, so larger ones would only delay its filling.
const FILLING_BYTES_MAX: u64 = 200;
/// A status may have this many levels.
const STATUS_DEPTH: usize = 8;
/// A prime above every count of connections. Its multiples visit each connection in turn.
const STRIDE: u64 = 7_919;

/// The oldest and the newest offset that a customer's requests have returned.
#[derive(Clone, Default)]
pub(super) struct Offsets {
    pub(super) oldest: String,
    pub(super) newest: String,
}

pub(super) struct Scene {
    pub(super) plan: Plan,
    event: Arc<Payload>,
    filling: Arc<Payload>,
    pub(super) answer: Arc<Payload>,
    pub(super) auth: String,
    pub(super) option: String,
    pub(super) status: String,
    claim: Value,
    serial: Cell<u64>,
    /// By customer.
    offsets: RefCell<HashMap<u64, Offsets>>,
    /// By connection.
    pub(super) socket_ids: RefCell<HashMap<u64, String>>,
}

/// The claim `org` of a loaded customer.
pub(super) fn org(customer: u64) -> String {
    format!("c{customer}")
}

pub(super) fn namespace(customer: u64) -> String {
    reference::namespace(&org(customer))
}

/// Whether an item belongs to a percentage of all items. Each `salt` selects other items.
pub(super) fn is_among(item: u64, percent: u64, salt: u64) -> bool {
    let mixed = (item + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_u64.wrapping_mul(2 * salt + 1));
    (((mixed >> 32) * 100) >> 32) < percent
}

impl Scene {
    pub(super) fn new(plan: Plan) -> Self {
        let (sizes, shapes) = (plan.sizes, plan.shapes);
        let claim = shapes.claim.json(sizes[D::ClaimBytes], DEPTH);
        let filling = sizes[D::EventBytes].min(FILLING_BYTES_MAX);
        Self {
            plan,
            event: Arc::new(shapes.event.payload(sizes[D::EventBytes])),
            filling: Arc::new(shapes.event.payload(filling)),
            answer: Arc::new(shapes.ack.payload(sizes[D::AckBytes])),
            auth: shapes.auth.json(sizes[D::AuthBytes], DEPTH),
            option: shapes.option.json(sizes[D::OptionBytes], DEPTH),
            status: shapes.status.json(sizes[D::StatusBytes], STATUS_DEPTH),
            claim: serde_json::from_str(&claim).expect("every shape is JSON"),
            serial: Cell::default(),
            offsets: RefCell::default(),
            socket_ids: RefCell::default(),
        }
    }

    fn team(&self, connection: u64) -> u64 {
        connection / self.plan.sizes[D::RoomSize]
    }

    pub(super) fn customer(&self, connection: u64) -> u64 {
        self.team(connection) % self.plan.sizes[D::Customers]
    }

    pub(super) fn identity(&self, connection: u64) -> String {
        let user = connection / self.plan.sizes[D::Tabs];
        format!("c{}-u{user}", self.customer(connection))
    }

    /// The claims of a connection's token. All connections of a user share them.
    pub(super) fn claims(&self, connection: u64) -> Value {
        let sizes = &self.plan.sizes;
        let team = self.team(connection - connection % sizes[D::Tabs]);
        let teams = (0..sizes[D::ClaimedRooms]).map(|number| format!("{team}-{number}"));
        let mut claims =
            json!({ "sub": self.identity(connection), "teams": Vec::from_iter(teams) });
        claims["org"] = org(self.customer(connection)).into();
        claims[self.plan.habits.claim] = self.claim.clone();
        claims
    }

    pub(super) fn note_offset(&self, customer: u64, offset: &str) {
        let mut all = self.offsets.borrow_mut();
        let offsets = all.entry(customer).or_default();
        offset.clone_into(&mut offsets.newest);
        if offsets.oldest.is_empty() {
            offset.clone_into(&mut offsets.oldest);
        }
    }

    pub(super) fn offsets(&self, customer: u64) -> Offsets {
        let offsets = self.offsets.borrow().get(&customer).cloned();
        offsets.unwrap_or_default()
    }

    /// The circumstances of a step's request. `divisor` shrinks its sizes.
    pub(super) fn turn(&self, step: &Step, number: u64, divisor: u64) -> Turn<'_> {
        let sizes = &self.plan.sizes;
        let spread = if step.is_focused { 0 } else { number };
        let connection = spread * STRIDE % sizes[D::Connections];
        Turn {
            scene: self,
            number,
            connection,
            customer: self.customer(connection),
            any_customer: spread % sizes[D::Customers],
            is_filling: step.times == Times::UntilFull,
            excepts: step.operation.uses.contains(&D::ExceptRooms),
            divisor,
        }
    }
}

/// What a generator needs to know about one request.
pub(super) struct Turn<'a> {
    pub(super) scene: &'a Scene,
    /// Counts the requests of the step.
    pub(super) number: u64,
    /// The connection that sends the request, or whose rooms it concerns.
    pub(super) connection: u64,
    /// The customer of that connection.
    pub(super) customer: u64,
    /// A customer that may have no connections.
    pub(super) any_customer: u64,
    pub(super) is_filling: bool,
    excepts: bool,
    divisor: u64,
}

impl Turn<'_> {
    pub(super) fn size(&self, dimension: D) -> u64 {
        self.scene.plan.sizes[dimension].div_ceil(self.divisor)
    }

    /// A number that no other call returns.
    pub(super) fn serial(&self) -> u64 {
        self.scene.serial.replace(self.scene.serial.get() + 1)
    }

    pub(super) fn payload(&self) -> &Arc<Payload> {
        match self.is_filling {
            true => &self.scene.filling,
            false => &self.scene.event,
        }
    }

    pub(super) fn namespace(&self) -> String {
        namespace(self.customer)
    }

    pub(super) fn offsets(&self) -> Offsets {
        self.scene.offsets(self.customer)
    }

    pub(super) fn socket_id(&self) -> String {
        let id = self
            .scene
            .socket_ids
            .borrow()
            .get(&self.connection)
            .cloned();
        id.unwrap_or_default()
    }

    /// Pads a prefix, so that a name with a number has about the plan's size.
    fn padded(&self, prefix: &str) -> String {
        let missing = (self.scene.plan.sizes[D::NameBytes] as usize).saturating_sub(prefix.len());
        format!("{prefix}{}", "-".repeat(missing.max(1)))
    }

    /// A name that nothing has used yet.
    pub(super) fn new_name(&self, prefix: &str) -> String {
        self.padded(&format!("{prefix}{}", self.serial()))
    }

    /// Rooms of the connection's team. It has joined those below `JoinedRooms`.
    pub(super) fn rooms(&self, numbers: Range<u64>) -> Rooms {
        let team = self.scene.team(self.connection);
        let prefix = self.padded(&format!("chat:t{team}"));
        Rooms { prefix, numbers }
    }

    /// The rooms of an event that the connection's team receives.
    pub(super) fn event_rooms(&self) -> Rooms {
        self.rooms(0..self.size(D::EventRooms))
    }

    /// Rooms that have no members and no events yet.
    pub(super) fn new_rooms(&self, prefix: &str) -> Rooms {
        Rooms {
            prefix: self.new_name(prefix),
            numbers: 0..self.size(D::EventRooms),
        }
    }

    /// Rooms without members for `except`, if the operation varies that list.
    pub(super) fn excepted(&self) -> Rooms {
        Rooms {
            prefix: self.padded("chat:muted"),
            numbers: 0..self.size(D::ExceptRooms) * u64::from(self.excepts),
        }
    }
}

/// Rooms whose names end with consecutive numbers.
pub(super) struct Rooms {
    prefix: String,
    numbers: Range<u64>,
}

impl Rooms {
    pub(super) fn count(&self) -> u64 {
        self.numbers.end - self.numbers.start
    }

    pub(super) fn first(&self) -> String {
        format!("{}{}", self.prefix, self.numbers.start)
    }

    pub(super) fn names(&self) -> Vec<String> {
        let name = |number| format!("{}{number}", self.prefix);
        self.numbers.clone().map(name).collect()
    }

    pub(super) fn json(&self) -> String {
        match self.numbers.is_empty() {
            true => "[]".to_owned(),
            false => format!("[\"{}\"]", self.names().join("\",\"")),
        }
    }
}
