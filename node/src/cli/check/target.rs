//! The target of a check, its clients, and its errors.

use std::time::Duration;

use rand::Rng;
use roomcast_client::{
    Client, ClientError, ConnectionState, ErrorCode, Inbox, Notice, PubsubError, Socket,
    SocketOptions, Tls, Transports,
};
use roomcast_platform::https::redacted;
use serde_json::{Value, json};

use super::tally::Tally;

/// The time allowed for one connect. A namespace without its backend delays a connect by 10 s.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
const NO_RESPONSE: &str = "no response to the CONNECT packet";

/// The cluster, namespace and room to check, and the client's credentials.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    /// The URL of a node, a load balancer or the public endpoint.
    pub(crate) url: String,
    /// The CAs to trust if the URL has TLS.
    pub(crate) tls: Tls,
    /// The namespace, served by the built-in handler.
    pub(crate) namespace: String,
    /// The room that is joined and published to.
    pub(crate) room: String,
    /// The client token. Without one the client declares its identity, which works in development.
    pub(crate) token: Option<String>,
}

/// A problem that a check found.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CheckError {
    /// The URL is invalid.
    #[error("flag --url: {0}")]
    Url(#[source] ClientError),
    /// The server did not respond, or violated the protocol.
    #[error("{transport} failed: {why}")]
    Broken {
        /// `long-polling` or `WebSocket`.
        transport: &'static str,
        /// What went wrong.
        why: String,
    },
    /// The cluster is reachable but rejected the client.
    #[error("namespace {namespace} rejected the connection: {why}")]
    Refused {
        /// The namespace.
        namespace: String,
        /// The server's error message.
        why: String,
    },
    /// An event or a response did not arrive in time.
    #[error("{what} did not arrive within {} s", .within.as_secs())]
    Late {
        /// What the check waited for.
        what: &'static str,
        /// The timeout.
        within: Duration,
    },
    /// Events were not delivered exactly once and in order.
    #[error("{0}")]
    Wrong(Tally),
}

/// Hides the credentials in an invalid URL.
impl From<ClientError> for CheckError {
    fn from(mut error: ClientError) -> Self {
        if let ClientError::Endpoint { endpoint, .. } = &mut error {
            *endpoint = redacted(endpoint);
        }
        Self::Url(error)
    }
}

impl CheckError {
    pub(super) fn websocket(why: impl ToString) -> Self {
        Self::broken(Transports::WebSocket, why)
    }

    fn broken(transports: Transports, why: impl ToString) -> Self {
        let transport = match transports {
            Transports::Polling => "long-polling",
            _ => "WebSocket",
        };
        Self::Broken {
            transport,
            why: why.to_string(),
        }
    }
}

/// Why a check in one room failed.
#[derive(Debug)]
pub(crate) struct CheckFailure {
    pub(crate) problem: Box<CheckError>,
    /// The server's message, if the policy forbids the room. Another room may work.
    pub(super) denial: Option<String>,
}

impl CheckFailure {
    /// `cause` is the error of the join or the first publish that failed, if one did.
    pub(super) fn new(problem: CheckError, cause: Option<PubsubError>) -> Self {
        let denial = cause.filter(|cause| cause.code == ErrorCode::Forbidden);
        Self {
            problem: Box::new(problem),
            denial: denial.map(|denial| denial.message),
        }
    }
}

impl From<CheckError> for CheckFailure {
    fn from(problem: CheckError) -> Self {
        Self::new(problem, None)
    }
}

/// A client that is connected to the namespace.
pub(super) struct CheckClient {
    transports: Transports,
    /// The connection. Close it with [`Client::close`].
    pub(super) client: Client,
    pub(super) socket: Socket,
    pub(super) inbox: Inbox,
}

impl CheckClient {
    /// An error that names this client's transport.
    pub(super) fn broken(&self, why: impl ToString) -> CheckError {
        CheckError::broken(self.transports, why)
    }

    /// The failure of this client's join or publish.
    pub(super) fn failed(&self, error: PubsubError) -> CheckFailure {
        CheckFailure::new(self.broken(&error), Some(error))
    }
}

impl Target {
    /// The CONNECT payload.
    fn auth(&self) -> Value {
        match &self.token {
            Some(token) => json!({ "token": token }),
            // Idempotency keys are scoped by identity, and a retry may use a new session.
            None => json!({ "identity": format!("check {}", self.room) }),
        }
    }

    pub(super) fn rejection(&self, data: &Value) -> CheckError {
        let message = data.get("message").and_then(Value::as_str);
        CheckError::Refused {
            namespace: self.namespace.clone(),
            why: message.map_or_else(|| data.to_string(), str::to_owned),
        }
    }

    /// Explains a connect that failed although the transport had opened.
    fn not_served(&self, why: &str) -> String {
        format!(
            "{why}; the node is reachable, but did not serve the namespace {}: run `roomcast \
             status`, and after a split use a --namespace that belongs to this cell, or open one \
             for checks with `roomcast namespace open --force`",
            self.namespace
        )
    }

    /// Connects a client. A WebSocket client retries, but a long-polling client fails with its
    /// first attempt, so that the default check reports an unreachable cluster immediately.
    pub(super) async fn connect(&self, transports: Transports) -> Result<CheckClient, CheckError> {
        let client = Client::builder([&self.url])
            .transports(transports)
            .tls(self.tls.clone())
            .build()?;
        let options = SocketOptions {
            auth: self.auth(),
            ..SocketOptions::default()
        };
        let (socket, mut inbox) = client.socket(&self.namespace, options)?;
        let connected = async {
            while let Some(notice) = inbox.recv().await {
                match notice {
                    Notice::Connected(_) => return Ok(()),
                    Notice::ConnectError { data } => return Err(self.rejection(&data)),
                    _ => {}
                }
            }
            Err(CheckError::broken(
                transports,
                "the client stopped unexpectedly",
            ))
        };
        let mut state = socket.state();
        let failed = async {
            let failed = state
                .wait_for(|state| matches!(state, ConnectionState::Connecting { error: Some(_) }));
            match failed.await.as_deref() {
                Ok(ConnectionState::Connecting { error }) => error.clone(),
                _ => None,
            }
        };
        tokio::select! {
            outcome = connected => outcome?,
            Some(why) = failed, if transports == Transports::Polling => {
                let why = client.last_error().unwrap_or_else(|| self.not_served(&why));
                return Err(CheckError::broken(transports, why));
            }
            () = tokio::time::sleep(CONNECT_TIMEOUT) => {
                let why = client.last_error();
                let why = why.unwrap_or_else(|| self.not_served(NO_RESPONSE));
                return Err(CheckError::broken(transports, why));
            }
        }
        Ok(CheckClient {
            transports,
            client,
            socket,
            inbox,
        })
    }
}

/// A random, unique text.
pub(super) fn random_name() -> String {
    format!("{:016x}", rand::rng().random::<u64>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_an_invalid_url_has_no_credentials() {
        let parsed = "http://u:hunter2@localhost?hunter2".parse::<roomcast_client::Endpoint>();
        let error = CheckError::from(parsed.unwrap_err());
        assert!(!format!("{error:?}").contains("hunter2"), "{error:?}");
    }
}
