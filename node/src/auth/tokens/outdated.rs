//! Decides whether other settings still accept a token that has already been verified.

use super::JwtSettings;
use super::times::is_too_long;
use crate::auth::jwt::{Expected, Keys, VerifiedToken, key_name};

/// Why the settings no longer accept a token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Outdated {
    #[error("key {} is removed", key_name(*.0))]
    Key(u64),
    #[error("issuer {0} is removed")]
    Issuer(String),
    #[error("jwt_audience no longer matches the token")]
    Audience,
    #[error("jwt_lifetime_max is below the token's lifetime")]
    Lifetime,
    #[error("jwt_identity_claim or jwt_identity_prefixes changes the user's identity")]
    Identity,
}

impl JwtSettings {
    /// Checks a token that was verified under the settings `before`. Only a running provider knows
    /// its keys, so they are not checked.
    pub(crate) fn check_again(&self, token: &VerifiedToken, before: &Self) -> Result<(), Outdated> {
        let issuer = token.claims.find("iss");
        let issuer = issuer.as_ref().and_then(|it| it.as_str());
        let provider = before.provider_of(token.signer, issuer);
        if self.lacks_source(token.signer, issuer) {
            let removed = provider.map(|it| Outdated::Issuer(it.to_owned()));
            return Err(removed.unwrap_or(Outdated::Key(token.signer)));
        }
        Expected::check(&self.audience, &token.claims).or(Err(Outdated::Audience))?;
        let lifetime_s = token.issued_s.map(|it| token.expires_s.saturating_sub(it));
        if lifetime_s.is_some_and(|it| is_too_long(it, self.lifetime_max)) {
            return Err(Outdated::Lifetime);
        }
        // A revocation of the new identity would miss the session.
        let prefix = self.prefix_of(self.provider_of(token.signer, issuer));
        match (&self.identity_claim, prefix) == (&before.identity_claim, before.prefix_of(provider))
        {
            true => Ok(()),
            false => Err(Outdated::Identity),
        }
    }

    /// Whether the settings have neither the key with this fingerprint nor this issuer.
    pub(crate) fn lacks_source(&self, signer: u64, issuer: Option<&str>) -> bool {
        !has_key(self.secrets.as_deref(), signer)
            && !has_key(self.public.as_deref(), signer)
            && self.provider_of(signer, issuer).is_none()
    }

    /// Returns the issuer, if its own keys decide about a signature.
    pub(super) fn provider_of(&self, signer: u64, issuer: Option<&str>) -> Option<&str> {
        let mut issuers = self.issuers.iter().map(String::as_str);
        let listed = issuers.find(|it| Some(*it) == issuer);
        listed.filter(|_| !has_key(self.secrets.as_deref(), signer))
    }

    fn prefix_of(&self, provider: Option<&str>) -> &str {
        let prefix = provider.and_then(|it| self.identity_prefixes.0.get(it));
        prefix.map_or("", String::as_str)
    }
}

fn has_key(keys: Option<&Keys>, signer: u64) -> bool {
    keys.is_some_and(|keys| keys.contains(signer))
}
