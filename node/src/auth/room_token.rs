//! Reads a room token, which grants one user permissions in one room.
//!
//! A session stores the result as a grant. The [`GrantTerms`] follow the permissions' names there,
//! as a line of JSON.

use roomcast_proto::command::RoomGrant;
use roomcast_proto::socketio::tree;
use roomcast_types::units;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::jwt::{InvalidToken, LEEWAY_S, VerifiedToken, id};
use super::policy::{EventLimits, Rights, SIZE_FORM};
use super::revocation::revocation_key;
use super::tokens::{JwtSettings, VerifyError};
use crate::spelling;

/// The claim that makes a token a room token. Such a token is not valid for connecting.
const ROOM_GRANT_CLAIM: &str = "room_grant";

/// An unknown key may be meant as a restriction, so it is not ignored.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Claim {
    #[serde(deserialize_with = "tree::literal")]
    room: Value,
    namespace: Option<String>,
    allow: Option<String>,
    events: Option<Vec<String>>,
    bytes_max: Option<Size>,
    except: Option<bool>,
    volatile: Option<bool>,
}

#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "`bytes_max` is not a size, such as 4096 or \"4KiB\""
)]
enum Size {
    Bytes(u64),
    WithUnit(String),
}

impl Claim {
    fn limits(&self, rights: Rights) -> Result<EventLimits, &'static str> {
        let bytes = |size: &Size| match size {
            Size::Bytes(bytes) => usize::try_from(*bytes).ok(),
            Size::WithUnit(text) => units::bytes(text)?.try_into().ok(),
        };
        let bytes_max = self.bytes_max.as_ref();
        let limits = EventLimits {
            names: self.events.clone(),
            bytes_max: bytes_max.map(|it| bytes(it).ok_or(SIZE_FORM)).transpose()?,
            except: self.except,
            volatile: self.volatile,
        };
        limits.validate(rights)?;
        match rights.may_send() || limits == EventLimits::default() {
            true => Ok(limits),
            false => Err("has limits, but does not allow `publish` or `signal`"),
        }
    }
}

/// The conditions of a stored grant. The names of the fields never change.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct GrantTerms {
    /// The fingerprint of the key that signed the token. A grant of version 0.4 has none.
    pub(super) signer: Option<u64>,
    /// The provider that publishes that key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) provider: Option<String>,
    pub(crate) limits: EventLimits,
}

impl GrantTerms {
    /// Parses the terms of a stored grant.
    pub(crate) fn read(text: &str) -> Option<Self> {
        match text {
            "" => Some(Self::default()),
            json => serde_json::from_str(json).ok(),
        }
    }

    /// Returns the key that signed the token, if these settings no longer have its source.
    pub(crate) fn key_missing_from(&self, settings: &JwtSettings) -> Option<u64> {
        let provider = self.provider.as_deref();
        (self.signer).filter(|key| settings.lacks_source(*key, provider))
    }
}

/// Checks that a token is valid for a connect, a resume or a renewal.
pub(super) fn check_login(token: &VerifiedToken) -> Result<(), InvalidToken> {
    match token.claims.given(ROOM_GRANT_CLAIM) {
        Some(_) => Err(InvalidToken::invalid(
            "it is a room token; pass it to `join`, and connect with a login token",
        )),
        None => Ok(()),
    }
}

/// Returns what a verified token grants in a room, and the rights in it. It always grants `join`.
pub(super) fn grant(
    token: &VerifiedToken,
    provider: Option<&str>,
    namespace: &str,
    room: &str,
) -> Result<(RoomGrant, Rights), VerifyError> {
    let invalid = |problem: String| {
        InvalidToken::invalid(format!("its `{ROOM_GRANT_CLAIM}` claim {problem}"))
    };
    let claim = token.claims.given(ROOM_GRANT_CLAIM);
    let claim = claim.ok_or_else(|| invalid("is missing, so it is not a room token".to_owned()))?;
    if !claim.is_object() {
        return Err(invalid("is not an object".to_owned()).into());
    }
    let claim =
        Claim::deserialize(&*claim).map_err(|error| invalid(format!("is invalid: {error}")))?;
    let rights = Rights::parse(claim.allow.as_deref().unwrap_or_default()).map_err(invalid)?;
    let rights = rights.and(Rights::JOIN);
    let limits = claim.limits(rights).map_err(|it| invalid(it.to_owned()))?;
    if rights.contains(Rights::JOINED) {
        return Err(invalid("cannot allow `joined`".to_owned()).into());
    }
    let Some(granted) = id::name(&claim.room) else {
        return Err(invalid("needs a string or a 64-bit integer in `room`".to_owned()).into());
    };
    let granted_in = spelling::namespace(claim.namespace.unwrap_or_default());
    if (granted_in.as_str(), granted.as_str()) != (namespace, room) {
        return Err(VerifyError::Rejected {
            code: "forbidden",
            message: format!(
                "the token is for the room {granted:?} in the namespace {granted_in:?}"
            ),
        });
    }
    let terms = GrantTerms {
        signer: Some(token.signer),
        provider: provider.map(str::to_owned),
        limits,
    };
    let terms = serde_json::to_string(&terms).expect("the terms are JSON");
    let grant = RoomGrant {
        permissions: format!("{rights}\n{terms}"),
        expires_s: token.expires_s.saturating_add(LEEWAY_S),
        token: Some(revocation_key(token)),
    };
    Ok((grant, rights))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::auth::jwt::{sign, testing::SECRET};
    use crate::auth::tokens::TokenVerifier;

    #[tokio::test]
    async fn a_room_token_has_the_usual_spellings_and_no_others() {
        let verifier = TokenVerifier::from_secrets(SECRET);
        let limited = |name: &str, value| json!({ "room": 42, "allow": "signal", name: value });
        let expires_s = roomcast_platform::clock::unix_time().as_secs() + 3600;
        for (claim, is_valid) in [
            (limited("events", json!(["a", "b*"])), true),
            (limited("events", json!(null)), true),
            (limited("events", json!([])), false),
            (limited("events", json!("a")), false),
            (limited("bytes_max", json!("4KiB")), true),
            (limited("bytes_max", json!("much")), false),
            (limited("bytes_max", json!(0)), false),
            (limited("volatile", json!(false)), false),
            (json!({ "room": 42, "bytes_max": 9 }), false),
            (json!({ "room": 42.0, "namespace": "" }), true),
            (
                json!({ "room": 42, "allow": null, "namespace": null }),
                true,
            ),
            (json!(["42", "/", "publish"]), false),
            (json!({ "room": ["42"] }), false),
            (json!({ "room": null }), false),
            (json!([]), false),
        ] {
            let iat = expires_s - 3600;
            let all = json!({ "sub": 1, "iat": iat, "exp": expires_s, ROOM_GRANT_CLAIM: claim });
            let text = sign(all.as_object().unwrap(), SECRET);
            let token = verifier.verify(&text).await.unwrap();
            assert_eq!(grant(&token, None, "/", "42").is_ok(), is_valid, "{claim}");
        }
    }
}
