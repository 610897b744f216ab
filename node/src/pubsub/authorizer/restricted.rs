//! Keeps the clients that the policy excludes out of a namespace, whichever handler serves it.
//!
//! A namespace's name alone selects its policy section, and the claim values that own it. The token
//! is compared afterwards, so a namespace has one owner, and a rejected token cannot fall back to a
//! broader section. A wrapper around every handler enforces these restrictions, because a backend
//! can take over a namespace at any time. A policy change closes an excluded client's transport but
//! keeps its session, so a mistake that is corrected within the resume window loses no events.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use roomcast_platform::limiter::Customer;

use super::{Authorizer, close_as_forbidden, forbidden, forbidden_rooms};
use crate::auth::AccessRules;
use crate::auth::policy::EXCLUDED;
use crate::socketio::{
    Ack, Answer, Callbacks, ConnectAttempt, Decision, Event, ExpiredSession, Io, Namespaces,
    OpenWork, Outcome, SharedCallbacks, Socket, Unadmitted,
};

/// Wraps a handler. Every namespace needs it, because the next document can add a restriction.
struct Restricted {
    authorizer: Authorizer,
    handler: SharedCallbacks,
}

impl Authorizer {
    /// Checks tokens and the policy's restrictions on connecting before any handler runs.
    pub(crate) fn restrict(&self, namespaces: Namespaces) -> Namespaces {
        let authorizer = self.clone();
        let namespaces = namespaces.with_authenticator(self.0.authenticator.clone());
        namespaces.with_wrapper(move |handler| -> SharedCallbacks {
            let authorizer = authorizer.clone();
            Arc::new(Restricted {
                authorizer,
                handler,
            })
        })
    }

    /// Closes a socket that no handler may serve any more. Returns whether it stays.
    pub(super) fn close_if_excluded(&self, socket: &Socket) -> bool {
        let (authenticator, namespace) = (&self.0.authenticator, socket.namespace());
        if authenticator.allows_everything() {
            return true;
        }
        let Some(rules) = authenticator.rules() else {
            socket.close_for_retry();
            return false;
        };
        let claims = socket.shared_claims();
        let is_excluded = rules.policy.excludes(namespace, claims.as_deref())
            || claims.is_none() && rules.requires_token(namespace);
        let stays = !is_excluded || authenticator.is_exempt(namespace);
        if !stays {
            close_as_forbidden(socket);
        }
        stays
    }
}

impl Restricted {
    /// Returns the rules, if they may restrict a namespace.
    fn rules(&self, namespace: &str) -> Option<Arc<AccessRules>> {
        let authenticator = &self.authorizer.0.authenticator;
        match authenticator.allows_everything() || authenticator.is_exempt(namespace) {
            true => None,
            false => authenticator.rules(),
        }
    }
}

impl Callbacks for Restricted {
    fn customer(&self, namespace: &str) -> Option<Customer> {
        let rules = self.rules(namespace)?;
        rules.policy.customer(namespace).map(Customer::new)
    }

    fn open_work(&self) -> Option<&OpenWork> {
        Some(&self.authorizer.0.open_work)
    }

    /// The previous node may have let the socket go before it applied the current policy. That node
    /// waits for this call, but not for a leave, so such a socket must resume instead.
    fn on_moved(&self, socket: &Socket) {
        let (authorizer, namespace) = (&self.authorizer, socket.namespace());
        if authorizer.close_if_excluded(socket)
            && self
                .rules(namespace)
                .is_some_and(|it| it.policy.lists(namespace))
            && !self.handler.has_connect_handler(namespace)
            && let Some(grants) = authorizer.grants(socket)
            && (grants.is_void
                || socket.stores_void_grant()
                || !forbidden_rooms(socket, &grants).is_empty())
        {
            socket.close_for_retry();
        }
    }

    fn is_expected(&self, namespace: &str) -> bool {
        self.handler.is_expected(namespace)
    }

    fn admit<'a>(
        &'a self,
        attempt: &'a ConnectAttempt<'a>,
    ) -> BoxFuture<'a, Result<Decision, Unadmitted>> {
        let namespace = attempt.request.namespace;
        let rules = self.rules(namespace);
        if rules.is_some_and(|rules| rules.policy.excludes(namespace, attempt.claims)) {
            return Box::pin(async { Err(Unadmitted::Rejected(forbidden(EXCLUDED))) });
        }
        self.handler.admit(attempt)
    }

    fn has_connect_handler(&self, namespace: &str) -> bool {
        self.handler.has_connect_handler(namespace)
    }

    fn on_connect<'a>(&'a self, socket: &'a Socket) -> BoxFuture<'a, ()> {
        self.authorizer.0.tracked.lock().add(socket);
        // The policy may have changed since `admit`, or the socket has moved from another node.
        self.authorizer.close_if_excluded(socket);
        self.handler.on_connect(socket)
    }

    fn on_renewed<'a>(&'a self, socket: &'a Socket) -> BoxFuture<'a, ()> {
        // A switch during the renewal has checked only the old token.
        if let Some(token) = &socket.connection.session_token {
            token.recheck();
        }
        self.authorizer.close_if_excluded(socket);
        self.handler.on_renewed(socket)
    }

    fn on_event<'a>(
        &'a self,
        socket: &'a Socket,
        event: Event,
        ack: Option<Ack>,
    ) -> BoxFuture<'a, ()> {
        self.handler.on_event(socket, event, ack)
    }

    fn on_disconnect<'a>(&'a self, socket: &'a Socket, reason: &'a str) -> BoxFuture<'a, ()> {
        let tracked = &self.authorizer.0.tracked;
        tracked.lock().sockets.remove(&socket.connection_id());
        self.handler.on_disconnect(socket, reason)
    }

    fn on_expire<'a>(&'a self, io: &'a Io, session: ExpiredSession) -> BoxFuture<'a, ()> {
        self.handler.on_expire(io, session)
    }

    fn on_server_event<'a>(&'a self, io: &'a Io, event: Event) -> BoxFuture<'a, Outcome> {
        self.handler.on_server_event(io, event)
    }

    fn on_channel_ack<'a>(&'a self, socket: &'a Socket, id: u64, ack: Answer) -> BoxFuture<'a, ()> {
        self.handler.on_channel_ack(socket, id, ack)
    }
}
