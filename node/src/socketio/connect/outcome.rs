//! Reports how a connect has ended, to the metrics and to the detection of outages.

use roomcast_cluster::OperationError;
use roomcast_platform::limiter::User;
use roomcast_platform::metrics;
use roomcast_platform::outages::{Activity, Affects};

use super::failure::AttachError;
use super::{AttachedSocket, Connecting};
use crate::auth::jwt::Claims;
use crate::socketio::refusal::MEMORY_FULL_MESSAGE;

impl Connecting {
    /// Reports the outcome for an admitted client.
    pub(super) fn report(
        &self,
        attached: &Result<AttachedSocket, AttachError>,
        identity: Option<&str>,
    ) {
        metrics::connects(label(attached)).increment(1);
        let Err(error) = attached else {
            return self
                .group()
                .outages()
                .succeeded(Activity::Connect, &self.namespace);
        };
        // An identity has its own share of these limits, whereas guests use the namespace's.
        let client = identity.map_or(Affects::Everyone, |it| Affects::User(User::new(it)));
        let (affects, reason) = match error {
            AttachError::NamespacesFull(_) => (client, "namespaces-max has been reached"),
            AttachError::SubscribersFull(_) => (client, "subscribers-max has been reached"),
            AttachError::MemoryFull => (client, MEMORY_FULL_MESSAGE),
            AttachError::CustomerFull => (client, "the customer has its share of the connections"),
            AttachError::Failed(OperationError::Overloaded) => (client, "the node is overloaded"),
            // The outcome is also unknown if the client has disconnected.
            AttachError::Failed(_) if !self.session.is_closed() => {
                (Affects::Everyone, "the Raft log accepts no sessions")
            }
            _ => return,
        };
        self.group()
            .outages()
            .failed(Activity::Connect, &self.namespace, affects, reason);
    }

    /// Reports that the handler could not decide. The client's own input may have caused that.
    pub(super) fn report_undecided(&self, claims: Option<&Claims>) {
        let is_fenced = || self.group().fence(&self.namespace).is_some();
        if !self.handler.is_expected(&self.namespace) || is_fenced() {
            return;
        }
        let reason = "the application does not decide about connects";
        self.group().outages().failed(
            Activity::Connect,
            &self.namespace,
            self.affected(claims),
            reason,
        );
    }
}

/// Returns the metric label for the outcome of an admitted connect.
pub(super) fn label(attached: &Result<AttachedSocket, AttachError>) -> &'static str {
    match attached {
        Ok(attached) if attached.recovered => "recovered",
        Ok(_) => "new",
        Err(AttachError::NamespacesFull(_)) => "namespaces_full",
        Err(AttachError::SubscribersFull(_)) => "subscribers_full",
        Err(AttachError::TooManySessions(_)) => "too_many_sessions",
        Err(AttachError::TooManyRooms(_)) => "too_many_rooms",
        Err(AttachError::TokenRevoked) => "token_revoked",
        Err(AttachError::Fenced(fence)) => fence.code(),
        Err(
            AttachError::CustomerFull
            | AttachError::MemoryFull
            | AttachError::Failed(OperationError::Overloaded),
        ) => "overloaded",
        Err(AttachError::Failed(_) | AttachError::Late) => "unavailable",
    }
}
