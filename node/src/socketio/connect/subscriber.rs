//! The rules for a client that connects as a durable subscriber.

use roomcast_state::Session;

use super::Connecting;
use super::errors::invalid_subscriber;
use super::payload::ConnectPayload;
use crate::socketio::handler::Rejection;

impl ConnectPayload {
    /// Whether only the `ack` event advances the cursor. A durable subscriber that resumes by its
    /// `pid` alone has stated that earlier.
    pub(super) fn is_manual(&self, previous: Option<&Session>) -> bool {
        let was_manual = previous.is_some_and(|of| of.manual && of.subscriber().is_some());
        self.manual || was_manual && self.subscriber.is_none()
    }
}

impl Connecting {
    /// Checks that no other client could take over this client's subscriber by using its name.
    pub(super) fn check_subscriber(
        &self,
        identity: Option<&str>,
        has_token: bool,
    ) -> Result<(), Rejection> {
        let tokens = self.authenticator.as_ref().and_then(|it| it.tokens());
        let problem = if tokens.is_some() && !has_token {
            "a durable subscriber needs a token"
        } else if self.requires_subscriber_identity && identity.is_none_or(str::is_empty) {
            "a durable subscriber needs an identity, or any client could take it over by its \
             name; send a token, or let the application name the user at admission"
        } else {
            return Ok(());
        };
        Err(invalid_subscriber(problem.to_owned()))
    }
}
