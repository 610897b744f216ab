//! Settings for verifying client tokens (JWT).

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::http::{CorsOrigins, cookie};
use super::reader::{Invalid, Reader};
use super::serve::Mode;
use super::{pairs, parse, text};
use crate::auth::jwt::{Expected, Keys, secret_lines};

/// With a longer `jwt-recheck`, token expiry would have little effect.
const RECHECK_MAX: Duration = Duration::from_secs(86_400);
const AUDIENCE_FORM: &str = "the `aud` claim of the tokens, or CLAIM=VALUE if the provider uses \
    another claim, for example rooms.acme.example or azp=https://app.acme.example";
const SECRET_FORM: &str = "a file with one secret of at least 32 bytes per line; to create one: \
    openssl rand -hex 32 > FILE";
const KEY_FORM: &str = "a file with public keys, as PEM (BEGIN PUBLIC KEY) or JWKS";

/// The sources of verification keys for client tokens, and the claims that tokens must have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtConfig {
    /// The identity providers, each written as the `iss` claim of its tokens.
    pub issuers: Vec<String>,
    /// The accepted audiences. A token must match one of them, unless the list is empty.
    pub audience: Vec<Expected>,
    /// The file with the secrets that the application's server signs tokens with.
    pub secret_file: Option<PathBuf>,
    /// The file with public keys that verify tokens.
    pub key_file: Option<PathBuf>,
    /// The cookie that may carry a token.
    pub cookie: Option<TokenCookie>,
    /// The minimum lifetime of a connection before token expiry closes it. With `None`, expiry
    /// never closes a connection.
    pub recheck: Option<Duration>,
}

/// A cookie that carries a token. Browsers attach it to requests from any page, so the origin must
/// be checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenCookie {
    /// The cookie's name.
    pub name: String,
    /// The other origins that may use the cookie. `None` allows all, in development mode.
    pub origins: Option<Vec<String>>,
}

impl JwtConfig {
    /// Whether any source of keys is configured. Without one, tokens are disabled.
    #[must_use]
    pub fn is_given(&self) -> bool {
        !self.issuers.is_empty() || self.secret_file.is_some() || self.key_file.is_some()
    }

    pub(crate) fn read(
        reader: &mut Reader,
        issuers: Vec<String>,
        mode: Mode,
        cors: Option<&CorsOrigins>,
    ) -> Self {
        let origins = match (cors, mode) {
            (None, Mode::Development) => None,
            (Some(CorsOrigins::Listed(origins)), _) => Some(origins.clone()),
            // `*` applies only to requests without cookies.
            _ => Some(Vec::new()),
        };
        let secret_file =
            |path: &str| jwt_signing_secret(Path::new(path)).map(|_| PathBuf::from(path));
        let key_file =
            |path: &str| keys(Path::new(path), KEY_FORM, Keys::public).map(|_| PathBuf::from(path));
        let name = reader.optional("jwt-cookie", cookie);
        let config = Self {
            issuers,
            audience: reader
                .optional("jwt-audience", audience)
                .unwrap_or_default(),
            secret_file: reader.optional("jwt-secret-file", secret_file),
            key_file: reader.optional("jwt-key-file", key_file),
            cookie: name.map(|name| TokenCookie { name, origins }),
            recheck: reader.value("jwt-recheck", recheck),
        };
        config.reject_incomplete(reader);
        config
    }

    /// Rejects keys that are set without another key that they depend on.
    fn reject_incomplete(&self, reader: &mut Reader) {
        const SOURCES: [&str; 3] = ["jwt-issuers", "jwt-secret-file", "jwt-key-file"];
        if !self.issuers.is_empty() && self.audience.is_empty() {
            let problem =
                "requires jwt-audience, or tokens issued for other applications would be accepted";
            let problem = (problem.to_owned(), AUDIENCE_FORM.to_owned());
            reader.reject_conflict("jwt-issuers", &["jwt-audience"], problem);
        }
        if self.is_given() {
            return;
        }
        for (flag, is_given) in [
            ("jwt-audience", !self.audience.is_empty()),
            ("jwt-cookie", self.cookie.is_some()),
        ] {
            if is_given {
                let problem = "is set, but token verification is not configured".to_owned();
                let expected = format!("{} as well", SOURCES.join(", or "));
                reader.reject_conflict(flag, &SOURCES, (problem, expected));
            }
        }
    }
}

/// The secrets of `jwt-secret-file`. A running node accepts a file with only comments, so that
/// commenting out the last secret withdraws it.
pub(crate) fn jwt_secrets(path: &Path) -> Result<Keys, Invalid> {
    keys(path, SECRET_FORM, Keys::secrets)
}

/// The first secret of `jwt-secret-file`, which signs new tokens.
pub(crate) fn jwt_signing_secret(path: &Path) -> Result<String, Invalid> {
    let secret = text::read(path).and_then(|text| match secret_lines(&text)?.first() {
        Some(first) => Ok((*first).to_owned()),
        None => Err("has only comments; a secret cannot begin with #".to_owned()),
    });
    secret.map_err(|problem| invalid_file(path, problem, SECRET_FORM))
}

/// The keys of `jwt-key-file`. A running node accepts a file that withdraws its last key.
pub(crate) fn jwt_public_keys(path: &Path) -> Result<Keys, Invalid> {
    keys(path, KEY_FORM, Keys::public_or_withdrawn)
}

fn keys(path: &Path, form: &str, read: fn(&str) -> Result<Keys, String>) -> Result<Keys, Invalid> {
    let keys = text::read(path).and_then(|text| read(&text));
    keys.map_err(|problem| invalid_file(path, problem, form))
}

fn invalid_file(path: &Path, problem: String, form: &str) -> Invalid {
    let path = path.display();
    (
        format!("`{path}` {problem}"),
        form.replace("FILE", &path.to_string()),
    )
}

fn audience(text: &str) -> Result<Vec<Expected>, Invalid> {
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

fn recheck(text: &str) -> Result<Option<Duration>, Invalid> {
    if text == "off" {
        return Ok(None);
    }
    match parse::duration(text).filter(|time| *time <= RECHECK_MAX) {
        Some(time) => Ok(Some(time)),
        None => {
            let expected = "off, or a duration of at most 1d, for example 15m";
            Err((
                format!("`{text}` is not a valid duration"),
                expected.to_owned(),
            ))
        }
    }
}

#[cfg(test)]
mod tests;
