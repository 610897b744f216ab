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

use super::{Authorizer, close_as_forbidden, forbidden};
use crate::auth::policy::EXCLUDED;
use crate::socketio::{
    Ack, Answer, Callbacks, ConnectAttempt, Decision, Event, ExpiredSession, Io, Namespaces,
    Outcome, SharedCallbacks, Socket, Unadmitted,
};

/// Wraps a handler. Every namespace needs it, because a reload can add a restriction.
struct Restricted {
    authorizer: Authorizer,
    handler: SharedCallbacks,
}

impl Authorizer {
    /// Applies the policy's restrictions on connecting to every namespace except `exempt`.
    pub(crate) fn restrict(&self, namespaces: Namespaces, exempt: Option<String>) -> Namespaces {
        let authorizer = self.clone();
        namespaces.with_wrapper(move |name, handler| -> SharedCallbacks {
            if exempt.as_deref() == Some(name) {
                return handler;
            }
            let authorizer = authorizer.clone();
            Arc::new(Restricted {
                authorizer,
                handler,
            })
        })
    }

    pub(super) fn close_if_excluded(&self, socket: &Socket) {
        let claims = socket.shared_claims();
        if self
            .file
            .get()
            .excludes(socket.namespace(), claims.as_deref())
        {
            close_as_forbidden(socket);
        }
    }
}

impl Callbacks for Restricted {
    fn customer(&self, namespace: &str) -> Option<Customer> {
        let permissions = self.authorizer.permissions();
        permissions.customer(namespace).map(Customer::new)
    }

    fn is_expected(&self, namespace: &str) -> bool {
        self.handler.is_expected(namespace)
    }

    fn admit<'a>(
        &'a self,
        attempt: &'a ConnectAttempt<'a>,
    ) -> BoxFuture<'a, Result<Decision, Unadmitted>> {
        let permissions = self.authorizer.permissions();
        if permissions.excludes(attempt.request.namespace, attempt.claims) {
            return Box::pin(async { Err(Unadmitted::Rejected(forbidden(EXCLUDED))) });
        }
        self.handler.admit(attempt)
    }

    fn has_connect_handler(&self, namespace: &str) -> bool {
        self.handler.has_connect_handler(namespace)
    }

    fn on_connect<'a>(&'a self, socket: &'a Socket) -> BoxFuture<'a, ()> {
        socket.restrict_renewals(self.authorizer.file.clone());
        self.authorizer.tracked.lock().add(socket);
        // The file may have changed since `admit`, or the socket has moved from another node.
        self.authorizer.close_if_excluded(socket);
        self.handler.on_connect(socket)
    }

    fn on_renewed<'a>(&'a self, socket: &'a Socket) -> BoxFuture<'a, ()> {
        // A reload during the renewal has checked only the old token.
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
        self.authorizer.untrack(socket);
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
