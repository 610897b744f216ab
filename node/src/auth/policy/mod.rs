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

/// The table of a namespace for clients without a token.
const GUESTS: &str = "guests";

/// What a permission file says.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Permissions {
    namespaces: Vec<(NamespacePattern, NamespaceRules)>,
}

/// The rules of the namespaces that one name or pattern stands for.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct NamespaceRules {
    /// For clients with a token.
    known: Vec<Rule>,
    /// For those without one; `None`: they are not let in.
    guests: Option<Vec<Rule>>,
}

/// One line.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Rule {
    rooms: Pattern,
    rights: Rights,
}

impl Permissions {
    /// Reads a file. Blocks.
    ///
    /// # Errors
    /// What is wrong, as the end of a sentence that begins with the file's name.
    pub fn read(path: &Path) -> Result<Self, String> {
        Self::parse(&text::read(path)?)
    }

    /// Reads the text of such a file.
    ///
    /// # Errors
    /// The first thing that is wrong, and where.
    pub fn parse(text: &str) -> Result<Self, String> {
        let table: Table = text
            .parse()
            .map_err(|error: toml::de::Error| format!("is no TOML: {}", error.message()))?;
        let mut namespaces = Vec::new();
        for (name, rules) in table {
            let pattern = NamespacePattern::parse(&name)
                .map_err(|wrong| format!("has the namespace `{name}`, which {wrong}"))?;
            let Value::Table(rules) = rules else {
                return Err(format!(
                    "has `{name}` outside of a namespace: rooms stand below a line such as [\"/\"]"
                ));
            };
            let rules = NamespaceRules::read(rules).map_err(|wrong| format!("{name}: {wrong}"))?;
            namespaces.push((pattern, rules));
        }
        if namespaces.is_empty() {
            return Err("has no namespace: nobody may do anything".to_owned());
        }
        Ok(Self { namespaces })
    }

    /// Whether a namespace is listed, by name or by pattern.
    #[must_use]
    pub fn lists(&self, namespace: &str) -> bool {
        self.rules(namespace).is_some()
    }

    /// Whether a namespace lets clients in that have no token.
    #[must_use]
    pub fn takes_guests(&self, namespace: &str) -> bool {
        let rules = self.rules(namespace);
        rules.is_some_and(|rules| rules.guests.is_some())
    }

    /// What a client may do in a namespace; without claims it is a guest. `None`: it is not let in.
    ///
    /// # Errors
    /// When its claims stand for too many rooms.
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

    /// Claims that rules of a namespace name, and these claims do not have.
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

    /// Names and patterns of its namespaces, as they were written.
    pub fn namespaces(&self) -> impl Iterator<Item = &str> {
        self.namespaces.iter().map(|(pattern, _)| pattern.as_str())
    }

    /// Those of the name or pattern that fits best.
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
                "{GUESTS}: `{name}` names the claim `{claim}`, and guests have no token"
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
            _ => Err("needs words in quotes, for example \"join publish history\"".to_owned()),
        };
        let rights = rights.map_err(of_room)?;
        rooms.refuse(rights).map_err(of_room)?;
        Ok(Self { rooms, rights })
    }
}
