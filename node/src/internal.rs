//! What this repository's own programs need beside the public API. It changes freely.

/// For the binary and the simulation.
pub use crate::cli::{main, run_offline};

/// For the protocol suites, which assemble a node from its parts.
pub use crate::{
    client_port::{ClientPort, ClientPortParts, Cors, HttpSettings, Readiness, listener},
    socketio::connection::client::{Clients, Door},
};

/// For the simulation, which reads each node's status.
pub use crate::api::http::NodeReport;

/// For the simulation and for clusters within one process, which apply documents.
pub use crate::{
    config::document::Bundle,
    document::{DocumentError, DocumentStatus, InEffect, Operator, PendingLimit, Preview},
};
