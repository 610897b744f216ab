//! Keeps tokens from escaping a revocation through their times.
//!
//! A revocation is eventually forgotten, so a token's lifetime is limited.
//!
//! A revocation covers the tokens up to an issue time, which comes from the issuer's clock. A token
//! that arrives before its own `iat` proves that this clock is ahead, but not by how much. Tokens
//! then count as older by the whole leeway. While the clocks agree, nothing is subtracted, and a
//! revoked user can sign in again in the next second.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use roomcast_platform::metrics;

use crate::auth::jwt::{InvalidToken, LEEWAY_S, VerifiedToken};

/// Rounding to seconds puts the `iat` of a correct clock this far ahead.
const ROUNDING_S: u64 = 1;
/// How long one early token counts as proof. It covers the old tokens that arrive after their
/// `iat`, while other users keep arriving with fresh ones.
const PROOF_VALID_S: u64 = 60 * 60;

#[derive(Debug, Default)]
pub(super) struct TokenTimes {
    /// Until this Unix second, an issuer's clock is known to be ahead.
    ahead_until_s: AtomicU64,
}

impl TokenTimes {
    /// Rejects a token that could outlive a revocation, and sets the `lead_s` of any other.
    pub(super) fn admit(
        &self,
        token: &mut VerifiedToken,
        lifetime_max: Duration,
        now_s: u64,
    ) -> Result<(), InvalidToken> {
        // Without `iat`, a token of any lifetime would pass once its `exp` is near enough.
        let issued_s = token.issued_s.ok_or_else(|| {
            InvalidToken::invalid("it has no `iat` claim, and a revocation needs the issue time")
        })?;
        let lifetime_s = token.expires_s.saturating_sub(issued_s);
        if is_too_long(lifetime_s, lifetime_max) {
            let max_s = lifetime_max.as_secs();
            metrics::tokens_too_long().increment(1);
            return Err(InvalidToken::invalid(format!(
                "it is valid for {lifetime_s} s, and could outlive a revocation; expected: at most \
                 {max_s} s (jwt_lifetime_max)"
            )));
        }
        let ahead_s = issued_s.saturating_sub(now_s);
        if ahead_s > 0 {
            metrics::token_skew().record(ahead_s as f64);
        }
        if ahead_s > ROUNDING_S {
            (self.ahead_until_s).store(now_s + PROOF_VALID_S, Ordering::Relaxed);
        }
        if now_s < self.ahead_until_s.load(Ordering::Relaxed) {
            token.lead_s = LEEWAY_S;
        }
        Ok(())
    }
}

pub(super) fn is_too_long(lifetime_s: u64, lifetime_max: Duration) -> bool {
    lifetime_s > lifetime_max.as_secs() + LEEWAY_S
}
