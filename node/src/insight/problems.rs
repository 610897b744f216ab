//! What is wrong, worst first: the rules, held against the metrics of the last minutes.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::reading::{Reading, Sample};
use super::rules::{Level, RULES, Rule, Test};
use crate::ids::NodeId;

/// How far back a counter is looked at; alert rules say the same.
const WINDOW: Duration = Duration::from_secs(300);

/// What of a node's own disk is enough to say, and what follows from it.
const CAUSES: [&str; 2] = ["DiskStalled", "DiskFull"];
const EFFECTS: [&str; 3] = ["NoLeader", "NotReady", "DiskFilling"];

/// Something that is wrong.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Problem {
    /// How bad it is.
    pub(crate) level: Level,
    /// The rule's name.
    pub(crate) name: String,
    /// Where it was seen.
    pub(crate) nodes: BTreeSet<NodeId>,
    /// What is wrong.
    pub(crate) what: String,
    /// What helps.
    pub(crate) help: String,
    /// The page that says more.
    pub(crate) see: String,
}

/// What is wrong in the cluster, and whom nobody could ask.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Problems {
    pub(crate) problems: Vec<Problem>,
    #[serde(default)]
    pub(crate) unreached: Vec<Unreached>,
}

/// A node that did not answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unreached {
    pub(crate) node: NodeId,
    pub(crate) message: String,
}

impl Problems {
    /// Takes in what another node says; what both see is one problem.
    pub(super) fn add(&mut self, others: Vec<Problem>) {
        for other in others {
            let mut known = self.problems.iter_mut();
            let same = known.find(|known| known.name == other.name && known.what == other.what);
            match same {
                Some(known) => known.nodes.extend(other.nodes),
                None => self.problems.push(other),
            }
        }
    }

    /// The worst first, in the order of the rules.
    pub(super) fn sort(&mut self) {
        let place = |name: &str| RULES.iter().position(|rule| rule.name == name);
        self.problems
            .sort_by_key(|problem| (problem.level, place(&problem.name)));
    }
}

/// What `node` finds wrong, by its readings, oldest first.
pub(super) fn found(node: NodeId, readings: &VecDeque<Reading>, now: &Reading) -> Vec<Problem> {
    let since = readings
        .iter()
        .find(|reading| now.at.duration_since(reading.at) <= WINDOW);
    let mut problems = Problems::default();
    for rule in RULES {
        for sample in now.of_metric(rule.metric) {
            let label = |name: &str| sample.label(name).map(str::to_owned);
            if rule.means(label) && holds(rule, sample, since, now) {
                problems.add(vec![problem(node, rule, sample)]);
            }
        }
    }
    let mut problems = problems.problems;
    let has_cause = problems
        .iter()
        .any(|problem| CAUSES.contains(&&*problem.name));
    problems.retain(|problem| !has_cause || !EFFECTS.contains(&&*problem.name));
    problems
}

fn holds(rule: &Rule, sample: &Sample, since: Option<&Reading>, now: &Reading) -> bool {
    match rule.test {
        Test::Above(bound) => sample.value > bound,
        Test::Below(bound) => sample.value < bound,
        Test::Grew(by) => since.is_some_and(|since| sample.value - since.same(sample) > by),
        Test::AtMost(part, of) => {
            let all = now.sum(of).filter(|all| *all > 0.0);
            all.is_some_and(|all| sample.value <= part * all)
        }
        Test::Absent => false,
        Test::Part(part, of) => {
            let all = now.sum(of).filter(|all| *all > 0.0);
            all.is_some_and(|all| sample.value > part * all)
        }
    }
}

fn problem(node: NodeId, rule: &Rule, sample: &Sample) -> Problem {
    Problem {
        level: rule.level,
        name: rule.name.to_owned(),
        nodes: BTreeSet::from([node]),
        what: rule
            .told(&sample.labels)
            .replace("this node", &format!("node {node}")),
        help: rule.help.to_owned(),
        see: format!("docs/{}", rule.see),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    fn names(before: &str, now: &str) -> Vec<(String, String)> {
        let at = Instant::now();
        let before = VecDeque::from([Reading::of(before, at)]);
        let now = Reading::of(now, at + Duration::from_secs(60));
        let found = found(1, &before, &now).into_iter();
        found.map(|problem| (problem.name, problem.what)).collect()
    }

    #[test]
    fn a_healthy_node_has_none() {
        let healthy = "roomcast_peer_up{node=\"2\"} 1\n\
            roomcast_lease_held{group=\"0\"} 1\n\
            roomcast_memory_bytes 10\nroomcast_memory_max_bytes 100\n\
            roomcast_backend_waits_total 3\n\
            roomcast_token_checks_total{outcome=\"verified\"} 500\n";
        let before = "roomcast_backend_waits_total 3\n";
        assert_eq!(names(before, healthy), []);
    }

    #[test]
    fn each_kind_of_rule_names_what_it_is_about() {
        let ill = "roomcast_peer_up{node=\"2\"} 1\nroomcast_peer_up{node=\"3\"} 0\n\
            roomcast_memory_bytes 95\nroomcast_memory_max_bytes 100\n\
            roomcast_log_space_low 2\n\
            roomcast_token_checks_total{outcome=\"token_expired\"} 20\n";
        let found = names("", ill);
        let names: Vec<&str> = found.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(
            names,
            ["PeerDown", "DiskFull", "MemoryHigh", "TokensRefused"]
        );
        assert_eq!(found[0].1, "node 3 does not answer");
        assert!(found[3].1.ends_with("token_expired"));
    }

    #[test]
    fn a_full_disk_is_not_hidden_behind_what_follows_from_it() {
        let lost = "roomcast_lease_held{group=\"0\"} 0\nroomcast_lease_held{group=\"1\"} 0\n\
            roomcast_ready 0\n";
        let found = |text: &str| {
            let names = names("", text).into_iter();
            names.map(|(name, _)| name).collect::<Vec<_>>()
        };
        assert_eq!(
            found(lost),
            ["NoLeader", "NotReady"],
            "one line for all groups"
        );
        let filling = "roomcast_disk_reserve_bytes 9\nroomcast_disk_free_bytes 1\n";
        assert_eq!(found(filling), ["DiskFilling"]);
        let full = format!("{lost}{filling}roomcast_log_space_low 2\n");
        assert_eq!(found(&full), ["DiskFull"]);
    }

    #[test]
    fn what_two_nodes_see_is_one_problem() {
        let at = |node| {
            let now = Reading::of("roomcast_peer_up{node=\"3\"} 0\n", Instant::now());
            found(node, &VecDeque::new(), &now)
        };
        let mut problems = Problems::default();
        problems.add(at(1));
        problems.add(at(2));
        assert_eq!(problems.problems.len(), 1);
        assert_eq!(problems.problems[0].nodes, BTreeSet::from([1, 2]));
    }
}
