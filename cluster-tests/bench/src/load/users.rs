//! The users of one customer of the reference deployment. Their sockets use TLS, tokens and
//! metadata.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use roomcast_cluster_tests::cluster::ClusterSpec;
use roomcast_cluster_tests::reference::{Reference, namespace};
use roomcast_load::connector::Connector;
use roomcast_load::socket::LeanSocket;
use serde_json::{Value, json};

/// Longer than any benchmark.
const TOKEN_LIFETIME: Duration = Duration::from_secs(24 * 3_600);
/// The load of many customers comes from one customer and few connections. With these limits, a
/// benchmark would measure only their values.
const RATE_LIMITS: [&str; 4] = [
    "--events-per-connection",
    "--bytes-per-connection",
    "--publishes-per-identity",
    "--publishes-per-namespace",
];

/// The reference deployment without its rate limits. Its nodes exit with this program.
pub(crate) fn reference_spec(reference: &Reference) -> ClusterSpec {
    let spec = ClusterSpec {
        is_bound: true,
        ..reference.spec()
    };
    RATE_LIMITS
        .iter()
        .fold(spec, |spec, limit| spec.flag(limit, "off"))
}

/// Users with a token each. The tokens are signed in advance, because a signature costs more than a
/// connect.
pub(crate) struct Users {
    pub(crate) namespace: String,
    connector: Connector,
    tokens: Vec<String>,
    turn: AtomicUsize,
}

impl Users {
    pub(crate) fn new(reference: &Reference, org: &str, count: usize) -> Arc<Self> {
        let token = |number| {
            let claims = json!({ "sub": format!("{org}-{number}"), "org": org });
            reference.token(&claims, TOKEN_LIFETIME)
        };
        Arc::new(Self {
            namespace: namespace(org),
            connector: Connector {
                tls: Some(Arc::clone(&reference.credentials().tls)),
                ..Connector::default()
            },
            tokens: (0..count).map(token).collect(),
            turn: AtomicUsize::new(0),
        })
    }

    /// Connects the next user in turn.
    pub(crate) async fn connect(&self, addr: SocketAddr) -> io::Result<LeanSocket> {
        Ok(self
            .connect_with(addr, &self.next_auth().to_string())
            .await?
            .0)
    }

    /// The CONNECT payload of the next user in turn.
    pub(crate) fn next_auth(&self) -> Value {
        let number = self.turn.fetch_add(1, Ordering::Relaxed) % self.tokens.len();
        json!({ "token": self.tokens[number], "meta": true })
    }

    /// Connects with a CONNECT payload, and also returns the server's payload.
    pub(crate) async fn connect_with(
        &self,
        addr: SocketAddr,
        auth: &str,
    ) -> io::Result<(LeanSocket, String)> {
        LeanSocket::open(&self.connector, addr, &self.namespace, auth).await
    }
}
