//! Paths that released versions made public.
//!
//! Programs written against those versions still compile. The paths are hidden from the
//! documentation, and code in this crate does not use them.

pub use roomcast_engine as engine;
pub use roomcast_platform::{metrics, rates, shutdown};
pub use roomcast_raft as raft;
pub use roomcast_state as state;
pub use roomcast_types::{ids, limits};

pub use crate::api::{grpc, operations};
pub use crate::app::demo;
pub use crate::backend::webhook;
pub use crate::client_port as server;

/// The checks behind `roomcast check`.
pub mod check {
    pub use crate::cli::check::{CheckError, Tally, Target as Visit, round_trip, watch};
}

/// The development cluster behind `roomcast dev`.
pub mod dev {
    pub use crate::cli::dev::{Backend, Balancer, DevError, run_cluster as run};
}

/// The commands that call a node's API port.
pub mod operator {
    pub use crate::cli::compat::{BackupCommandError, OperatorError, PodError, backup, run};
}

/// Signals, the open-file limit and the server log.
pub mod process {
    pub use roomcast_platform::logging::{LOG_VARIABLE, LogError, with_causes};
    pub use roomcast_platform::process::*;

    pub use crate::app::logging::start_log;
}
