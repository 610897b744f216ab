//! Orders problems so that each root cause comes first, followed by its consequences.

use super::problems::Problem;
use super::rules::{RULES, Rule};

/// Sorts root causes by level, puts the consequences after each one, and sets `caused_by`. A root
/// cause takes the level of its worst consequence.
pub(super) fn arrange(mut problems: Vec<Problem>) -> Vec<Problem> {
    // A rule of a later version is unknown here, and comes last.
    let rank = |name: &str| RULES.iter().take_while(|rule| rule.name != name).count();
    // Metrics come in no fixed order: sorting by the text keeps the list steady.
    problems.sort_by_cached_key(|problem| (rank(&problem.name), problem.what.clone()));
    let mut roots: Vec<usize> = Vec::new();
    for index in 0..problems.len() {
        let cause = cause(&problems[..index], &problems[index]);
        let root = cause.map_or(index, |cause| roots[cause]);
        problems[root].level = problems[root].level.min(problems[index].level);
        roots.push(root);
    }
    let mut order: Vec<usize> = (0..problems.len()).collect();
    order.sort_by_key(|index| (problems[roots[*index]].level, roots[*index]));
    let mut last_root = 0;
    let mut arranged = Vec::new();
    for index in order {
        let is_root = roots[index] == index;
        if is_root {
            last_root = arranged.len();
        }
        arranged.push(Problem {
            caused_by: (!is_root).then_some(last_root),
            ..problems[index].clone()
        });
    }
    arranged
}

/// The first candidate that explains the problem. A cause on the same node is preferred.
fn cause(candidates: &[Problem], problem: &Problem) -> Option<usize> {
    let name = problem.name.as_str();
    let on_same_node = |candidate: &Problem| {
        let rule = Rule::named(&candidate.name);
        rule.is_some_and(|rule| rule.local_effects.contains(&name))
            && problem.nodes.is_subset(&candidate.nodes)
    };
    let anywhere = |candidate: &Problem| {
        Rule::named(&candidate.name).is_some_and(|rule| rule.effects.contains(&name))
    };
    let local = candidates.iter().position(on_same_node);
    local.or_else(|| candidates.iter().position(anywhere))
}

#[cfg(test)]
mod tests {
    use roomcast_types::ids::NodeId;

    use super::super::hosts::NodeName;
    use super::super::rules::Level;
    use super::*;

    fn problems(seen: &[(&str, NodeId)]) -> Vec<Problem> {
        let problem = |(name, node): &(&str, NodeId)| {
            Problem::new(NodeName::of(*node, &[]), Rule::named(name).unwrap(), &[])
        };
        arrange(seen.iter().map(problem).collect())
    }

    /// Each problem with its node, and after `<` the name of its root cause.
    fn outline(seen: &[(&str, NodeId)]) -> Vec<String> {
        let all = problems(seen);
        let line = |problem: &Problem| {
            let cause = problem.caused_by.map(|at| format!(" < {}", all[at].name));
            let node = problem.nodes.first().unwrap();
            format!("{} {node}{}", problem.name, cause.unwrap_or_default())
        };
        all.iter().map(line).collect()
    }

    #[test]
    fn a_cause_comes_before_its_effects_in_the_rules() {
        for (index, rule) in RULES.iter().enumerate() {
            for effect in rule.effects.iter().chain(rule.local_effects) {
                let mut later = RULES[index + 1..].iter();
                assert!(later.any(|rule| rule.name == *effect), "{effect}");
            }
        }
    }

    #[test]
    fn consequences_follow_their_own_root_cause() {
        let seen = [
            ("TwoVoters", 1),
            ("NoLeader", 1),
            ("NotReady", 1),
            ("NoLeader", 4),
            ("NotReady", 4),
            ("PeerDown", 1),
            ("DiskInDoubt", 4),
        ];
        let expected = [
            "PeerDown 1",
            "NoLeader 1 < PeerDown",
            "NotReady 1 < PeerDown",
            "DiskInDoubt 4",
            "NoLeader 4 < DiskInDoubt",
            "NotReady 4 < DiskInDoubt",
            "TwoVoters 1",
        ];
        assert_eq!(outline(&seen), expected);
    }

    #[test]
    fn a_full_disk_explains_only_its_own_disk_warning() {
        let seen = [("DiskFilling", 1), ("DiskFilling", 2), ("DiskFull", 2)];
        let expected = ["DiskFull 2", "DiskFilling 2 < DiskFull", "DiskFilling 1"];
        assert_eq!(outline(&seen), expected);
    }

    #[test]
    fn a_warning_that_causes_an_error_is_an_error() {
        assert_eq!(problems(&[("PeerDown", 1)])[0].level, Level::Warning);
        let seen = [("DiskDamaged", 1), ("NoQuorum", 2), ("PeerDown", 1)];
        assert_eq!(problems(&seen)[0].level, Level::Error);
        let expected = ["PeerDown 1", "NoQuorum 2 < PeerDown", "DiskDamaged 1"];
        assert_eq!(outline(&seen), expected);
    }

    #[test]
    fn an_outage_is_not_blamed_on_a_warning() {
        let seen = [
            ("DiskFull", 1),
            ("StateFilling", 1),
            ("BackendAway", 1),
            ("ConnectsFailing", 1),
        ];
        assert_eq!(outline(&seen)[0], "ConnectsFailing 1");
    }
}
