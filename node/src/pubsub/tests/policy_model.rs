//! A reference model of the policy. It shares no code with `auth::policy`.

use std::collections::BTreeMap;

use roomcast_types::fuzz::Mutator;

use super::*;

pub(super) const NAMESPACES: [&str; 4] = ["/", "/o-a", "/o-a-x", "/o-b"];
pub(super) const ROOMS: [&str; 5] = ["lobby", "news", "t:red", "t:blue", "t:red:x"];
pub(super) const EVENTS: [&str; 3] = ["chat", "chatter", "note"];
const RIGHTS: [&str; 6] = ["join", "publish", "signal", "history", "members", "sender"];
/// The first four need no claim, so guests can have them.
const PATTERNS: [&str; 7] = [
    "lobby",
    "news",
    "t:*",
    "*",
    "t:{team}",
    "t:{team}:*",
    "{team}:*",
];
const ROLES: [&str; 2] = ["user", "mod"];

pub(super) fn one(random: &mut Mutator, all: &[&'static str]) -> &'static str {
    all[random.below(all.len())]
}

pub(super) fn rights(random: &mut Mutator) -> Vec<&'static str> {
    RIGHTS.into_iter().filter(|_| random.one_in(2)).collect()
}

#[derive(Debug, Clone)]
pub(super) struct Claims {
    pub(super) team: &'static str,
    pub(super) role: &'static str,
    pub(super) orgs: Vec<&'static str>,
}

impl Claims {
    pub(super) fn random(random: &mut Mutator) -> Self {
        Self {
            team: one(random, &["red", "blue", "*", "", "t", "red:x"]),
            role: one(random, &ROLES),
            orgs: ["a", "a-x", "b", "*"]
                .into_iter()
                .filter(|_| !random.one_in(3))
                .collect(),
        }
    }
}

struct Rule {
    pattern: &'static str,
    rights: Vec<&'static str>,
    role: Option<&'static str>,
    events: Option<&'static str>,
    is_small: bool,
    allows_except: bool,
    forbids_volatile: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Attempt {
    pub(super) name: &'static str,
    pub(super) is_large: bool,
    pub(super) has_except: bool,
    pub(super) is_volatile: bool,
}

fn matches(pattern: &str, team: &str, name: &str) -> bool {
    let text = pattern.trim_end_matches('*').replace("{team}", team);
    let has_value = !team.is_empty() || !pattern.contains('{');
    has_value && (name == text || pattern.ends_with('*') && name.starts_with(&text))
}

impl Rule {
    fn random(random: &mut Mutator, is_for_guests: bool) -> Self {
        let pattern = one(random, &PATTERNS[..if is_for_guests { 4 } else { 7 }]);
        let mut rights = rights(random);
        rights.extend((!pattern.ends_with('*') && random.one_in(3)).then_some("joined"));
        let signals = rights.contains(&"signal");
        let publishes = signals || rights.contains(&"publish");
        Self {
            pattern,
            rights,
            role: (!is_for_guests && random.one_in(2)).then(|| one(random, &ROLES)),
            events: (publishes && random.one_in(3))
                .then(|| one(random, &["chat", "chat*", "note"])),
            is_small: publishes && random.one_in(3),
            allows_except: publishes && random.one_in(2),
            forbids_volatile: !signals && random.one_in(2),
        }
    }

    fn fits(&self, event: Attempt) -> bool {
        (self.events).is_none_or(|events| matches(events, "", event.name))
            && !(event.is_large && self.is_small)
            && !(event.is_volatile && self.forbids_volatile)
    }

    fn text(&self) -> String {
        let mut keys = vec![format!("allow = '{}'", self.rights.join(" "))];
        keys.extend(
            self.role
                .map(|role| format!("when = {{ role = '{role}' }}")),
        );
        keys.extend(self.events.map(|name| format!("events = ['{name}']")));
        keys.extend(self.is_small.then(|| "bytes_max = 50".to_owned()));
        keys.extend(self.allows_except.then(|| "except = true".to_owned()));
        keys.extend(self.forbids_volatile.then(|| "volatile = false".to_owned()));
        format!("{{ {} }}", keys.join(", "))
    }
}

/// The sections by header.
pub(super) struct Policy(BTreeMap<&'static str, Section>);

impl Policy {
    pub(super) fn random(random: &mut Mutator) -> Self {
        let mut all = BTreeMap::new();
        for header in ["/*", "/o-{org}", "/o-{org}-x", "/o-b"] {
            if header == "/*" || !random.one_in(3) {
                all.insert(header, Section::random(random, header.contains('{')));
            }
        }
        Self(all)
    }

    pub(super) fn text(&self) -> String {
        Vec::from_iter(self.0.iter().map(|(header, it)| it.text(header))).join("\n")
    }

    /// Returns a namespace's section, and the organization that owns the namespace.
    fn find(&self, namespace: &str) -> (&Section, Option<&'static str>) {
        let by_precedence = [
            ("/o-a", "/o-{org}", Some("a")),
            ("/o-a-x", "/o-{org}-x", Some("a")),
            ("/o-a-x", "/o-{org}", Some("a-x")),
            ("/o-b", "/o-b", None),
            ("/o-b", "/o-{org}", Some("b")),
            (namespace, "/*", None),
        ];
        let (_, header, owner) = by_precedence
            .into_iter()
            .find(|(name, header, _)| *name == namespace && self.0.contains_key(header))
            .unwrap();
        (&self.0[header], owner)
    }

    pub(super) fn of(&self, namespace: &str) -> &Section {
        self.find(namespace).0
    }

    pub(super) fn admits(&self, namespace: &str, claims: Option<&Claims>) -> bool {
        let (section, owner) = self.find(namespace);
        let Some(claims) = claims else {
            return section.guests.is_some() && owner.or(section.role).is_none();
        };
        owner.is_none_or(|org| claims.orgs.contains(&org))
            && section.role.is_none_or(|role| role == claims.role)
    }
}

pub(super) struct Section {
    /// The role that is needed to connect.
    role: Option<&'static str>,
    users: Vec<Rule>,
    guests: Option<Vec<Rule>>,
}

impl Section {
    /// A restricted section cannot have guests.
    fn random(random: &mut Mutator, is_bound: bool) -> Self {
        let role = random.one_in(4).then(|| one(random, &ROLES));
        Self {
            role,
            users: (0..7).map(|_| Rule::random(random, false)).collect(),
            guests: (!is_bound && role.is_none() && !random.one_in(4))
                .then(|| (0..3).map(|_| Rule::random(random, true)).collect()),
        }
    }

    fn text(&self, name: &str) -> String {
        let mut lines = Vec::new();
        let users = match self.role {
            Some(role) => format!("['{name}']\nconnect.when.role = '{role}'"),
            None => format!("['{name}']\nconnect = true"),
        };
        for (header, rules) in [
            (users, Some(&self.users)),
            (format!("['{name}'.guests]"), self.guests.as_ref()),
        ] {
            let mut by_pattern: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for rule in rules.into_iter().flatten() {
                by_pattern
                    .entry(rule.pattern)
                    .or_default()
                    .push(rule.text());
            }
            lines.extend(rules.map(|_| header));
            lines.extend(
                by_pattern
                    .iter()
                    .map(|(room, all)| format!("{} = [{}]", json!(room), all.join(", "))),
            );
        }
        lines.join("\n")
    }

    /// Whether a hostile team would reach the rooms of another line through this rule.
    fn intrudes(&self, rule: &Rule, team: &str) -> bool {
        let mut all = self.users.iter().chain(self.guests.iter().flatten());
        match (rule.pattern, team) {
            ("{team}:*", "t") => all.any(|other| other.pattern.starts_with("t:")),
            ("t:{team}", "red:x") => all.any(|other| other.pattern == "t:{team}:*"),
            _ => false,
        }
    }

    /// Whether one rule allows it. `event` describes a publish.
    pub(super) fn allows(
        &self,
        claims: Option<&Claims>,
        room: &str,
        right: &str,
        event: Option<Attempt>,
    ) -> bool {
        let rules = claims.map_or(self.guests.as_ref(), |_| Some(&self.users));
        rules.into_iter().flatten().any(|rule| {
            let team = claims.map_or("", |claims| claims.team);
            matches(rule.pattern, team, room)
                && !self.intrudes(rule, team)
                && rule
                    .role
                    .is_none_or(|role| claims.is_some_and(|claims| claims.role == role))
                && (rule.rights.contains(&right)
                    || right == "join" && rule.rights.contains(&"joined")
                    || event.is_some_and(|it| it.is_volatile) && rule.rights.contains(&"signal"))
                && event.is_none_or(|it| rule.fits(it) && (rule.allows_except || !it.has_except))
        })
    }

    /// Whether an event is within the limits of every rule for the room, which a token inherits.
    pub(super) fn lets_token_publish(&self, claims: &Claims, room: &str, event: Attempt) -> bool {
        self.users.iter().all(|rule| {
            !matches(rule.pattern, claims.team, room)
                || self.intrudes(rule, claims.team)
                || rule.fits(event)
        })
    }
}
