//! The mock login server of `roomcast dev --mode production`, where clients need tokens and a
//! policy file sets their permissions. It serves the demo page and issues a token for any user
//! name.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Json;
use axum::routing::post;
use roomcast_base::clock::unix_time;
use roomcast_core::ids::Entropy;
use roomcast_core::limits;
use roomcast_proto::engineio::base64;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::app;
use crate::auth::jwt;
use crate::config::jwt_signing_secret;

/// The file with the secret that signs tokens, in the data directory.
const SECRET_FILE: &str = "jwt-secret";
/// The policy file, in the data directory.
const POLICY_FILE: &str = "policy.toml";
/// The lifetime of a token. The page requests a new one for each connect.
const TOKEN_TTL: Duration = Duration::from_secs(600);
const POLICY: &str = r#"# Permissions per room. Anything that is not listed is denied.
# The nodes reload this file when it changes.
["/"]
"lobby"      = "join publish members history"
"tea-*"      = "join publish members history"
"news"       = "join history"
"user:{sub}" = "joined publish members history"
"#;

/// The secret and policy files. They are created once, and the user may edit them afterwards.
#[derive(Debug, Clone)]
pub(super) struct Files {
    pub(super) secret: PathBuf,
    pub(super) policy: PathBuf,
}

impl Files {
    pub(super) fn in_dir(data_dir: &Path) -> Self {
        Self {
            secret: data_dir.join(SECRET_FILE),
            policy: data_dir.join(POLICY_FILE),
        }
    }

    /// Creates the files that do not exist yet.
    pub(super) fn make(&self) -> io::Result<()> {
        let secret = [(); 2].map(|()| base64::encode(&Entropy::from_os().pid().0));
        make(&self.secret, 0o600, &format!("{}\n", secret.concat()))?;
        make(&self.policy, 0o644, POLICY)
    }
}

fn make(path: &Path, mode: u32, text: &str) -> io::Result<()> {
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path);
    match file {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        file => file?.write_all(text.as_bytes()),
    }
}

/// Serves the demo page and `/login` until `stop`. The page's client connects to `cluster`.
pub(super) async fn serve(
    listener: TcpListener,
    cluster: SocketAddr,
    files: Files,
    page_dir: Option<PathBuf>,
    stop: CancellationToken,
) -> io::Result<()> {
    let page = app::page(page_dir, Some(cluster));
    let logins = Router::new().route("/login", post(login));
    let router = page.merge(logins.with_state(files.secret));
    axum::serve(listener, router)
        .with_graceful_shutdown(stop.cancelled_owned())
        .await
}

#[derive(Deserialize)]
struct Login {
    name: String,
}

/// Issues a token for any name. A real login would authenticate the user.
async fn login(State(secret): State<PathBuf>, Json(login): Json<Login>) -> LoginResponse {
    let reject = |status, error: String| (status, Json(json!({ "error": error })));
    if login.name.is_empty() || login.name.len() > limits::IDENTITY_BYTES_MAX {
        return reject(
            StatusCode::BAD_REQUEST,
            "the name is empty or too long".to_owned(),
        );
    }
    // Read the secret each time, because the nodes also reload it when it changes.
    match jwt_signing_secret(&secret) {
        Ok(secret) => {
            let now = unix_time();
            let claims = json!({
                "sub": login.name,
                "iat": now.as_secs(),
                "exp": (now + TOKEN_TTL).as_secs(),
                "data": { "name": login.name },
            });
            let claims = claims.as_object().expect("the claims are an object");
            let token = jwt::sign(claims, &secret);
            (StatusCode::OK, Json(json!({ "token": token })))
        }
        Err((problem, _)) => reject(StatusCode::INTERNAL_SERVER_ERROR, problem),
    }
}

type LoginResponse = (StatusCode, Json<Value>);
