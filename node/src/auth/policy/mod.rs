//! The policy file, which says what clients of the built-in handler may do in which rooms.
//!
//! Everything that is not listed is forbidden.
//!
//! ```toml
//! ["/"]
//! "lobby"        = "join publish history"
//! "user:{sub}"   = "joined history"
//! "team:{teams}" = "join publish members history"
//! ["/".guests]
//! "lobby"        = "join history"
//! ```
//!
//! [`Permissions`] is the parsed file. Each rule gives [`Rights`] in the rooms that match a
//! `Pattern`. Substituting one client's claims into the rules yields that client's [`Grants`].

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use roomcast_core::limits;
use toml::{Table, Value};

use crate::auth::jwt::Claims;
use crate::config::{NamespacePattern, text};

/// The key of the table that holds a namespace's rules for clients without a token.
const GUESTS: &str = "guests";

/// A parsed policy file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Permissions {
    namespaces: Vec<(NamespacePattern, NamespaceRules)>,
}

/// The rules for the namespaces that match one name or pattern.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct NamespaceRules {
    /// The rules for clients with a token.
    authenticated: Vec<Rule>,
    /// The rules for clients without a token. `None` rejects such clients.
    guests: Option<Vec<Rule>>,
}

/// One line of the policy file.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Rule {
    rooms: Pattern,
    rights: Rights,
}

impl Permissions {
    /// Reads and parses a policy file. Blocks.
    ///
    /// # Errors
    /// A description of the problem, worded to follow the file's name.
    pub fn read(path: &Path) -> Result<Self, String> {
        Self::parse(&text::read(path)?)
    }

    /// Parses the text of a policy file.
    ///
    /// # Errors
    /// A description of the first problem and its location.
    pub fn parse(text: &str) -> Result<Self, String> {
        let table: Table = text
            .parse()
            .map_err(|error: toml::de::Error| format!("is not valid TOML: {}", error.message()))?;
        let mut namespaces = Vec::new();
        for (name, rules) in table {
            let pattern = NamespacePattern::parse(&name)
                .map_err(|problem| format!("has the namespace `{name}`, which {problem}"))?;
            let Value::Table(rules) = rules else {
                return Err(format!(
                    "has `{name}` outside of a namespace: list rooms below a header such as \
                     [\"/\"]"
                ));
            };
            let rules =
                NamespaceRules::read(rules).map_err(|problem| format!("{name}: {problem}"))?;
            namespaces.push((pattern, rules));
        }
        if namespaces.is_empty() {
            return Err("has no namespace, so it would reject every client".to_owned());
        }
        Ok(Self { namespaces })
    }

    /// Whether a namespace is listed, by name or by pattern.
    #[must_use]
    pub fn lists(&self, namespace: &str) -> bool {
        self.rules(namespace).is_some()
    }

    /// Whether a namespace admits clients without a token.
    #[must_use]
    pub fn takes_guests(&self, namespace: &str) -> bool {
        let rules = self.rules(namespace);
        rules.is_some_and(|rules| rules.guests.is_some())
    }

    /// Returns what a client may do in a namespace, or `None` if it may not connect. A client
    /// without claims is a guest.
    ///
    /// # Errors
    /// [`TooMany`] if the claims expand to too many rooms.
    pub fn grants(
        &self,
        namespace: &str,
        claims: Option<&Claims>,
    ) -> Result<Option<Grants>, TooMany> {
        let Some(rules) = self.rules(namespace) else {
            return Ok(None);
        };
        match (claims, &rules.guests) {
            (Some(claims), _) => Grants::of(&rules.authenticated, claims).map(Some),
            (None, Some(guests)) => Grants::of(guests, &Claims::default()).map(Some),
            (None, None) => Ok(None),
        }
    }

    /// Returns the claims that a namespace's rules refer to and that `claims` lacks.
    #[must_use]
    pub fn missing(&self, namespace: &str, claims: &Claims) -> Vec<&str> {
        let rules = self.rules(namespace).into_iter();
        let named = rules
            .flat_map(|rules| &rules.authenticated)
            .flat_map(|rule| rule.rooms.claims());
        let mut missing: Vec<&str> = named.filter(|name| claims.texts(name).is_empty()).collect();
        missing.sort_unstable();
        missing.dedup();
        missing
    }

    /// Returns the namespace names and patterns as written in the file.
    pub fn namespaces(&self) -> impl Iterator<Item = &str> {
        self.namespaces.iter().map(|(pattern, _)| pattern.as_str())
    }

    /// Returns the rules of the most specific name or pattern that matches.
    fn rules(&self, namespace: &str) -> Option<&NamespaceRules> {
        let matching = self.namespaces.iter().filter_map(|(pattern, rules)| {
            let fit = pattern.fit(namespace)?;
            Some((fit, rules))
        });
        let (_, rules) = matching.max_by_key(|(fit, _)| *fit)?;
        Some(rules)
    }
}

impl NamespaceRules {
    fn read(table: Table) -> Result<Self, String> {
        let mut rules = Self::default();
        for (name, value) in table {
            match value {
                Value::Table(guests) if name == GUESTS => rules.guests = Some(guest_rules(guests)?),
                value => rules.authenticated.push(Rule::read(&name, &value)?),
            }
        }
        Ok(rules)
    }
}

fn guest_rules(table: Table) -> Result<Vec<Rule>, String> {
    let read = |(name, value): (String, Value)| {
        let rule = Rule::read(&name, &value).map_err(|problem| format!("{GUESTS}: {problem}"))?;
        let claim = rule.rooms.claims().next().map(str::to_owned);
        match claim {
            Some(claim) => Err(format!(
                "{GUESTS}: `{name}` refers to the claim `{claim}`, but guests have no token"
            )),
            None => Ok(rule),
        }
    };
    table.into_iter().map(read).collect()
}

impl Rule {
    fn read(name: &str, value: &Value) -> Result<Self, String> {
        let of_room = |problem: String| format!("`{name}` {problem}");
        let rooms = Pattern::parse(name).map_err(of_room)?;
        let rights = match value {
            Value::String(names) => Rights::parse(names),
            _ => Err(
                "needs a quoted list of rights, for example \"join publish history\"".to_owned(),
            ),
        };
        let rights = rights.map_err(of_room)?;
        rooms.check_rights(rights).map_err(of_room)?;
        Ok(Self { rooms, rights })
    }
}

/// The claim that grants one token more than the rules do: `{"order:7": "join history"}`.
const ROOMS_CLAIM: &str = "rooms";

/// The error for a token whose claims expand to more than [`limits::GRANTED_ROOMS_MAX`] rooms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the claims of this token expand to more than {} rooms",
    limits::GRANTED_ROOMS_MAX
)]
pub struct TooMany;

/// What one client may do in a namespace: the policy's rules with the client's claims substituted,
/// plus the rights in the token's `rooms` claim.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Grants {
    rooms: BTreeMap<String, Rights>,
    /// Rights by prefix of the room name.
    prefixes: BTreeMap<String, Rights>,
    /// Whether the client may send private messages to sockets.
    to_sockets: bool,
}

impl Grants {
    fn of(rules: &[Rule], claims: &Claims) -> Result<Self, TooMany> {
        let mut grants = Self::default();
        for Rule { rooms, rights } in rules {
            let (parts, is_prefix) = match rooms {
                Pattern::Sockets => {
                    grants.to_sockets = true;
                    continue;
                }
                Pattern::Rooms { parts, is_prefix } => (parts, *is_prefix),
            };
            let names_max = limits::GRANTED_ROOMS_MAX - grants.len();
            for name in expand(parts, claims, names_max).ok_or(TooMany)? {
                let map = match is_prefix {
                    true => &mut grants.prefixes,
                    false => &mut grants.rooms,
                };
                add(map, name, *rights);
            }
        }
        let own = claims
            .all()
            .get(ROOMS_CLAIM)
            .and_then(serde_json::Value::as_object);
        for (name, right_names) in own.into_iter().flatten() {
            if grants.len() >= limits::GRANTED_ROOMS_MAX {
                return Err(TooMany);
            }
            // An unknown right, perhaps of a later version, does not invalidate the others.
            let right_names = right_names.as_str().unwrap_or_default().split([' ', ',']);
            let known = right_names.filter_map(|right| Rights::parse(right).ok());
            let rights = known.fold(Rights::default(), Rights::and);
            add(&mut grants.rooms, name.clone(), rights);
        }
        Ok(grants)
    }

    fn len(&self) -> usize {
        self.rooms.len() + self.prefixes.len()
    }

    /// Returns the client's rights in a room.
    #[must_use]
    pub fn rights(&self, room: &str) -> Rights {
        let named = self.rooms.get(room).copied().unwrap_or_default();
        let prefixes = self.prefixes.iter();
        let matching = prefixes.filter(|(prefix, _)| room.starts_with(prefix.as_str()));
        matching.fold(named, |rights, (_, more)| rights.and(*more))
    }

    /// Whether the client may publish to the private rooms of sockets.
    #[must_use]
    pub fn reaches_sockets(&self) -> bool {
        self.to_sockets
    }

    /// Returns the rooms that the client joins automatically.
    pub fn joined(&self) -> impl Iterator<Item = &str> {
        let rooms = self.rooms.iter();
        let joined = rooms.filter(|(_, rights)| rights.has(Right::Joined));
        joined.map(|(room, _)| room.as_str())
    }

    /// Returns the rooms that the client may be a member of, as exact names and as prefixes.
    #[must_use]
    pub fn may_be_in(&self) -> (Vec<String>, Vec<String>) {
        let of = |map: &BTreeMap<String, Rights>| {
            let rooms = map.iter().filter(|(_, rights)| rights.may_be_in());
            rooms.map(|(room, _)| room.clone()).collect()
        };
        (of(&self.rooms), of(&self.prefixes))
    }

    /// Returns the client's rights for display, one entry per room or prefix. The entry of a room
    /// combines all rules that match it.
    pub fn lines(&self) -> impl Iterator<Item = (String, Rights)> {
        let rooms = self.rooms.keys();
        let rooms = rooms.map(|room| (room.clone(), self.rights(room)));
        let prefixes = self.prefixes.iter();
        let prefixes = prefixes.map(|(room, rights)| (format!("{room}*"), *rights));
        let sockets = self.to_sockets.then(|| {
            let publish = Rights::only(Right::Publish);
            ("{socket}".to_owned(), publish)
        });
        rooms.chain(prefixes).chain(sockets)
    }

    /// Whether the client has `right` in a room. [`Right::Joined`] implies [`Right::Join`].
    pub(crate) fn allows(&self, room: &str, right: Right) -> bool {
        let rights = self.rights(room);
        match right {
            Right::Join => rights.may_be_in(),
            right => rights.has(right),
        }
    }
}

fn add(map: &mut BTreeMap<String, Rights>, name: String, rights: Rights) {
    let known = map.entry(name).or_default();
    *known = known.and(rights);
}

/// The pattern for the private rooms of sockets. Publishing to one sends a private message.
const SOCKET_PATTERN: &str = "{socket}";

/// The rooms that a rule applies to.
///
/// `{claim}` expands to the claim's value, or to one room per item if the claim is a list. A
/// trailing `*` matches any suffix. `{{` and `}}` are literal braces.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Pattern {
    /// Rooms by name.
    Rooms {
        parts: Vec<Part>,
        /// Whether the pattern ends with `*`.
        is_prefix: bool,
    },
    /// The private rooms of sockets.
    Sockets,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Text(String),
    Claim(String),
}

impl Pattern {
    fn parse(text: &str) -> Result<Self, String> {
        if text == SOCKET_PATTERN {
            return Ok(Self::Sockets);
        }
        let (mut rest, is_prefix) = match text.strip_suffix('*') {
            Some(rest) => (rest, true),
            None => (text, false),
        };
        if rest.contains('*') {
            return Err("has a * that is not at its end".to_owned());
        }
        let mut parts = Vec::new();
        let mut plain = String::new();
        while let Some(at) = rest.find(['{', '}']) {
            let (before, brace) = rest.split_at(at);
            plain.push_str(before);
            let after = &brace[1..];
            if after.starts_with(&brace[..1]) {
                plain.push_str(&brace[..1]);
                rest = &after[1..];
                continue;
            }
            let claim = match (brace.starts_with('{'), after.split_once('}')) {
                (true, Some((claim, after))) if !claim.is_empty() && !claim.contains('{') => {
                    rest = after;
                    claim
                }
                _ => {
                    return Err(
                        "has a brace without a claim name; expected a form such as {sub}"
                            .to_owned(),
                    );
                }
            };
            if claim == "socket" {
                return Err(
                    "combines {socket} with other text; {socket} must stand alone".to_owned(),
                );
            }
            if !plain.is_empty() {
                parts.push(Part::Text(std::mem::take(&mut plain)));
            }
            parts.push(Part::Claim(claim.to_owned()));
        }
        plain.push_str(rest);
        if !plain.is_empty() {
            parts.push(Part::Text(plain));
        }
        if parts.is_empty() && !is_prefix {
            return Err("is not a valid room name".to_owned());
        }
        Ok(Self::Rooms { parts, is_prefix })
    }

    /// Rejects rights that make no sense for this kind of pattern.
    fn check_rights(&self, rights: Rights) -> Result<(), String> {
        let problem = match self {
            Self::Sockets if rights != Rights::only(Right::Publish) => {
                "matches the private rooms of sockets, where only \"publish\" can be allowed"
            }
            Self::Rooms {
                is_prefix: true, ..
            } if rights.has(Right::Joined) => {
                "matches many rooms, but `joined` needs a single room"
            }
            _ => return Ok(()),
        };
        Err(problem.to_owned())
    }

    /// Returns the claims that the pattern refers to.
    fn claims(&self) -> impl Iterator<Item = &str> {
        let parts = match self {
            Self::Rooms { parts, .. } => &parts[..],
            Self::Sockets => &[],
        };
        parts.iter().filter_map(|part| match part {
            Part::Claim(claim) => Some(claim.as_str()),
            Part::Text(_) => None,
        })
    }
}

/// Expands a pattern to one name per combination of claim values, or returns `None` if there would
/// be more than `names_max`.
///
/// A missing or empty claim yields no names. Claim values are literal: `*` and braces in them have
/// no special meaning.
fn expand(parts: &[Part], claims: &Claims, names_max: usize) -> Option<Vec<String>> {
    let mut names = vec![String::new()];
    for part in parts {
        let texts = match part {
            Part::Text(text) => vec![text.clone()],
            Part::Claim(claim) => {
                let texts = claims.texts(claim).into_iter();
                texts.filter(|text| !text.is_empty()).collect()
            }
        };
        if names.len().saturating_mul(texts.len()) > names_max {
            return None;
        }
        let longer = |name: &String| texts.iter().map(|text| format!("{name}{text}")).collect();
        names = names.iter().flat_map::<Vec<_>, _>(longer).collect();
    }
    Some(names)
}

/// One thing that a client may do with a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Right {
    /// Join the room.
    Join,
    /// Publish to the room.
    Publish,
    /// List the room's members.
    Members,
    /// Read the room's history.
    History,
    /// Subscribe to changes in the room's membership.
    Presence,
    /// The client joins the room automatically when it connects, and cannot leave it.
    Joined,
}

const RIGHT_NAMES: [(&str, Right); 6] = [
    ("join", Right::Join),
    ("publish", Right::Publish),
    ("members", Right::Members),
    ("history", Right::History),
    ("presence", Right::Presence),
    ("joined", Right::Joined),
];

impl Right {
    /// Returns the right's name in the policy file.
    #[must_use]
    pub fn word(self) -> &'static str {
        let name = RIGHT_NAMES.iter().find(|(_, right)| *right == self);
        name.expect("every right has a name").0
    }

    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// A set of [`Right`]s.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Rights(u8);

impl Rights {
    /// Parses rights that are separated by spaces or commas.
    ///
    /// # Errors
    /// A message that names the unknown right.
    pub fn parse(words: &str) -> Result<Self, String> {
        let mut rights = Self::default();
        let is_separator = |c: char| c == ',' || c.is_whitespace();
        for name in words.split(is_separator).filter(|name| !name.is_empty()) {
            let Some((_, right)) = RIGHT_NAMES.iter().find(|(known, _)| *known == name) else {
                let known = RIGHT_NAMES.map(|(name, _)| name).join(" ");
                return Err(format!("has the unknown right `{name}`; expected: {known}"));
            };
            rights = rights.and(Self::only(*right));
        }
        Ok(rights)
    }

    /// Returns the set that contains only `right`.
    #[must_use]
    pub const fn only(right: Right) -> Self {
        Self(right.bit())
    }

    /// Returns the union of two sets.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether the set contains `right`.
    #[must_use]
    pub const fn has(self, right: Right) -> bool {
        self.0 & right.bit() != 0
    }

    /// Whether these rights allow a client to be a member of the room.
    #[must_use]
    pub const fn may_be_in(self) -> bool {
        self.has(Right::Join) || self.has(Right::Joined)
    }
}

impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = RIGHT_NAMES.iter().filter(|(_, right)| self.has(*right));
        let names: Vec<_> = names.map(|(name, _)| *name).collect();
        f.write_str(&names.join(" "))
    }
}

#[cfg(test)]
mod tests;
