//! Revokes client tokens, and lists and lifts revocations.

use std::time::Duration;

use roomcast_platform::clock::unix_time;
use roomcast_proto::api::revoke_request::Whose;
use roomcast_proto::api::{
    ActiveRevocation, LiftRevocationRequest, LiftRevocationResponse, RevocationsRequest,
    RevocationsResponse, RevokeRequest, RevokeResponse, lift_revocation_request as lift,
};
use roomcast_state::Revoked;
use roomcast_types::limits;

use super::Operations;
use crate::api::messages;
use crate::socketio::{OperationError, Refusal, Revocation};

/// The reason why the state machine rejects a revocation that passed validation here.
const INVALID: &str = "more than 100,000 sessions would end";
/// How far the clock of another cell may be ahead. A later `issued_through`, such as a time in
/// milliseconds, would revoke tokens that have not been issued yet.
const CLOCK_DIFFERENCE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

impl Operations {
    /// Revokes tokens in the whole cluster. A failed call is safe to retry.
    pub(crate) async fn revoke(&self, request: RevokeRequest) -> Result<RevokeResponse, Refusal> {
        let revocation = match request.whose {
            Some(Whose::Identity(identity)) => Revocation::of_identity(identity),
            Some(Whose::Token(_)) if request.issued_through.is_some() => {
                return Err(Refusal::invalid("issued_through needs identity, not token"));
            }
            Some(Whose::Token(id)) => Revocation::of_token(id),
            None => return Err(Refusal::invalid("identity or token is missing")),
        };
        let latest_s = (unix_time() + CLOCK_DIFFERENCE_MAX).as_secs();
        if request.issued_through > Some(latest_s) {
            let message = "issued_through is in the future; expected: a time in Unix seconds";
            return Err(Refusal::invalid(message));
        }
        let revocation = revocation.issued_through(request.issued_through);
        revocation.target().map_err(Refusal::invalid)?;
        let retention = Duration::from_secs(request.for_s);
        if retention > limits::REVOCATION_KEPT_MAX {
            return Err(Refusal::invalid("for must be at most 366 days"));
        }
        let io = self.cluster()?;
        match io.revoke(revocation.kept_for(retention)).await {
            Ok(()) => Ok(RevokeResponse {}),
            Err(OperationError::Invalid) => Err(Refusal::invalid(INVALID)),
            Err(error) => Err(io.cluster_refusal(error)),
        }
    }

    /// Lifts a revocation in the whole cluster. Fails with `not_found` if it is not in effect.
    pub(crate) async fn lift_revocation(
        &self,
        request: LiftRevocationRequest,
    ) -> Result<LiftRevocationResponse, Refusal> {
        let revocation = match request.whose {
            Some(lift::Whose::Identity(identity)) => Revocation::of_identity(identity),
            Some(lift::Whose::Token(id)) => Revocation::of_token(id),
            None => return Err(Refusal::invalid("identity or token is missing")),
        };
        revocation.target().map_err(Refusal::invalid)?;
        let io = self.cluster()?;
        match io.lift_revocation(revocation).await {
            Ok(true) => Ok(LiftRevocationResponse {}),
            Ok(false) => Err(messages::not_found("there is no such revocation")),
            Err(error) => Err(io.cluster_refusal(error)),
        }
    }

    /// Returns a page of the revocations in effect.
    pub(crate) async fn revocations(
        &self,
        request: &RevocationsRequest,
    ) -> Result<RevocationsResponse, Refusal> {
        let limit = messages::limit(request.limit, limits::REVOCATIONS_PAGE_MAX)?;
        let after = match request.after.split_once(':') {
            _ if request.after.is_empty() => None,
            Some(("identity", identity)) => Some(Revoked::Identity(identity.into())),
            Some(("token", id)) => Some(Revoked::Token(id.into())),
            _ => return Err(Refusal::invalid("after must be the `next` of a page")),
        };
        let io = self.cluster()?;
        let page = io.revocations_after(after, limit + 1).await?;
        let last = page.get(limit - 1).filter(|_| page.len() > limit);
        let next = match last.map(|last| (&last.identity, &last.token)) {
            Some((Some(identity), _)) => format!("identity:{identity}"),
            Some((_, Some(id))) => format!("token:{id}"),
            _ => String::new(),
        };
        let page = page.into_iter().take(limit).map(|it| ActiveRevocation {
            identity: it.identity,
            token: it.token,
            issued_through: it.issued_through,
            expires_in_s: it.expires_in.as_secs(),
            complete: it.complete,
        });
        let revocations = page.collect();
        Ok(RevocationsResponse { revocations, next })
    }
}
