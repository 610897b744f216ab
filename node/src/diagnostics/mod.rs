//! Diagnostics for operators: recent metrics, current problems, and why an event did not arrive.
//!
//! - `reading`: one parsed snapshot of the metrics.
//! - `series`: the time series of the last hour.
//! - `totals`: a node's totals since it started.
//! - `rules`: the table of alert rules.
//! - `prometheus`: renders the rules as a Prometheus rule file.
//! - `problems`: evaluates the rules against recent readings.
//! - `details`: the sentences that each rule adds to its problem.
//! - `causes`: orders problems by root cause.
//! - `round_trips`: the measured round trips between nodes.
//! - `paths`: the paths of requests for diagnostics.
//! - `remote`: queries other nodes.
//! - `hosts`: names nodes by their hosts.
//! - `profiles`: collects the nodes' host names and configuration warnings.
//! - `configuration`: the state of the document, and the settings that wait for a restart.
//! - `hidden_events`: the events that a change of retention has hidden.
//! - `gateways`: detects gateways that stopped responding.
//! - `backups`: the time of the last good backup.
//! - `explain`: explains what happened to a socket or an event.
//! - `explanation`: the query and the response of `explain`.
//! - `session_history`: the lifecycle records and rejections of a session.
//! - `delivery_status`: which events a session has received.
//! - `local_sockets`: the delivery progress of this node's sockets.
//! - `namespaces`: usage per namespace.
//! - `diagnostics`: the entry point, and the sampling task.
//! - `overload`: who uses a scarce resource.
//! - `service`: whether clients are served.
//! - `sampler`: samples the engine and the groups into the metrics.
//! - `exposure`: logs who can access each port.
//! - `admin_ui`: the server side of the Socket.IO Admin UI.
//!
//! All numbers come from the node's metrics, so the console and the alerts always agree.

pub(crate) mod admin_ui;
pub(crate) mod exposure;
mod reading;
pub(crate) mod sampler;

mod series;
mod totals;

mod rules;

mod prometheus;

mod causes;
mod details;
mod problems;
mod round_trips;

mod backups;
mod configuration;
mod gateways;
mod hidden_events;
mod hosts;
mod overload;
mod paths;
mod profiles;
mod remote;
mod service;

mod delivery_status;
mod explain;
mod explanation;
mod local_sockets;
mod session_history;

mod namespaces;

mod diagnostics;

pub(crate) use diagnostics::Diagnostics;
pub(crate) use explanation::{ExplainQuery, Explanation, Severity, Subject};
pub(crate) use gateways::announce_shutdown;
pub(crate) use hosts::{NodeHost, NodeName};
pub(crate) use local_sockets::SocketProgress;
pub(crate) use namespaces::{NamespaceList, NamespaceQuery, NamespaceStats};
pub(crate) use paths::{explain_path, percent_encode};
pub(crate) use problems::{Problem, Problems};
pub(crate) use prometheus::alert_rules;
pub(crate) use round_trips::RoundTrip;
pub(crate) use rules::Level;
pub(crate) use series::SeriesReport;
pub(crate) use totals::Totals;
