//! The error of the commands that call a node's API port.

use roomcast_platform::request::RequestError;

use super::known_cluster::LookupError;

/// Why a command that calls the API port failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OperatorError {
    /// `--api` is not a valid address.
    #[error("flag --api {wrong}; expected: {right}")]
    Address {
        /// The problem.
        wrong: String,
        /// The expected value.
        right: String,
    },
    /// The argument of `add-node` is invalid.
    #[error("{wrong}; expected: HOST:PORT, or ID=HOST:PORT")]
    Node {
        /// The problem.
        wrong: String,
    },
    /// `--token-file` is not a valid token file.
    #[error("flag --token-file {wrong}; expected: {right}")]
    Token {
        /// The problem.
        wrong: String,
        /// The expected value.
        right: String,
    },
    /// No trusted CA could be loaded.
    #[error("flag --ca-file {wrong}; expected: a PEM file with the CA of the API port")]
    Ca {
        /// The problem.
        wrong: String,
    },
    /// The configuration that names the cluster is invalid.
    #[error(transparent)]
    Lookup(#[from] LookupError),
    /// The variable would override the secret in a second cluster's configuration.
    #[error("ROOMCAST_SECRET would apply to both clusters; unset it, and pass --config instead")]
    SecretOfOneCluster,
    /// None of the configuration's nodes responded.
    #[error("no node of the cluster responded\n  {}", .failures.join("\n  "))]
    NoNode {
        /// The error of each node.
        failures: Vec<String>,
    },
    /// The command acts on one node, and the configuration names several.
    #[error("flag --api is missing; expected: the node to act on: {}", .addresses.join(", "))]
    WhichNode {
        /// The API ports of the seeds.
        addresses: Vec<String>,
    },
    /// The node did not respond.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// A proxy responded in place of the node.
    #[error("a proxy at {address} reached no node, and responded with status {status}")]
    Proxy {
        /// The address that was called.
        address: String,
        /// HTTP status.
        status: u16,
    },
    /// The node responded with an error.
    #[error("the request failed with status {status}: {message}")]
    Refused {
        /// HTTP status.
        status: u16,
        /// The node's error message.
        message: String,
    },
    /// The response did not come from a Roomcast API port.
    #[error("unexpected response from {address}; check that it is a Roomcast API port")]
    Foreign {
        /// The address that was called.
        address: String,
        /// The parse error.
        source: serde_json::Error,
    },
}

impl OperatorError {
    /// Whether no node is available, although one may be later. A node also responds with 503 until
    /// it has noticed that its previous backup was abandoned.
    pub(super) fn is_temporary(&self) -> bool {
        match self {
            Self::Request(RequestError::Connect { source, .. }) => !source.is_tls_mismatch,
            Self::Request(_) | Self::Proxy { .. } | Self::NoNode { .. } => true,
            Self::Refused { status, .. } => *status == 503,
            _ => false,
        }
    }
}
