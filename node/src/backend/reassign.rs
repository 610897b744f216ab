//! Applies a new document to the backends and sockets of this node, and previews that.
//!
//! A socket whose handler has changed is closed, so that its client reconnects and the new handler
//! decides about it. A backend that has lost a namespace is told why, and its stream ends.

use std::sync::Arc;

use tonic::Status;

use super::assignment::{Assignment, Assignments};
use super::binding::TrackedSocket;
use super::description::Description;
use super::hub::Hub;
use super::registry::Backend;
use crate::api::messages;
use crate::config::{Document, Losses};
use crate::socketio::Refusal;

impl Hub {
    /// Checks that `token` owns all that a backend registers.
    pub(super) fn check_owner(&self, token: &str, backend: &Description) -> Result<(), Refusal> {
        let assignments = self.assignments.get();
        match assignments.first_foreign(token, backend.patterns()) {
            Some(pattern) => Err(assignments.rejection(token, pattern)),
            None => Ok(()),
        }
    }

    /// Completes when a local backend no longer owns all that it has registered.
    pub(super) async fn withdrawn(&self, backend: &Backend) -> Status {
        let mut documents = self.live.subscribe();
        loop {
            if let Err(refusal) = self.check_owner(&backend.token, &backend.description()) {
                return messages::refusal_status(&refusal);
            }
            if documents.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Whether the handler that `assignment` has selected for `namespace` may no longer serve it.
    pub(super) fn is_reassigned(&self, namespace: &str, assignment: &Assignment) -> bool {
        !self.assignments.get().get(namespace).continues(assignment)
    }

    /// Closes a socket whose handler has changed, and returns whether it has.
    pub(super) fn close_if_reassigned(&self, tracked: &TrackedSocket) -> bool {
        let is_reassigned = self.is_reassigned(tracked.socket.namespace(), &tracked.assignment);
        if is_reassigned {
            tracked.socket.close_for_retry();
        }
        is_reassigned
    }

    /// Closes the sockets whose handler has changed. A socket that is still connecting checks this
    /// itself, after it has been added to the table.
    fn close_reassigned(&self) {
        let (assignments, mut sockets) = (self.assignments.get(), self.sockets.all());
        sockets.retain(|it| !(assignments.get(it.socket.namespace())).continues(&it.assignment));
        // The table's order depends on addresses, which the simulation cannot repeat.
        sockets.sort_by_key(|tracked| tracked.socket.connection_id());
        for tracked in sockets {
            tracked.socket.close_for_retry();
        }
    }

    /// Returns when the document in effect governs all sockets and local backends. It runs after
    /// each new document.
    pub(super) async fn settle(&self) {
        self.close_reassigned();
        // Clients that wait for a backend may now have another handler.
        self.registry.changed();
        let mut changes = self.registry.changes();
        let is_foreign =
            |it: &Arc<Backend>| self.check_owner(&it.token, &it.description()).is_err();
        while self.registry.at(self.node()).iter().any(is_foreign)
            && changes.changed().await.is_ok()
        {}
    }

    /// Counts the sockets and local backends that `document` would close.
    pub(super) fn preview(&self, document: &Document, losses: &mut Losses) {
        let next = Assignments::of(Some(document));
        for tracked in self.sockets.all() {
            let (from, to) = (&tracked.assignment, next.get(tracked.socket.namespace()));
            let patterns = from.pattern().into_iter().chain(to.pattern());
            if !to.continues(from)
                && let Some(pattern) = patterns.max_by_key(|it| it.closeness())
            {
                let name = pattern.as_str();
                let what = format!(
                    "clients of {name} reconnect, and move with their rooms from {from} to {to}"
                );
                losses.add(what, "connected session", 1);
            }
        }
        for backend in self.registry.at(self.node()) {
            let (token, description) = (&backend.token, backend.description());
            if let Some(pattern) = next.first_foreign(token, description.patterns()) {
                let (backend, name) = (&description.name, pattern.as_str());
                let what = format!("backend {backend:?} loses {name}");
                losses.add(what, "open stream", 1);
            }
        }
    }
}
