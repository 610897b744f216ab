//! Runs a command on an asynchronous runtime whose size suits the memory limit.

use std::{env, io};

use roomcast_platform::memory::allocator;
use roomcast_platform::process;
use tokio::runtime::{Builder, Runtime};

use super::Failure;
use crate::app::node_limit;

const WORKERS_VARIABLE: &str = "TOKIO_WORKER_THREADS";

/// Each worker thread needs this much of the memory limit. The allocator keeps over 1 MiB for a
/// busy thread outside the pools, so a small container on a host with many cores would lose much
/// of its memory.
const MEMORY_PER_WORKER_BYTES: u64 = 32 << 20;

pub(super) fn block_on<T, E: Into<Failure>>(
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, Failure> {
    Runtime::new()?.block_on(work).map_err(Into::into)
}

/// Runs a service until it stops. Tasks that are still running then are abandoned, which is safe
/// because every acknowledged write is on disk. `memory_limit` defaults to the container's limit.
pub(super) fn run_service<T, E: Into<Failure>>(
    memory_limit: Option<u64>,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, Failure> {
    let requested = env::var(WORKERS_VARIABLE).ok();
    let memory_limit = node_limit(memory_limit, process::memory_max_bytes());
    let runtime = Builder::new_multi_thread()
        .worker_threads(workers(requested.as_deref(), memory_limit)?)
        .enable_all()
        .on_thread_park(allocator::release_if_due)
        .build()?;
    let outcome = runtime.block_on(work);
    runtime.shutdown_background();
    outcome.map_err(Into::into)
}

/// Returns the requested number of workers, or one per core, as far as the memory allows.
fn workers(requested: Option<&str>, memory_limit: u64) -> io::Result<usize> {
    let wanted = match requested {
        None => process::cores(),
        Some(text) => text.parse().map_err(|_| {
            io::Error::other(format!("{WORKERS_VARIABLE} must be a number above 0"))
        })?,
    };
    let allowed = usize::try_from(memory_limit / MEMORY_PER_WORKER_BYTES).unwrap_or(usize::MAX);
    Ok(wanted.get().min(allowed.max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_limit_bounds_the_number_of_workers() {
        for (requested, mib, expected) in [("64", 128, 4), ("64", 2048, 64), ("1", 128, 1)] {
            assert_eq!(workers(Some(requested), mib << 20).unwrap(), expected);
        }
        assert_eq!(workers(None, 0).unwrap(), 1);
        assert!(workers(Some("0"), u64::MAX).is_err() && workers(Some("x"), u64::MAX).is_err());
    }
}
