//! Writes a policy as a set of statements, without its comments, formatting and order.
//!
//! Nodes of different versions compare digests of these statements. A new feature must therefore
//! leave the statements of a policy that does not use it unchanged.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::rule::{Conditions, EventLimits, Rule};
use super::{Permissions, Section};

impl Permissions {
    /// Returns the statements, each as a JSON array.
    pub(crate) fn statements(&self) -> BTreeSet<String> {
        let mut all = BTreeSet::new();
        for section in &self.sections {
            let Section {
                line: _,
                header,
                binding,
                connect,
                authenticated,
                guests,
                subscribers,
            } = section;
            let mut add = |subject: &str, fact: Value| {
                all.insert(json!([header.as_str(), subject, fact]).to_string());
            };
            for (subject, rules) in [("users", Some(authenticated)), ("guests", guests.as_ref())] {
                let Some(rules) = rules else { continue };
                add(subject, json!("connect"));
                for fact in rules.iter().flat_map(facts) {
                    add(subject, fact);
                }
            }
            // The same header without a binding is literal text.
            if binding.is_some() {
                add("header", json!("bound"));
            }
            for (subject, rule) in [("connect", connect), ("subscribers", subscribers)] {
                let Some(rule) = rule else { continue };
                if rule.alternatives.is_empty() {
                    add(subject, json!([false, []]));
                }
                for when in &rule.alternatives {
                    add(subject, json!([true, sorted(when)]));
                }
            }
        }
        all
    }
}

/// One fact per right. A rule without rights has one too, because it reserves its rooms.
fn facts(rule: &Rule) -> Vec<Value> {
    let limits = rule.limits.as_deref().map(|limits| {
        let EventLimits {
            names,
            bytes_max,
            except,
            volatile,
        } = limits;
        let names: Option<BTreeSet<_>> = names.as_ref().map(|names| names.iter().collect());
        json!([names, bytes_max, except, volatile])
    });
    let fact = |right: &str| {
        let is_limited = ["publish", "signal"].contains(&right) || !rule.rights.may_send();
        let limits = limits.as_ref().filter(|_| is_limited);
        json!([rule.key, right, sorted(&rule.when), limits])
    };
    let rights = rule.rights.to_string();
    rights.split(' ').map(fact).collect()
}

fn sorted(when: &Conditions) -> BTreeSet<(&String, BTreeSet<&String>)> {
    let all = when.0.iter();
    all.map(|it| (&it.claim, it.values.iter().collect()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statements(rules: &str) -> BTreeSet<String> {
        let policy = Permissions::parse(&format!("['/']\n{rules}"));
        policy.unwrap().statements()
    }

    #[test]
    fn comments_order_and_grouping_do_not_change_the_statements() {
        assert_eq!(
            statements("a = 'join history'\nb = { allow = 'join', when.n = [1, 2] }"),
            statements("# x\r\nb = {when.n=['2','1'],allow='join'}\r\na = ['history', 'join']"),
        );
    }

    #[test]
    fn connect_lines_keep_their_released_statements() {
        for (value, fact) in [
            ("false", "[false,[]]"),
            ("true", "[true,[]]"),
            ("{ when.n = 1 }", r#"[true,[["n",["1"]]]]"#),
        ] {
            let all = statements(&format!("connect = {value}"));
            assert!(
                all.contains(&format!(r#"["/","connect",{fact}]"#)),
                "{all:?}"
            );
        }
    }

    #[test]
    fn a_size_can_have_a_unit() {
        assert_eq!(
            statements("a = { allow = 'publish', bytes_max = '4KiB' }"),
            statements("a = { allow = 'publish', bytes_max = 4096 }")
        );
    }

    #[test]
    fn every_part_of_a_rule_changes_the_statements() {
        let policies = [
            "",
            "['/a']",
            "guests = {}",
            "guests.a = 'publish'",
            "durable_subscribers = false",
            "durable_subscribers.when.n = 1",
            "durable_subscribers.when.n = 2",
            "a = ''",
            "a = 'publish'",
            "'a*' = 'publish'",
            "a = { allow = 'publish', when.n = 1 }",
            "a = { allow = 'publish', events = ['e'] }",
            "a = { allow = 'publish', bytes_max = 1 }",
            "a = { allow = 'publish', except = true }",
            "a = 'signal'",
            "a = { allow = 'publish', volatile = false }",
            "a = { allow = 'join', volatile = false }",
            "connect = false",
            "connect.when.n = 1",
            "connect.when.n = 2",
            "connect = [{ when.n = 1 }, { when.m = 1 }]",
            "connect.when = { n = 1, m = 1 }",
        ];
        assert_eq!(
            BTreeSet::from(policies.map(statements)).len(),
            policies.len()
        );
    }
}
