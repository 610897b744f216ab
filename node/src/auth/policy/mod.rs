//! The permission file: who may do what in which rooms, where no program of the user's decides.
//! What is not listed is forbidden.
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
//! In reading order: the file (here), what a rule allows, for which rooms it does, and what one
//! client may do by all of them.

mod rights;

mod pattern;

mod grants;

#[cfg(test)]
mod tests;

use std::path::Path;

use toml::{Table, Value};

use crate::auth::jwt::Claims;
use crate::config::NamespacePattern;
use crate::config::text;
pub use grants::{Grants, TooMany};
use pattern::Pattern;
pub use rights::{Right, Rights};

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
    known: Vec<Rule>,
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
                .map_err(|wrong| format!("has the namespace `{name}`, which {wrong}"))?;
            let Value::Table(rules) = rules else {
                return Err(format!(
                    "has `{name}` outside of a namespace: list rooms below a header such as \
                     [\"/\"]"
                ));
            };
            let rules = NamespaceRules::read(rules).map_err(|wrong| format!("{name}: {wrong}"))?;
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
            (Some(claims), _) => Grants::of(&rules.known, claims).map(Some),
            (None, Some(guests)) => Grants::of(guests, &Claims::default()).map(Some),
            (None, None) => Ok(None),
        }
    }

    /// Returns the claims that a namespace's rules refer to and that `claims` lacks.
    #[must_use]
    pub fn missing(&self, namespace: &str, claims: &Claims) -> Vec<&str> {
        let rules = self.rules(namespace).into_iter();
        let named = rules
            .flat_map(|rules| &rules.known)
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
        let fitting = self.namespaces.iter().filter_map(|(pattern, rules)| {
            let fit = pattern.fit(namespace)?;
            Some((fit, rules))
        });
        let (_, rules) = fitting.max_by_key(|(fit, _)| *fit)?;
        Some(rules)
    }
}

impl NamespaceRules {
    fn read(table: Table) -> Result<Self, String> {
        let mut rules = Self::default();
        for (name, value) in table {
            match value {
                Value::Table(guests) if name == GUESTS => rules.guests = Some(of_guests(guests)?),
                value => rules.known.push(Rule::read(&name, &value)?),
            }
        }
        Ok(rules)
    }
}

fn of_guests(table: Table) -> Result<Vec<Rule>, String> {
    let read = |(name, value): (String, Value)| {
        let rule = Rule::read(&name, &value).map_err(|wrong| format!("{GUESTS}: {wrong}"))?;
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
        let of_room = |wrong: String| format!("`{name}` {wrong}");
        let rooms = Pattern::parse(name).map_err(of_room)?;
        let rights = match value {
            Value::String(words) => Rights::parse(words),
            _ => Err(
                "needs a quoted list of rights, for example \"join publish history\"".to_owned(),
            ),
        };
        let rights = rights.map_err(of_room)?;
        rooms.refuse(rights).map_err(of_room)?;
        Ok(Self { rooms, rights })
    }
}
