//! A cluster grows, replaces nodes and shrinks while disks are lost, filled or rolled back.

use core::time::Duration;

use roomcast_proto::peer as pb;
use roomcast_types::limits::VOTER_SILENT_AFTER;

use super::super::change::{Membership, is_safe, pending};
use super::super::plan::{MemberView, awaited_vote, plan};
use super::super::rejoin::{DiskState, needs};
use super::super::{Listened, PeerResponse};
use super::logs::{Entry, FaultBudget, Ids, Lengths, Node, State, Trust, bits, each, set};
use super::{Model, address, fails, holds};
use crate::peers::PeerAddress;

/// A rule that is taken away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Without {
    AskingConfiguredAddresses,
    ReportingDoubt,
    ReadinessOfEveryGroup,
    Evidence,
}

#[derive(Debug, Clone, Copy, Default)]
struct Setup {
    slots: usize,
    founders: usize,
    groups: usize,
    budget: FaultBudget,
    without: Option<Without>,
}

type Found = Vec<(&'static str, State)>;

fn add(found: &mut Found, step: &'static str, states: impl IntoIterator<Item = State>) {
    found.extend(states.into_iter().map(|state| (step, state)));
}

impl Setup {
    fn report(&self, state: &State, node: &Node) -> Vec<pb::LogEnd> {
        let id = |index: u8| {
            let (term, node_id, index) = (1, 0, index.into());
            (index > 0).then_some(pb::LogId {
                term,
                node_id,
                index,
            })
        };
        let log = |group: usize| {
            let entry = state.entry(group, node.has[group]);
            let voters = [entry.old, entry.new].into_iter().filter(|ids| *ids != 0);
            let configs = voters.map(|ids| each(ids).collect());
            let membership = pb::Membership {
                configs: configs
                    .map(|voters| pb::membership::Config { voters })
                    .collect(),
                nodes: each(entry.nodes)
                    .map(|id| (id, pb::Node::default()))
                    .collect(),
            };
            pb::LogEnd {
                last: id(node.has[group]),
                membership: Some(membership),
                membership_log_id: id(node.has[group]),
                ..pb::LogEnd::default()
            }
        };
        (0..self.groups).map(log).collect()
    }

    /// What a node in doubt learns if exactly the nodes in these slots respond.
    fn learn(&self, state: &State, slot: usize, responding: u8) -> Option<Lengths> {
        let own = &state.nodes[slot];
        let asked = match self.without {
            Some(Without::AskingConfiguredAddresses) => state.entry(0, own.has[0]).new,
            _ => Ids::MAX,
        };
        let ask = |(at, node): (usize, &Node)| -> PeerResponse {
            let response = (responding & (1 << at) != 0).then(|| pb::IdentifyResponse {
                node_id: node.id.into(),
                cluster_id: if node.id > 0 { "c" } else { "" }.to_owned(),
                log_ends: self.report(state, node),
                cluster: Some(pb::ClusterInfo::default()),
                in_doubt: node.trust != Trust::Trusted
                    && self.without != Some(Without::ReportingDoubt),
                ..pb::IdentifyResponse::default()
            });
            let address = address(at);
            (
                PeerAddress { id: 0, address },
                response.ok_or_else(String::new),
            )
        };
        let others = state.nodes[..self.slots].iter().enumerate();
        let others = others.filter(|(at, node)| *at != slot && asked & (1 << node.id) != 0);
        let responses: Vec<PeerResponse> = others.map(ask).collect();
        let disk = DiskState {
            node_id: own.id.into(),
            cluster_id: "c",
            logs: &self.report(state, own),
        };
        let needs = needs(disk, &responses, &[], Listened::ForStartingNodes).ok()?;
        let index = |group: usize| Some(needs.get(group)?.last?.1 as u8);
        Some(std::array::from_fn(|group| index(group).unwrap_or(0)))
    }

    fn complete(&self, state: &State) -> Ids {
        let has_all = |node: &Node| (0..self.groups).all(|it| node.has[it] == state.length(it));
        state.ids(|node| has_all(node) && node.trust == Trust::Trusted && !node.is_full)
    }

    fn change_voters(&self, state: &State, group: usize, voters: Ids) -> Vec<State> {
        let last = state.last(group);
        if self.without == Some(Without::Evidence) && voters != 0 {
            // The joint entry takes effect without having been committed.
            let mut next = state.clone();
            next.logs[group].push(Entry {
                new: voters,
                ..last
            });
            let nodes = next
                .nodes
                .iter_mut()
                .filter(|node| node.id > 0 && !node.is_full);
            nodes.for_each(|node| node.has[group] = state.length(group) + 1);
            return vec![next];
        }
        let healthy = state.ids(|node| node.trust == Trust::Trusted);
        let is_checked = |stored: Ids| is_safe(&set(voters), &set(stored & healthy));
        state.commit(
            group,
            Entry {
                new: voters,
                ..last
            },
            is_checked,
        )
    }

    /// The steps of `members::reconcile`.
    fn drive(&self, state: &State, group: usize, found: &mut Found) {
        let (last, first) = (state.last(group), state.last(0));
        let commit = |entry: Entry| state.commit(group, entry, |_| true);
        if last.old != last.new {
            return add(
                found,
                "finish",
                commit(Entry {
                    old: last.new,
                    ..last
                }),
            );
        }
        if group > 0 {
            let nodes = last.nodes | first.nodes;
            return match first {
                _ if first == last || first.old != first.new => (),
                _ if nodes != last.nodes => add(found, "follow", commit(Entry { nodes, ..last })),
                _ if first.new == last.new => add(found, "follow", commit(first)),
                _ => add(found, "follow", self.change_voters(state, group, first.new)),
            };
        }
        let memberships: Vec<Membership> = (0..self.groups)
            .map(|it| state.membership(state.last(it)))
            .collect();
        if !pending(&memberships).is_empty() {
            return;
        }
        let (alive, complete) = (state.ids(|_| true), self.complete(state));
        let gone = last.nodes & !last.new & (state.leaving | !alive);
        if gone != 0 {
            let nodes = last.nodes & !gone;
            return add(found, "forget", commit(Entry { nodes, ..last }));
        }
        let seen = memberships[0].nodes.iter().map(|(id, address)| MemberView {
            id: *id,
            address: address.clone(),
            votes: last.new & (1 << id) != 0,
            silent: if alive & (1 << id) == 0 {
                VOTER_SILENT_AFTER
            } else {
                Duration::ZERO
            },
            is_complete: complete & (1 << id) != 0,
        });
        if let Some(change) = plan(&seen.collect::<Vec<_>>()) {
            add(
                found,
                "assign votes",
                self.change_voters(state, 0, bits(&change.voters)),
            );
        }
        for id in each(last.new).filter(|_| state.budget.removals > 0) {
            let mut removing = state.clone();
            removing.leaving |= 1 << id;
            removing.budget.removals -= 1;
            add(
                found,
                "remove",
                self.change_voters(&removing, 0, last.new & !(1 << id)),
            );
        }
    }

    fn admit(&self, state: &State, slot: usize, found: &mut Found) {
        let (last, mut next) = (state.last(0), state.clone());
        // New addresses are used in order, because the others are symmetric.
        if last.old == last.new && (slot == 0 || state.homes.contains(&(slot as u8 - 1))) {
            next.homes.push(slot as u8);
            let id = next.homes.len() as u8;
            let nodes = last.nodes | (1 << id);
            for mut admitted in next.commit(0, Entry { nodes, ..last }, |_| true) {
                admitted.nodes[slot].id = id;
                found.push(("admit", admitted));
            }
        }
    }

    /// What a node does by itself.
    fn run(&self, state: &State, slot: usize, found: &mut Found) {
        let node = state.nodes[slot];
        let mut change = |step, changed: Node| {
            let mut next = state.clone();
            next.nodes[slot] = changed;
            found.push((step, next));
        };
        for group in (0..self.groups).filter(|_| state.can_store() & (1 << node.id) != 0) {
            let mut has = node.has;
            has[group] = state.length(group);
            if state.last(group).nodes & (1 << node.id) != 0 && has != node.has {
                change("catch up", Node { has, ..node });
            }
        }
        match node.trust {
            Trust::InDoubt => {
                let responding = (0..1 << self.slots).filter(|slots| slots & (1 << slot) == 0);
                for needs in responding.filter_map(|slots| self.learn(state, slot, slots)) {
                    let trust = Trust::Needs(needs);
                    change("learn", Node { trust, ..node });
                }
            }
            Trust::Needs(needs) if (0..self.groups).all(|it| node.has[it] >= needs[it]) => {
                let trust = Trust::Trusted;
                change("trust", Node { trust, ..node });
            }
            _ => {}
        }
    }

    fn is_ready(&self, state: &State, node: &Node) -> bool {
        let groups = match self.without {
            Some(Without::ReadinessOfEveryGroup) => 1,
            _ => self.groups,
        };
        let membership = |group: usize| state.membership(state.entry(group, node.has[group]));
        let memberships: Vec<Membership> = (0..groups).map(membership).collect();
        let complete = set(self.complete(state));
        node.id > 0 && awaited_vote(node.id.into(), &memberships, &complete).is_none()
    }

    /// What happens to a node's disk.
    fn damage(&self, state: &State, slot: usize, found: &mut Found) {
        let (node, budget) = (state.nodes[slot], state.budget);
        let mut damage = |step, damaged: Node, budget: FaultBudget| {
            let mut next = state.clone();
            (next.nodes[slot], next.budget) = (damaged, budget);
            // A rollback is within the promise as long as a majority of current disks survives.
            if step != "roll back" || self.survives(&next) {
                found.push((step, next));
            }
        };
        for length in (0..=node.has[0]).filter(|_| budget.rollbacks > 0) {
            let (has, trust) = (node.has.map(|has| has.min(length)), Trust::InDoubt);
            let rollbacks = budget.rollbacks - 1;
            damage(
                "roll back",
                Node { has, trust, ..node },
                FaultBudget {
                    rollbacks,
                    ..budget
                },
            );
        }
        // The operator trusts readiness alone, and takes a disk only from three or more nodes.
        let is_whole = state.ids(|_| true).count_ones() >= 3
            && state.ids(|it| it.is_full) | state.leaving == 0;
        let mut nodes = state.homes.iter().map(|at| &state.nodes[usize::from(*at)]);
        if budget.disk_losses + budget.full_disks == 0
            || !is_whole
            || !nodes.all(|node| self.is_ready(state, node))
        {
            return;
        }
        if let Some(disk_losses) = budget.disk_losses.checked_sub(1) {
            damage(
                "lose a disk",
                Node::default(),
                FaultBudget {
                    disk_losses,
                    ..budget
                },
            );
        }
        if let Some(full_disks) = budget.full_disks.checked_sub(1) {
            let is_full = true;
            damage(
                "fill a disk",
                Node { is_full, ..node },
                FaultBudget {
                    full_disks,
                    ..budget
                },
            );
        }
    }

    /// Whether every group has a majority of disks that are current and have room.
    fn survives(&self, state: &State) -> bool {
        let intact = state.ids(|node| node.trust == Trust::Trusted && !node.is_full);
        (0..self.groups).all(|group| state.last(group).is_quorum(intact))
    }
}

impl Model for Setup {
    type State = State;

    fn initial(&self) -> State {
        let mut state = State {
            budget: self.budget,
            homes: (0..self.founders as u8).collect(),
            ..State::default()
        };
        for (node, id) in state.nodes[..self.founders].iter_mut().zip(1..) {
            node.id = id;
            node.has[..self.groups].fill(1);
        }
        let (old, new, nodes) = (
            state.ids(|_| true),
            state.ids(|_| true),
            state.ids(|_| true),
        );
        state.logs[..self.groups].fill(vec![Entry { old, new, nodes }]);
        state
    }

    fn next(&self, state: &State, found: &mut Found) {
        for group in 0..self.groups {
            self.drive(state, group, found);
        }
        if state.budget.writes > 0 {
            let mut writing = state.clone();
            writing.budget.writes -= 1;
            add(found, "write", writing.commit(0, state.last(0), |_| true));
        }
        for slot in 0..self.slots {
            if state.nodes[slot].id == 0 {
                self.admit(state, slot, found);
            } else {
                self.run(state, slot, found);
                self.damage(state, slot, found);
            }
        }
    }

    fn violation(&self, state: &State) -> Option<&'static str> {
        if !self.survives(state) {
            return Some("a group has lost its majority");
        }
        let trusted = state.ids(|node| node.trust == Trust::Trusted);
        for group in 0..self.groups {
            let mut stale = state
                .nodes
                .iter()
                .filter(|it| it.has[group] < state.length(group));
            if stale.any(|node| state.can_lead(group, node, Ids::MAX)) {
                return Some("a node without an acknowledged entry can lead");
            }
            if !state
                .nodes
                .iter()
                .any(|it| state.can_lead(group, it, Ids::MAX))
            {
                return Some("no node can lead");
            }
        }
        let slots = (0..self.slots).filter(|at| trusted & (1 << state.nodes[*at].id) != 0);
        let responding: u8 = slots.map(|at| 1 << at).sum();
        let is_current = self.without.is_none() && self.complete(state) & trusted == trusted;
        let mut doubted = (0..self.slots).filter(|at| state.nodes[*at].trust == Trust::InDoubt);
        let is_stuck = is_current && doubted.any(|at| self.learn(state, at, responding).is_none());
        is_stuck.then_some("a disk stays in doubt beside a trusted majority")
    }
}

fn setup(slots: usize, founders: usize, groups: usize, set: impl Fn(&mut FaultBudget)) -> Setup {
    let mut setup = Setup {
        slots,
        founders,
        groups,
        ..Setup::default()
    };
    set(&mut setup.budget);
    setup
}

fn without(rule: Without, setup: Setup) -> Setup {
    let without = Some(rule);
    Setup { without, ..setup }
}

#[test]
fn no_rollback_splits_a_growing_cluster_or_loses_an_entry() {
    let growing = setup(3, 1, 1, |it| (it.writes, it.rollbacks) = (1, 2));
    holds(&growing);
    holds(&setup(5, 3, 1, |it| it.rollbacks = 1));
    let five = setup(5, 5, 1, |it| (it.writes, it.rollbacks) = (1, 2));
    holds(&five);
    let stale = "a node without an acknowledged entry can lead";
    fails(&without(Without::AskingConfiguredAddresses, growing), stale);
    fails(&without(Without::ReportingDoubt, five), stale);
}

#[test]
fn an_operator_who_waits_for_readiness_can_replace_one_disk_after_the_other() {
    let replacing = setup(3, 3, 2, |it| it.disk_losses = 2);
    holds(&replacing);
    holds(&setup(3, 1, 2, |it| it.disk_losses = 1));
    holds(&setup(4, 3, 1, |it| it.disk_losses = 2));
    holds(&setup(5, 5, 1, |it| it.disk_losses = 1));
    let early = without(Without::ReadinessOfEveryGroup, replacing);
    fails(&early, "a group has lost its majority");
}

#[test]
fn no_removal_stops_a_group_while_a_disk_is_lost_or_full() {
    let shrinking = setup(3, 3, 2, |it| (it.removals, it.full_disks) = (2, 1));
    holds(&shrinking);
    holds(&setup(3, 3, 1, |it| (it.removals, it.disk_losses) = (2, 1)));
    holds(&setup(5, 5, 1, |it| (it.removals, it.full_disks) = (2, 1)));
    let unchecked = without(Without::Evidence, shrinking);
    fails(&unchecked, "a group has lost its majority");
}
