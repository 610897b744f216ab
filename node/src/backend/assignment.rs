//! Who serves a namespace according to the document: the backends of its owners, a webhook, or
//! neither.
//!
//! The most specific entry of `backends` and `webhooks` decides. Every node checks this whenever it
//! chooses a backend, so a registered pattern never gets a namespace that belongs to someone else.

use std::fmt;
use std::sync::Arc;

use roomcast_platform::https::redacted;

use super::pattern_map::PatternMap;
use crate::api::messages;
use crate::config::{
    BackendOwners, Derived, Document, LiveDocument, Mode, NamespacePattern, Permissions, Webhook,
};
use crate::socketio::Refusal;

/// What the document says about one namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Assignment {
    /// This node has no document, so clients must retry.
    Unknown,
    /// No entry matches. The built-in handler serves the namespace, and in development any backend
    /// can take it over.
    Unowned,
    /// Only backends with these tokens serve the namespace, and clients wait for them.
    Backends(Arc<Ownership>),
    Webhook(Arc<Webhook>),
}

/// An entry of `backends`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Ownership {
    pub(super) pattern: NamespacePattern,
    /// The names of API tokens.
    pub(super) owners: Vec<String>,
}

impl Ownership {
    /// Whether a Rust application may serve the namespaces with its own handlers.
    pub(crate) fn allows_embedded(&self) -> bool {
        self.owners.iter().any(|it| it == BackendOwners::EMBEDDED)
    }
}

impl Assignment {
    /// Whether a socket that was admitted under `earlier` may stay. It may not if an owner that
    /// could have admitted it no longer serves its namespace.
    pub(super) fn continues(&self, earlier: &Self) -> bool {
        match (self, earlier) {
            (Self::Unowned, Self::Unowned) => true,
            (Self::Backends(now), Self::Backends(then)) => {
                then.owners.iter().all(|owner| now.owners.contains(owner))
            }
            (Self::Webhook(now), Self::Webhook(then)) => now.url == then.url,
            _ => false,
        }
    }

    /// The entry's key.
    pub(super) fn pattern(&self) -> Option<&NamespacePattern> {
        match self {
            Self::Unknown | Self::Unowned => None,
            Self::Backends(ownership) => Some(&ownership.pattern),
            Self::Webhook(webhook) => Some(&webhook.namespaces),
        }
    }
}

impl fmt::Display for Assignment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown | Self::Unowned => f.write_str("the built-in handler"),
            Self::Backends(it) => write!(f, "the backends of {:?}", it.owners.join(" ")),
            Self::Webhook(it) => write!(f, "the webhook {}", redacted(&it.url)),
        }
    }
}

/// The assignments of one document, indexed for lookups.
#[derive(Debug, Default)]
pub(super) struct Assignments {
    /// `None` without a document.
    policy: Option<Arc<Permissions>>,
    entries: PatternMap<Assignment>,
    /// Whether any backend may serve an unowned namespace.
    pub(super) is_development: bool,
    has_tokens: bool,
}

impl Assignments {
    pub(super) fn following(live: LiveDocument) -> Derived<Self> {
        Derived::new(live, |document| Self::of(document.map(|it| &**it)))
    }

    pub(super) fn of(document: Option<&Document>) -> Self {
        let Some(document) = document else {
            return Self::default();
        };
        let mut entries = PatternMap::default();
        for webhook in &document.webhooks {
            let assignment = Assignment::Webhook(Arc::new(webhook.clone()));
            entries.insert(webhook.namespaces.clone(), assignment);
        }
        for (pattern, owners) in document.backends.iter() {
            let ownership = Ownership {
                pattern: pattern.clone(),
                owners: owners.to_vec(),
            };
            entries.insert(pattern.clone(), Assignment::Backends(Arc::new(ownership)));
        }
        Self {
            policy: Some(Arc::clone(&document.policy)),
            entries,
            is_development: document.mode == Mode::Development,
            has_tokens: document.api_tokens.is_some(),
        }
    }

    /// Returns the assignment of a namespace. For the text of a pattern, it returns the most
    /// specific entry that covers the whole pattern, because only a `*` can match a `*`.
    pub(super) fn get(&self, namespace: &str) -> Assignment {
        let matching = self.entries.matching(namespace);
        // Of two patterns of equal length, `max_by_key` would prefer the later one over the text
        // itself.
        match matching.max_by_key(|(fit, it)| (*fit, is_key(it, namespace))) {
            Some((_, assignment)) => assignment.clone(),
            None if self.policy.is_some() => Assignment::Unowned,
            None => Assignment::Unknown,
        }
    }

    /// Whether the permission policy lists a namespace.
    pub(super) fn lists(&self, namespace: &str) -> bool {
        self.policy.as_ref().is_some_and(|it| it.lists(namespace))
    }

    /// Whether a backend whose API token has the name `token` may serve such a namespace.
    pub(super) fn permits(&self, assignment: &Assignment, token: &str) -> bool {
        match assignment {
            Assignment::Unknown | Assignment::Webhook(_) => false,
            Assignment::Unowned => self.is_development,
            Assignment::Backends(_) if self.is_development && !self.has_tokens => true,
            Assignment::Backends(it) => it.owners.iter().any(|it| it == token),
        }
    }

    /// Returns the first of the names and patterns that `token` may not register.
    pub(super) fn first_foreign<'a>(
        &self,
        token: &str,
        mut registered: impl Iterator<Item = &'a NamespacePattern>,
    ) -> Option<&'a NamespacePattern> {
        registered.find(|pattern| !self.permits(&self.get(pattern.as_str()), token))
    }

    /// Returns the error for a registration that [`Self::first_foreign`] has found. The SDKs parse
    /// the namespace from its message.
    pub(super) fn rejection(&self, token: &str, pattern: &NamespacePattern) -> Refusal {
        let (name, assignment) = (pattern.as_str(), self.get(pattern.as_str()));
        // The caller has no token, or the operator's.
        let is_listed = !token.is_empty() && !token.starts_with('(');
        let owner = if is_listed { token } else { "NAME_OF_A_TOKEN" };
        let (owners, rest) = match &assignment {
            Assignment::Unknown => return messages::no_document(),
            Assignment::Backends(it) if it.pattern == *pattern => {
                (format!("{} {owner}", it.owners.join(" ")), "")
            }
            Assignment::Webhook(it) if it.namespaces == *pattern => {
                (owner.to_owned(), " instead of the webhook")
            }
            _ => (owner.to_owned(), ""),
        };
        let caller = match token {
            "" => "a caller without a token".to_owned(),
            _ => format!("the token {token}"),
        };
        Refusal::forbidden(format!(
            "{caller} does not own the namespace {name}; expected in the document: \
             backends = {{ {name:?} = {owners:?} }}{rest}"
        ))
    }
}

fn is_key(assignment: &Assignment, text: &str) -> bool {
    assignment.pattern().is_some_and(|it| it.as_str() == text)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A document in which `shop` and `games` are tokens.
    pub(in crate::backend) fn document(mode: Mode, text: &str) -> Document {
        let names = ["shop", "games"];
        let tokens = names.map(|name| format!("{name} backend {name}-0123456789abcdef\n"));
        let secret = format!("whsec_{}", "A".repeat(32));
        let signing = match text.contains("webhooks") {
            true => "webhook_secret_file = 'secret'",
            false => "",
        };
        let text = format!("api_token_file = 'tokens'\n{signing}\n{text}");
        let files = [("tokens", &*tokens.concat()), ("secret", &*secret)];
        Document::of(mode, &text, &files)
    }

    fn assignments(mode: Mode, text: &str) -> Assignments {
        Assignments::of(Some(&document(mode, text)))
    }

    const ENTRIES: &str = "backends = { '/*' = 'shop', '/game-*' = 'games', '/own' = 'embedded' }\n\
        webhooks = { '/hooks-*' = 'https://app.example/hooks' }";

    #[test]
    fn a_token_may_register_what_the_most_specific_entry_gives_it() {
        let assignments = assignments(Mode::Production, ENTRIES);
        for (token, registered, is_permitted) in [
            ("shop", "/a", true),
            ("shop", "/*", true),
            ("shop", "/g*", true),
            ("shop", "*", false),
            ("shop", "/game-1", false),
            ("shop", "/game-x*", false),
            ("shop", "/hooks-1", false),
            ("games", "/game-*", true),
            ("games", "/game-*/lobby", true),
            ("games", "/game*", false),
            ("shop", "/own", false),
            ("(operator)", "/a", false),
        ] {
            let pattern = NamespacePattern::parse(registered).unwrap();
            let foreign = assignments.first_foreign(token, [&pattern].into_iter());
            assert_eq!(foreign.is_none(), is_permitted, "{token} {registered}");
        }
    }

    #[test]
    fn a_rejection_shows_the_entry_that_would_permit_the_registration() {
        let assignments = assignments(Mode::Production, ENTRIES);
        for (token, registered, entry) in [
            ("shop", "/game-1", r#"{ "/game-1" = "shop" }"#),
            ("shop", "/game-*", r#"{ "/game-*" = "games shop" }"#),
            ("shop", "/hooks-*", r#"= "shop" } instead of the webhook"#),
            ("(operator)", "/a", r#"{ "/a" = "NAME_OF_A_TOKEN" }"#),
        ] {
            let pattern = NamespacePattern::parse(registered).unwrap();
            let message = assignments.rejection(token, &pattern).message;
            assert!(message.ends_with(entry), "{message}");
        }
    }

    #[test]
    fn only_development_mode_lets_any_backend_serve_an_unowned_namespace() {
        let owned = "backends = { '/a' = 'shop' }";
        let without_tokens = Document::of(Mode::Development, owned, &[]);
        for (assignments, expected) in [
            (assignments(Mode::Production, owned), [false, false]),
            (assignments(Mode::Development, owned), [false, true]),
            (Assignments::of(Some(&without_tokens)), [true, true]),
            (Assignments::of(None), [false, false]),
        ] {
            let permits = |name| assignments.permits(&assignments.get(name), "games");
            assert_eq!(["/a", "/b"].map(permits), expected);
        }
    }

    #[test]
    fn a_socket_stays_unless_its_handler_or_an_owner_is_replaced() {
        let of = |text| assignments(Mode::Production, text).get("/a");
        let (shop, both) = ("backends.'/a' = 'shop'", "backends.'/*' = 'games shop'");
        let hook = "webhooks.'/a' = 'https://a.example/'";
        for (before, after, stays) in [
            ("", "", true),
            (shop, both, true),
            (hook, "webhooks.'/*' = 'https://a.example/'", true),
            (both, shop, false),
            ("", shop, false),
            (shop, "", false),
            (shop, hook, false),
            (hook, "webhooks.'/a' = 'https://b.example/'", false),
        ] {
            assert_eq!(of(after).continues(&of(before)), stays, "{before} {after}");
        }
    }
}
