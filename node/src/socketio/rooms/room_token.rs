//! Joins a room with a room token, and reads the grants that the session has from such tokens (see
//! `node/state/src/group/tokens.rs`).

use std::time::Duration;

use roomcast_cluster::socket_ref;
use roomcast_platform::clock::unix_time;
use roomcast_proto::command::Join;
use roomcast_proto::command::op::Kind;
use roomcast_state::RoomGrant;

use crate::auth::GrantTerms;
use crate::auth::policy::{EventLimits, Rights};
use crate::socketio::connection::token_renewal::refusal;
use crate::socketio::operation::Operation;
use crate::socketio::refusal::Refusal;
use crate::socketio::socket::Socket;

impl Socket {
    /// Verifies a room token. Returns the operation that joins the room and stores the grant, and
    /// the token's rights.
    pub(crate) async fn join_with_token(
        &self,
        room: String,
        token: &str,
    ) -> Result<(Operation, Rights), Refusal> {
        let Some(login) = &self.connection.session_token else {
            return Err(Refusal::forbidden("a guest cannot use a room token"));
        };
        let grant = login
            .verify_room_token(token, self.namespace(), &room)
            .await;
        let (grant, rights) = grant.map_err(refusal)?;
        if let Some(key) = &grant.token {
            self.check_not_revoked(key).await?;
        }
        self.local.expect_room_grants();
        let join = Join {
            socket: Some(socket_ref(&self.local)),
            rooms: vec![room],
            by_server: false,
            grant: Some(grant),
            replay: None,
        };
        Ok((self.operation(Kind::Join(join)), rights))
    }

    /// Returns the rights that a room token currently gives the client in a room.
    pub(crate) fn room_token_rights(&self, room: &str) -> Rights {
        let rights = self.group.with_state(|state| {
            let session = state.own_session(&self.local.id)?;
            let grant = session.room_grant(room, unix_time().as_secs())?;
            Some(Rights::parse_known(grant.rights()))
        });
        rights.unwrap_or_default()
    }

    /// Like [`Self::room_token_rights`], with the limits that the token states.
    pub(crate) fn room_token_grant(&self, room: &str) -> Option<(Rights, EventLimits)> {
        let grant = self.group.with_state(|state| {
            let session = state.own_session(&self.local.id)?;
            session.room_grant(room, unix_time().as_secs()).cloned()
        })?;
        let terms = GrantTerms::read(grant.terms())?;
        Some((Rights::parse_known(grant.rights()), terms.limits))
    }

    /// Whether the client must reconnect, so that its resume drops a grant whose key was removed.
    /// Grants have no effect without a policy.
    pub(crate) fn has_void_grant(&self) -> bool {
        let policy = self.connection.policy.get();
        policy.is_some_and(|it| it.covers(self.namespace())) && self.stores_void_grant()
    }

    /// Like [`Self::has_void_grant`], whether or not a policy applies.
    pub(crate) fn stores_void_grant(&self) -> bool {
        let Some(token) = &self.connection.session_token else {
            return false;
        };
        let grants = self.room_grants();
        grants.iter().any(|it| token.authenticator().is_void(it))
    }

    /// Returns the grants that have not expired.
    pub(crate) fn room_grants(&self) -> Vec<RoomGrant> {
        let grants = self.with_session(|session| session.room_grants().to_vec());
        let mut grants = grants.unwrap_or_default();
        grants.retain(|grant| unix_time().as_secs() < grant.expires_s);
        grants
    }

    /// Returns the time until the next of the client's room tokens expires.
    pub(crate) fn next_room_token_expiry(&self) -> Option<Duration> {
        self.group.with_state(|state| {
            let (grants, now) = (
                state.own_session(&self.local.id)?.room_grants(),
                unix_time(),
            );
            grants
                .iter()
                .filter_map(|grant| Duration::from_secs(grant.expires_s).checked_sub(now))
                .min()
        })
    }
}
