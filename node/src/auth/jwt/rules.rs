//! What the claims of a token have to say, and what its bearer is told when they do not.

use serde_json::Value;

use super::Claims;
use roomcast_core::limits;

/// The allowed clock skew between the issuer and this server, in seconds.
pub(crate) const LEEWAY_S: u64 = 30;
/// The error code for an expired token.
pub(crate) const EXPIRED: &str = "token_expired";
/// The error code for a token that is rejected for any other reason.
const INVALID: &str = "token_invalid";

/// Why a token was rejected. It is sent to the client and never quotes the token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refused {
    /// The machine-readable error code.
    pub(crate) code: &'static str,
    /// What is wrong, and how to fix it.
    pub(crate) message: String,
}

impl Refused {
    /// Creates an error whose message is "the token was rejected: " followed by `why`.
    pub(crate) fn invalid(why: impl AsRef<str>) -> Self {
        Self::opaque(format!("the token was rejected: {}", why.as_ref()))
    }

    /// Creates an error with a complete message.
    pub(super) fn opaque(message: impl Into<String>) -> Self {
        Self {
            code: INVALID,
            message: message.into(),
        }
    }

    fn expired(ago_s: u64) -> Self {
        let message = format!(
            "the token expired {ago_s} s ago: pass `auth` as a function, so that every connect \
             sends a fresh token: auth: cb => getToken().then(token => cb({{ token }}))"
        );
        Self {
            code: EXPIRED,
            message,
        }
    }
}

/// The time claims, in Unix seconds.
pub(super) struct Times {
    pub(super) expires_s: u64,
    pub(super) begins_s: Option<u64>,
    pub(super) issued_s: Option<u64>,
}

impl Times {
    /// Reads the time claims. Also rejects a token that lacks a required claim or has a registered
    /// claim of the wrong type.
    pub(super) fn read(claims: &Claims) -> Result<Self, Refused> {
        for name in ["sub", "iss", "jti"] {
            if claims
                .all()
                .get(name)
                .is_some_and(|claim| !claim.is_string())
            {
                return Err(Refused::invalid(format!("its `{name}` is not a string")));
            }
        }
        if claims.subject().is_none_or(str::is_empty) {
            let why = "it has no `sub` claim to identify its user";
            return Err(Refused::invalid(why));
        }
        let bytes_max = limits::IDENTITY_BYTES_MAX;
        if claims.subject().is_some_and(|sub| sub.len() > bytes_max) {
            let why = format!("its `sub` has more than {bytes_max} bytes");
            return Err(Refused::invalid(why));
        }
        let expires_s = time(claims, "exp")?
            .ok_or_else(|| Refused::invalid("it has no `exp` claim, and tokens must expire"))?;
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
                    "it becomes valid in {ahead_s} s (`{name}`): the clock of the issuer or of \
                     this server is wrong"
                );
                return Err(Refused::invalid(why));
            }
        }
        Ok(())
    }
}

/// Reads a time claim in Unix seconds. The value may have a fraction (RFC 7519, 2).
fn time(claims: &Claims, name: &str) -> Result<Option<u64>, Refused> {
    let Some(value) = claims.all().get(name) else {
        return Ok(None);
    };
    let seconds = match value.as_f64() {
        Some(seconds) if seconds >= 0.0 => value.as_u64().unwrap_or(seconds as u64),
        _ => {
            let why = format!("its `{name}` is not a time in seconds since 1970");
            return Err(Refused::invalid(why));
        }
    };
    Ok(Some(seconds))
}

/// A claim and value that show that a token is intended for this server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expected {
    /// The claim's name: `aud`, or the claim that a provider uses instead.
    pub claim: String,
    /// The value that the claim must equal or, if it is a list, contain.
    pub value: String,
}

impl Expected {
    /// Checks that the claims match at least one of `all`. An empty list accepts every token.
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
            "it is not meant for this server: its {} does not match the server's jwt-audience; \
             request a token with that audience from your provider",
            names.join(" or ")
        );
        Err(Refused::invalid(why))
    }
}
