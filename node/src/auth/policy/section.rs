//! Selects the section of the policy that applies to a namespace, and decides whom it admits.

use roomcast_types::namespace_pattern::NamespacePattern;

use super::binding::Binding;
use super::parse::CONNECT;
use super::rule::{ClientRule, Rule};
use crate::auth::jwt::Claims;

/// The rules for the namespaces that match one header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Section {
    /// The line of the header.
    pub(super) line: usize,
    pub(super) header: NamespacePattern,
    /// Set if the header contains claims. It then matches names in place of `header`.
    pub(super) binding: Option<Binding>,
    /// Restricts connects, in addition to `binding`.
    pub(super) connect: Option<ClientRule>,
    /// The rules for clients with a token.
    pub(super) authenticated: Vec<Rule>,
    /// The rules for clients without a token. `None` rejects such clients.
    pub(super) guests: Option<Vec<Rule>>,
    /// Restricts durable subscribers. With `None`, every client with a token may be one.
    pub(super) subscribers: Option<ClientRule>,
}

/// A line that restricts connects, its key, and why it rejects a token, if it does.
type Check<'a> = (usize, &'a str, Option<String>);

impl Section {
    /// Returns the rules for all clients. A value must stay out of the rooms of each.
    pub(super) fn all(&self) -> Vec<&Rule> {
        let guests = self.guests.iter().flatten();
        self.authenticated.iter().chain(guests).collect()
    }

    pub(super) fn matches(&self, namespace: &str) -> bool {
        match &self.binding {
            Some(binding) => binding.matches(namespace),
            None => self.header.fit(namespace).is_some(),
        }
    }

    /// Whether some tokens may not connect.
    pub(super) fn is_restricted(&self) -> bool {
        self.binding.is_some() || self.connect.as_ref().is_some_and(ClientRule::restricts)
    }

    pub(super) fn checks(&self, namespace: &str, claims: &Claims) -> Vec<Check<'_>> {
        let mut all = Vec::new();
        if let Some(binding) = &self.binding {
            all.push((
                self.line,
                self.header.as_str(),
                binding.problem(namespace, claims),
            ));
        }
        if let Some(rule) = &self.connect {
            all.push((rule.line, CONNECT, rule.problem(claims)));
        }
        all
    }

    /// Whether the header's claims or `connect` keep a client out.
    pub(super) fn excludes(&self, namespace: &str, claims: Option<&Claims>) -> bool {
        let Some(claims) = claims else {
            return self.is_restricted();
        };
        let checks = self.checks(namespace, claims);
        checks.iter().any(|(_, _, problem)| problem.is_some())
    }

    /// The length of the header's fixed beginning. An exact name exceeds every pattern.
    fn beginning(&self) -> usize {
        let end = if self.binding.is_some() { '{' } else { '*' };
        self.header.as_str().find(end).unwrap_or(usize::MAX)
    }

    /// Orders a restricted section and its competitors. A longer header alone must not lift a
    /// restriction, because `/*-notifications` is not more specific than `/org-{org}`.
    fn strength(&self) -> (usize, bool, bool) {
        let is_bound = self.binding.is_some();
        (
            self.beginning(),
            is_bound,
            is_bound || self.connect.is_some(),
        )
    }
}

/// Returns the most specific section that matches. The choice never depends on a token, so a
/// rejected client cannot fall back to a broader section.
pub(super) fn select<'a>(all: &'a [Section], namespace: &str) -> Option<&'a Section> {
    let mut matching: Vec<_> = all.iter().filter(|it| it.matches(namespace)).collect();
    let restricted = matching.iter().filter(|it| it.is_restricted());
    if let Some(strongest) = restricted.map(|it| it.strength()).max() {
        matching.retain(|it| it.strength() >= strongest);
    }
    matching.into_iter().max_by_key(|it| match &it.binding {
        Some(binding) => (None, binding.rank(namespace)),
        None => (Some(it.header.closeness()), None),
    })
}
