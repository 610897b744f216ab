//! Injects random faults into a running cluster and its clients, reproducibly from a seed.
//!
//! Connections are cut, frozen and made half-open. Nodes are killed, paused and drained. Every
//! fault is repaired afterwards.
//!
//! - `damage`: flipped bits.
//! - `disks`: disks that fill, hang, or are restored from an older copy.
//! - `members`: members and gateways that join and leave.
//! - `phases`: the faults that each part of a run allows.

mod damage;
mod disks;
mod members;
mod phases;

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use roomcast_testkit::proxy::Route;
use tokio::time::{Instant, sleep};

pub use self::damage::Damage;
pub use self::members::INDEXES;
pub use self::phases::LONG_RUN;
use self::phases::Phase;
use crate::cluster::Cluster;
use crate::operator::Operator;
use crate::subscriber::Subscriber;

/// The deadline for a drained node of a busy cluster to exit.
const DRAINED_WITHIN: Duration = Duration::from_secs(40);

/// Each fault with its weight and the name that enables it. Connection faults are always enabled.
const TROUBLES: [(Fault, u32, &str); 22] = [
    (Fault::Cut, 30, ""),
    (Fault::CloseByClient, 10, ""),
    (Fault::HalfOpen, 15, ""),
    (Fault::Freeze, 8, ""),
    (Fault::StayAway, 6, ""),
    (Fault::MoveRooms, 12, ""),
    (Fault::Kill, 10, "kill"),
    (Fault::LoseQuorum, 2, "kill"),
    (Fault::Pause, 8, "pause"),
    (Fault::Drain, 4, "drain"),
    (Fault::FullDisk, 5, FULL),
    (Fault::OldDisk, 4, OLD),
    (Fault::FrozenDisk, 5, FROZEN),
    (Fault::FlipBits, 10, "flip"),
    (Fault::AddNode, 12, MEMBERS),
    (Fault::RemoveNode, 12, MEMBERS),
    (Fault::WipeNode, 14, MEMBERS),
    (Fault::ReplaceNode, 8, MEMBERS),
    (Fault::AddGateway, 4, GATEWAYS),
    (Fault::RemoveGateway, 4, GATEWAYS),
    (Fault::WipeGateway, 4, GATEWAYS),
    (Fault::ReplaceGateway, 4, GATEWAYS),
];
/// Enables full disks. Each node needs its own disk.
pub const FULL: &str = "full";
/// Enables disks that are restored from older copies.
pub const OLD: &str = "old";
/// Enables hung disks. Each node needs its own disk.
pub const FROZEN: &str = "frozen";
/// Enables adding, removing, wiping and replacing nodes.
const MEMBERS: &str = "members";
/// Enables adding, removing, wiping and replacing gateways.
const GATEWAYS: &str = "gateways";
/// A kind that has not happened yet is this much more likely, so that a short run has all kinds.
const FIRST_TIME_FACTOR: u32 = 20;

/// A fault. Variants from `Kill` on affect nodes, and those from `AddNode` on the membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Some connections end.
    Cut,
    /// Some clients close their transports.
    CloseByClient,
    /// Some clients lose connections that stay open at their nodes.
    HalfOpen,
    /// Some connections stall for a while.
    Freeze,
    /// A client cannot connect for many seconds.
    StayAway,
    /// Some clients leave or join a room.
    MoveRooms,
    /// `kill -9` of a node, and a restart.
    Kill,
    /// SIGSTOP of a node, shorter or longer than a lease.
    Pause,
    /// SIGTERM of a node, and a restart.
    Drain,
    /// All members but one die at once and restart after some seconds.
    LoseQuorum,
    /// A node's disk is full for a while.
    FullDisk,
    /// A node restarts with older data.
    OldDisk,
    /// A node's disk hangs for a while.
    FrozenDisk,
    /// Bits flip in a member's files.
    FlipBits,
    /// A new node joins.
    AddNode,
    /// A member is removed.
    RemoveNode,
    /// A member loses its disk, and an empty node starts at its address.
    WipeNode,
    /// A new node joins at another address, then a running or dead member is removed.
    ReplaceNode,
    /// A new gateway starts.
    AddGateway,
    /// A gateway is stopped or killed, and does not return.
    RemoveGateway,
    /// A gateway is killed, and an empty one starts at its address at once.
    WipeGateway,
    /// A new gateway starts at another address, and an old one is stopped or killed.
    ReplaceGateway,
}

fn pick(rng: &mut StdRng, indexes: &[usize]) -> usize {
    indexes[rng.random_range(0..indexes.len())]
}

/// The fault injector. It injects one fault at a time. Only flipped bits outlast their step.
#[derive(Debug)]
pub struct Chaos {
    rng: StdRng,
    /// The enabled faults with their weights.
    faults: Vec<(Fault, u32)>,
    /// How often each enabled fault was injected.
    pub counts: BTreeMap<Fault, u64>,
    /// Rooms that subscribers move between.
    rooms: Vec<String>,
    /// Changes the membership, and knows which indexes are members and gateways.
    pub operator: Operator,
    /// The flipped bits and their repairs.
    pub damage: Damage,
}

impl Chaos {
    /// Creates an injector. The same seed and the same `kinds` of node faults give the same
    /// choices in the first phase.
    ///
    /// # Errors
    /// When a kind is unknown.
    pub fn new(
        seed: u64,
        operator: Operator,
        rooms: Vec<String>,
        kinds: &[String],
    ) -> io::Result<Self> {
        let known = |kind: &&String| TROUBLES.iter().any(|(_, _, word)| word == kind);
        if let Some(kind) = kinds.iter().find(|kind| !known(kind)) {
            return Err(io::Error::other(format!("there is no trouble `{kind}`")));
        }
        let asked = |word: &str| word.is_empty() || kinds.iter().any(|kind| kind == word);
        let faults = TROUBLES.iter().filter(|(_, _, word)| asked(word));
        Ok(Self {
            rng: rand::SeedableRng::seed_from_u64(seed),
            counts: faults.clone().map(|(fault, ..)| (*fault, 0)).collect(),
            faults: faults.map(|(fault, weight, _)| (*fault, *weight)).collect(),
            rooms,
            operator,
            damage: Damage::default(),
        })
    }

    /// Injects faults for `period`. All nodes are up and ready afterwards.
    ///
    /// # Errors
    /// When a node cannot be started again or is not ready in time, or a repair is overdue.
    pub async fn run(
        &mut self,
        cluster: &mut Cluster,
        subscribers: &[Subscriber],
        period: Duration,
    ) -> io::Result<()> {
        let started = Instant::now();
        let has_flips = self.counts.contains_key(&Fault::FlipBits);
        while started.elapsed() < period || self.lacks_first_flip() {
            self.damage.poll(cluster).await?;
            let phase = Phase::at(started.elapsed(), period, has_flips);
            let fault = self.choose(phase);
            *self.counts.entry(fault).or_default() += 1;
            if fault >= Fault::Kill {
                println!(
                    "soak: {:>4} s, {fault:?} with members at {:?}, gateways at {:?}",
                    started.elapsed().as_secs(),
                    self.operator.members(),
                    self.operator.gateways()
                );
            }
            self.inject(fault, phase, cluster, subscribers).await?;
            // A pause after a membership change would hide readiness that comes too early.
            if fault < Fault::AddNode {
                sleep(Duration::from_millis(self.rng.random_range(200..1_500))).await;
            }
        }
        for subscriber in subscribers {
            subscriber.proxy.route(Route::RoundRobin);
        }
        if period >= LONG_RUN {
            self.damage.restart_damaged(cluster).await?;
        }
        cluster.wait_all_ready().await
    }

    fn lacks_first_flip(&self) -> bool {
        self.counts.get(&Fault::FlipBits) == Some(&0)
    }

    fn choose(&mut self, phase: Phase) -> Fault {
        if phase.allows(Fault::FlipBits) && self.lacks_first_flip() {
            return Fault::FlipBits;
        }
        let weight = |(fault, weight): &(Fault, u32)| match self.counts[fault] {
            _ if !members::is_possible(*fault, &self.operator) => 0,
            _ if !phase.allows(*fault) => 0,
            _ if *fault == Fault::FlipBits && self.damage.is_pending() => 0,
            0 => weight * FIRST_TIME_FACTOR,
            _ => *weight,
        };
        self.faults
            .choose_weighted(&mut self.rng, weight)
            .map_or(Fault::Cut, |(fault, _)| *fault)
    }

    async fn inject(
        &mut self,
        fault: Fault,
        phase: Phase,
        cluster: &mut Cluster,
        subscribers: &[Subscriber],
    ) -> io::Result<()> {
        if fault >= Fault::Kill {
            // Let the clients of a failed node reconnect to the other nodes.
            for subscriber in subscribers {
                subscriber.proxy.route(Route::RoundRobin);
            }
        }
        let members = self.operator.members();
        match fault {
            _ if fault >= Fault::AddNode => {
                members::change(fault, &mut self.rng, &mut self.operator, cluster).await
            }
            Fault::Kill | Fault::Pause | Fault::Drain => self.break_node(fault, cluster).await,
            Fault::LoseQuorum => self.lose_quorum(cluster).await,
            Fault::FullDisk => disks::fill(&mut self.rng, cluster, &members).await,
            Fault::OldDisk => disks::restore(&mut self.rng, cluster, &members).await,
            Fault::FrozenDisk => disks::freeze(&mut self.rng, cluster, &members).await,
            Fault::FlipBits => {
                self.damage
                    .inject(&mut self.rng, cluster, &members, phase)
                    .await
            }
            Fault::MoveRooms => {
                for subscriber in self.some(subscribers) {
                    self.move_room(subscriber).await;
                }
                Ok(())
            }
            _ => {
                self.break_connections(fault, subscribers, &cluster.running())
                    .await;
                Ok(())
            }
        }
    }

    fn some<'a>(&mut self, subscribers: &'a [Subscriber]) -> Vec<&'a Subscriber> {
        let count = self.rng.random_range(1..=subscribers.len().div_ceil(3));
        subscribers.choose_multiple(&mut self.rng, count).collect()
    }

    async fn break_connections(
        &mut self,
        fault: Fault,
        subscribers: &[Subscriber],
        running: &[usize],
    ) {
        let subscribers = self.some(subscribers);
        for subscriber in &subscribers {
            let only = running.get(self.rng.random_range(0..=running.len()));
            subscriber
                .proxy
                .route(only.map_or(Route::RoundRobin, |index| Route::Only(*index)));
            match fault {
                Fault::Cut => subscriber.proxy.cut(),
                Fault::CloseByClient => subscriber.client.cut().await,
                Fault::HalfOpen => subscriber.proxy.half_open(),
                Fault::Freeze => subscriber.proxy.freeze(),
                _ => {
                    subscriber.proxy.route(Route::Nowhere);
                    subscriber.proxy.cut();
                }
            }
        }
        match fault {
            Fault::Freeze => sleep(Duration::from_millis(self.rng.random_range(100..2_000))).await,
            Fault::StayAway => {
                sleep(Duration::from_millis(self.rng.random_range(1_000..9_000))).await
            }
            _ => {}
        }
        for subscriber in &subscribers {
            subscriber.proxy.thaw();
            if fault == Fault::StayAway {
                subscriber.proxy.route(Route::RoundRobin);
            }
        }
    }

    async fn move_room(&mut self, subscriber: &Subscriber) {
        let Some(room) = self.rooms.choose(&mut self.rng).cloned() else {
            return;
        };
        // A lost acknowledgement is not an error: the oracle tracks the uncertainty.
        if subscriber.rooms().contains(&room) && subscriber.rooms().len() > 1 {
            let _certain = subscriber.leave(&room).await;
        } else {
            subscriber.join(&room).await;
        }
    }

    async fn break_node(&mut self, fault: Fault, cluster: &mut Cluster) -> io::Result<()> {
        let index = pick(&mut self.rng, &cluster.running());
        match fault {
            Fault::Pause => {
                cluster.nodes[index].pause()?;
                sleep(Duration::from_millis(self.rng.random_range(300..9_000))).await;
                cluster.nodes[index].wake()?;
                return cluster.wait_ready(index).await;
            }
            Fault::Drain => {
                cluster.nodes[index].terminate()?;
                if cluster.nodes[index]
                    .wait_exit(DRAINED_WITHIN)
                    .await?
                    .is_none()
                {
                    return Err(io::Error::other(format!(
                        "node {} does not drain",
                        index + 1
                    )));
                }
            }
            _ => cluster.nodes[index].kill9()?,
        }
        sleep(Duration::from_millis(self.rng.random_range(100..4_000))).await;
        cluster.restart(index).await
    }

    async fn lose_quorum(&mut self, cluster: &mut Cluster) -> io::Result<()> {
        let mut lost = self.operator.members();
        lost.remove(self.rng.random_range(0..lost.len()));
        for index in &lost {
            cluster.nodes[*index].kill9()?;
        }
        sleep(Duration::from_millis(self.rng.random_range(500..4_000))).await;
        for index in &lost {
            cluster.nodes[*index].restart()?;
        }
        cluster.wait_all_ready().await
    }
}
