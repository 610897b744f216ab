//! Everything through which a node reaches sockets, threads and signals, or ends its process.
//!
//! The simulation (docs/internals/testing.md) replaces this module's implementation, so that it can
//! run unmodified nodes in one thread. It replaces files, clocks and randomness in libc instead.
//!
//! - `real`: the operating system.
//! - `simulated`: forwards to the simulator, or to `real` in a process without a simulator. Only
//!   the feature `simulation` compiles it.

#[cfg_attr(
    feature = "simulation",
    allow(unreachable_pub, dead_code, reason = "`simulated` wraps it")
)]
mod real;
#[cfg(feature = "simulation")]
mod simulated;

#[cfg(not(feature = "simulation"))]
pub use real::*;
#[cfg(feature = "simulation")]
pub use simulated::*;

/// What a response tells another node about the sender's disk, for one Raft group.
#[derive(Debug, Clone, Copy)]
pub enum Promise {
    /// The sender has granted its vote.
    Vote {
        /// The candidate's term.
        term: u64,
        /// The candidate's node ID.
        candidate: u64,
    },
    /// The sender has a leader's entries, in its log or in a snapshot.
    Entries {
        /// The leader's term.
        term: u64,
        /// The term and the index of the last of these entries.
        last: Option<(u64, u64)>,
    },
}

/// Like `tokio::spawn`, for one more allocation. The compiler then generates tokio's task code once
/// for each type of result, not for each future. Paths that run for every event use `tokio::spawn`.
pub fn spawn<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> tokio::task::JoinHandle<T> {
    let task: std::pin::Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(task);
    tokio::spawn(task)
}

/// Counts that the simulation reached a rare situation. Real nodes never evaluate the condition.
#[macro_export]
macro_rules! probe {
    ($name:literal) => {
        $crate::edge::reached($name)
    };
    ($name:literal, $condition:expr) => {
        if $crate::edge::is_simulated() && $condition {
            $crate::edge::reached($name);
        }
    };
}
