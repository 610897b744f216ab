//! Makes a resume drop the grants of room tokens whose signing key has been removed.

use roomcast_cluster::OperationError;
use roomcast_state::Session;

use super::{ConnectParams, Connecting};

impl Connecting {
    /// Only nodes know the keys, so the resume names these grants. `seen` is the session of the
    /// client's `pid`.
    pub(super) async fn note_void_grants(
        &self,
        params: &mut ConnectParams,
        seen: Option<&Session>,
    ) -> Result<(), OperationError> {
        let Some(authenticator) = &self.authenticator else {
            return Ok(());
        };
        let subscriber = match params.subscriber_name() {
            Some(name) if params.allowed.is_some() => self.find_subscriber(params, name).await?,
            _ => None,
        };
        if let Some(allowed) = &mut params.allowed
            && let Some(session) = subscriber.as_deref().or(seen)
        {
            let grants = session.room_grants().iter();
            let void = grants.filter(|grant| authenticator.is_void(grant));
            allowed.void_grants = void.map(|grant| grant.room.to_string()).collect();
        }
        Ok(())
    }
}
