//! Finds the parts of a valid policy that almost certainly do not mean what their author intended.

use super::pattern::Part;
use super::rule::{Conditions, Rule};
use super::{Permissions, Rights, Section, retain};

/// The problem, worded to follow the file's name, and the expected form.
pub(super) type Mistake = (String, &'static str);

const DOUBLED: &str = "doubled braces are literal text";
const CLAIM_FORM: &str = "a claim's name in single braces, such as {org}";
const LITERAL_FORM: &str = "literal text, because only rooms and namespaces take claims";
const CONNECT_FORM: &str = "a condition such as connect = { when = { org = \"acme\" } }, or \
    connect = true to admit every token";

/// Whether a text contains something like `{sub}`.
pub(crate) fn has_placeholder(text: &str) -> bool {
    let mut opened = text.split('{').skip(1);
    opened.any(|rest| rest.find('}').is_some_and(|length| length > 0))
}

impl Permissions {
    /// Rejects a policy with a mistake.
    ///
    /// # Errors
    /// The first mistake and its line, worded to follow the file's name.
    pub(crate) fn checked(self) -> Result<Self, String> {
        let mut all = self.near_misses().into_iter().chain(self.mistakes());
        match all.next() {
            Some((problem, expected)) => Err(format!("{problem}; write {expected}")),
            None => Ok(self),
        }
    }

    /// Returns each mistake once, with the expected form.
    fn mistakes(&self) -> Vec<Mistake> {
        let mut all = Vec::new();
        for rules in &self.sections {
            let (name, line) = (rules.header.as_str(), rules.line);
            let found = [
                of_header(rules),
                of_admission(rules),
                self.of_overlap(rules),
            ];
            for (why, expected) in found.into_iter().flatten() {
                all.push((
                    format!("has the namespace `{name}`, {why} (line {line})"),
                    expected,
                ));
            }
            for rule in rules.all() {
                all.extend(of_room(rule));
                all.extend(retain::of_reach(rule, rules));
                let events = rule.limits.iter().flat_map(|it| it.names.iter().flatten());
                let texts = values(&rule.when).chain(events);
                all.extend(texts.filter_map(|text| of_literal(text, rule.line)));
            }
            for rule in rules.subscribers.iter().chain(&rules.connect) {
                let texts = rule.alternatives.iter().flat_map(values);
                all.extend(texts.filter_map(|text| of_literal(text, rule.line)));
            }
        }
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Finds a section that a restricted one hides, or that opens a part of a restricted one.
    fn of_overlap(&self, section: &Section) -> Option<Mistake> {
        if section.binding.is_some() {
            return None;
        }
        // A pattern's own text serves as a typical name that it matches.
        let name = section.header.as_str();
        let chosen = self.rules(name)?;
        if chosen.header != section.header && chosen.is_restricted() {
            let why = format!("whose names belong to `{}`", chosen.header.as_str());
            return Some((why, "a header with a claim, or with a beginning of its own"));
        }
        let mut all = self.sections.iter();
        let broader = all.find(|it| it.is_restricted() && it.matches(name))?;
        let why = format!(
            "which admits the tokens that `{}` rejects",
            broader.header.as_str()
        );
        section.connect.is_none().then_some((why, CONNECT_FORM))
    }
}

pub(super) fn of_header(section: &Section) -> Option<Mistake> {
    let why = match &section.binding {
        Some(binding) => mistyped(&binding.parts),
        None => has_placeholder(section.header.as_str()).then_some(DOUBLED),
    }?;
    Some((format!("whose {why}"), CLAIM_FORM))
}

/// Finds guests that cannot connect, and a condition on every room that was meant for connecting.
fn of_admission(section: &Section) -> Option<Mistake> {
    if section.guests.is_some() {
        let why = "whose guests cannot connect, because it admits only some tokens";
        return section
            .is_restricted()
            .then(|| (why.to_owned(), "a separate namespace for guests"));
    }
    if section.binding.is_some() || section.connect.is_some() {
        return None;
    }
    let mut rules = section.all();
    rules.retain(|rule| rule.rights != Rights::default());
    let mut conditions = rules.first()?.when.0.iter();
    let shared = conditions.find(|it| rules.iter().all(|rule| rule.when.0.contains(it)))?;
    let why = format!(
        "where every token may connect and receive broadcasts, although all rules say that {shared}"
    );
    Some((why, CONNECT_FORM))
}

pub(super) fn values(when: &Conditions) -> impl Iterator<Item = &String> {
    when.0.iter().flat_map(|condition| &condition.values)
}

fn of_literal(text: &str, line: usize) -> Option<Mistake> {
    has_placeholder(text).then(|| {
        let problem = format!("has `{text}`, whose braces are literal text (line {line})");
        (problem, LITERAL_FORM)
    })
}

fn mistyped(parts: &[Part]) -> Option<&'static str> {
    parts.iter().enumerate().find_map(|(i, part)| match part {
        Part::Text(text) if has_placeholder(text) => Some(DOUBLED),
        // Only a claim can follow a text.
        Part::Text(text) if text.ends_with('$') && i + 1 < parts.len() => {
            Some("$ is part of the name")
        }
        Part::Claim(name) if name.trim() != name => Some("spaces are part of the claim's name"),
        _ => None,
    })
}

fn of_room(rule: &Rule) -> Option<Mistake> {
    let why = mistyped(rule.rooms.parts())?;
    let problem = format!("has `{}`, whose {why} (line {})", rule.key, rule.line);
    Some((problem, CLAIM_FORM))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mistakes(rules: &str) -> Vec<Mistake> {
        let policy = Permissions::parse(&format!("['/']\n{rules}"));
        policy.unwrap().mistakes()
    }

    #[test]
    fn each_mistyped_placeholder_is_one_mistake() {
        for (rules, named) in [
            ("'a:${org}*' = 'join'", "`a:${org}*`, whose $"),
            ("'a:{{org}}' = 'join'", "doubled braces"),
            ("'a:{ org }' = 'join'", "spaces"),
            ("guests.'{{org}}' = 'join'", "(line 2)"),
            ("['/org-{{org}}']", "doubled braces"),
            ("['/org-${org}']", "whose $"),
            ("connect = [{ when.a = 1 }, { when.b = '{b}' }]", "`{b}`"),
            ("connect.when.org = '{org}'", "`{org}`"),
            (
                "a = ['join', { allow = 'join', when.org = '{org}' }]",
                "`{org}`",
            ),
            ("a = { allow = 'publish', events = ['{sub}'] }", "`{sub}`"),
            ("durable_subscribers.when.org = '{org}'", "`{org}`"),
        ] {
            let found = mistakes(rules);
            assert_eq!(found.len(), 1, "{rules}: {found:?}");
            assert!(found[0].0.contains(named), "{rules}: {found:?}");
        }
    }

    #[test]
    fn a_section_that_admits_other_clients_than_it_seems_to_is_one_mistake() {
        let acme = "['/acme']\n'*' = { allow = 'join', when.org = 'acme' }";
        for (rules, named) in [
            (acme, "every token may connect"),
            ("['/o-{org}']\n['/o-acme']", "that `/o-{org}` rejects"),
            ("['/o-{org}']\n['/o-*-admin']", "belong to `/o-{org}`"),
            ("['/o-{org}'.guests]", "guests cannot connect"),
        ] {
            let found = mistakes(rules);
            assert_eq!(found.len(), 1, "{rules}: {found:?}");
            assert!(found[0].0.contains(named), "{rules}: {found:?}");
        }
        for more in [
            "connect.when.org = 'acme'",
            "connect = true\n['/{org}']",
            "lobby = 'join'\n['/*']\n['/o-{org}']\n['/o-{org}/*']",
        ] {
            assert!(mistakes(&format!("{acme}\n{more}")).is_empty(), "{more}");
        }
    }

    #[test]
    fn a_near_miss_is_an_error_that_names_its_line() {
        let checked = |lines: &str| Permissions::parse(&format!("['/']\n{lines}"))?.checked();
        for lines in [
            "connect = { allow = 'join', when.a = 1 }",
            "connect = ['join', { allow = 'join', when.a = 1 }]",
            "connect = ''",
            "connect = 'join'",
            "connect.when.a = ''",
            "durable_subscriber = { allow = '', when.a = 1 }",
            "'news ' = 'join'",
            "['/org-{org']",
            "['/org-{org} ']",
            "['/org-<org>']",
            "['/org-:org']",
            "['/org-#{org}']",
            "['/org-$org']",
            "['/chat/']",
        ] {
            let error = checked(lines).unwrap_err();
            assert!(error.contains("(line 2)"), "{lines}: {error}");
        }
        for lines in [
            "['/org:acme']\n['/*']",
            "['/Acme Café']\nconnect.when.a = 1\n['/*']",
            "lobby = 'join'\ncontent = { allow = 'join', when.a = 1 }",
            "'connect*' = ''\nconnects = 'join'",
            "connects = ''\nconnect = true",
        ] {
            assert_eq!(checked(lines).err(), None, "{lines}");
        }
    }

    #[test]
    fn intended_patterns_are_no_mistake() {
        for room in ["a:{org}*", "{socket}", "$a:{sub}:$", "{{{org}}}", "a{{}}"] {
            assert!(
                mistakes(&format!("'{room}' = 'publish'")).is_empty(),
                "{room}"
            );
        }
        let demo = Permissions::parse(include_str!("../../../demo/chat/policy.toml"));
        demo.unwrap().checked().unwrap();
    }
}
