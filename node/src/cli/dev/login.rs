//! The mock login server of `roomcast dev --mode production`. It serves the chat page, issues a
//! login token for any user name, and signs room tokens for direct messages.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::Json;
use axum::routing::post;
use axum::{Router, middleware};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ring::digest::{SHA256, digest};
use roomcast_platform::clock::unix_time;
use roomcast_types::limits;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::files::Files;
use crate::app;
use crate::auth::jwt::{self, Keys, SignatureCheck, UnverifiedToken};
use crate::auth::tokens::{jwt_secrets, jwt_signing_secret};
use crate::config::Sites;

/// The audience of every token.
pub(super) const AUDIENCE: &str = "roomcast-dev";
/// The lifetime of a login token. The page requests a new one for each connect and renewal.
const LOGIN_TTL: Duration = Duration::from_secs(600);
/// The lifetime of a room token. The page requests a new one after about half of this time.
const ROOM_TTL: Duration = Duration::from_secs(300);

/// Serves the chat page, `/login` and `/direct` until `stop`. The page connects to `cluster`.
pub(super) async fn serve(
    listener: TcpListener,
    cluster: SocketAddr,
    files: Files,
    bundle_dir: Option<PathBuf>,
    stop: CancellationToken,
) -> io::Result<()> {
    let page = app::chat_page(bundle_dir, cluster);
    let logins = Router::new()
        .route("/login", post(login))
        .route("/direct", post(direct));
    let mut router = page.merge(logins.with_state(files.secret));
    if listener.local_addr()?.ip().is_loopback() {
        router = router.layer(middleware::map_request(from_loopback));
    }
    axum::serve(listener, router)
        .with_graceful_shutdown(stop.cancelled_owned())
        .await
}

type Rejection = (StatusCode, Json<Value>);

fn reject(status: StatusCode, error: &str) -> Rejection {
    (status, Json(json!({ "error": error })))
}

/// Keeps other sites from getting tokens, also if their names resolve to loopback.
async fn from_loopback(request: Request) -> Result<Request, Rejection> {
    let error = "the login server needs a Host and an Origin on loopback, such as localhost";
    match Sites::default().check(&request) {
        Ok(()) => Ok(request),
        Err(_) => Err(reject(StatusCode::FORBIDDEN, error)),
    }
}

#[derive(Deserialize)]
struct Login {
    name: String,
    #[serde(default)]
    moderator: bool,
}

/// Issues a token for any name and role. A real login would authenticate the user.
async fn login(
    State(secret): State<PathBuf>,
    Json(login): Json<Login>,
) -> Result<Json<Value>, Rejection> {
    check_name(&login.name)?;
    let mut claims = json!({ "sub": login.name, "data": { "name": login.name } });
    if login.moderator {
        // The policy reads `role`. Other users see only `data`.
        claims["role"] = json!("moderator");
        claims["data"]["role"] = json!("moderator");
    }
    let token = sign(claims, LOGIN_TTL, &secret)?;
    Ok(Json(json!({ "token": token })))
}

#[derive(Deserialize)]
struct Direct {
    peer: String,
}

/// Issues the caller's token for the room that the caller shares with `peer`.
async fn direct(
    State(secret): State<PathBuf>,
    headers: HeaderMap,
    Json(Direct { peer }): Json<Direct>,
) -> Result<Json<Value>, Rejection> {
    let keys = jwt_secrets(&secret)
        .map_err(|(problem, _)| reject(StatusCode::INTERNAL_SERVER_ERROR, &problem))?;
    let user = caller(&headers, &keys).ok_or_else(|| {
        let error = "expected a valid login token in the header `Authorization: Bearer TOKEN`";
        reject(StatusCode::UNAUTHORIZED, error)
    })?;
    check_name(&peer)?;
    let room = direct_room([&user, &peer]);
    let grant = json!({ "room": room, "allow": "publish history sender" });
    let token = sign(
        json!({ "sub": user, "room_grant": grant }),
        ROOM_TTL,
        &secret,
    )?;
    let response = json!({ "room": room, "token": token, "expires_in": ROOM_TTL.as_secs() });
    Ok(Json(response))
}

/// The user whose login token the request carries. A room token is not a login token.
fn caller(headers: &HeaderMap, keys: &Keys) -> Option<String> {
    let authorization = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let token = UnverifiedToken::read(authorization.strip_prefix("Bearer ")?).ok()?;
    token.check(&[], unix_time().as_secs()).ok()?;
    match token.verify_signature(keys) {
        SignatureCheck::Valid(token) if token.claims.get("room_grant").is_none() => {
            token.claims.subject().map(str::to_owned)
        }
        _ => None,
    }
}

/// The room of two users. JSON separates names with any characters, and the hash limits the length.
fn direct_room(mut users: [&str; 2]) -> String {
    users.sort_unstable();
    let hash = digest(&SHA256, json!(users).to_string().as_bytes());
    format!("dm:{}", BASE64_URL_SAFE_NO_PAD.encode(hash))
}

fn check_name(name: &str) -> Result<(), Rejection> {
    if name.is_empty() || name.len() > limits::IDENTITY_BYTES_MAX {
        return Err(reject(
            StatusCode::BAD_REQUEST,
            "the name is empty or too long",
        ));
    }
    Ok(())
}

fn sign(mut claims: Value, ttl: Duration, secret: &Path) -> Result<String, Rejection> {
    // Read the secret each time, because the nodes also reload it when it changes.
    let secret = jwt_signing_secret(secret)
        .map_err(|(problem, _)| reject(StatusCode::INTERNAL_SERVER_ERROR, &problem))?;
    let now = unix_time();
    claims["aud"] = json!(AUDIENCE);
    claims["iat"] = json!(now.as_secs());
    claims["exp"] = json!((now + ttl).as_secs());
    let claims = claims.as_object().expect("the claims are an object");
    Ok(jwt::sign(claims, &secret))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn a_site_whose_name_resolves_to_loopback_gets_no_token() {
        let dir = tempfile::tempdir().unwrap();
        let files = Files::in_dir(dir.path());
        std::fs::write(&files.secret, "1".repeat(64)).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, stop) = (listener.local_addr().unwrap(), CancellationToken::new());
        tokio::spawn(serve(listener, address, files, None, stop));
        for (host, status) in [("localhost", "200"), ("rebound.example", "403")] {
            let request = format!(
                "POST /login HTTP/1.1\r\nHost: {host}\r\nContent-Type: application/json\r\n\
                 Content-Length: 12\r\nConnection: close\r\n\r\n{{\"name\":\"a\"}}"
            );
            let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
            stream.write_all(request.as_bytes()).await.unwrap();
            let mut response = String::new();
            stream.read_to_string(&mut response).await.unwrap();
            assert_eq!(response.split(' ').nth(1), Some(status), "{response}");
        }
    }

    #[test]
    fn each_pair_of_users_has_its_own_room() {
        assert_eq!(direct_room(["a", "b"]), direct_room(["b", "a"]));
        for separator in ["", ":", "\",\""] {
            let (first, last) = (format!("a{separator}b"), format!("b{separator}c"));
            assert_ne!(direct_room([&first, "c"]), direct_room(["a", &last]));
        }
    }

    #[test]
    fn only_a_valid_login_token_identifies_the_caller() {
        let (secret, other) = ("1".repeat(64), "2".repeat(64));
        let keys = Keys::secrets(&secret).unwrap();
        let identify = |claims: &Value, secret: &str| {
            let bearer = format!("Bearer {}", jwt::sign(claims.as_object().unwrap(), secret));
            let headers = HeaderMap::from_iter([(header::AUTHORIZATION, bearer.parse().unwrap())]);
            caller(&headers, &keys)
        };
        let exp = (unix_time() + LOGIN_TTL).as_secs();
        let valid = json!({ "sub": "ada", "exp": exp });
        assert_eq!(identify(&valid, &secret).as_deref(), Some("ada"));
        assert_eq!(identify(&valid, &other), None);
        assert_eq!(identify(&json!({ "sub": "ada", "exp": 1 }), &secret), None);
        let room_token = json!({ "sub": "ada", "exp": exp, "room_grant": { "room": "r" } });
        assert_eq!(identify(&room_token, &secret), None);
        assert_eq!(caller(&HeaderMap::new(), &keys), None);
    }
}
