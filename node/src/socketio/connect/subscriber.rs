//! The rules for a client that connects as a durable subscriber.

use roomcast_state::Session;

use super::Connecting;
use super::errors::invalid_subscriber;
use super::payload::ConnectPayload;
use crate::socketio::handler::{Decision, Rejection};

impl ConnectPayload {
    /// Whether only the `ack` event advances the cursor. A durable subscriber that resumes by its
    /// `pid` alone has stated that earlier.
    pub(super) fn is_manual(&self, seen: Option<&Session>) -> bool {
        let was_manual = seen.is_some_and(|of| of.manual && of.subscriber().is_some());
        self.manual || was_manual && self.subscriber == Ok(None)
    }
}

impl Connecting {
    /// Checks that an admitted client can be a durable subscriber, if it asks to be one.
    pub(super) fn check_subscriber(
        &self,
        payload: &ConnectPayload,
        decision: &Decision,
        has_token: bool,
        recoverable: bool,
    ) -> Result<(), Rejection> {
        match self.subscriber_problem(decision, has_token, recoverable) {
            Some(message) if payload.subscriber != Ok(None) => {
                Err(invalid_subscriber(message.to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Returns the reason why a client cannot be a durable subscriber, if there is one.
    fn subscriber_problem(
        &self,
        decision: &Decision,
        has_token: bool,
        recoverable: bool,
    ) -> Option<&'static str> {
        let identity = decision.admission.identity.as_deref();
        if !recoverable {
            Some("a durable subscriber needs recovery, which is off")
        } else if self.authenticator.is_some() && !has_token {
            // Any other such client could take the subscriber over by using the same name.
            Some("a durable subscriber needs a token")
        } else if self.requires_subscriber_identity && identity.is_none_or(str::is_empty) {
            Some(
                "a durable subscriber needs an identity, or any client could take it over by its \
                 name; send a token, or let the application name the user at admission",
            )
        } else {
            None
        }
    }
}
