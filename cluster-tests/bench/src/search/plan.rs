//! Turns a seed into a plan: a deployment, its clients, and phases of concurrent operations.
//!
//! A plan first chooses its operations. A few of the dimensions that those operations use then get
//! extreme sizes, and the others shrink until the plan fits its budget.

use std::fmt;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use roomcast_cluster_tests::reference::GATEWAY;

use super::budget;
use super::client::{Pace, Slowness, Transport};
use super::operations::{self, Operation, clients};
use super::shapes::{SHAPES, Shape};
use super::sizes::{DIMENSIONS, Dimension as D, Sizes, log_uniform};

/// This seed performs every operation with small sizes, which tests the generators.
pub(super) const TOUR: u64 = 0;

/// The dimensions that affect every plan. A repeated one is more likely to be extreme.
const POPULATION: [D; 13] = [
    D::Customers,
    D::Customers,
    D::Connections,
    D::Connections,
    D::Connections,
    D::Tabs,
    D::JoinedRooms,
    D::ClaimedRooms,
    D::Streams,
    D::AuthBytes,
    D::ClaimBytes,
    D::Requests,
    D::Concurrency,
];

/// The most events that a plan publishes only so that other steps can read them.
const ADDED_EVENTS_MAX: u64 = 2_000;

/// Large members have this multiple of a gateway's memory. The sizing guide's examples reach ten.
const LARGE_MEMBER_FACTOR: u64 = 8;

/// Where the load enters the cluster.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Entry {
    AllNodes,
    Member,
    Gateway,
    /// Clients use HAProxy, and API callers all nodes.
    Haproxy,
}

/// What the event streams follow.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Followed {
    IdleRooms,
    BusyRooms,
    Namespaces,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Times {
    /// Once for each unit of a dimension.
    Each(D),
    Count(u64),
    /// Until even the smallest requests are rejected.
    UntilFull,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Step {
    pub(super) operation: &'static Operation,
    pub(super) times: Times,
    /// Whether all requests concern the first connection, its rooms and its customer.
    pub(super) is_focused: bool,
}

/// The shape of each kind of JSON value.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shapes {
    pub(super) event: Shape,
    pub(super) auth: Shape,
    pub(super) claim: Shape,
    pub(super) option: Shape,
    pub(super) status: Shape,
    pub(super) ack: Shape,
}

/// How the clients behave. Each number is a percentage of the connections.
#[derive(Debug, Clone, Copy)]
pub(super) struct Habits {
    pub(super) metadata: u64,
    pub(super) durable: u64,
    /// These use `transport`, and the others WebSocket.
    pub(super) polling: u64,
    pub(super) transport: Transport,
    pub(super) is_sticky: bool,
    /// These have `slowness`, and so has this percentage of the API requests.
    pub(super) slow: u64,
    pub(super) slowness: Slowness,
    /// The claim that has the claim bytes. Member lists and `sender` show `data`.
    pub(super) claim: &'static str,
    pub(super) followed: Followed,
}

#[derive(Debug, Clone)]
pub(super) struct Plan {
    /// The memory limit of the gateway, and of members that are not large.
    pub(super) memory_mib: u64,
    /// If true, the state's limit does not protect the gateway.
    pub(super) has_large_members: bool,
    pub(super) threads: u64,
    /// Every third seed sets `write_interval`.
    pub(super) has_write_interval: bool,
    pub(super) entry: Entry,
    /// Replaces the reference deployment's `retention_count`.
    pub(super) retention_count: Option<u64>,
    pub(super) sizes: Sizes,
    pub(super) extremes: Vec<D>,
    /// The dimension along which the cost is compared with that of a tenth.
    pub(super) scaled: Option<D>,
    pub(super) shapes: Shapes,
    pub(super) habits: Habits,
    /// The phases that connect the clients. No client is slow before they end.
    pub(super) set_up: Vec<Vec<Step>>,
    /// The steps of a phase run concurrently.
    pub(super) phases: Vec<Vec<Step>>,
}

fn pick<T: Copy>(rng: &mut StdRng, items: &[T]) -> T {
    items[rng.random_range(0..items.len())]
}

fn each(operation: &'static Operation, dimension: D) -> Vec<Step> {
    vec![Step {
        operation,
        times: Times::Each(dimension),
        is_focused: false,
    }]
}

impl Habits {
    fn draw(rng: &mut StdRng) -> Self {
        let pause = |rng: &mut StdRng| match rng.random_bool(0.5) {
            true => Duration::from_secs(600),
            false => Duration::from_millis(log_uniform(rng, 10, 5_000)),
        };
        let pace = |rng: &mut StdRng, greatest| Pace {
            bytes: log_uniform(rng, 1_000, greatest) as usize,
            pause: pause(rng),
        };
        let slowness = Slowness {
            reading: rng.random_bool(0.6).then(|| pace(rng, 100_000)),
            sending: rng.random_bool(0.4).then(|| pace(rng, 10_000_000)),
            acknowledging: rng.random_bool(0.4).then(|| pause(rng)),
        };
        let slow = pick(rng, &[0, 0, 0, 10, 50, 90, 100]);
        let followed = [
            Followed::IdleRooms,
            Followed::BusyRooms,
            Followed::Namespaces,
        ];
        Self {
            metadata: pick(rng, &[0, 50, 100, 100]),
            durable: pick(rng, &[0, 0, 0, 10, 100]),
            polling: pick(rng, &[0, 0, 10, 100]),
            transport: pick(
                rng,
                &[Transport::Polling, Transport::Polling, Transport::Upgraded],
            ),
            is_sticky: rng.random(),
            slow: if slowness == Slowness::default() {
                0
            } else {
                slow
            },
            slowness,
            claim: pick(rng, &["data", "profile"]),
            followed: pick(rng, &followed),
        }
    }
}

fn draw_phases(rng: &mut StdRng) -> Vec<Vec<Step>> {
    let all = Vec::from_iter(operations::all());
    let step = |rng: &mut StdRng, times, weight: fn(&Operation) -> u32| Step {
        operation: (all.choose_weighted(rng, |operation| weight(operation)))
            .expect("an operation has a weight"),
        times,
        is_focused: times != Times::UntilFull && rng.random_bool(0.25),
    };
    let mut phases = Vec::new();
    for _ in 0..rng.random_range(2..=3) {
        let count = pick(rng, &[1, 1, 2, 3]);
        let steps = (0..count).map(|_| step(rng, Times::Count(1), |operation| operation.weight));
        phases.push(steps.collect());
    }
    if rng.random_bool(0.3) {
        let fills = |operation: &Operation| operation.fills_by.map_or(0, |_| operation.weight);
        phases.insert(phases.len() - 1, vec![step(rng, Times::UntilFull, fills)]);
    }

    if rng.random_bool(0.15) {
        phases.insert(0, each(&clients::BREAK, D::Connections));
    }
    let departure = pick(rng, &[&clients::BREAK, &clients::DISCONNECT]);
    phases.push(each(departure, D::Connections));
    phases
}

impl Plan {
    pub(super) fn of(seed: u64) -> Self {
        let rng = &mut StdRng::seed_from_u64(seed);
        let entries = [
            Entry::AllNodes,
            Entry::Member,
            Entry::Gateway,
            Entry::Haproxy,
        ];
        let mut plan = Self {
            memory_mib: pick(rng, &[128, 128, 128, 192, 256, 256, 512]),
            has_large_members: false,
            threads: pick(rng, &[1, 2, 2, 4, 16]),
            has_write_interval: seed % 3 == 2,
            entry: pick(rng, &entries),
            retention_count: rng.random_bool(0.25).then(|| log_uniform(rng, 10, 10_000)),
            sizes: Sizes::from_fn(|dimension| dimension.ordinary(rng)),
            extremes: Vec::new(),
            scaled: None,
            shapes: Shapes {
                event: pick(rng, &SHAPES),
                auth: pick(rng, &SHAPES),
                claim: pick(rng, &SHAPES),
                option: pick(rng, &SHAPES),
                status: pick(rng, &SHAPES),
                ack: pick(rng, &SHAPES),
            },
            habits: Habits::draw(rng),
            set_up: Vec::new(),
            phases: draw_phases(rng),
        };
        if seed == TOUR {
            plan.make_tour();
        } else {
            plan.draw_extremes(rng);
            budget::fit(&mut plan, rng);
            plan.draw_counts(rng);
            plan.add_past();
            plan.add_changes();
            let is_large = |dimension: &D| plan.sizes[*dimension] >= 10 * dimension.least().max(1);
            let scalable = plan.extremes.iter().copied().filter(is_large);
            plan.scaled = scalable
                .into_iter()
                .find(|dimension| *dimension != D::Concurrency);
            // Events would not fill a large state in time.
            let fills =
                |step: &Step| step.times == Times::UntilFull && !step.operation.grows_sessions;
            plan.has_large_members =
                plan.entry == Entry::Gateway && !plan.steps().any(fills) && rng.random();
        }
        plan.set_up = vec![
            each(&clients::CONNECT, D::Connections),
            each(&clients::JOIN, D::Connections),
        ];
        if plan.sizes[D::WatchedRooms] > 0 {
            plan.set_up.push(each(&clients::WATCH, D::Connections));
        }
        if plan.sizes[D::Streams] > 0 {
            plan.set_up.push(each(&operations::api::FOLLOW, D::Streams));
        }
        plan
    }

    fn make_tour(&mut self) {
        self.sizes = Sizes::from_fn(|dimension| match dimension {
            D::Connections => 12,
            D::Concurrency => 1,
            _ => dimension.least() + 2,
        });
        self.habits = Habits {
            metadata: 50,
            durable: 25,
            polling: 50,
            transport: Transport::Polling,
            slow: 0,
            ..self.habits
        };
        (self.entry, self.retention_count) = (Entry::AllNodes, None);
        let phase = |operation: &'static Operation| Step {
            operation,
            times: Times::Count(operation.most.min(12)),
            is_focused: false,
        };
        self.phases = Vec::from_iter(operations::all().map(|operation| vec![phase(operation)]));
    }

    /// Operations are dangerous when several of their sizes are large together, so one step gets
    /// each of its dimensions with a good chance.
    fn draw_extremes(&mut self, rng: &mut StdRng) {
        let steps = Vec::from_iter(self.steps().copied());
        let main = pick(rng, &steps[..steps.len() - 1]).operation;
        let mut extremes = Vec::from_iter(main.uses.iter().copied());
        extremes.retain(|_| rng.random_bool(0.6));
        for _ in 0..rng.random_range(1..=2) {
            let place = rng.random_range(0..=extremes.len());
            extremes.insert(place, pick(rng, &POPULATION));
        }
        let fills = steps.iter().filter(|step| step.times == Times::UntilFull);
        for dimension in fills.filter_map(|step| step.operation.fills_by) {
            // A larger state would not be full in time.
            self.memory_mib = self.memory_mib.min(192);
            extremes.push(dimension);
        }
        for dimension in extremes {
            if !self.extremes.contains(&dimension) {
                self.extremes.push(dimension);
                self.sizes[dimension] = dimension.extreme(rng);
            }
        }
        for dimension in [D::RoomSize, D::Tabs] {
            if self.extremes.contains(&dimension) {
                self.sizes[D::Connections] = self.sizes[D::Connections].max(self.sizes[dimension]);
            }
        }
    }

    fn draw_counts(&mut self, rng: &mut StdRng) {
        let mut phases = std::mem::take(&mut self.phases);
        for step in phases.iter_mut().flatten() {
            if let Times::Count(_) = step.times {
                let affordable = budget::requests_max(self, step.operation);
                let is_for_all = step.operation.is_for_clients() && !step.is_focused;
                step.times = match is_for_all && affordable >= self.sizes[D::Connections] {
                    true if rng.random_bool(0.4) => Times::Each(D::Connections),
                    _ => Times::Count(affordable.min(self.sizes[D::Requests])),
                };
            }
        }
        self.phases = phases;
    }

    /// Publishes events before the first step that reads earlier ones.
    fn add_past(&mut self) {
        let reader = self.phases.iter().enumerate().find_map(|(index, phase)| {
            Some((index, *phase.iter().find(|step| step.operation.replays)?))
        });
        let operation = &operations::api::PUBLISH;
        let count = budget::requests_max(self, operation).min(ADDED_EVENTS_MAX);
        if let Some((index, reader)) = reader
            && count > 0
        {
            let times = Times::Count(count);
            let step = Step {
                operation,
                times,
                ..reader
            };
            self.phases.insert(index, vec![step]);
        }
    }

    /// Gives event streams and presence subscriptions something to observe before the departure.
    fn add_changes(&mut self) {
        let departure = self.phases.len() - 1;
        if self.sizes[D::WatchedRooms] > 0 {
            self.phases
                .insert(departure, each(&clients::LEAVE, D::Connections));
        }
        let operation = &operations::api::PUBLISH;
        let count = budget::requests_max(self, operation).min(ADDED_EVENTS_MAX);
        if self.extremes.contains(&D::Streams) && count > 0 {
            let step = Step {
                operation,
                times: Times::Count(count),
                is_focused: false,
            };
            self.phases.insert(0, vec![step]);
        }
    }

    /// The memory limit of a node.
    pub(super) fn memory_bytes(&self, index: usize) -> u64 {
        let is_large = self.has_large_members && index != GATEWAY;
        (self.memory_mib << 20) * if is_large { LARGE_MEMBER_FACTOR } else { 1 }
    }

    pub(super) fn steps(&self) -> impl Iterator<Item = &Step> {
        self.phases.iter().flatten()
    }

    /// The plan with a tenth of the scaled dimension. It ends before the state is filled, because
    /// a full state has the same size in both plans.
    pub(super) fn tenth(&self) -> Option<Self> {
        let (scaled, mut plan) = (self.scaled?, self.clone());
        plan.sizes[scaled] /= 10;
        if budget::is_crowded(&plan) {
            // Smaller rooms would spread the same connections over more customers.
            plan.sizes[D::Customers] = self.sizes.connected_customers();
        }
        let is_bounded = |phase: &&Vec<Step>| phase[0].times != Times::UntilFull;
        plan.phases = self.phases.iter().take_while(is_bounded).cloned().collect();
        for step in plan.phases.iter_mut().flatten() {
            if let (D::Requests, Times::Count(count)) = (scaled, step.times) {
                step.times = Times::Count(count.div_ceil(10));
            }
        }
        Some(plan)
    }

    /// The steps of a phase, counted from the start of the set-up.
    pub(super) fn describe_phase(&self, index: usize) -> String {
        let steps = self.set_up.iter().chain(&self.phases).nth(index);
        let steps = steps.into_iter().flatten().map(|step| {
            let focus = if step.is_focused { ", focused" } else { "" };
            match step.times {
                Times::Each(of) => format!("{} x {} (each)", self.sizes[of], step.operation),
                Times::Count(count) => format!("{count} x {}{focus}", step.operation),
                Times::UntilFull => format!("{} until the state is full", step.operation),
            }
        });
        Vec::from_iter(steps).join(" + ")
    }

    fn describe_sizes(&self) -> String {
        let is_used = |dimension: D| {
            let is_general = dimension <= D::Streams || POPULATION.contains(&dimension);
            let uses = |step: &Step| step.operation.uses.contains(&dimension);
            is_general || dimension == D::NameBytes || self.steps().any(uses)
        };
        let mut parts = Vec::new();
        for (dimension, name, least, _) in DIMENSIONS {
            let shape = match dimension {
                D::EventBytes => format!(" ({:?})", self.shapes.event),
                D::AuthBytes => format!(" ({:?})", self.shapes.auth),
                D::ClaimBytes => format!(" ({:?} in {})", self.shapes.claim, self.habits.claim),
                D::OptionBytes => format!(" ({:?})", self.shapes.option),
                D::StatusBytes => format!(" ({:?})", self.shapes.status),
                D::AckBytes => format!(" ({:?})", self.shapes.ack),
                D::Streams => format!(" ({:?})", self.habits.followed),
                _ => String::new(),
            };
            let size = self.sizes[dimension];
            if is_used(dimension) && (size > least || dimension <= D::Connections) {
                parts.push(format!("{name} {size}{shape}"));
            }
        }
        parts.join(", ")
    }
}

impl fmt::Display for Habits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}% with metadata, {}% durable",
            self.metadata, self.durable
        )?;
        if self.polling > 0 {
            let sticky = if self.is_sticky { "" } else { "not " };
            write!(
                f,
                ", {}% {:?} ({sticky}sticky)",
                self.polling, self.transport
            )?;
        }
        if self.slow > 0 {
            write!(f, ", {}% slow", self.slow)?;
            let slowness = self.slowness;
            for (verb, pace) in [("read", slowness.reading), ("send", slowness.sending)] {
                if let Some(Pace { bytes, pause }) = pace {
                    write!(f, " ({verb} {bytes} bytes every {pause:?})")?;
                }
            }
            if let Some(delay) = slowness.acknowledging {
                write!(f, " (acknowledge after {delay:?})")?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (memory, threads, entry) = (self.memory_mib, self.threads, self.entry);
        write!(
            f,
            "  nodes:   {memory} MiB, {threads} threads, load at {entry:?}"
        )?;
        if self.has_large_members {
            write!(f, ", members with {} MiB", self.memory_bytes(0) >> 20)?;
        }
        if self.has_write_interval {
            write!(f, ", a write interval")?;
        }
        if let Some(count) = self.retention_count {
            write!(f, ", retention_count {count}")?;
        }
        write!(f, "\n  sizes:   {}", self.describe_sizes())?;
        write!(f, "\n  clients: {}", self.habits)?;
        for index in 0..self.set_up.len() + self.phases.len() {
            write!(f, "\n  phase {}: {}", index + 1, self.describe_phase(index))?;
        }
        match self.scaled {
            Some(scaled) => write!(f, "\n  cost:    compared with a tenth of the {scaled}"),
            None => Ok(()),
        }
    }
}
