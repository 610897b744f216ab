//! Finds the parts of a valid policy that almost certainly do not mean what their author intended.

use super::Permissions;
use super::pattern::Part;
use super::rule::{Conditions, Rule};

/// The problem, worded to follow the file's name, and the expected form.
type Mistake = (String, &'static str);

const CLAIM_FORM: &str = "a claim's name in single braces, such as {org}";
const LITERAL_FORM: &str = "literal text, because only room names take claims";

/// Whether a text contains something like `{sub}`.
pub(crate) fn has_placeholder(text: &str) -> bool {
    let mut opened = text.split('{').skip(1);
    opened.any(|rest| rest.find('}').is_some_and(|length| length > 0))
}

impl Permissions {
    /// Returns each probable mistake once, with the expected form.
    pub(crate) fn warnings(&self) -> Vec<Mistake> {
        let mut all = Vec::new();
        for (pattern, rules) in &self.namespaces {
            let name = pattern.as_str();
            if has_placeholder(name) {
                let problem = format!("has the namespace `{name}`, whose braces are literal text");
                all.push((problem, "a name, or a pattern with *"));
            }
            for rule in rules.all() {
                all.extend(of_room(rule));
                let events = rule.limits.iter().flat_map(|it| it.names.iter().flatten());
                let texts = values(&rule.when).chain(events);
                all.extend(texts.filter_map(|text| of_literal(text, rule.line)));
            }
            if let Some(rule) = &rules.subscribers {
                all.extend(values(&rule.when).filter_map(|text| of_literal(text, rule.line)));
            }
        }
        all.sort_unstable();
        all.dedup();
        all
    }
}

fn values(when: &Conditions) -> impl Iterator<Item = &String> {
    when.0.iter().flat_map(|condition| &condition.values)
}

fn of_literal(text: &str, line: usize) -> Option<Mistake> {
    has_placeholder(text).then(|| {
        let problem = format!("has `{text}`, whose braces are literal text (line {line})");
        (problem, LITERAL_FORM)
    })
}

fn of_room(rule: &Rule) -> Option<Mistake> {
    let parts = rule.rooms.parts();
    let why = parts.iter().enumerate().find_map(|(i, part)| match part {
        Part::Text(text) if has_placeholder(text) => Some("doubled braces are literal text"),
        // Only a claim can follow a text.
        Part::Text(text) if text.ends_with('$') && i + 1 < parts.len() => {
            Some("$ is part of the room's name")
        }
        Part::Claim(name) if name.trim() != name => Some("spaces are part of the claim's name"),
        _ => None,
    })?;
    let problem = format!("has `{}`, whose {why} (line {})", rule.key, rule.line);
    Some((problem, CLAIM_FORM))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(rules: &str) -> Vec<Mistake> {
        let policy = Permissions::parse(&format!("['/']\n{rules}"));
        policy.unwrap().warnings()
    }

    #[test]
    fn each_mistyped_placeholder_gets_one_warning() {
        for (rules, named) in [
            ("'a:${org}*' = 'join'", "`a:${org}*`, whose $"),
            ("'a:{{org}}' = 'join'", "doubled braces"),
            ("'a:{ org }' = 'join'", "spaces"),
            ("guests.'{{org}}' = 'join'", "(line 2)"),
            ("['/org-{org}']", "the namespace `/org-{org}`"),
            ("a = { allow = 'join', when.org = '{org}' }", "`{org}`"),
            ("a = { allow = 'publish', events = ['{sub}'] }", "`{sub}`"),
            ("durable_subscribers.when.org = '{org}'", "`{org}`"),
        ] {
            let found = warnings(rules);
            assert_eq!(found.len(), 1, "{rules}: {found:?}");
            assert!(found[0].0.contains(named), "{rules}: {found:?}");
        }
    }

    #[test]
    fn intended_patterns_get_no_warning() {
        for room in ["a:{org}*", "{socket}", "$a:{sub}:$", "{{{org}}}", "a{{}}"] {
            assert!(
                warnings(&format!("'{room}' = 'publish'")).is_empty(),
                "{room}"
            );
        }
        let demo = Permissions::parse(include_str!("../../../demo/chat/policy.toml"));
        assert!(demo.unwrap().warnings().is_empty());
    }
}
