//! The checks behind `roomcast check`.

use crate::cli::check;
pub use crate::cli::check::{CheckError, Tally, Target as Visit};

/// Exchanges one event in each direction between two clients. Returns the text to print.
///
/// # Errors
/// Returns the first problem found.
pub async fn round_trip(target: &Visit) -> Result<String, CheckError> {
    check::round_trip(target).await.map_err(|it| *it.problem)
}

/// Publishes events to `clients` receivers until `end` completes, and returns their counts.
///
/// # Errors
/// A client cannot connect, or the events were not delivered exactly once and in order.
pub async fn watch(
    target: &Visit,
    clients: u64,
    end: impl Future<Output = ()>,
) -> Result<Tally, CheckError> {
    let outcome = check::watch(target, clients, end).await;
    outcome.map_err(|it| *it.problem)
}
