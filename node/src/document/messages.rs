//! The requests and responses of `roomcast apply`, as JSON on the peer port. Fields are only added,
//! because the command and the nodes can be of different releases.

use serde::{Deserialize, Serialize};

use super::PendingLimit;
use crate::config::Bundle;

/// The one path of these requests. Only the peer port serves it.
pub(super) const PATH: &str = "/peer/document";

/// The response is a `Result` with an [`DocumentError`], and with the type that each variant names.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// [`Current`], from a member that has its lease.
    Current(Caller),
    /// [`Preview`].
    Preview(Caller, Bundle),
    /// [`InEffect`].
    Commit {
        caller: Caller,
        bundle: Bundle,
        replaces: u64,
        confirms: bool,
    },
    /// `Losses`, of the responding node's sessions and streams.
    Losses(Bundle),
    /// [`Settled`], as soon as it reaches this version, or after a short wait.
    Settled(u64),
}

/// The operator token of the caller's first secret. The document is encrypted with that secret,
/// because the nodes have different first secrets during a rotation.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Caller(pub(super) Option<String>);

impl std::fmt::Debug for Caller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Caller")
    }
}

/// The document that a node has.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Current {
    pub(super) version: u64,
    /// `None` if there is no document, or the node cannot read it.
    pub(super) digest: Option<Vec<u8>>,
    /// Whether it is encrypted with the caller's secret.
    pub(super) has_callers_secret: bool,
    /// The node's own mode. It rejects a document for the other one.
    pub(super) is_development: bool,
}

/// The last version that a node's sessions and streams obey.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Settled {
    pub(super) version: u64,
    /// Why the node has not loaded that version, and admits no client instead.
    pub(super) problem: Option<String>,
}

/// What a document would change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preview {
    /// The version that it would replace.
    pub version: u64,
    /// Whether the responding node has any document in effect.
    pub has_document: bool,
    /// Whether the cluster has this document already.
    pub is_unchanged: bool,
    /// A line for each difference.
    pub changes: Vec<String>,
    /// A line for each thing that sessions, streams or readers would lose at once.
    pub losses: Vec<String>,
    /// The limits that would wait for a confirmation.
    pub pending: Vec<PendingLimit>,
    /// The events that this confirmation would evict now.
    pub evicted: u64,
}

/// A document that is in effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InEffect {
    /// Its version.
    pub version: u64,
    /// The members that have confirmed it. The others have no lease.
    pub members: usize,
    /// The same for gateways.
    pub gateways: usize,
    /// Its limits that wait for a confirmation.
    pub pending: Vec<PendingLimit>,
}

/// Why a document is not known to be in effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum DocumentError {
    /// Nothing was changed.
    #[error("{0}")]
    Invalid(String),
    /// Nothing was changed, because another writer was faster.
    #[error("version {0} was applied meanwhile, so nothing was changed; repeat the command")]
    Conflict(u64),
    /// After a commit, the outcome is unknown.
    #[error("{0}")]
    Unavailable(String),
    /// The version is committed.
    #[error("version {version} is committed, but not in effect everywhere: {}", nodes.join("; "))]
    Unconfirmed {
        /// The committed version.
        version: u64,
        /// A reason for each node or group.
        nodes: Vec<String>,
    },
}
