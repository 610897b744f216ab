//! `roomcast dev --mode production`: nodes as on the internet, where clients need tokens and a
//! policy file says what they may do. What stands for the user's own server is here: it shows the
//! demo page, and gives a token to whoever says a name.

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
use roomcast_proto::engineio::base64;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::app;
use crate::auth::jwt;
use crate::config::jwt_signing_secret;
use roomcast_base::clock::unix_time;
use roomcast_core::ids::Entropy;
use roomcast_core::limits;

/// The file with the secret that signs tokens, in the data directory.
const SECRET_FILE: &str = "jwt-secret";
/// The file with the permissions, beside it.
const POLICY_FILE: &str = "policy.toml";
/// How long a token is good: the page asks for a new one at each connect.
const TOKEN_LIFE: Duration = Duration::from_secs(600);
const POLICY: &str = r#"# Who may do what in which rooms; what is not listed is forbidden.
# Change it while it runs: the nodes read it again.
["/"]
"lobby"      = "join publish members history"
"tea-*"      = "join publish members history"
"news"       = "join history"
"user:{sub}" = "joined publish members history"
"#;

/// The files of such a cluster; made once, then the user's to change.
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

    /// Makes those that are not there.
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

/// Serves the page and its logins until told to stop. `cluster` is where the page's client
/// connects.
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

/// Whoever says a name gets its token: a real login asks for a proof.
async fn login(State(secret): State<PathBuf>, Json(login): Json<Login>) -> Answer {
    let refuse = |status, error: String| (status, Json(json!({ "error": error })));
    if login.name.is_empty() || login.name.len() > limits::IDENTITY_BYTES_MAX {
        return refuse(StatusCode::BAD_REQUEST, "no name, or a long one".to_owned());
    }
    // Read each time, as the nodes do: somebody may have changed it.
    match jwt_signing_secret(&secret) {
        Ok(secret) => {
            let now = unix_time();
            let claims = json!({
                "sub": login.name,
                "iat": now.as_secs(),
                "exp": (now + TOKEN_LIFE).as_secs(),
                "data": { "name": login.name },
            });
            let claims = claims.as_object().expect("it is one");
            let token = jwt::sign(claims, &secret);
            (StatusCode::OK, Json(json!({ "token": token })))
        }
        Err((wrong, _)) => refuse(StatusCode::INTERNAL_SERVER_ERROR, wrong),
    }
}

type Answer = (StatusCode, Json<Value>);
