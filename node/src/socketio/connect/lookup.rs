//! Finds the session that a connect refers to, by its `pid` or by its durable subscriber.

use std::sync::Arc;

use roomcast_cluster::OperationError;
use roomcast_state::Session;
use roomcast_state::queries::FindSession;
use roomcast_types::ids::SocketId;

use super::Connecting;
use super::failure::ConnectFailure;
use super::payload::ConnectPayload;

/// The sessions that a connect can lead to, as far as they are known before admission.
pub(super) struct SessionLookup {
    /// The session of the client's `pid`, as it was when the client arrived.
    pub(super) previous: Option<Arc<Session>>,
    /// The ID that a new session would get.
    pub(super) new_id: SocketId,
}

impl SessionLookup {
    /// The ID that the client's socket is expected to get.
    pub(super) fn expected_id(&self) -> SocketId {
        self.previous.as_ref().map_or(self.new_id, |of| of.id)
    }
}

impl Connecting {
    pub(super) async fn look_up(
        &self,
        payload: &ConnectPayload,
    ) -> Result<SessionLookup, ConnectFailure> {
        let new_id = self.cluster.entropy().socket_id();
        let previous = match payload.previous.and_then(|previous| previous.pid) {
            Some(pid) => {
                let found = self
                    .group()
                    .query_for(&self.namespace, FindSession::Pid(pid));
                found.await.or(Err(ConnectFailure::Unavailable))?.1
            }
            None => None,
        };
        Ok(SessionLookup { previous, new_id })
    }

    /// Returns the session of a durable subscriber. Its name belongs to an identity, so this is
    /// possible only after admission.
    pub(super) async fn find_subscriber(
        &self,
        identity: Option<&str>,
        name: &str,
    ) -> Result<Option<Arc<Session>>, OperationError> {
        let query = FindSession::Subscriber {
            namespace: Arc::clone(&self.namespace),
            identity: identity.map(str::to_owned),
            name: name.to_owned(),
        };
        // Boxed, because only durable subscribers need this large future.
        let found = Box::pin(self.group().query_for(&self.namespace, query)).await;
        Ok(found.or(Err(OperationError::Unavailable))?.1)
    }
}
