//! Reads a room token, which grants one user permissions in one room.

use roomcast_proto::command::RoomGrant;
use serde::Deserialize;
use serde_json::Value;

use super::authenticator::revocation_key;
use super::jwt::{InvalidToken, LEEWAY_S, VerifiedToken};
use super::policy::{Right, Rights};
use super::tokens::VerifyError;

/// The claim that makes a token a room token. Such a token is not valid for connecting.
pub(super) const ROOM_GRANT_CLAIM: &str = "room_grant";

/// An unknown key may be meant as a restriction, so it is not ignored.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Claim {
    room: Value,
    namespace: Option<String>,
    #[serde(default)]
    allow: String,
}

/// Returns what a verified token grants in a room. It always grants `join`.
pub(super) fn grant(
    token: &VerifiedToken,
    namespace: &str,
    room: &str,
) -> Result<RoomGrant, VerifyError> {
    let invalid = |problem: String| {
        InvalidToken::invalid(format!("its `{ROOM_GRANT_CLAIM}` claim {problem}"))
    };
    let claim = token.claims.all().get(ROOM_GRANT_CLAIM);
    let claim = claim.ok_or_else(|| invalid("is missing, so it is not a room token".to_owned()))?;
    let claim =
        Claim::deserialize(claim).map_err(|error| invalid(format!("is invalid: {error}")))?;
    let rights = Rights::parse(&claim.allow).map_err(invalid)?;
    if rights.has(Right::Joined) {
        return Err(invalid("cannot allow `joined`".to_owned()).into());
    }
    let granted = match claim.room {
        Value::String(name) => name,
        Value::Number(number) => number.to_string(),
        _ => return Err(invalid("needs a string or a number in `room`".to_owned()).into()),
    };
    let granted_in = claim.namespace.as_deref().unwrap_or("/");
    if (granted_in, granted.as_str()) != (namespace, room) {
        return Err(VerifyError::Rejected {
            code: "forbidden",
            message: format!(
                "the token is for the room {granted:?} in the namespace {granted_in:?}"
            ),
        });
    }
    Ok(RoomGrant {
        permissions: rights.and(Rights::only(Right::Join)).to_string(),
        expires_s: token.expires_s.saturating_add(LEEWAY_S),
        token: Some(revocation_key(token)),
    })
}
