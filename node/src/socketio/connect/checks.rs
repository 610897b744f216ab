//! The checks that a connect, a resume, a token renewal and a policy change share.

use std::collections::BTreeSet;

use bytes::Bytes;
use roomcast_proto::socketio::libraries;
use roomcast_state::Settings;
use roomcast_types::limits;
use serde_json::json;

use crate::auth::jwt::Claims;
use crate::socketio::handler::{Decision, Rejection};
use crate::socketio::socket::Socket;

/// Decides about a client from its claims alone, so it can be asked again at any time.
pub(crate) trait TokenPolicy: Send + Sync {
    /// Whether the policy applies to a namespace.
    fn covers(&self, namespace: &str) -> bool;

    /// Decides whether a client may connect. Returns `None` if the policy does not apply to the
    /// namespace.
    fn decide(
        &self,
        namespace: &str,
        claims: Option<&Claims>,
    ) -> Result<Option<Decision>, Rejection>;
}

impl Decision {
    /// Checks that a session can be set up as decided.
    pub(crate) fn check(&self, settings: &Settings, is_subscriber: bool) -> Result<(), Rejection> {
        if is_subscriber && self.denies_subscriber {
            let message = "the policy does not allow this client to be a durable subscriber";
            return Err(Rejection::new(message).with_data(json!({ "code": "forbidden" })));
        }
        let is_too_long = |room: &String| room.len() > settings.room_name_bytes_max as usize;
        let rooms: BTreeSet<_> = self.rooms.iter().collect();
        if rooms.len() > settings.rooms_per_socket_max as usize
            || self.rooms.iter().any(is_too_long)
        {
            return Err(too_many_rooms(settings.rooms_per_socket_max));
        }
        Ok(())
    }
}

impl Socket {
    /// Checks that the socket's policy would admit it now, with these claims.
    pub(crate) fn check_admission(&self, claims: Option<&Claims>) -> Result<(), Rejection> {
        let Some(policy) = self.connection.policy.get() else {
            return Ok(());
        };
        let decision = policy.decide(self.namespace(), claims)?.unwrap_or_default();
        self.group.with_state(|state| {
            let session = state.own_session(&self.local.id);
            decision.check(
                state.settings(),
                session.is_some_and(|of| of.subscriber().is_some()),
            )
        })
    }
}

/// Returns the `data` claim for member lists, as JSON or empty. A claim that is oversized, or
/// that a library could not receive, is omitted rather than rejected, because the provider set it.
pub(crate) fn data_claim(claims: &Claims) -> Bytes {
    let data = claims.find("data").map(|data| data.to_string());
    data.filter(|data| data.len() <= limits::MEMBER_DATA_BYTES_MAX)
        .filter(|data| libraries::check_member_data(data.as_bytes()).is_ok())
        .unwrap_or_default()
        .into()
}

/// The policy or the provider's claims must change.
pub(crate) fn too_many_rooms(limit: u32) -> Rejection {
    Rejection {
        message: format!(
            "this token joins more rooms than a socket may be in, or a room whose name is too \
             long: rooms_per_socket_max is {limit}"
        ),
        data: Some(json!({ "code": "token_invalid", "rooms_per_socket_max": limit })),
    }
}
