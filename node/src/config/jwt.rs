//! Reads the settings for verifying client tokens (JWT).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::document::Bundle;
use super::error::Invalid;
use super::keys::JwtKeys;
use super::reader::Reader;
use super::{issuers, pairs};
use crate::auth::jwt::{Expected, Keys};
use crate::auth::tokens::{IdentityPrefixes, JwtSettings, TokenCookie};

/// A revocation must outlast every token, and the log stores it for at most 366 days.
pub(crate) const LIFETIME_MAX: Duration = Duration::from_secs(365 * 86_400);
/// The settings that name the keys of client tokens.
pub(super) const SOURCES: [&str; 3] = ["jwt-issuers", "jwt-secret-file", "jwt-key-file"];
pub(super) const AUDIENCE_FORM: &str = "the `aud` claim of the tokens, or CLAIM=VALUE if the \
    provider uses another claim, for example rooms.acme.example or \
    azp=https://app.acme.example";
const SECRET_FORM: &str = "a file with one secret of at least 32 bytes per line; to create one: \
    openssl rand -hex 32";
const KEY_FORM: &str = "a file with public keys, as PEM (BEGIN PUBLIC KEY) or JWKS";

impl JwtSettings {
    pub(super) fn read(reader: &mut Reader, bundle: &Bundle) -> Self {
        let keys = JwtKeys::read(reader);
        let (issuers, jwks_urls) = issuers::read(reader, &keys);
        let prefixes = keys.identity_prefixes.as_deref();
        let secrets = ("jwt-secret-file", keys.secret_file);
        let public = ("jwt-key-file", keys.key_file);
        let config = Self {
            identity_prefixes: identity_prefixes(reader, prefixes, &issuers),
            issuers,
            jwks_urls,
            identity_claim: keys.identity_claim,
            audience: keys.audience,
            secrets: (bundle.parse(reader, secrets, SECRET_FORM, Keys::secrets)).map(Arc::new),
            public: (bundle.parse(reader, public, KEY_FORM, Keys::public)).map(Arc::new),
            cookie: keys.cookie.map(|name| TokenCookie { name }),
            lifetime_max: keys.lifetime_max,
        };
        config.reject_incomplete(reader);
        config
    }

    /// Rejects keys that are set without another key that they depend on.
    fn reject_incomplete(&self, reader: &mut Reader) {
        if self.is_given() {
            return;
        }
        for (flag, is_given) in [
            ("jwt-audience", !self.audience.is_empty()),
            ("jwt-cookie", self.cookie.is_some()),
        ] {
            if is_given {
                let problem = "is set, but token verification is not configured".to_owned();
                let expected = format!("{} as well", SOURCES.join(", or ").replace('-', "_"));
                reader.reject_conflict(flag, &SOURCES, (problem, expected));
            }
        }
    }
}

pub(crate) fn audience(text: &str) -> Result<Vec<Expected>, Invalid> {
    let items: Vec<_> = pairs::items(text).map(expected).collect();
    let is_whole = |item: &Expected| !item.claim.is_empty() && !item.value.is_empty();
    match !items.is_empty() && items.iter().all(is_whole) {
        true => Ok(items),
        false if items.is_empty() => Err(("is empty".to_owned(), AUDIENCE_FORM.to_owned())),
        false => Err((
            format!("`{text}` has an entry with an empty claim name or value"),
            AUDIENCE_FORM.to_owned(),
        )),
    }
}

/// Parses one audience. An audience may be a URL that contains `=`, so the text before `=` counts
/// as a claim name only if it looks like one.
fn expected(item: &str) -> Expected {
    let is_name = |name: &str| {
        let fits = |b: u8| b.is_ascii_alphanumeric() || b"_-.:".contains(&b);
        name.bytes().all(fits)
    };
    let pair = item.split_once('=').filter(|(name, _)| is_name(name));
    let (claim, value) = pair.unwrap_or(("aud", item));
    Expected {
        claim: claim.to_owned(),
        value: value.to_owned(),
    }
}

/// Validates the name of the identity claim. The claims that describe the token itself would give
/// all users one identity, or a new identity with each token.
pub(crate) fn identity_claim(text: &str) -> Result<String, Invalid> {
    let is_separator = |c: char| c.is_whitespace() || ",{}".contains(c);
    if ["", "iss", "aud", "exp", "nbf", "iat", "jti"].contains(&text) || text.contains(is_separator)
    {
        let expected = "the name of one claim, for example user_id".to_owned();
        return Err((
            format!("`{text}` is not a claim that identifies a user"),
            expected,
        ));
    }
    Ok(text.to_owned())
}

/// Two issuers can give one name to different users, so each of several issuers needs a prefix.
fn identity_prefixes(
    reader: &mut Reader,
    text: Option<&str>,
    issuers: &[String],
) -> IdentityPrefixes {
    const KEY: &str = "jwt-identity-prefixes";
    const NAME: &str = "jwt_identity_prefixes";
    const FORM: &str = "ISSUER=PREFIX for each issuer; a prefix may be empty, and issuers with \
        equal prefixes share their users";
    let parse = |text: &str| {
        let mut all = BTreeMap::new();
        for (issuer, prefix) in pairs::split(text, "a prefix", FORM)? {
            let problem = match issuers.iter().any(|known| known == issuer) {
                false => "which is not in jwt_issuers",
                true if all.insert(issuer.to_owned(), prefix.to_owned()).is_none() => continue,
                true => "which has a prefix already",
            };
            return Err((format!("has `{issuer}`, {problem}"), FORM.to_owned()));
        }
        Ok(all)
    };
    let all = reader.accept(KEY, text.map(parse)).unwrap_or_default();
    let lacking = issuers.iter().find(|issuer| !all.contains_key(*issuer));
    if let Some(issuer) = lacking.filter(|_| issuers.len() > 1) {
        let problem = format!(
            "has several issuers, whose users could have equal names, and {NAME} lacks `{issuer}`"
        );
        reader.reject_conflict(
            "jwt-issuers",
            &[KEY],
            (problem, format!("{NAME} with {FORM}")),
        );
    }
    IdentityPrefixes(all)
}

#[cfg(test)]
mod tests;
