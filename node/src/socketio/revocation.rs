//! Revokes clients' tokens across the cluster (docs/internals/design.md, "Revocation").

use std::sync::Arc;

use futures_util::future::join_all;
use roomcast_proto::command::op::Kind;
use roomcast_state::LEVEL_OF_RIGHTS;

use super::io::Io;
use super::operation::{Operation, OperationError, OperationResult};
use crate::auth::Revocation;

impl Io {
    /// Revokes tokens in all namespaces of the cluster.
    ///
    /// Sessions that connected with these tokens end, including disconnected ones. So do sessions
    /// of the identity that connected without a token. A connected client loses its connection,
    /// reconnects automatically, and is rejected until it sends a newer token.
    ///
    /// On success, the revocation is committed in every Raft group. The call is idempotent, and
    /// must be retried if it fails.
    ///
    /// # Errors
    /// The usual errors of an operation, and also:
    /// - `UnknownOutcome` if only some groups have applied the revocation.
    /// - `Overloaded` if the limit of active revocations has been reached.
    /// - `Invalid` if the name is empty, or if more than 100,000 sessions would end in one group.
    pub async fn revoke(&self, revocation: Revocation) -> Result<(), OperationError> {
        let groups = self.adapter.groups();
        let knows = |level: u32| level >= LEVEL_OF_RIGHTS;
        if !groups
            .iter()
            .all(|group| knows(group.view().feature_level()))
        {
            tracing::warn!(
                "nothing was revoked: not every node is known to run a version that supports \
                 revocation"
            );
            return Err(OperationError::Unavailable);
        }
        let revoke = revocation.into_command();
        let everywhere = groups.iter().map(|group| {
            let kind = Kind::Revoke(revoke.clone());
            Operation::new(Arc::clone(group), None, kind).start()
        });
        combine(&join_all(everywhere).await)
    }
}

/// Combines the results of all groups. The error says "not applied" only if no group has applied
/// the revocation.
fn combine(results: &[OperationResult]) -> Result<(), OperationError> {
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
        assert_eq!(combine(&[done(), done()]), Ok(()));
        assert_eq!(
            combine(&[done(), unavailable()]),
            Err(OperationError::UnknownOutcome)
        );
        assert_eq!(
            combine(&[unavailable(), unavailable()]),
            Err(OperationError::Unavailable)
        );
        let invalid = Err(OperationError::Invalid);
        assert_eq!(combine(&[done(), invalid]), invalid.map(|_| ()));
    }
}
