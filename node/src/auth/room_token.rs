//! Reads a room token, which grants one user permissions in one room.

use roomcast_proto::command::RoomGrant;
use roomcast_proto::socketio::tree;
use serde::Deserialize;
use serde_json::Value;

use super::jwt::{InvalidToken, LEEWAY_S, VerifiedToken, id};
use super::policy::Rights;
use super::revocation::revocation_key;
use super::tokens::VerifyError;
use crate::spelling;

/// The claim that makes a token a room token. Such a token is not valid for connecting.
pub(super) const ROOM_GRANT_CLAIM: &str = "room_grant";

/// An unknown key may be meant as a restriction, so it is not ignored.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Claim {
    #[serde(deserialize_with = "tree::literal")]
    room: Value,
    namespace: Option<String>,
    allow: Option<String>,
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
    let claim = token.claims.given(ROOM_GRANT_CLAIM);
    let claim = claim.ok_or_else(|| invalid("is missing, so it is not a room token".to_owned()))?;
    if !claim.is_object() {
        return Err(invalid("is not an object".to_owned()).into());
    }
    let claim =
        Claim::deserialize(&*claim).map_err(|error| invalid(format!("is invalid: {error}")))?;
    let rights = Rights::parse(&claim.allow.unwrap_or_default()).map_err(invalid)?;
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
    Ok(RoomGrant {
        permissions: rights.and(Rights::JOIN).to_string(),
        expires_s: token.expires_s.saturating_add(LEEWAY_S),
        token: Some(revocation_key(token)),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::auth::jwt::{sign, testing::SECRET};
    use crate::auth::tokens::TokenVerifier;

    #[tokio::test]
    async fn a_room_token_has_the_usual_spellings_and_no_others() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), SECRET).unwrap();
        let verifier = TokenVerifier::from_secrets(file.path()).unwrap();
        for (claim, is_valid) in [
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
            let all = json!({ "sub": 1, "exp": u32::MAX, ROOM_GRANT_CLAIM: claim });
            let text = sign(all.as_object().unwrap(), SECRET);
            let token = verifier.verify(&text).await.unwrap();
            assert_eq!(grant(&token, "/", "42").is_ok(), is_valid, "{claim}");
        }
    }
}
