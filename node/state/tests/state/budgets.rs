//! Searches for floods of several groups and many customers that exceed the memory limit, or that
//! take the memory of the other budget.

use proptest::prelude::*;
use roomcast_proto::command::{self, MemoryLimit, command::Body};
use roomcast_state::{COMMAND_VERSION, MemoryDemand, OpResult, StateBytes};

use crate::group::{Group, reload};
use crate::memory::{OVERLOADED, of_socket};

const CAPACITY: u64 = 3 << 20;

/// What floods may take beyond their budget, because a group knows the others only from its last
/// measurement. The most that a search found is 1/35, with one group that grew twice as fast.
const OVERSHOOT: u64 = CAPACITY / 32;

/// The settings and the operations of each flood of events. `{ns}` is the customer's namespace,
/// and `{n}` is a new number.
const EVENT_FLOODS: [(&str, &str); 5] = [
    ("", "publish server {ns} to=user:{n} key=k{n}"),
    ("", "publish server {ns} to=a{n},b{n},c{n},d{n},e{n},f{n}"),
    ("", "publish server {ns}-{n} to=a"),
    (
        "room_rules=/*:*:9000000:0",
        "publish server {ns} to=user:{n}",
    ),
    // The durable subscribers are in this room.
    ("", "publish server {ns} to=all,user:{n}"),
];

const SESSION_FLOODS: [&str; 2] = [
    "connect s1 {ns} as=u{n} rooms=a{n},b{n}",
    "connect s1 {ns}-{n} as=u{n}",
];

#[derive(Debug, Clone, Copy)]
struct Shape {
    groups: usize,
    customers: usize,
    /// The operations of each group between two measurements.
    burst: usize,
    /// Whether a measurement is applied only after the next burst.
    is_delayed: bool,
}

fn shape() -> impl Strategy<Value = Shape> {
    let groups = prop::sample::select(&[1, 2, 4, 4, 12][..]);
    let customers = prop::sample::select(&[1, 5, 40, 300, 600][..]);
    (groups, customers, 30..300usize, any::<bool>()).prop_map(
        |(groups, customers, burst, is_delayed)| Shape {
            groups,
            customers,
            burst,
            is_delayed,
        },
    )
}

/// The groups of one cluster, with leaders that measure each other.
struct Groups {
    shape: Shape,
    all: Vec<Group>,
    /// The number of operations so far.
    count: usize,
}

impl Groups {
    fn new(shape: Shape, settings: &str) -> Self {
        let settings = format!("retention_ms=1000 retention_min_ms=1000 {settings}");
        let all = vec![Group::configured(&settings); shape.groups];
        let mut groups = Self {
            shape,
            all,
            count: 0,
        };
        groups.settle();
        groups
    }

    fn bytes(&self) -> StateBytes {
        self.all.iter().map(|group| group.state.state_bytes()).sum()
    }

    /// Returns the limit that each leader would write now.
    fn measure(&self) -> Vec<Option<MemoryLimit>> {
        let all = self.bytes();
        let limits = self.all.iter().map(|group| {
            let own = group.state.state_bytes();
            let limit = MemoryLimit {
                capacity: CAPACITY,
                node_id: 1,
                own_bytes: own.total,
                other_bytes: all.total - own.total,
                own_session_bytes: own.sessions,
                other_session_bytes: all.sessions - own.sessions,
                groups: self.all.len() as u32,
            };
            group.state.needs_memory_limit(limit).then_some(limit)
        });
        limits.collect()
    }

    fn write(&mut self, limits: Vec<Option<MemoryLimit>>) {
        for (group, limit) in self.all.iter_mut().zip(limits) {
            let Some(limit) = limit else { continue };
            let command = command::Command {
                version: COMMAND_VERSION,
                body: Some(Body::MemoryLimit(limit)),
                ..command::Command::default()
            };
            group.index += 1;
            let applied = group.state.apply_command(group.index, &command);
            applied.expect("a known command");
        }
    }

    /// Writes limits until none is due. Otherwise an idle cluster would write them forever.
    fn settle(&mut self) {
        for _ in 0..100 {
            let limits = self.measure();
            if limits.iter().all(Option::is_none) {
                return;
            }
            self.write(limits);
        }
        panic!("the limits do not settle");
    }

    /// Applies a template for a customer, in that customer's group.
    fn apply(&mut self, customer: usize, template: &str) -> Vec<OpResult> {
        self.count += 1;
        let lines = template
            .replace("{ns}", &format!("/org{customer}"))
            .replace("{n}", &self.count.to_string());
        let ops = lines.split(';').map(|line| of_socket(self.count, line));
        self.all[customer % self.shape.groups].batch(ops.collect())
    }

    /// Lets all customers repeat a template until each of them is rejected.
    fn flood(&mut self, template: &str, bytes_max: u64) {
        let (shape, mut rejected) = (self.shape, 0);
        let burst = shape.burst * shape.groups.min(shape.customers);
        for _ in 0..1_000 {
            let limits = self.measure();
            if !shape.is_delayed {
                self.write(limits.clone());
            }
            for _ in 0..burst {
                let results = self.apply(self.count % shape.customers, template);
                rejected = if results == [OVERLOADED] {
                    rejected + 1
                } else {
                    0
                };
            }
            if shape.is_delayed {
                self.write(limits);
            }
            let bytes = self.bytes();
            assert!(bytes.total <= bytes_max, "{bytes:?}");
            if rejected >= shape.customers.max(3 * burst) {
                self.check_prediction();
                return self.settle();
            }
        }
        panic!("`{template}` was never rejected");
    }

    /// `config check` must reject a lower limit for a full state, and accept the one that it names.
    fn check_prediction(&self) {
        let states = Vec::from_iter(self.all.iter().map(|group| group.state.clone().into()));
        let demand = MemoryDemand::of(&states);
        assert!(!demand.fits(CAPACITY / 16 * 15), "{demand:?}");
        assert!(demand.fits(demand.all.total / 2 * 3), "{demand:?}");
    }

    /// Users of an existing and of a new customer connect, join and resume.
    fn check_logins(&mut self) {
        for customer in [0, 9_999] {
            for _ in 0..5 {
                self.settle();
                let results = self.apply(customer, "connect s1 {ns} as=u{n} rooms=r{n}");
                assert_eq!(results, [OpResult::Done], "{:?}", self.bytes());
            }
            let results = self.all[customer % self.shape.groups].clone().ops(&[
                &format!("connect s1 /org{customer} pid=p1"),
                "join s1#1 news",
                "away s1#1",
                &format!("resume p1 /org{customer}"),
            ]);
            let is_rejected = |result: &OpResult| matches!(result, OpResult::Refused(_));
            assert!(!results.iter().any(is_rejected), "{results:?}");
        }
    }

    /// Lets all events leave their retention, so that they are extended, pinned or dropped.
    fn age(&mut self) {
        for _ in 0..10_000 {
            self.all.iter_mut().for_each(|group| group.line("tick +20"));
            self.write(self.measure());
            let bytes = self.bytes();
            assert!(bytes.total <= CAPACITY, "{bytes:?}");
            let is_done = |group: &Group| {
                let now_us = group.state.log_time_us();
                let is_due = group.state.next_due().is_some_and(|due| due <= now_us);
                now_us > 1_000_000 && !is_due && !group.state.has_backlog()
            };
            if self.all.iter().all(is_done) {
                return self.all.iter_mut().for_each(reload);
            }
        }
        panic!("the events do not leave their retention");
    }
}

/// Floods the state with events. They must leave about an eighth free, in which users log in.
fn check_event_flood(shape: Shape, settings: &str, flood: &str, subscribers: usize) {
    let mut groups = Groups::new(shape, settings);
    for number in 0..subscribers {
        groups.settle();
        let subscribe = "connect s1 {ns} name=n{n} rooms=all";
        let results = groups.apply(number % shape.customers.min(3), subscribe);
        assert_eq!(results, [OpResult::Done]);
    }
    groups.flood(flood, CAPACITY / 8 * 7 + OVERSHOOT);
    assert!(groups.bytes().total > CAPACITY / 2, "{:?}", groups.bytes());
    groups.check_logins();
    groups.age();
    groups.check_logins();
}

/// Floods the state with sessions. They must leave memory for events, which then flood it too.
fn check_session_flood(shape: Shape, flood: &str) {
    // Without a delay, only the tolerance of a measurement remains.
    let bytes_max = CAPACITY + OVERSHOOT / if shape.is_delayed { 1 } else { 2 };
    let mut groups = Groups::new(shape, "");
    groups.flood(flood, bytes_max);
    assert!(groups.bytes().total > CAPACITY / 2, "{:?}", groups.bytes());
    for customer in [0, 9_999].repeat(50) {
        groups.settle();
        let results = groups.apply(customer, "publish server {ns} to=user:{n}");
        assert_eq!(results, [OpResult::Done], "{:?}", groups.bytes());
    }
    groups.flood(EVENT_FLOODS[0].1, bytes_max);
}

#[test]
fn a_delayed_measurement_refills_neither_the_reserve_nor_the_overdraft() {
    // The events of 300 customers use the reserve, and those of 600 also use the overdraft.
    for customers in [300, 600] {
        let shape = Shape {
            groups: 12,
            customers,
            burst: 74,
            is_delayed: true,
        };
        let (settings, flood) = EVENT_FLOODS[3];
        check_event_flood(shape, settings, flood, 300);
        // A refilled overdraft would fit into `OVERSHOOT`. Equal groups need none of that.
        for burst in [30, 150, 299] {
            let mut groups = Groups::new(Shape { burst, ..shape }, settings);
            groups.flood(flood, CAPACITY / 8 * 7);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 16,
        max_shrink_iters: 8,
        ..ProptestConfig::default()
    })]

    #[test]
    fn events_and_their_pins_stay_within_the_limit_and_leave_memory_for_sessions(
        shape in shape(),
        (settings, flood) in prop::sample::select(&EVENT_FLOODS[..]),
        subscribers in prop::sample::select(&[0, 30, 300][..]),
    ) {
        check_event_flood(shape, settings, flood, subscribers);
    }

    #[test]
    fn sessions_stay_within_the_limit_and_leave_memory_for_events(
        shape in shape(),
        flood in prop::sample::select(&SESSION_FLOODS[..]),
    ) {
        check_session_flood(shape, flood);
    }
}

#[test]
fn one_large_join_in_each_group_leaves_memory_for_new_clients() {
    let shape = Shape {
        groups: 4,
        customers: 4,
        burst: 1,
        is_delayed: false,
    };
    // A second member and a durable subscriber each add a set to every room.
    for (members, name) in [(1, ""), (2, ""), (1, "name=n{n}"), (2, "name=n{n}")] {
        let mut groups = Groups::new(shape, "");
        for customer in (1..=4).cycle().take(4 * members) {
            groups.apply(customer, &format!("connect s1 {{ns}} {name}"));
        }
        // The sizes fall, so the first join that is accepted is about the largest that fits.
        for count in (1..=100).rev() {
            groups.settle();
            let rooms = Vec::from_iter((0..10 * count).map(|room| format!("{{n}}-{room}")));
            let join = format!("sockets-join {{ns}} {}", rooms.join(" "));
            (1..=4).for_each(|customer| drop(groups.apply(customer, &join)));
        }
        // Sessions get seven eighths of the capacity, and three sixteenths of that are reserved.
        let (bytes, unreserved) = (groups.bytes().sessions, CAPACITY / 8 * 7 / 16 * 13);
        assert!(
            (CAPACITY / 2..=unreserved).contains(&bytes),
            "{bytes} with {members} {name}"
        );
        groups.settle();
        assert_eq!(groups.apply(0, "connect s1 {ns}"), [OpResult::Done]);
    }
}
