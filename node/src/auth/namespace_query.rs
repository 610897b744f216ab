//! Reconciles the query of a Socket.IO 2 client's CONNECT with the token of its connection.
//!
//! Either can be stale. The JavaScript library repeats a socket's first query after the application
//! has changed the URL's, and it opens a new socket on a cached connection with that one's old URL.
//!
//! This only chooses among the client's own tokens, so it reads them unverified. It runs before the
//! node, a backend or a webhook sees `auth`.

use bytes::Bytes;
use roomcast_engine::Handshake;
use roomcast_platform::clock::unix_time;
use roomcast_proto::socketio::tree;
use serde_json::Value;

use super::Authenticator;
use super::jwt::{LEEWAY_S, SUBJECT, UnverifiedToken};
use super::tokens::{TOKEN_QUERY_PARAMETERS, bare_token, find_in_request, token_in_url};

/// The claims that differ between two tokens of one user.
const CHANGING_CLAIMS: [&str; 4] = ["iat", "nbf", "exp", "jti"];

/// The namespace's query and the connection name different users, or may do so.
#[derive(Debug, thiserror::Error)]
#[error("the namespace's query and the connection have tokens of different users")]
pub(crate) struct TwoUsers;

/// How the connection's token supersedes the query's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    /// The user is the same.
    Renewed,
    /// The query has no user.
    SignedIn,
    /// The query's user has signed out.
    SignedOut,
}

/// The unverified claims by which two tokens are compared.
struct Summary {
    issuer: Option<String>,
    /// The identity, or else the claims that a renewal does not change.
    user: Value,
    issued_s: Option<f64>,
    is_expired: bool,
}

impl Summary {
    fn read(text: &str, identity_claim: &str) -> Option<Self> {
        let token = UnverifiedToken::read(text)
            .ok()?
            .identified_by(identity_claim);
        let claims = token.unverified_claims();
        let time = |name| claims.all().get(name).and_then(Value::as_f64);
        let now_s = unix_time().as_secs().saturating_sub(LEEWAY_S) as f64;
        let lasting_claims = || {
            let mut all = claims.all().clone();
            all.retain(|name, _| !CHANGING_CLAIMS.contains(&name.as_str()));
            Value::Object(all)
        };
        Some(Self {
            issuer: token.issuer().map(str::to_owned),
            user: claims.subject().map_or_else(lasting_claims, Value::from),
            issued_s: time("iat"),
            is_expired: time("exp").is_some_and(|expires_s| expires_s <= now_s),
        })
    }

    fn change_to(&self, other: &Self) -> Result<Option<Change>, TwoUsers> {
        let rank = |of: &Self| (!of.is_expired, of.issued_s);
        match self.user == other.user {
            true => Ok((rank(other) >= rank(self)).then_some(Change::Renewed)),
            false if self.is_expired => Ok(Some(Change::SignedOut)),
            false => Err(TwoUsers),
        }
    }
}

/// Returns the `auth` of a CONNECT without the values that the connection supersedes.
pub(crate) fn reconcile(
    auth: Bytes,
    handshake: &Handshake,
    authenticator: Option<&Authenticator>,
) -> Result<Bytes, TwoUsers> {
    let Ok(Value::Object(mut query)) = tree::read(&auth) else {
        return Ok(auth);
    };
    let mut names = TOKEN_QUERY_PARAMETERS.into_iter();
    let Some((name, own)) = names.find_map(|name| Some((name, query.get(name)?.as_str()?))) else {
        return Ok(auth);
    };
    let Some(change) = compare(name, bare_token(own), handshake, authenticator)? else {
        return Ok(auth);
    };
    query.retain(|key, value| match handshake.query(key) {
        // Roomcast's switches do not describe a user.
        _ if value.is_boolean() => true,
        // The token is superseded by a header or a cookie.
        Some(current) if key == name && *value == current => false,
        Some(current) => {
            *value = current.into();
            true
        }
        None if key == name => false,
        None if key == "pid" => change == Change::Renewed,
        None => change != Change::SignedOut,
    });
    Ok(Value::Object(query).to_string().into())
}

/// Compares the token in the query's parameter `name` with the connection's.
fn compare(
    name: &str,
    own: Option<&str>,
    handshake: &Handshake,
    authenticator: Option<&Authenticator>,
) -> Result<Option<Change>, TwoUsers> {
    let tokens = authenticator.and_then(Authenticator::tokens);
    let identity_claim = tokens.as_ref().map_or(SUBJECT, |it| it.identity_claim());
    let read = |token: &str| Summary::read(token, identity_claim);
    let namesake = handshake.query(name).map(bare_token);
    let in_url = namesake.or_else(|| token_in_url(handshake).map(|(_, token)| Some(token)));
    match (own, in_url) {
        (None, _) => Ok(namesake.flatten().map(|_| Change::SignedIn)),
        (Some(_), Some(None)) => Ok(Some(Change::SignedOut)),
        (Some(own), Some(Some(other))) if own != other => match (read(own), read(other)) {
            (Some(own), Some(other)) => own.change_to(&other),
            (None, _) if namesake.is_some() => Err(TwoUsers),
            // The URL's parameter has another purpose.
            _ => Ok(None),
        },
        (Some(own), _) => {
            let found = match &tokens {
                Some(tokens) => tokens.find_token(&Value::Null, handshake),
                None => find_in_request(&Value::Null, handshake, None),
            };
            let other = found.ok().flatten().filter(|other| other != own);
            match other.and_then(|other| read(own).zip(read(&other))) {
                // A proxy may add a header with a token of its own issuer.
                Some((own, other)) if own.issuer == other.issuer => {
                    // An application that verifies tokens itself may read only `auth`.
                    Ok(own.change_to(&other)?.filter(|_| tokens.is_some()))
                }
                _ => Ok(None),
            }
        }
    }
}
