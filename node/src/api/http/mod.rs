//! The API port: `/metrics`, `/v1/status`, the operators' commands, and the operations of programs
//! in JSON. What it tells of the node and does to it comes through two traits that a higher floor
//! implements; what programs ask for is carried out by `operations`.
//!
//! What changes something takes JSON only, so that no page in a browser can send it unasked.
//!
//! In reading order: the routes, and the two traits; what operators want to know beside a node's
//! status; requests that are about another node; the console's page; who may use them, for what and
//! how long, and how others are refused; the operations in JSON; the server, and its connections;
//! the client of operators' commands, and of their backups.

mod backup;
mod port;
mod source;

pub(crate) mod diagnostics;

mod elsewhere;

mod console;

mod gate;
mod rights;
mod until;

mod refused;

pub mod json;

mod serve;

mod listener;

pub use crate::api::messages::BackendReport;
pub(crate) use backup::PATH as BACKUP_PATH;
pub(crate) use elsewhere::{ForNodes, OtherNodes};
pub use gate::Access;
pub(crate) use gate::Gate;
pub use listener::{ApiListener, CONNECTIONS_MAX};
pub(crate) use port::Served;
pub(crate) use port::{Asked, status_json};
pub use port::{Extra, router};
pub(crate) use rights::scope_of;
pub use roomcast_base::tls::Trust;
pub use serve::serve;
pub use source::{
    AdminError, AdminSource, BackupStream, GatewayReport, GroupReport, NamespaceReport, NodeReport,
    PeerReport, SnapshotReport, StatusSource,
};

#[cfg(test)]
mod tests;
