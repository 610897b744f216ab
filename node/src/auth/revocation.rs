//! Describes which tokens to revoke (docs/internals/design.md, "Revocation").

use std::time::Duration;

use roomcast_base::clock::unix_time;
use roomcast_core::limits;
use roomcast_proto::command::Revoke;
use roomcast_proto::command::revoke::Whose;

/// Selects the tokens to revoke, and how long the revocation lasts.
///
/// ```no_run
/// # async fn example(io: roomcast::Io) -> Result<(), roomcast::OperationError> {
/// use roomcast::Revocation;
///
/// io.revoke(Revocation::of_identity("u42")).await?; // all tokens issued so far
/// io.revoke(Revocation::of_token("b3f1")).await?; // the token with this `jti`
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a revocation does nothing until it is passed to `Io::revoke`"]
pub struct Revocation {
    whose: Whose,
    retention: Duration,
}

impl Revocation {
    /// Selects all tokens of an identity that were issued in the current second or earlier.
    pub fn of_identity(identity: impl Into<String>) -> Self {
        Self::new(Whose::Identity(identity.into()))
    }

    /// Selects one token by its `jti` claim.
    pub fn of_token(id: impl Into<String>) -> Self {
        Self::new(Whose::TokenId(id.into()))
    }

    fn new(whose: Whose) -> Self {
        let retention = limits::REVOCATION_KEPT;
        Self { whose, retention }
    }

    /// Sets how long the cluster remembers the revocation. The default is 30 days.
    ///
    /// It must be at least the lifetime of a token. A token that outlives its revocation is
    /// accepted again.
    pub fn kept_for(mut self, time: Duration) -> Self {
        self.retention = time;
        self
    }

    /// Returns the log command. It covers the tokens that were issued up to now.
    pub(crate) fn into_command(self) -> Revoke {
        Revoke {
            whose: Some(self.whose),
            issued_s: unix_time().as_secs(),
            kept_ms: u64::try_from(self.retention.as_millis()).unwrap_or(u64::MAX),
        }
    }
}
