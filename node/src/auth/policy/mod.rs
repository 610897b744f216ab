//! The document's policy, which says what clients of the built-in handler may do in which rooms.
//!
//! Everything that is not listed is forbidden. Restrictions on connecting hold for every handler.
//!
//! ```toml
//! ["/"]
//! "lobby"        = "join publish history"
//! "user:{sub}"   = "joined history"
//! "team:{teams}" = "join publish members history"
//! "news"         = ["join history", { allow = "publish", when = { role = "moderator" } }]
//! ["/".guests]
//! "lobby"        = "join history"
//! ```
//!
//! - `parse`: reads the document's tables into [`Permissions`].
//! - `section`: which section applies to a namespace, and whom it admits.
//! - `binding`: a header that binds its namespaces to claims.
//! - `rule`: one rule, with its conditions and its limits on events.
//! - `pattern`: the rooms that a rule applies to.
//! - `ownership`: which value owns a room that several values could name.
//! - `grants`: the rules with one client's claims substituted.
//! - `rooms_claim`: the rights that a token's `rooms` claim adds.
//! - `explain`: names the rules that allow or deny an action.
//! - `mistakes`: rejects a policy that does not mean what it seems to.
//! - `near_miss`: finds restrictions that a typing mistake has turned into something else.
//! - `retain`: turns a line's `retain` into a rule for the retention of rooms.
//! - `changes`: names the lines in which two policies differ.
//! - `losses`: names the rights that one client loses through another policy.

mod binding;
mod changes;
mod explain;
mod grants;
mod losses;
mod mistakes;
mod near_miss;
mod ownership;
mod parse;
mod pattern;
mod retain;
mod rooms_claim;
mod rule;
mod section;

pub(crate) use explain::Action;
pub(crate) use grants::{Grants, TooMany};
pub(crate) use mistakes::has_placeholder;
pub(crate) use pattern::Room;
pub(crate) use retain::Retained;
pub(crate) use roomcast_types::rights::Rights;
use rooms_claim::RoomsClaim;
pub(crate) use rule::{EventFacts, EventLimits, SIZE_FORM, Violation, check_event_name};
use section::Section;

use crate::auth::jwt::Claims;

/// The error message for an excluded client. It does not reveal the policy's conditions.
pub(crate) const EXCLUDED: &str = "the policy does not admit this client to this namespace";

/// A parsed policy.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Permissions {
    sections: Vec<Section>,
    retained: Vec<Retained>,
}

impl Permissions {
    /// Parses the policy in a document, and ignores the document's other keys.
    ///
    /// # Errors
    /// A description of the first problem and its line, worded to follow the file's name.
    pub(crate) fn of_document(text: &str) -> Result<Self, String> {
        parse::tables(text, Self::is_namespace_key)
    }

    /// Whether a top-level key of a document belongs to the policy.
    pub(crate) fn is_namespace_key(key: &str) -> bool {
        key.starts_with(['/', '*'])
    }

    /// Parses a text that has only a policy.
    #[cfg(test)]
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        parse::tables(text, |_| true)
    }

    /// Whether the policy lists no namespace.
    pub(crate) fn is_empty(&self) -> bool {
        self.sections.is_empty()
    }

    /// Returns the rules of all `retain` keys. No two have the same namespaces and rooms.
    pub(crate) fn retentions(&self) -> Vec<Retained> {
        self.retained.clone()
    }

    /// Whether a namespace is listed, by name or by pattern.
    #[must_use]
    pub(crate) fn lists(&self, namespace: &str) -> bool {
        self.sections.iter().any(|it| it.matches(namespace))
    }

    /// Whether a namespace admits clients without a token.
    #[must_use]
    pub(crate) fn takes_guests(&self, namespace: &str) -> bool {
        let rules = self.rules(namespace);
        rules.is_some_and(|rules| rules.guests.is_some() && !rules.is_restricted())
    }

    /// Whether a header's claims or a `connect` line keep a client out of a namespace.
    pub(crate) fn excludes(&self, namespace: &str, claims: Option<&Claims>) -> bool {
        self.rules(namespace)
            .is_some_and(|rules| rules.excludes(namespace, claims))
    }

    /// Identifies the customer that owns a namespace: by the header's first claim and its value, or
    /// by the name of a restricted namespace that has a section of its own.
    pub(crate) fn customer<'a>(&'a self, namespace: &'a str) -> Option<(&'a str, &'a str)> {
        let rules = self.rules(namespace).filter(|it| it.is_restricted())?;
        let is_named = namespace != "/" && rules.header.as_str() == namespace;
        match &rules.binding {
            Some(binding) => binding.first_value(namespace),
            None => is_named.then_some(("", namespace)),
        }
    }

    /// Returns what a client may do in a namespace, or `None` if it may not connect. A client
    /// without claims is a guest.
    ///
    /// # Errors
    /// [`TooMany`] if the claims expand to too many rooms.
    pub(crate) fn grants(
        &self,
        namespace: &str,
        claims: Option<&Claims>,
    ) -> Result<Option<Grants>, TooMany> {
        let Some(rules) = self.rules(namespace) else {
            return Ok(None);
        };
        match (claims, &rules.guests) {
            _ if rules.excludes(namespace, claims) => Ok(None),
            (Some(claims), _) => {
                let own = self.rooms_claim(namespace, claims);
                Grants::of(&rules.authenticated, &rules.all(), claims, own).map(Some)
            }
            (None, Some(guests)) => {
                Grants::of(guests, &[], &Claims::default(), RoomsClaim::default()).map(Some)
            }
            (None, None) => Ok(None),
        }
    }

    /// Whether a client may be a durable subscriber.
    pub(crate) fn allows_subscriber(&self, namespace: &str, claims: Option<&Claims>) -> bool {
        let rule = self
            .rules(namespace)
            .and_then(|rules| rules.subscribers.as_ref());
        rule.is_none_or(|rule| claims.is_some_and(|claims| rule.problem(claims).is_none()))
    }

    /// Returns the claims that a namespace's rules refer to and that `claims` lacks.
    #[must_use]
    pub(crate) fn missing(&self, namespace: &str, claims: &Claims) -> Vec<&str> {
        let rules = self.rules(namespace).into_iter();
        let named = rules
            .flat_map(|rules| &rules.authenticated)
            .flat_map(|rule| rule.rooms.claims());
        let mut missing: Vec<&str> = named.filter(|name| claims.texts(name).is_empty()).collect();
        missing.sort_unstable();
        missing.dedup();
        missing
    }

    /// Returns the namespace names and patterns as written in the document.
    pub(crate) fn namespaces(&self) -> impl Iterator<Item = &str> {
        self.sections.iter().map(|it| it.header.as_str())
    }

    /// Returns the rules of the most specific name or pattern that matches.
    fn rules(&self, namespace: &str) -> Option<&Section> {
        section::select(&self.sections, namespace)
    }
}

#[cfg(test)]
mod tests;
