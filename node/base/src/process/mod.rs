//! What touches the process as a whole: the open-files limit, signals, the parent.

mod usage;

use std::io::Read;
use std::os::fd::RawFd;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::signal::unix::{Signal, SignalKind, signal};

pub use crate::logging::start_log_if_none;
pub use crate::logging::{LOG_VARIABLE, LogError, start_log, with_causes};
use roomcast_core::limits;
pub use usage::{memory_bytes, memory_max_bytes, processor_ms};

/// Set by `roomcast dev` for its children: end when stdin does, because then the parent is gone.
pub const PARENT_VARIABLE: &str = "ROOMCAST_PARENT_PIPE";

/// Raises the soft limit of open files to the hard one: a connection is a file, and the soft limit
/// is 1,024 on most systems. Answers the limit in force.
#[must_use]
pub fn raise_open_files() -> u64 {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else {
        return 0;
    };
    match setrlimit(Resource::RLIMIT_NOFILE, hard, hard) {
        Ok(()) => hard,
        Err(error) => {
            tracing::warn!(%error, soft, "the limit of open files cannot be raised");
            soft
        }
    }
}

/// The first file that a connection of a client may not be. The system gives the lowest number that
/// is free, so one with this number says that all below are taken, by whatever: no count is needed.
#[must_use]
pub fn client_files_max() -> RawFd {
    let files = getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(soft, _)| soft);
    let kept = limits::OPEN_FILES_KEPT.min(files / 2);
    RawFd::try_from(files - kept).unwrap_or(RawFd::MAX)
}

/// The same for connections of operators and programs: clients must not keep them out.
#[must_use]
pub fn api_files_max() -> RawFd {
    let clients = client_files_max();
    let kept = RawFd::try_from(limits::OPEN_FILES_KEPT).unwrap_or(RawFd::MAX);
    clients.saturating_add(kept.min(clients) / 2)
}

/// Ends this process at once when stdin ends, if the parent asked for it. A pipe tells of every
/// way a parent can end, `kill -9` too. Nothing acknowledged is lost: it is on disk.
///
/// # Errors
/// When the watching thread cannot be started.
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

/// SIGHUP, for a node that reads its configuration anew: from now on it does not end the process.
///
/// # Errors
/// When the system refuses a handler.
pub fn take_hangups() -> std::io::Result<Signal> {
    signal(SignalKind::hangup())
}

/// SIGINT and SIGTERM, which mean the same here: end in good order.
#[derive(Debug)]
pub struct EndSignals {
    interrupt: Signal,
    terminate: Signal,
}

impl EndSignals {
    /// Takes over both signals.
    ///
    /// # Errors
    /// When the system refuses a handler.
    pub fn take() -> std::io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Waits for the next one and names it. Cancel safe.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
        }
    }
}
