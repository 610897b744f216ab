//! The registry that maps namespace names to handlers.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use roomcast_types::limits;

use super::Handler;
use super::callbacks::{SharedCallbacks, callbacks};
use crate::auth::Authenticator;
use crate::socketio::Socket;

/// A predicate on namespace names.
type Pattern = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// Wraps the handler of a namespace.
type Wrapper = Arc<dyn Fn(SharedCallbacks) -> SharedCallbacks + Send + Sync>;

/// Provides the callbacks of namespaces that are opened while the node runs.
pub(crate) trait Resolver: Send + Sync + 'static {
    /// Resolves a namespace that is being served, or will be again shortly.
    fn resolve(&self, name: &str) -> Option<SharedCallbacks>;

    /// Resolves a namespace that nothing else has opened.
    fn last_resort(&self, name: &str) -> Option<SharedCallbacks>;

    /// Whether [`Resolver::last_resort`] opens a namespace because it is known to be in use.
    fn knows(&self, name: &str) -> bool;

    /// Names who decides about the clients of a namespace now, or who has admitted its `socket`.
    fn owner(&self, name: &str, socket: Option<&Socket>) -> String;
}

/// The handlers of a node, by namespace. A namespace is closed unless it is opened explicitly.
#[derive(Clone, Default)]
pub struct Namespaces {
    exact: BTreeMap<String, SharedCallbacks>,
    resolver: Option<Arc<dyn Resolver>>,
    /// Patterns in the order of registration, which is the order in which they are tried.
    matching: Vec<(Pattern, SharedCallbacks)>,
    every_other: Option<SharedCallbacks>,
    wrapper: Option<Wrapper>,
    /// The application state that all handlers share.
    state: http::Extensions,
    /// Holds the document's rules for clients. Without one, all clients are guests.
    authenticator: Option<Authenticator>,
    /// Whether a durable subscriber needs an identity.
    pub(crate) requires_subscriber_identity: bool,
}

impl fmt::Debug for Namespaces {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Namespaces")
            .field("exact", &self.exact.keys())
            .field("resolver", &self.resolver.is_some())
            .field("matching", &self.matching.len())
            .field("every_other", &self.every_other.is_some())
            .finish()
    }
}

impl Namespaces {
    /// Creates a registry with no open namespace.
    #[must_use]
    pub fn closed() -> Self {
        Self::default()
    }

    /// Opens one namespace. `name` must start with a slash.
    #[must_use]
    pub fn open(mut self, name: impl Into<String>, handler: impl Handler) -> Self {
        self.exact.insert(name.into(), callbacks(Arc::new(handler)));
        self
    }

    /// Opens every namespace for whose name, including the leading slash, `matches` returns true.
    ///
    /// Exact names take precedence, and patterns are tried in the order of these calls. A cluster
    /// setting limits the number of namespaces.
    #[must_use]
    pub fn open_matching(
        mut self,
        matches: impl Fn(&str) -> bool + Send + Sync + 'static,
        handler: impl Handler,
    ) -> Self {
        self.matching
            .push((Arc::new(matches), callbacks(Arc::new(handler))));
        self
    }

    /// Opens every namespace that is not opened by name or pattern.
    #[must_use]
    pub fn open_every_other(self, handler: impl Handler) -> Self {
        self.with_every_other(callbacks(Arc::new(handler)))
    }

    /// Sets the state that [`crate::Socket::state`] and [`crate::Io::state`] return.
    #[must_use]
    pub fn with_state(mut self, state: http::Extensions) -> Self {
        self.state = state;
        self
    }

    /// Authenticates the clients of all namespaces, whichever handler serves them.
    #[must_use]
    pub(crate) fn with_authenticator(mut self, authenticator: Authenticator) -> Self {
        self.authenticator = Some(authenticator);
        self
    }

    /// Wraps every handler, however its namespace was opened.
    pub(crate) fn with_wrapper(
        mut self,
        wrap: impl Fn(SharedCallbacks) -> SharedCallbacks + Send + Sync + 'static,
    ) -> Self {
        self.wrapper = Some(Arc::new(wrap));
        self
    }

    /// Whether a namespace was opened by its exact name.
    pub(crate) fn serves_by_name(&self, name: &str) -> bool {
        self.exact.contains_key(name)
    }

    pub(crate) fn authenticator(&self) -> Option<&Authenticator> {
        self.authenticator.as_ref()
    }

    /// Whether a document is in effect. Otherwise clients must retry, whatever their namespace.
    pub(crate) fn admits_clients(&self) -> bool {
        let authenticator = self.authenticator.as_ref();
        authenticator.is_none_or(|it| it.rules_for_admission().is_some())
    }

    pub(crate) fn state(&self) -> &http::Extensions {
        &self.state
    }

    /// Consults `resolver` for namespaces that are not opened by name: once before the patterns,
    /// and again if nothing else matches.
    pub(crate) fn with_resolver(mut self, resolver: impl Resolver) -> Self {
        self.resolver = Some(Arc::new(resolver));
        self
    }

    /// Sets the callbacks of every namespace that is not opened by name or pattern.
    pub(crate) fn with_every_other(mut self, callbacks: SharedCallbacks) -> Self {
        self.every_other = Some(callbacks);
        self
    }

    /// Whether a namespace is open, and not only because this node has no document yet.
    pub(crate) fn is_in_use(&self, name: &str) -> bool {
        let resolver = self.resolver.as_ref();
        self.serves_by_name(name)
            || self.every_other.is_some()
            || self.matching.iter().any(|(matches, _)| matches(name))
            || resolver
                .is_some_and(|resolver| resolver.resolve(name).is_some() || resolver.knows(name))
    }

    /// See [`Resolver::owner`]. It is empty for a namespace that no document can reassign.
    pub(crate) fn owner(&self, name: &str, socket: Option<&Socket>) -> String {
        let resolver = self
            .resolver
            .as_ref()
            .filter(|_| !self.serves_by_name(name));
        resolver.map_or_else(String::new, |it| it.owner(name, socket))
    }

    /// Returns the handler of a namespace, if it is open.
    pub(crate) fn find(&self, name: &str) -> Option<SharedCallbacks> {
        let handler = self.find_unwrapped(name)?;
        Some(match &self.wrapper {
            Some(wrap) => wrap(handler),
            None => handler,
        })
    }

    fn find_unwrapped(&self, name: &str) -> Option<SharedCallbacks> {
        if name.len() > limits::NAMESPACE_NAME_BYTES_MAX {
            return None;
        }
        let matching = || {
            let mut patterns = self.matching.iter();
            patterns.find(|(matches, _)| matches(name))
        };
        if let Some(exact) = self.exact.get(name) {
            return Some(Arc::clone(exact));
        }
        let resolver = self.resolver.as_ref();
        resolver
            .and_then(|resolver| resolver.resolve(name))
            .or_else(|| matching().map(|(_, handler)| Arc::clone(handler)))
            .or_else(|| self.every_other.clone())
            .or_else(|| resolver?.last_resort(name))
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;

    use super::*;
    use crate::socketio::{
        Ack, Admission, ConnectAttempt, ConnectRequest, Decision, Event, Known, Socket, Unadmitted,
    };

    /// Admits every client with the handler's own name as the identity.
    struct Named(&'static str);

    #[async_trait]
    impl Handler for Named {
        async fn decide_with(
            &self,
            _: &ConnectRequest<'_>,
            _: Known<'_>,
        ) -> Result<Decision, Unadmitted> {
            Ok(Admission {
                identity: Some(self.0.to_owned()),
                ..Admission::default()
            }
            .into())
        }

        async fn on_connect(&self, _: &Socket) {}
        async fn on_event(&self, _: &Socket, _: Event, _: Option<Ack>) {}
        async fn on_disconnect(&self, _: &Socket, _: &str) {}
    }

    struct OnlyRoomSevenAndEight;

    impl Resolver for OnlyRoomSevenAndEight {
        fn owner(&self, _: &str, _: Option<&Socket>) -> String {
            String::new()
        }

        fn resolve(&self, name: &str) -> Option<SharedCallbacks> {
            let opened = callbacks(Arc::new(Named("opened")));
            ["/room-7", "/room-8"].contains(&name).then_some(opened)
        }

        fn last_resort(&self, name: &str) -> Option<SharedCallbacks> {
            let opened = callbacks(Arc::new(Named("opened at last")));
            ["/room-x", "/other"].contains(&name).then_some(opened)
        }

        fn knows(&self, name: &str) -> bool {
            self.last_resort(name).is_some()
        }
    }

    async fn served(namespaces: &Namespaces, name: &str) -> Option<String> {
        let remote = ([127, 0, 0, 1], 1).into();
        let handshake =
            roomcast_engine::Handshake::new(Vec::new(), &http::HeaderMap::new(), remote).into();
        let request = ConnectRequest {
            namespace: name,
            auth: &serde_json::Value::Null,
            handshake: &handshake,
        };
        let handler = namespaces.find(name)?;
        let attempt = ConnectAttempt {
            request,
            claims: None,
            socket: roomcast_types::ids::SocketId([1; 16]),
            session: &crate::socketio::testing::session(1),
            named_rooms: None,
        };
        let decision = handler.admit(&attempt).await;
        decision
            .expect("every client is admitted")
            .admission
            .identity
    }

    #[tokio::test]
    async fn a_name_wins_over_patterns_and_the_first_pattern_over_later_ones() {
        let is_number = |name: &str| {
            name.strip_prefix("/room-")
                .is_some_and(|rest| !rest.is_empty() && rest.bytes().all(|b| b.is_ascii_digit()))
        };
        let closed = Namespaces::closed()
            .open_matching(is_number, Named("number"))
            .open_matching(|name| name.starts_with("/room-"), Named("room"))
            .open("/room-7", Named("seven"));
        let open = closed.clone().open_every_other(Named("rest"));
        for (name, expected) in [
            ("/room-7", Some("seven")),
            ("/room-8", Some("number")),
            ("/room-x", Some("room")),
            ("/room-", Some("room")),
            ("/other", None),
            ("room-8", None),
        ] {
            assert_eq!(served(&closed, name).await.as_deref(), expected, "{name}");
            let expected = expected.or(Some("rest"));
            assert_eq!(served(&open, name).await.as_deref(), expected, "{name}");
        }
        let both = open.with_resolver(OnlyRoomSevenAndEight);
        for (name, expected) in [("/room-7", "seven"), ("/room-8", "opened"), ("/x", "rest")] {
            let served = served(&both, name).await;
            assert_eq!(served.as_deref(), Some(expected), "{name}");
        }
        let at_last = closed.with_resolver(OnlyRoomSevenAndEight);
        for (name, expected) in [("/room-x", "room"), ("/other", "opened at last")] {
            let served = served(&at_last, name).await;
            assert_eq!(served.as_deref(), Some(expected), "{name}");
        }
        let long = format!("/room-{}", "1".repeat(limits::NAMESPACE_NAME_BYTES_MAX));
        assert_eq!(served(&both, &long).await, None);
    }
}
