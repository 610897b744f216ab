//! What the claims of a token have to say, and what its bearer is told when they do not.

use serde_json::Value;

use super::Claims;
use roomcast_core::limits;

/// How far the clocks of who issues and who checks may differ, in seconds.
pub(crate) const LEEWAY_S: u64 = 30;
/// The code of a token whose time is over.
pub(crate) const EXPIRED: &str = "token_expired";
/// The code of one that was never good here.
const INVALID: &str = "token_invalid";

/// Why a token is refused, for who brought it. No part of the token is in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refused {
    /// For programs.
    pub(crate) code: &'static str,
    /// For people: what is wrong, and what to do.
    pub(crate) message: String,
}

impl Refused {
    /// `why` goes on after "the token is refused:".
    pub(crate) fn invalid(why: impl AsRef<str>) -> Self {
        Self::opaque(format!("the token is refused: {}", why.as_ref()))
    }

    /// `message` is a sentence of its own.
    pub(super) fn opaque(message: impl Into<String>) -> Self {
        Self {
            code: INVALID,
            message: message.into(),
        }
    }

    fn expired(ago_s: u64) -> Self {
        let message = format!(
            "the token expired {ago_s} s ago: give `auth` as a function, so that every connect \
             brings a new one: auth: cb => getToken().then(token => cb({{ token }}))"
        );
        Self {
            code: EXPIRED,
            message,
        }
    }
}

/// The claims that are times, in Unix seconds.
pub(super) struct Times {
    pub(super) expires_s: u64,
    pub(super) begins_s: Option<u64>,
    pub(super) issued_s: Option<u64>,
}

impl Times {
    /// Also refuses what every token must have, and a wrong type of anything that means something
    /// here.
    pub(super) fn read(claims: &Claims) -> Result<Self, Refused> {
        for name in ["sub", "iss", "jti"] {
            if claims
                .all()
                .get(name)
                .is_some_and(|claim| !claim.is_string())
            {
                return Err(Refused::invalid(format!("its `{name}` is no text")));
            }
        }
        if claims.subject().is_none_or(str::is_empty) {
            let why = "it has no `sub`, which says whose it is";
            return Err(Refused::invalid(why));
        }
        let bytes_max = limits::IDENTITY_BYTES_MAX;
        if claims.subject().is_some_and(|sub| sub.len() > bytes_max) {
            let why = format!("its `sub` has more than {bytes_max} bytes");
            return Err(Refused::invalid(why));
        }
        let expires_s = time(claims, "exp")?.ok_or_else(|| {
            Refused::invalid("it has no `exp`: one that never ends is as good as a password")
        })?;
        Ok(Self {
            expires_s,
            begins_s: time(claims, "nbf")?,
            issued_s: time(claims, "iat")?,
        })
    }

    pub(super) fn check(&self, now_s: u64) -> Result<(), Refused> {
        if now_s >= self.expires_s.saturating_add(LEEWAY_S) {
            return Err(Refused::expired(now_s - self.expires_s));
        }
        for (name, time) in [("nbf", self.begins_s), ("iat", self.issued_s)] {
            let ahead_s = time.unwrap_or_default().saturating_sub(now_s);
            if ahead_s > LEEWAY_S {
                let why = format!(
                    "it begins in {ahead_s} s (`{name}`): the clock of who issued it, or of this \
                     server, is wrong"
                );
                return Err(Refused::invalid(why));
            }
        }
        Ok(())
    }
}

/// Seconds since 1970; they may have a fraction (RFC 7519, 2).
fn time(claims: &Claims, name: &str) -> Result<Option<u64>, Refused> {
    let Some(value) = claims.all().get(name) else {
        return Ok(None);
    };
    let seconds = match value.as_f64() {
        Some(seconds) if seconds >= 0.0 => value.as_u64().unwrap_or(seconds as u64),
        _ => {
            let why = format!("its `{name}` is no time in seconds since 1970");
            return Err(Refused::invalid(why));
        }
    };
    Ok(Some(seconds))
}

/// A claim that shows that a token is meant for this server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expected {
    /// `aud`, or what a provider has instead of it.
    pub claim: String,
    /// What it says, or one of its items.
    pub value: String,
}

impl Expected {
    /// Whether the claims have one of these; without any, all do.
    pub(super) fn check(all: &[Self], claims: &Claims) -> Result<(), Refused> {
        let says = |expected: &Self| match claims.get(&expected.claim) {
            Some(Value::String(text)) => *text == expected.value,
            Some(Value::Array(items)) => items.iter().any(|item| *item == *expected.value),
            _ => false,
        };
        if all.is_empty() || all.iter().any(says) {
            return Ok(());
        }
        let mut names: Vec<_> = all.iter().map(|one| format!("`{}`", one.claim)).collect();
        names.dedup();
        let why = format!(
            "it is not meant for this server: its {} is none of the server's jwt-audience; ask \
             your provider for a token with that audience",
            names.join(" or ")
        );
        Err(Refused::invalid(why))
    }
}
