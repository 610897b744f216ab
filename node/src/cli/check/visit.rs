//! Where a check goes and as whom, how it connects by WebSocket, and what it can find.

use std::time::Duration;

use rand::Rng;
use roomcast_client::{Client, ClientError, ClientOptions, Inbox, Notice, Socket, SocketOptions};
use serde_json::{Value, json};

use super::tally::Tally;

/// How long one client may take to get in. A namespace whose backend is away is held for 10 s.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

/// Where a check goes, and as whom.
#[derive(Debug, Clone)]
pub struct Visit {
    /// A node, a balancer or a public address.
    pub url: String,
    /// The namespace, served by the built-in handler.
    pub namespace: String,
    /// The room that is joined and published to.
    pub room: String,
    /// What says who the client is; without one it says so itself, which counts in development.
    pub token: Option<String>,
}

/// What is wrong with what a client gets.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// The address cannot be one.
    #[error("flag --url: {0}")]
    Url(#[from] ClientError),
    /// No answer, or one that the protocol does not know.
    #[error("by {transport}: {why}")]
    Broken {
        /// `long-polling` or `WebSocket`.
        transport: &'static str,
        /// What went wrong.
        why: String,
    },
    /// The cluster answers, and does not let this client in.
    #[error("{namespace} refuses this client: {why}")]
    Refused {
        /// The namespace.
        namespace: String,
        /// The server's words.
        why: String,
    },
    /// Something did not come.
    #[error("{what} did not come within {} s", .within.as_secs())]
    Late {
        /// What was waited for.
        what: &'static str,
        /// How long.
        within: Duration,
    },
    /// Events did not come as they should.
    #[error("{0}")]
    Wrong(Tally),
}

impl CheckError {
    pub(super) fn websocket(why: impl ToString) -> Self {
        Self::Broken {
            transport: "WebSocket",
            why: why.to_string(),
        }
    }
}

/// A client on WebSocket that is in its namespace.
pub(super) struct Guest {
    /// The connection; it ends with [`Client::close`].
    pub(super) client: Client,
    pub(super) socket: Socket,
    pub(super) inbox: Inbox,
}

impl Visit {
    /// The CONNECT payload.
    pub(super) fn auth(&self) -> Value {
        match &self.token {
            Some(token) => json!({ "token": token }),
            // Keys of publishes are kept apart by identity: a retry may come from another session.
            None => json!({ "identity": format!("check {}", self.room) }),
        }
    }

    pub(super) fn refusal(&self, data: &Value) -> CheckError {
        let message = data.get("message").and_then(Value::as_str);
        CheckError::Refused {
            namespace: self.namespace.clone(),
            why: message.map_or_else(|| data.to_string(), str::to_owned),
        }
    }

    pub(super) async fn guest(&self) -> Result<Guest, CheckError> {
        let client = Client::new([&self.url], ClientOptions::default())?;
        let options = SocketOptions {
            auth: self.auth(),
            ..SocketOptions::default()
        };
        let (socket, mut inbox) = client.socket(&self.namespace, options)?;
        let connected = async {
            while let Some(notice) = inbox.recv().await {
                match notice {
                    Notice::Connected(_) => return Ok(()),
                    Notice::ConnectError { data } => return Err(self.refusal(&data)),
                    _ => {}
                }
            }
            Err(CheckError::websocket("the client ended"))
        };
        match tokio::time::timeout(CONNECT_TIMEOUT, connected).await {
            Ok(outcome) => outcome?,
            Err(_) => {
                let why = client.last_error();
                let why = why.unwrap_or_else(|| "no answer to CONNECT".to_owned());
                return Err(CheckError::websocket(why));
            }
        }
        Ok(Guest {
            client,
            socket,
            inbox,
        })
    }
}

/// A name that nobody else has.
pub(super) fn random_name() -> String {
    format!("{:016x}", rand::rng().random::<u64>())
}
