//! Tokens of clients that are to be good for nothing from now on, in the whole cluster
//! (docs/design.md, "Revocation").

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_proto::command::revoke::Whose;
use roomcast_proto::command::{Revoke, op::Kind};

use super::io::Io;
use super::operation::{Operation, OperationError, OperationResult};
use roomcast_base::clock::unix_time;
use roomcast_core::limits;
use roomcast_state::LEVEL_OF_RIGHTS;

/// Whose tokens are revoked, and for how long that is remembered.
///
/// ```no_run
/// # async fn example(io: roomcast::Io) -> Result<(), roomcast::OperationError> {
/// use roomcast::Revocation;
///
/// io.revoke(Revocation::of_identity("u42")).await?; // all that were issued until now
/// io.revoke(Revocation::of_token("b3f1")).await?; // the one with this `jti`
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "nothing is revoked before `Io::revoke`"]
pub struct Revocation {
    whose: Whose,
    kept: Duration,
}

impl Revocation {
    /// All tokens of an identity that were issued in the present second or before.
    pub fn of_identity(identity: impl Into<String>) -> Self {
        Self::new(Whose::Identity(identity.into()))
    }

    /// One token, by its id (`jti`).
    pub fn of_token(id: impl Into<String>) -> Self {
        Self::new(Whose::TokenId(id.into()))
    }

    fn new(whose: Whose) -> Self {
        let kept = limits::REVOCATION_KEPT;
        Self { whose, kept }
    }

    /// How long the cluster remembers it; 30 days unless this says otherwise. It must not be less
    /// than the life of a token: one that outlives it is good again.
    pub fn kept_for(mut self, time: Duration) -> Self {
        self.kept = time;
        self
    }
}

impl Io {
    /// Revokes tokens in all namespaces of the cluster. Sessions that came with them end, those
    /// that are away too, and so do sessions of the identity that came without a token. Who is
    /// connected has its connection closed, comes back by itself, and is refused until it brings a
    /// newer token. Awaited, it is committed everywhere. It may be repeated, and has to be when it
    /// fails.
    ///
    /// # Errors
    /// `UnknownOutcome` also when a part of the cluster has done it and another has not.
    /// `Overloaded` also when as many revocations are in force as can be remembered. `Invalid` when
    /// the name is empty, or more than 100,000 sessions would end in a group.
    pub async fn revoke(&self, revocation: Revocation) -> Result<(), OperationError> {
        let groups = self.adapter.groups();
        let knows = |level: u32| level >= LEVEL_OF_RIGHTS;
        if !groups
            .iter()
            .all(|group| knows(group.view().feature_level()))
        {
            tracing::warn!(
                "nothing was revoked: not every node is known to have a version that can do it"
            );
            return Err(OperationError::Unavailable);
        }
        let revoke = Revoke {
            whose: Some(revocation.whose),
            issued_s: unix_time().as_secs(),
            kept_ms: u64::try_from(revocation.kept.as_millis()).unwrap_or(u64::MAX),
        };
        let everywhere = groups.iter().map(|group| {
            let kind = Kind::Revoke(revoke.clone());
            Operation::new(Arc::clone(group), None, kind).start()
        });
        together(&join_all(everywhere).await)
    }
}

/// What the groups' results are as one: "surely not written" only where none has written it.
fn together(results: &[OperationResult]) -> Result<(), OperationError> {
    let failed = results.iter().find_map(|result| result.as_ref().err());
    match failed {
        None => Ok(()),
        Some(error) if results.iter().all(Result::is_err) => Err(*error),
        Some(OperationError::Invalid) => Err(OperationError::Invalid),
        Some(_) => Err(OperationError::UnknownOutcome),
    }
}

#[cfg(test)]
mod tests {
    use roomcast_proto::offset::Offset;

    use super::*;

    #[test]
    fn what_a_part_of_the_cluster_has_done_is_never_surely_not_written() {
        let done = || {
            let offset = Offset {
                epoch: 1,
                index: 2,
                op: 0,
            };
            Ok((offset, false))
        };
        let unavailable = || Err(OperationError::Unavailable);
        assert_eq!(together(&[done(), done()]), Ok(()));
        assert_eq!(
            together(&[done(), unavailable()]),
            Err(OperationError::UnknownOutcome)
        );
        assert_eq!(
            together(&[unavailable(), unavailable()]),
            Err(OperationError::Unavailable)
        );
        let invalid = Err(OperationError::Invalid);
        assert_eq!(together(&[done(), invalid]), invalid.map(|_| ()));
    }
}
