//! Describes which tokens to revoke (see `node/state/src/access/revocations.rs`).

use std::sync::Arc;
use std::time::Duration;

use roomcast_platform::clock::unix_time;
use roomcast_proto::command::revoke::Whose;
use roomcast_proto::command::{Revoke, Token};
use roomcast_types::limits;
use serde_json::{Map, Value};

use super::jwt::{LEEWAY_S, UnverifiedToken, VerifiedToken, id};
use crate::parse_limits::check_name;

/// The setting `jwt_lifetime_max`. A revocation lasts until all such tokens have expired.
#[derive(Clone)]
pub(crate) struct TokenLifetime(Arc<dyn Fn() -> Duration + Send + Sync>);

impl TokenLifetime {
    /// Calls `current` for each revocation.
    pub(crate) fn following(current: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self(Arc::new(current))
    }

    pub(crate) fn get(&self) -> Duration {
        (self.0)()
    }
}

impl Default for TokenLifetime {
    fn default() -> Self {
        Self::following(|| limits::REVOCATION_KEPT)
    }
}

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
    issued_through: Option<u64>,
}

impl Revocation {
    /// Selects all tokens of an identity that were issued in the current second or earlier, and
    /// the tokens of all its sessions.
    pub fn of_identity(identity: impl Into<String>) -> Self {
        Self::new(Whose::Identity(identity.into()))
    }

    /// Selects one token by its `jti` claim. A whole JWT stands for its `jti`.
    pub fn of_token(id: impl Into<String>) -> Self {
        Self::new(Whose::TokenId(id.into()))
    }

    fn new(whose: Whose) -> Self {
        Self {
            whose,
            retention: Duration::ZERO,
            issued_through: None,
        }
    }

    /// Makes the cluster remember the revocation for at least this time, up to 366 days.
    ///
    /// A revocation always lasts as long as a token can (`jwt_lifetime_max`).
    pub fn kept_for(mut self, time: Duration) -> Self {
        self.retention = time;
        self
    }

    /// Selects exactly the identity's tokens up to an issue time, as another revocation does.
    pub(crate) fn issued_through(mut self, issued_s: Option<u64>) -> Self {
        self.issued_through = issued_s;
        self
    }

    /// Returns the identity or the token's ID, or the reason why the name would revoke nothing. The
    /// reason never quotes the name, which may be a credential.
    pub(crate) fn target(&self) -> Result<Whose, String> {
        let whose = self.named()?;
        match &whose {
            Whose::Identity(name) => check_name("identity", name, limits::IDENTITY_BYTES_MAX)?,
            Whose::TokenId(id) => check_name("a token's ID", id, limits::NAME_BYTES_MAX)?,
        }
        Ok(whose)
    }

    fn named(&self) -> Result<Whose, &'static str> {
        let (Whose::Identity(name) | Whose::TokenId(name)) = &self.whose;
        if name.is_empty() {
            return Err("identity or token is empty");
        }
        // A pasted token may come with `Bearer`, a cookie's name, quotes or a line break.
        let mut words = name.split(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c));
        let Some(jwt) = words.find(|word| is_jwt(word)) else {
            return Ok(self.whose.clone());
        };
        if matches!(self.whose, Whose::Identity(_)) {
            return Err(
                "identity is a JWT; expected: the user's identity, such as the `sub` claim",
            );
        }
        match claims_of(jwt).and_then(|claims| id::read(claims.get("jti")?)) {
            Some(id) if !id.is_empty() => Ok(Whose::TokenId(id)),
            _ => Err("token is a JWT without a readable `jti` claim; revoke its identity instead"),
        }
    }

    /// Returns the log command. By default, it covers the tokens that were issued up to now.
    pub(crate) fn into_command(self, lifetime: Duration) -> Result<Revoke, String> {
        let now_s = unix_time().as_secs();
        let issued_s = self.issued_through.unwrap_or(now_s);
        // The issue time, the lifetime and the expiry each have the leeway.
        let margin = Duration::from_secs(issued_s.saturating_sub(now_s) + 3 * LEEWAY_S);
        let retention = self.retention.max(lifetime + margin);
        Ok(Revoke {
            whose: Some(self.target()?),
            issued_s,
            is_exact: self.issued_through.is_some(),
            kept_ms: u64::try_from(retention.as_millis()).unwrap_or(u64::MAX),
        })
    }
}

/// Returns the fields by which the log can revoke a token.
pub(crate) fn revocation_key(token: &VerifiedToken) -> Token {
    Token {
        issued_s: token.issued_s.unwrap_or_default(),
        lead_s: token.lead_s,
        id: token.id.clone().unwrap_or_default(),
        ..Token::default()
    }
}

/// Like [`revocation_key`], for the token of a session with this identity.
pub(crate) fn session_key(token: &VerifiedToken, identity: Option<&str>) -> Token {
    let subject = token.claims.subject().filter(|it| Some(*it) != identity);
    Token {
        subject: subject.unwrap_or_default().to_owned(),
        ..revocation_key(token)
    }
}

/// The signature does not matter, because the caller could name any ID.
fn claims_of(jwt: &str) -> Option<Map<String, Value>> {
    let token = UnverifiedToken::read(jwt).ok()?;
    Some(token.unverified_claims().all().clone())
}

/// Whether a word is a JWT, or a JWT that was cut off. `eyJ` is the start of a JSON object.
fn is_jwt(word: &str) -> bool {
    (word.starts_with("eyJ") && word.contains(".eyJ")) || claims_of(word).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn jwt(claims: &str) -> String {
        crate::auth::jwt::sign(&serde_json::from_str(claims).unwrap(), &"s".repeat(32))
    }

    #[test]
    fn a_revocation_outlasts_every_token_even_if_a_shorter_time_is_requested() {
        let lifetime = Duration::from_secs(100 * 86_400);
        let kept = |requested| {
            let revocation = Revocation::of_token("t").kept_for(requested);
            let command = revocation.into_command(lifetime).unwrap();
            Duration::from_millis(command.kept_ms)
        };
        assert!(kept(Duration::from_secs(1)) > lifetime + Duration::from_secs(2 * LEEWAY_S));
        assert_eq!(kept(2 * lifetime), 2 * lifetime);
    }

    #[test]
    fn a_name_that_no_token_can_have_is_rejected() {
        for (extra, is_valid) in [(0, true), (1, false)] {
            let identity = "i".repeat(limits::IDENTITY_BYTES_MAX + extra);
            let id = "t".repeat(limits::NAME_BYTES_MAX + extra);
            for revocation in [
                Revocation::of_identity(identity),
                Revocation::of_token(jwt(&format!(r#"{{"jti":"{id}"}}"#))),
                Revocation::of_token(id),
            ] {
                assert_eq!(revocation.target().is_ok(), is_valid);
            }
        }
    }

    #[test]
    fn a_whole_token_stands_for_its_id_or_is_rejected() {
        let whole = jwt(r#"{"sub":"ada","jti":"b3f1"}"#);
        for (given, id) in [
            (whole.clone(), "b3f1"),
            (format!("Bearer {whole}\r\n"), "b3f1"),
            (format!("session={whole}; Path=/"), "b3f1"),
            ("at.1.b3f1".to_owned(), "at.1.b3f1"),
        ] {
            assert_eq!(
                Revocation::of_token(given).target(),
                Ok(Whose::TokenId(id.to_owned()))
            );
        }
        for given in [
            &jwt(r#"{"sub":"ada"}"#),
            &jwt(r#"{"jti":""}"#),
            &whole[..50],
            "",
        ] {
            assert!(Revocation::of_token(given).target().is_err(), "{given}");
        }
        assert!(Revocation::of_identity(whole).target().is_err());
    }
}
