//! Process-wide concerns: the open-file limit, the host name, signals and the parent process.
//!
//! - `usage`: memory and CPU usage.

mod usage;

use std::io::Read;
use std::os::fd::RawFd;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use roomcast_types::limits;
use tokio::signal::unix::SignalKind;
pub use usage::{
    cores, cpu_ms, current_memory_bytes, memory_bytes, memory_max_bytes, socket_buffer_bytes,
};

use crate::edge::{Signal, signal};
pub use crate::logging::start_log_if_none;
pub use crate::logging::{LOG_VARIABLE, LogError, start_log, with_causes};

/// Set by `roomcast dev` for its children, which then exit when their stdin closes.
pub const PARENT_VARIABLE: &str = "ROOMCAST_PARENT_PIPE";

/// Returns the machine's host name, which in Kubernetes is the pod's name.
#[must_use]
pub fn host_name() -> Option<String> {
    // A simulated run must not depend on the machine.
    if crate::edge::simulated_metrics().is_some() {
        return None;
    }
    let name = nix::unistd::gethostname().ok()?.into_string().ok()?;
    (!name.is_empty()).then_some(name)
}

/// Raises the soft open-file limit as far as possible, and returns the limit in effect.
///
/// Each connection needs a file descriptor, and the soft limit is 1,024 on most systems.
#[must_use]
pub fn raise_open_files() -> u64 {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else {
        return 0;
    };
    let raised = crate::os::open_files_max(hard).max(soft);
    match setrlimit(Resource::RLIMIT_NOFILE, raised, hard) {
        Ok(()) => raised,
        Err(error) => {
            tracing::warn!(%error, soft, "cannot raise the limit of open files");
            soft
        }
    }
}

/// Returns the lowest file descriptor number at which client connections are rejected.
///
/// The kernel always assigns the lowest free number. A descriptor with this number therefore shows
/// that all lower ones are in use, without any counting.
#[must_use]
pub fn client_files_max() -> RawFd {
    let files = getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(soft, _)| soft);
    let reserved = limits::OPEN_FILES_KEPT.min(files / 2);
    RawFd::try_from(files - reserved).unwrap_or(RawFd::MAX)
}

/// Like [`client_files_max`], for API connections. It is higher, so that clients cannot lock out
/// operators and backends.
#[must_use]
pub fn api_files_max() -> RawFd {
    let clients = client_files_max();
    let reserved = RawFd::try_from(limits::OPEN_FILES_KEPT).unwrap_or(RawFd::MAX);
    clients.saturating_add(reserved.min(clients) / 2)
}

/// Exits the process as soon as stdin closes, if [`PARENT_VARIABLE`] is set to 1.
///
/// The pipe closes however the parent ends, including `kill -9`. Acknowledged data is already on
/// disk, so none is lost.
///
/// # Errors
/// The watcher thread cannot be started.
pub fn end_with_parent() -> std::io::Result<()> {
    if std::env::var_os(PARENT_VARIABLE).is_none_or(|value| value != "1") {
        return Ok(());
    }
    let watch = || {
        let mut byte = [0_u8; 64];
        while !matches!(std::io::stdin().read(&mut byte), Ok(0) | Err(_)) {}
        std::process::exit(0);
    };
    std::thread::Builder::new()
        .name("parent-watch".to_owned())
        .spawn(watch)?;
    Ok(())
}

/// Installs a SIGHUP handler. SIGHUP then no longer terminates the process.
///
/// # Errors
/// The handler cannot be installed.
pub fn listen_for_sighup() -> std::io::Result<Signal> {
    signal(SignalKind::hangup())
}

/// Listens for SIGINT and SIGTERM, which both request a graceful shutdown.
#[derive(Debug)]
pub struct EndSignals {
    interrupt: Signal,
    terminate: Signal,
}

impl EndSignals {
    /// Installs handlers for both signals.
    ///
    /// # Errors
    /// A handler cannot be installed.
    pub fn take() -> std::io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Waits for the next signal and returns its name. Cancel safe.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
        }
    }
}
