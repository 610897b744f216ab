//! Detects problems by evaluating the rules against the metrics of the last minutes.
//!
//! A [`RuleMatch`] has a rule and its labels, and exists only on the node that detects it. A
//! [`Problem`] is its printed form, which nodes of all versions exchange. No code parses its texts.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use roomcast_types::ids::NodeId;
use serde::{Deserialize, Serialize};

use super::hidden_events;
use super::hosts::{NodeHost, NodeName};
use super::profiles::ConfigWarning;
use super::reading::{Reading, Sample};
use super::remote::QueryError;
use super::round_trips::RoundTrip;
use super::rules::{Condition, Level, RULES, Rule, RuleScope};

/// The window over which a counter's increase is measured. The Prometheus rules use the same.
const WINDOW: Duration = Duration::from_secs(300);

/// A rule that holds on this node for a sample with these labels.
pub(super) struct RuleMatch<'a> {
    pub(super) rule: &'static Rule,
    pub(super) labels: &'a [(String, String)],
}

/// A rule that currently holds on at least one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Problem {
    /// The severity.
    pub(crate) level: Level,
    /// The rule's name.
    pub(crate) name: String,
    /// The nodes that report the problem.
    pub(crate) nodes: BTreeSet<NodeId>,
    /// What is wrong.
    pub(crate) what: String,
    /// What the operator can do about it.
    pub(crate) help: String,
    /// The manual page with details.
    pub(crate) see: String,
    /// Sentences that name the nodes, groups or addresses concerned.
    pub(crate) details: BTreeSet<String>,
    /// For a consequence, the index of its root cause in `problems`. A root cause has the level of
    /// its worst consequence.
    pub(crate) caused_by: Option<usize>,
}

/// The problems of a cluster, and the nodes that could not be queried.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Problems {
    pub(crate) problems: Vec<Problem>,
    pub(crate) unreached: Vec<Unreached>,
    /// Round trips from each node that responded to each member.
    pub(crate) round_trips: Vec<RoundTrip>,
    /// Settings that are valid but almost certainly wrong. They do not count as problems.
    pub(crate) config_warnings: Vec<ConfigWarning>,
    /// The known host names of the nodes.
    pub(crate) hosts: Vec<NodeHost>,
}

/// A node that did not respond.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Unreached {
    pub(crate) node: NodeId,
    pub(crate) message: String,
}

impl Problem {
    /// The problem that `node` reports when a rule holds for a sample with these labels.
    pub(super) fn new(node: NodeName<'_>, rule: &Rule, labels: &[(String, String)]) -> Self {
        Self {
            level: rule.level,
            name: rule.name.to_owned(),
            nodes: BTreeSet::from([node.id]),
            what: rule.summary(node, labels),
            help: rule.help.to_owned(),
            see: format!("docs/{}", rule.see),
            details: BTreeSet::new(),
            caused_by: None,
        }
    }
}

impl Problems {
    /// Prints the matches of `node`. Matches that differ only in labels that their text omits,
    /// such as the group, become one problem.
    pub(super) fn of(
        node: NodeName<'_>,
        matches: &[RuleMatch<'_>],
        details: impl Fn(&RuleMatch<'_>) -> Vec<String>,
    ) -> Self {
        let print = |found: &RuleMatch<'_>| Problem {
            details: BTreeSet::from_iter(details(found)),
            ..Problem::new(node, found.rule, found.labels)
        };
        let mut all = Self::default();
        all.add(matches.iter().map(print).collect());
        all
    }

    /// Adds problems. A problem that several nodes report is merged into one entry.
    pub(super) fn add(&mut self, others: Vec<Problem>) {
        for other in others {
            let mut known = self.problems.iter_mut();
            let same = known.find(|known| known.name == other.name && known.what == other.what);
            match same {
                Some(known) => {
                    known.nodes.extend(other.nodes);
                    // Every node counts the same hidden events, at slightly different times.
                    if known.name != hidden_events::RULE {
                        known.details.extend(other.details);
                    }
                }
                None => self.problems.push(other),
            }
        }
    }

    /// Drops the problems that must hold on every node, unless all `responding` nodes report them.
    pub(super) fn require_agreement(&mut self, responding: usize) {
        self.problems.retain(|problem| {
            let scope = Rule::named(&problem.name).map(|rule| rule.scope);
            scope != Some(RuleScope::EveryNode) || problem.nodes.len() >= responding
        });
    }

    /// Records a node that did not respond to `reporter`. That is a problem even before a metric
    /// shows it, because the node's own problems are unknown.
    pub(super) fn add_unreached(
        &mut self,
        reporter: NodeName<'_>,
        error: &QueryError,
        hosts: &[NodeHost],
        is_gateway: bool,
    ) {
        let missing = Unreached {
            node: error.node,
            message: error.describe(hosts),
        };
        let name = if is_gateway {
            "GatewayDown"
        } else {
            "PeerDown"
        };
        let rule = Rule::named(name).expect("the rule is in RULES");
        let labels = [("peer".to_owned(), missing.node.to_string())];
        let mut problem = Problem::new(reporter, rule, &labels);
        problem.details.insert(missing.message.clone());
        self.add(vec![problem]);
        self.unreached.push(missing);
    }
}

/// The rules that hold now. `readings` are the earlier readings, oldest first.
pub(super) fn detect<'a>(readings: &VecDeque<Reading>, now: &'a Reading) -> Vec<RuleMatch<'a>> {
    let since = readings
        .iter()
        .find(|reading| now.at.duration_since(reading.at) <= WINDOW);
    let mut matches = Vec::new();
    for rule in RULES {
        for sample in now.of_metric(rule.metric) {
            let label = |name: &str| sample.label(name).map(str::to_owned);
            if rule.matches_labels(label) && holds(rule, sample, since, now) {
                let labels = &sample.labels;
                matches.push(RuleMatch { rule, labels });
            }
        }
    }
    matches
}

fn holds(rule: &Rule, sample: &Sample, since: Option<&Reading>, now: &Reading) -> bool {
    match rule.condition {
        Condition::Above(bound) => sample.value > bound,
        Condition::Below(bound) => sample.value < bound,
        Condition::Unset => sample.value != 1.0,
        Condition::Equal(value) => sample.value == value,
        Condition::Increased(by) => {
            since.is_some_and(|since| sample.value - since.value_of(sample) > by)
        }
        Condition::FractionAtMost(fraction, of) => {
            whole(sample, of, now).is_some_and(|whole| sample.value <= fraction * whole)
        }
        Condition::Absent => false,
        Condition::FractionAbove(fraction, of) => {
            whole(sample, of, now).is_some_and(|whole| sample.value > fraction * whole)
        }
    }
}

/// The positive value of `metric` that `part` is a fraction of: with the same labels, or with none.
fn whole(part: &Sample, metric: &str, now: &Reading) -> Option<f64> {
    let mut samples = now.of_metric(metric);
    let found = samples.find(|whole| whole.labels.is_empty() || whole.labels == part.labels)?;
    Some(found.value).filter(|value| *value > 0.0)
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    fn problems(node: NodeId, before: &VecDeque<Reading>, now: &Reading) -> Vec<Problem> {
        let matches = detect(before, now);
        Problems::of(NodeName::of(node, &[]), &matches, |_| Vec::new()).problems
    }

    fn names(before: &str, now: &str) -> Vec<(String, String)> {
        let at = Instant::now();
        let before = VecDeque::from([Reading::of(before, at)]);
        let now = Reading::of(now, at + Duration::from_secs(60));
        let found = problems(1, &before, &now).into_iter();
        found.map(|problem| (problem.name, problem.what)).collect()
    }

    #[test]
    fn a_healthy_node_has_no_problems() {
        let healthy = "roomcast_peer_up{peer=\"2\"} 1\n\
            roomcast_lease_held{group=\"0\"} 1\n\
            roomcast_memory_bytes 10\nroomcast_memory_max_bytes 100\n\
            roomcast_backend_waits_total 3\n\
            roomcast_token_checks_total{outcome=\"verified\"} 500\n";
        let before = "roomcast_backend_waits_total 3\n";
        assert_eq!(names(before, healthy), []);
    }

    #[test]
    fn each_kind_of_rule_reports_its_problem_with_details() {
        let ill = "roomcast_peer_up{peer=\"2\"} 1\nroomcast_peer_up{peer=\"3\"} 0\n\
            roomcast_memory_bytes 95\nroomcast_memory_max_bytes 100\n\
            roomcast_log_space_low 2\n\
            roomcast_token_checks_total{outcome=\"token_expired\"} 20\n";
        let found = names("", ill);
        let names: Vec<&str> = found.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(
            names,
            ["DiskFull", "PeerDown", "MemoryHigh", "TokensRefused"]
        );
        assert_eq!(found[1].1, "node 3 does not respond");
        assert!(found[3].1.ends_with("token_expired"));
    }

    #[test]
    fn each_unsafe_state_is_one_problem() {
        let round_trip = |seconds: &str, max: &str| {
            format!(
                "roomcast_peer_round_trip_seconds{{peer=\"2\"}} {seconds}\n\
                 roomcast_peer_round_trip_max_seconds {max}"
            )
        };
        let state = |used: u32, max: u32| {
            format!(
                "roomcast_resource_bytes{{resource=\"state\"}} {used}\n\
                 roomcast_resource_bytes{{resource=\"reads\"}} 9\n\
                 roomcast_resource_max_bytes{{resource=\"reads\"}} 9\n\
                 roomcast_resource_max_bytes{{resource=\"state\"}} {max}"
            )
        };
        let leases = "roomcast_lease_held{group=\"0\"} 0\nroomcast_lease_held{group=\"1\"} 0";
        let filling = "roomcast_disk_reserve_bytes 9\nroomcast_disk_free_bytes 1";
        for (metrics, expected) in [
            ("roomcast_replicas_differ 1", "ReplicasDiffer"),
            ("roomcast_other_cluster 0", ""),
            ("roomcast_other_cluster 1", "OtherCluster"),
            ("roomcast_other_cluster 2", "OtherClusterIsOlder"),
            (
                "roomcast_membership_change_pending 3",
                "MembershipChangePending",
            ),
            ("roomcast_broken_links 1", "LinkBroken"),
            ("roomcast_gateways_lost 1", "GatewayDown"),
            ("roomcast_events_hidden 5", hidden_events::RULE),
            ("roomcast_grace_periods 1", ""),
            ("roomcast_document_loaded 0", "NoDocument"),
            ("roomcast_document_loaded 1", ""),
            ("roomcast_document_old_secret 1", "DocumentHasOldSecret"),
            ("roomcast_limits_pending 2", "LimitsPending"),
            ("roomcast_settings_awaiting_restart 1", "RestartPending"),
            ("roomcast_config_warnings 1", ""),
            ("roomcast_voters 1", ""),
            ("roomcast_voters 2", "TwoVoters"),
            ("roomcast_voters 3", ""),
            (round_trip("0.22", "0.1").as_str(), "SlowPeer"),
            (round_trip("0.09", "0.1").as_str(), ""),
            (round_trip("NaN", "0.1").as_str(), ""),
            (round_trip("0.22", "NaN").as_str(), ""),
            (leases, "NoLeader"),
            (filling, "DiskFilling"),
            (state(61, 100).as_str(), "StateFilling"),
            (state(59, 100).as_str(), ""),
            (state(59, 0).as_str(), ""),
            ("roomcast_accepting_clients 1", ""),
            ("roomcast_accepting_clients NaN", "NoNodeReady"),
        ] {
            let found: Vec<String> = names("", metrics).into_iter().map(|of| of.0).collect();
            assert_eq!(found.join(" "), expected, "{metrics}");
        }
    }

    #[test]
    fn details_get_the_labels_and_a_label_value_is_printed_unchanged() {
        let before = VecDeque::from([Reading::of("", Instant::now())]);
        let metrics = "roomcast_ready 0\nroomcast_handler_panics_total{handler=\"this node\"} 1";
        let now = Reading::of(metrics, Instant::now());
        let gateway = NodeName {
            id: 70,
            gateway_host: Some("edge"),
        };
        let label_names =
            |found: &RuleMatch<'_>| found.labels.iter().map(|(name, _)| name.clone()).collect();
        let found = Problems::of(gateway, &detect(&before, &now), label_names).problems;
        assert!(found[0].what.starts_with("node 70 (edge) is not ready"));
        assert_eq!(found[1].what, "an application handler panicked: this node");
        assert_eq!(found[1].details, BTreeSet::from(["handler".to_owned()]));
    }

    #[test]
    fn one_node_that_accepts_clients_is_enough() {
        for (second, expected) in [("0", 1), ("NaN", 1), ("1", 0)] {
            let mut all = Problems::default();
            for (node, value) in [(1, "0"), (2, second)] {
                let text = format!("roomcast_accepting_clients {value}");
                let now = Reading::of(&text, Instant::now());
                all.add(problems(node, &VecDeque::new(), &now));
            }
            all.require_agreement(2);
            assert_eq!(all.problems.len(), expected, "{second}");
        }
    }

    #[test]
    fn the_same_problem_on_two_nodes_is_reported_once() {
        let at = |node| {
            let now = Reading::of("roomcast_peer_up{peer=\"3\"} 0\n", Instant::now());
            problems(node, &VecDeque::new(), &now)
        };
        let mut problems = Problems::default();
        problems.add(at(1));
        problems.add(at(2));
        assert_eq!(problems.problems.len(), 1);
        assert_eq!(problems.problems[0].nodes, BTreeSet::from([1, 2]));
    }
}
