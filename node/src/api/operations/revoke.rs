//! Revokes client tokens.

use std::time::Duration;

use roomcast_core::limits;
use roomcast_proto::api::revoke_request::Whose;
use roomcast_proto::api::{RevokeRequest, RevokeResponse};

use super::{Operations, to_refusal};
use crate::socketio::{Refusal, Revocation};

/// The reason why the state machine rejects a revocation that passed validation here.
const INVALID: &str = "more than 100,000 sessions would end";

impl Operations {
    /// Revokes tokens in the whole cluster. A failed call is safe to retry.
    pub(crate) async fn revoke(&self, request: RevokeRequest) -> Result<RevokeResponse, Refusal> {
        let revocation = match request.whose {
            Some(Whose::Identity(name) | Whose::Token(name)) if name.is_empty() => {
                return Err(Refusal::invalid("identity or token is empty"));
            }
            Some(Whose::Identity(identity)) => Revocation::of_identity(identity),
            Some(Whose::Token(id)) => Revocation::of_token(id),
            None => return Err(Refusal::invalid("identity or token is missing")),
        };
        let retention = match request.for_s {
            0 => limits::REVOCATION_KEPT,
            seconds => Duration::from_secs(seconds),
        };
        if retention > limits::REVOCATION_KEPT_MAX {
            return Err(Refusal::invalid("for must be at most 366 days"));
        }
        let io = self.io(String::new())?;
        match io.revoke(revocation.kept_for(retention)).await {
            Ok(()) => Ok(RevokeResponse {}),
            Err(error) => Err(to_refusal(&io, error, INVALID)),
        }
    }
}
