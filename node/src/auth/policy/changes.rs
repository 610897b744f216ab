//! Names the lines in which two policies differ. Comments, formatting and order do not count.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::parse::{CONNECT, SUBSCRIBERS};
use super::rule::{Conditions, EventLimits, Rule};
use super::{Permissions, Section};

/// What each header and each key says, by its name.
type Statements = BTreeMap<String, BTreeSet<String>>;

impl Section {
    /// Returns the header of the rules for clients with a token, or for guests.
    pub(super) fn title(&self, is_for_guests: bool) -> String {
        let table = if is_for_guests { ".guests" } else { "" };
        format!("[{:?}{table}]", self.header.as_str())
    }
}

impl Permissions {
    /// Returns one sentence for each header or key that `new` adds, removes or changes.
    pub(crate) fn changed_lines(&self, new: &Self) -> Vec<String> {
        let (old, new) = (self.statements(), new.statements());
        let names: BTreeSet<_> = old.keys().chain(new.keys()).collect();
        let describe = |name: &String| match (old.get(name), new.get(name)) {
            (None, _) => Some(format!("{name} is added")),
            (_, None) => Some(format!("{name} is removed")),
            (old, new) => (old != new).then(|| format!("{name} changes")),
        };
        names.into_iter().filter_map(describe).collect()
    }

    fn statements(&self) -> Statements {
        let mut all = Statements::new();
        for section in &self.sections {
            let tables = [Some(&section.authenticated), section.guests.as_ref()];
            for (rules, is_for_guests) in tables.into_iter().zip([false, true]) {
                let Some(rules) = rules else { continue };
                let title = section.title(is_for_guests);
                for rule in rules {
                    let facts_of_key = all.entry(format!("{title} {:?}", rule.key));
                    facts_of_key.or_default().extend(facts(rule));
                }
                all.insert(title, BTreeSet::new());
            }
            for (key, rule) in [
                (CONNECT, &section.connect),
                (SUBSCRIBERS, &section.subscribers),
            ] {
                let Some(rule) = rule else { continue };
                let facts = rule.alternatives.iter();
                let facts = facts.map(|when| json!(sorted(when)).to_string());
                all.insert(format!("{} {key}", section.title(false)), facts.collect());
            }
        }
        all
    }
}

/// One fact per right. A rule without rights has one too, because it reserves its rooms.
fn facts(rule: &Rule) -> Vec<String> {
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
        json!([right, sorted(&rule.when), limits]).to_string()
    };
    let rights = rule.rights.to_string();
    let facts = rights.split(' ').map(fact);
    facts.chain(rule.retain.clone()).collect()
}

fn sorted(when: &Conditions) -> BTreeSet<(&String, BTreeSet<&String>)> {
    let all = when.0.iter();
    all.map(|it| (&it.claim, it.values.iter().collect()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(old: &str, new: &str) -> Vec<String> {
        let [old, new] = [old, new].map(|rules| Permissions::parse(&format!("['/']\n{rules}")));
        old.unwrap().changed_lines(&new.unwrap())
    }

    #[test]
    fn comments_order_grouping_and_units_are_no_change() {
        for (old, new) in [
            (
                "a = 'join history'\nb = { allow = 'join', when.n = [1, 2] }",
                "# x\r\nb = {when.n=['2','1'],allow='join'}\r\na = ['history', 'join']",
            ),
            (
                "a = { allow = 'publish', bytes_max = '4KiB' }",
                "a = { allow = 'publish', bytes_max = 4096 }",
            ),
        ] {
            assert_eq!(changes(old, new), [""; 0]);
        }
    }

    #[test]
    fn each_change_names_its_header_and_key() {
        assert_eq!(
            changes(
                "a = 'join'\n'b:{sub}*' = 'join'",
                "a = 'joined'\nconnect = true\n['/x'.guests]\nc = ''"
            ),
            [
                r#"["/"] "a" changes"#,
                r#"["/"] "b:{sub}*" is removed"#,
                r#"["/"] connect is added"#,
                r#"["/x".guests] is added"#,
                r#"["/x".guests] "c" is added"#,
                r#"["/x"] is added"#,
            ]
        );
    }

    #[test]
    fn every_part_of_a_rule_counts_as_a_change() {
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
            "a = { allow = 'publish', retain = '1d' }",
            "a = 'signal'",
            "a = { allow = 'publish', volatile = false }",
            "a = { allow = 'join', volatile = false }",
            "connect = false",
            "connect = true",
            "connect.when.n = 1",
            "connect.when.n = 2",
            "connect = [{ when.n = 1 }, { when.m = 1 }]",
            "connect.when = { n = 1, m = 1 }",
        ];
        for (old, new) in policies
            .iter()
            .flat_map(|old| policies.map(|it| (*old, it)))
        {
            assert_eq!(changes(old, new).is_empty(), old == new, "{old} / {new}");
        }
    }
}
