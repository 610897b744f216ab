//! Nodes with empty disks start, crash and lose their disks in every order.
//!
//! One node at a time collects its responses one by one, so they can be lost or out of date. The
//! other nodes meanwhile ask and decide in one step. The model assumes that a running member calls
//! the addresses of its cluster while a node listens.

use roomcast_proto::peer as pb;

use super::super::Listened;
use super::super::bootstrap::{Candidate, Step, decide};
use super::super::meeting::{Side, yields};
use super::{Model, address, fails, holds};
use crate::peers::PeerAddress;

const SLOTS_MAX: usize = 5;

#[derive(Debug, Clone, Copy)]
struct Setup {
    slots: usize,
    founders: usize,
    /// The first this many slots are seeds. With 0, the operator assigns the ids.
    seeds: usize,
    disk_losses: u8,
    hears_calls: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Disk {
    Empty,
    Ready,
    Member { cluster: u8, id: u8 },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Slot {
    disk: Disk,
    /// Distinguishes the disks of one slot, and so their tokens.
    generation: u8,
    is_up: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Cluster {
    /// Per slot: the member's id (0 for none), and the founder's token.
    ids: [u8; SLOTS_MAX],
    tokens: [u8; SLOTS_MAX],
    /// The ids that have had a disk.
    used: u16,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct State {
    slots: [Slot; SLOTS_MAX],
    clusters: Vec<Cluster>,
    /// The node that is asking, and what it saw of the slots that it has asked so far.
    round: Option<(usize, [Option<Slot>; SLOTS_MAX])>,
    violation: Option<&'static str>,
}

const SILENT: Slot = Slot {
    disk: Disk::Empty,
    generation: 0,
    is_up: false,
};

fn token(slot: usize, generation: u8) -> u8 {
    (slot as u8 + 1) * 10 + generation
}

impl State {
    fn cluster_of(&self, slot: usize) -> Option<usize> {
        match self.slots[slot].disk {
            Disk::Member { cluster, .. } if self.slots[slot].is_up => Some(cluster.into()),
            _ => None,
        }
    }

    fn running(&self, cluster: usize) -> impl Iterator<Item = usize> {
        (0..SLOTS_MAX).filter(move |slot| self.cluster_of(*slot) == Some(cluster))
    }

    fn info(&self, cluster: usize) -> pb::ClusterInfo {
        let Cluster { ids, tokens, .. } = self.clusters[cluster];
        let voters = ids.iter().filter(|id| **id > 0).count();
        pb::ClusterInfo {
            created_ms: cluster as u64 + 1,
            founder_tokens: tokens
                .iter()
                .filter(|it| **it > 0)
                .map(|it| (*it).into())
                .collect(),
            voters: voters as u32,
            has_quorum: self.running(cluster).count() * 2 > voters,
            superseded_by: None,
        }
    }

    /// A running member of a cluster that has this slot's address.
    fn caller(&self, slot: usize) -> Option<usize> {
        let lists = |cluster: usize| self.clusters[cluster].ids[slot] > 0;
        (0..SLOTS_MAX).find(|other| self.cluster_of(*other).is_some_and(lists))
    }

    fn enter(&mut self, slot: usize, cluster: usize, id: u8) {
        let entered = &mut self.clusters[cluster];
        if entered.used & (1 << id) != 0 {
            self.violation = Some("a node id has had two disks");
        }
        entered.used |= 1 << id;
        entered.ids[slot] = id;
        let cluster = cluster as u8;
        self.slots[slot].disk = Disk::Member { cluster, id };
    }
}

impl Setup {
    fn asked(&self, state: &State, slot: usize) -> impl Iterator<Item = usize> {
        let known = self.seeds.max(self.founders);
        let caller = state.caller(slot).filter(|_| self.hears_calls);
        (0..self.slots)
            .filter(move |other| *other != slot && (*other < known || Some(*other) == caller))
    }

    fn founder_id(&self, slot: usize) -> u64 {
        if slot < self.founders {
            slot as u64 + 1
        } else {
            0
        }
    }

    fn response(&self, state: &State, at: usize, seen: Slot, asker: usize) -> pb::IdentifyResponse {
        let mut response = pb::IdentifyResponse {
            node_id: self.founder_id(at),
            token: token(at, seen.generation).into(),
            ..pb::IdentifyResponse::default()
        };
        match seen.disk {
            Disk::Empty => {}
            Disk::Ready => response.set_stage(pb::Stage::Ready),
            Disk::Member { cluster, id } => {
                response.set_stage(pb::Stage::Member);
                (response.node_id, response.cluster_id) = (id.into(), cluster.to_string());
                response.knows_sender = asker < self.founders;
                response.cluster = Some(state.info(cluster.into()));
            }
        }
        response
    }

    /// The node in a slot acts on the responses that it has.
    fn act(&self, state: &State, slot: usize, seen: &[Option<Slot>; SLOTS_MAX]) -> State {
        let peer = |at| PeerAddress {
            id: self.founder_id(at),
            address: address(at),
        };
        let responses = (0..self.slots).filter_map(|at| {
            let response =
                seen[at].map(|it| it.is_up.then(|| self.response(state, at, it, slot)))?;
            Some((peer(at), response.ok_or_else(String::new)))
        });
        let responses: Vec<_> = responses.collect();
        let founders: Vec<_> = (0..self.founders).map(peer).collect();
        let others = (0..self.seeds.max(self.founders)).filter(|at| *at != slot);
        let configured: Vec<_> = others.map(peer).collect();
        let own = state.slots[slot];
        let me = Candidate {
            node_id: self.founder_id(slot),
            founders: if slot < self.founders { &founders } else { &[] },
            initial_cluster: "",
            groups: 0,
            ready: (own.disk == Disk::Ready).then(|| token(slot, own.generation).into()),
            may_create: true,
            uses_seeds: self.seeds > 0,
            configured: &configured,
            unknown_to: None,
            called_by: state.caller(slot).filter(|_| self.hears_calls).map(|_| 9),
            unidentified: None,
            listened: Listened::ForStartingNodes,
        };
        let cluster = |member: &pb::IdentifyResponse| member.cluster_id.parse::<usize>().unwrap();
        let mut next = state.clone();
        next.round = state.round.filter(|(asker, _)| *asker != slot);
        match decide(me, &responses) {
            Step::Wait(_) | Step::WaitToBeAdded(..) => {}
            Step::Refuse(_) => next.slots[slot].is_up = false,
            Step::Ready => next.slots[slot].disk = Disk::Ready,
            Step::Bootstrap { tokens } => self.bootstrap(&mut next, slot, &tokens),
            Step::Enter(member) | Step::Join(member) => {
                next.enter(slot, cluster(member), me.node_id as u8);
            }
            Step::Apply(members) => {
                let cluster = cluster(members[0].1);
                if state.info(cluster).has_quorum {
                    let highest = state.clusters[cluster].ids.iter().max().unwrap();
                    next.enter(slot, cluster, highest + 1);
                }
            }
        }
        next
    }

    fn bootstrap(&self, state: &mut State, slot: usize, tokens: &[u64]) {
        if state.caller(slot).is_some() {
            state.violation = Some("a cluster was bootstrapped beside a running one");
        }
        let mut cluster = Cluster {
            ids: std::array::from_fn(|at| self.founder_id(at) as u8),
            tokens: [0; SLOTS_MAX],
            used: 0,
        };
        for (place, token) in cluster.tokens.iter_mut().zip(tokens) {
            *place = *token as u8;
        }
        state.clusters.push(cluster);
        state.enter(slot, state.clusters.len() - 1, self.founder_id(slot) as u8);
    }

    fn act_at_once(&self, state: &State, slot: usize) -> State {
        let mut seen = [None; SLOTS_MAX];
        for at in self.asked(state, slot) {
            seen[at] = Some(state.slots[at]);
        }
        self.act(state, slot, &seen)
    }

    fn is_searching(state: &State, slot: usize) -> bool {
        state.slots[slot].is_up && !matches!(state.slots[slot].disk, Disk::Member { .. })
    }

    /// Whether every node finds a cluster after all nodes have started, if that is possible.
    fn settles(&self, state: &State) -> bool {
        let mut state = state.clone();
        state.slots[..self.slots]
            .iter_mut()
            .for_each(|slot| slot.is_up = true);
        let has_quorum = (0..state.clusters.len()).any(|it| state.info(it).has_quorum);
        let has_lost = state.slots.iter().any(|slot| slot.generation > 0);
        if has_lost && !(has_quorum && self.seeds == self.slots) {
            return true;
        }
        for slot in (0..self.slots).cycle().take(self.slots * 4) {
            if Self::is_searching(&state, slot) {
                state = self.act_at_once(&state, slot);
            }
        }
        (0..self.slots).all(|slot| state.cluster_of(slot).is_some())
    }
}

impl Model for Setup {
    type State = State;

    fn initial(&self) -> State {
        State {
            slots: [SILENT; SLOTS_MAX],
            clusters: Vec::new(),
            round: None,
            violation: None,
        }
    }

    fn next(&self, state: &State, found: &mut Vec<(&'static str, State)>) {
        let losses: u8 = state.slots.iter().map(|slot| slot.generation).sum();
        for slot in 0..self.slots {
            let mut toggled = state.clone();
            toggled.slots[slot].is_up ^= true;
            toggled.round = state.round.filter(|(asker, _)| *asker != slot);
            let Slot { disk, is_up, .. } = state.slots[slot];
            if is_up && disk != Disk::Empty && losses < self.disk_losses {
                let mut wiped = toggled.clone();
                wiped.slots[slot].disk = Disk::Empty;
                wiped.slots[slot].generation += 1;
                found.push(("lose a disk", wiped));
            }
            found.push((if is_up { "crash" } else { "start" }, toggled));
            if !Self::is_searching(state, slot) {
                continue;
            }
            found.push(("ask and decide", self.act_at_once(state, slot)));
            // Only a founder can bootstrap, so only its responses matter when they are stale.
            let (asker, seen) = state.round.unwrap_or((slot, [None; SLOTS_MAX]));
            if asker != slot || slot >= self.founders {
                continue;
            }
            let Some(at) = self.asked(state, slot).find(|at| seen[*at].is_none()) else {
                found.push(("decide", self.act(state, slot, &seen)));
                continue;
            };
            for response in [state.slots[at], SILENT] {
                let (mut next, mut seen) = (state.clone(), seen);
                seen[at] = Some(if response.is_up { response } else { SILENT });
                next.round = Some((slot, seen));
                found.push(("ask", next));
            }
        }
    }

    fn violation(&self, state: &State) -> Option<&'static str> {
        let claims = |one: usize, other: usize| {
            let mut running = state.running(other);
            running.any(|slot| state.clusters[one].ids[slot] > 0)
        };
        let stops = |own: usize, other: usize| {
            let (cluster, claims) = (&state.info(other), claims(other, own));
            !state.info(own).has_quorum || yields(&state.info(own), Side { cluster, claims })
        };
        for younger in 0..state.clusters.len() {
            for older in 0..younger {
                let serves = state.info(older).has_quorum;
                if serves && claims(older, younger) && !stops(younger, older) {
                    return Some("two clusters that have met both acknowledge writes");
                }
                if serves && stops(older, younger) {
                    return Some("a younger cluster has stopped an older one");
                }
            }
        }
        let is_quiet = state.round.is_none() && state.slots.iter().all(|slot| !slot.is_up);
        if is_quiet && !self.settles(state) {
            return Some("a node finds no cluster");
        }
        state.violation
    }
}

fn setup(slots: usize, founders: usize, seeds: usize, disk_losses: u8) -> Setup {
    Setup {
        slots,
        founders,
        seeds,
        disk_losses,
        hears_calls: true,
    }
}

#[test]
fn three_nodes_bootstrap_one_cluster_in_every_order() {
    holds(&setup(3, 1, 1, 2));
    holds(&setup(3, 1, 3, 2));
    holds(&setup(3, 3, 3, 2));
    holds(&setup(3, 3, 0, 2));
}

#[test]
fn four_and_five_nodes_bootstrap_one_cluster_in_every_order() {
    holds(&setup(4, 1, 1, 2));
    holds(&setup(4, 3, 3, 1));
    holds(&setup(5, 1, 1, 1));
}

#[test]
fn a_node_that_ignores_calls_bootstraps_a_second_cluster() {
    let deaf = Setup {
        hears_calls: false,
        ..setup(3, 1, 1, 1)
    };
    fails(&deaf, "a cluster was bootstrapped beside a running one");
}
