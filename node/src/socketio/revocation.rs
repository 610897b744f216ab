//! Makes, lists and lifts revocations across the cluster (see
//! `node/state/src/access/revocations.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_platform::clock::unix_ms;
use roomcast_proto::command::op::Kind;
use roomcast_proto::command::revoke::Whose;
use roomcast_proto::command::{LiftRevocation, lift_revocation};
use roomcast_state::Revoked;
use roomcast_state::queries::{RevocationOf, Revocations};

use super::io::Io;
use super::operation::{Operation, OperationError, OperationResult};
use crate::auth::{Revocation, TokenLifetime};

/// How often one call submits a revocation until all groups cover the same tokens.
const ROUNDS_MAX: usize = 4;

/// A revocation that is in effect. Exactly one of `identity` and `token` is set.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ActiveRevocation {
    /// The revoked identity.
    pub identity: Option<String>,
    /// The `jti` of the revoked token.
    pub token: Option<String>,
    /// For an identity: its tokens are revoked up to and including this `iat`, in Unix seconds.
    pub issued_through: Option<u64>,
    /// How much longer the cluster remembers the revocation.
    pub expires_in: Duration,
    /// False if the Raft groups disagree, because a call is in progress or has failed.
    pub complete: bool,
}

impl Io {
    /// Revokes tokens in all namespaces of the cluster.
    ///
    /// All sessions of the identity or the token end, including disconnected ones. A connected
    /// client loses its connection, reconnects automatically, and is rejected until it sends a
    /// newer token.
    ///
    /// On success, the revocation is committed in every Raft group. The call must be retried if it
    /// fails.
    ///
    /// # Errors
    /// The usual errors of an operation, and also:
    /// - `UnknownOutcome` if only some groups have applied the revocation.
    /// - `Overloaded` if the limit of active revocations has been reached.
    /// - `Invalid` for an empty or long name, an identity that is a JWT, or a JWT without `jti`.
    pub async fn revoke(&self, revocation: Revocation) -> Result<(), OperationError> {
        let application = self.cluster.server_events().application();
        let lifetime = application.and_then(|it| it.state().get::<TokenLifetime>().cloned());
        let revoke = revocation.into_command(lifetime.unwrap_or_default().get());
        let mut revoke = revoke.or(Err(OperationError::Invalid))?;
        // An operator needs these lines to repeat revocations after a restore.
        let of = revoke.whose.as_ref().map(tracing::field::debug);
        tracing::info!(of, kept_ms = revoke.kept_ms, "revoking tokens");
        let mut results = Vec::new();
        for _ in 0..ROUNDS_MAX {
            results.extend(self.submit_to_all(Kind::Revoke(revoke.clone())).await);
            combine(&results)?;
            let Some(Whose::Identity(identity)) = &revoke.whose else {
                return Ok(());
            };
            // Each group has extended the revocation to the tokens of its own sessions.
            let revoked = Revoked::Identity(identity.as_str().into());
            let mut times = Vec::new();
            for group in self.cluster.groups() {
                let revoked = revoked.clone();
                let stored = group.query(RevocationOf { revoked }).await;
                let (_, stored) = stored.or(Err(OperationError::UnknownOutcome))?;
                times.extend(stored.map(|stored| stored.issued_s));
            }
            revoke.issued_s = times.iter().copied().max().unwrap_or(0);
            if times.iter().all(|time| *time == revoke.issued_s) {
                return Ok(());
            }
        }
        Err(OperationError::UnknownOutcome)
    }

    /// Makes revoked tokens valid again. Returns false if there is no such revocation.
    ///
    /// An identity and each of its tokens are revoked and lifted separately.
    ///
    /// # Errors
    /// As for [`Io::revoke`]. The call must be retried if it fails.
    pub async fn lift_revocation(&self, revocation: Revocation) -> Result<bool, OperationError> {
        let whose = match revocation.target().or(Err(OperationError::Invalid))? {
            Whose::Identity(identity) => lift_revocation::Whose::Identity(identity),
            Whose::TokenId(id) => lift_revocation::Whose::TokenId(id),
        };
        tracing::info!(of = ?whose, "lifting a revocation");
        let lift = LiftRevocation { whose: Some(whose) };
        let mut results = self.submit_to_all(Kind::LiftRevocation(lift)).await;
        results.retain(|result| *result != Err(OperationError::Gone));
        combine(&results).map(|()| !results.is_empty())
    }

    /// Returns one page of [`Io::revocations`].
    pub(crate) async fn revocations_after(
        &self,
        after: Option<Revoked>,
        limit: usize,
    ) -> Result<Vec<ActiveRevocation>, OperationError> {
        let (query, mut lists) = (revocations_query(after, limit), Vec::new());
        for group in self.cluster.groups() {
            lists.push(group.query(query.clone()).await?.1);
        }
        Ok(merge(lists, limit))
    }

    async fn submit_to_all(&self, kind: Kind) -> Vec<OperationResult> {
        let groups = self.cluster.groups().iter();
        join_all(groups.map(|it| Operation::new(Arc::clone(it), None, kind.clone()).start())).await
    }
}

fn revocations_query(after: Option<Revoked>, limit: usize) -> Revocations {
    Revocations {
        after,
        limit,
        now_ms: unix_ms(),
    }
}

/// Merges the revocations of all groups, and returns the first `limit`.
fn merge(lists: Vec<Vec<(Revoked, u64, u64)>>, limit: usize) -> Vec<ActiveRevocation> {
    let group_count = lists.len();
    // The issue time and the remaining microseconds in each group.
    let mut found: BTreeMap<Revoked, Vec<(u64, u64)>> = BTreeMap::new();
    for (revoked, issued_s, left_us) in lists.into_iter().flatten() {
        found.entry(revoked).or_default().push((issued_s, left_us));
    }
    let merge = |(revoked, copies): (Revoked, Vec<(u64, u64)>)| {
        let (issued_s, left_us) = copies.iter().copied().min().unwrap_or_default();
        let (identity, token) = match revoked {
            Revoked::Identity(identity) => (Some(identity.to_string()), None),
            Revoked::Token(id) => (None, Some(id.to_string())),
        };
        // Each group has its own time of a restore.
        let agrees = |copy: &&(u64, u64)| token.is_some() || copy.0 == issued_s;
        let complete = copies.iter().filter(agrees).count() == group_count;
        ActiveRevocation {
            issued_through: identity.is_some().then_some(issued_s),
            identity,
            token,
            expires_in: Duration::from_micros(left_us),
            complete,
        }
    };
    found.into_iter().take(limit).map(merge).collect()
}

/// Combines the results of all groups. The error says "not applied" only if no group can have
/// applied the operation.
fn combine(results: &[OperationResult]) -> Result<(), OperationError> {
    let failed = results.iter().find_map(|result| result.as_ref().err());
    let is_rejected =
        |it: &OperationResult| it.is_err_and(|it| it != OperationError::UnknownOutcome);
    match failed {
        None => Ok(()),
        Some(error) if results.iter().all(is_rejected) => Err(*error),
        Some(OperationError::Invalid) => Err(OperationError::Invalid),
        Some(_) => Err(OperationError::UnknownOutcome),
    }
}

#[cfg(test)]
mod tests {
    use roomcast_proto::offset::Offset;

    use super::*;

    #[test]
    fn a_partially_applied_revocation_has_an_unknown_outcome() {
        let done = || {
            let offset = Offset {
                epoch: 1,
                index: 2,
                op: 0,
            };
            Ok(roomcast_cluster::Completed {
                offset,
                is_duplicate: false,
                joined: None,
            })
        };
        let unavailable = || Err(OperationError::Unavailable);
        assert_eq!(combine(&[done(), done()]), Ok(()));
        assert_eq!(
            combine(&[done(), unavailable()]),
            Err(OperationError::UnknownOutcome)
        );
        assert_eq!(
            combine(&[unavailable(), unavailable()]),
            Err(OperationError::Unavailable)
        );
        let unknown = Err(OperationError::UnknownOutcome);
        assert_eq!(combine(&[unavailable(), unknown]), unknown.map(|_| ()));
        let invalid = Err(OperationError::Invalid);
        assert_eq!(combine(&[done(), invalid]), invalid.map(|_| ()));
    }
}
