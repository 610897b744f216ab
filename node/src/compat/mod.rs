//! The items that released versions made public and that are internal today.
//!
//! Each is named here, so that no other internal item becomes public. They are hidden from the
//! documentation, and only public entry points use them. A file has the name of the released module
//! that it stands for, except for `sections`: the functions that take a configuration section.

pub mod adapter;
pub mod check;
pub mod engine;
pub mod limits;
pub mod metrics;
pub mod raft;
pub mod rates;
mod sections;
pub mod state;

pub use crate::client_port as server;

/// The development cluster behind `roomcast dev`.
pub mod dev {
    pub use crate::cli::dev::{Backend, Balancer, DevError};
    pub use crate::compat::sections::run_dev as run;
}

/// The commands that call a node's API port.
pub mod operator {
    pub use crate::cli::compat::{BackupCommandError, OperatorError, PodError, backup, run};
}

/// Signals, the open-file limit and the server log.
pub mod process {
    pub use roomcast_platform::logging::{LOG_VARIABLE, LogError, with_causes};
    pub use roomcast_platform::process::{
        EndSignals, PARENT_VARIABLE, api_files_max, client_files_max, end_with_parent,
        raise_open_files,
    };

    pub use crate::app::logging::start_log;
}

pub mod demo {
    pub use crate::app::demo::Demo;
}

pub mod grpc {
    pub use crate::api::grpc::router;
}

pub mod ids {
    pub use roomcast_types::ids::{Entropy, GroupId, Incarnation, NodeId, Pid, Position, SocketId};
}

pub mod operations {
    pub use crate::api::operations::Operations;
}

pub mod shutdown {
    pub use roomcast_platform::shutdown::Tasks;
}

pub mod webhook {
    pub use crate::compat::sections::open_webhooks as open;
}
