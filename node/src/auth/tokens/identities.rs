//! Keeps the users of different identity providers apart, by a prefix for each provider.
//!
//! The prefix becomes part of the claim. The policy, backends and revocations therefore see the
//! same name. Tokens that the application signs with its own keys have no prefix added, so they can
//! name the user of any provider.

use std::collections::BTreeMap;
use std::sync::Arc;

use roomcast_types::limits::IDENTITY_BYTES_MAX;

use crate::auth::jwt::{Claims, InvalidToken, SUBJECT, VerifiedToken, id};

/// The prefix of each issuer's identities. Issuers with equal prefixes share their users.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct IdentityPrefixes(pub(crate) BTreeMap<String, String>);

impl IdentityPrefixes {
    /// Adds its issuer's prefix to a token's identity claim and to its `sub`.
    pub(super) fn apply(
        &self,
        issuer: &str,
        identity_claim: &str,
        token: &mut VerifiedToken,
    ) -> Result<(), InvalidToken> {
        let Some(prefix) = self.0.get(issuer) else {
            return Ok(());
        };
        let mut all = token.claims.compact().all().clone();
        for claim in [identity_claim, SUBJECT] {
            let Some(name) = token.claims.find(claim).and_then(|it| id::read(&it)) else {
                continue;
            };
            let name = format!("{prefix}{name}");
            let mut longer = self.0.values().filter(|other| other.len() > prefix.len());
            if longer.any(|other| name.starts_with(other)) {
                return Err(InvalidToken::invalid(format!(
                    "its `{claim}` begins like a user of another issuer (see jwt_identity_prefixes)"
                )));
            }
            if claim == identity_claim && name.len() > IDENTITY_BYTES_MAX {
                return Err(InvalidToken::invalid(format!(
                    "its `{claim}` and its issuer's prefix exceed {IDENTITY_BYTES_MAX} bytes"
                )));
            }
            all.insert(claim.to_owned(), name.into());
        }
        if !prefix.is_empty() {
            token.claims = Arc::new(Claims::identified_by(all, identity_claim).compact());
        }
        Ok(())
    }
}
