//! Measures cells with a namespace per customer. Each benchmark fails if it misses its aim.
//!
//! All cells share the machine, so `cells` shows that a member's cost falls, but not that
//! throughput rises. In `split`, the backup needs no transfer and the route changes instantly.
//! `neighbours` needs 15,000 open files and several GB of disk space. It can miss its aim for
//! handshakes: they precede the token, so a saturated node rejects those of all customers alike.
//!
//! `flood` is `neighbours` with few customers and with the limits per address. The noisy customer
//! has its own address there, and failures of the others are only reported.
//!
//! Environment: `CUSTOMERS` (1,000, but 10,000 in `neighbours` and 100 in `flood`), `RATE` (500
//! actions per second of all ordinary customers), `PERIOD_S` (7 per phase). `LIMITS=off` disables
//! the rate limits in `flood`.
//!
//! - `cells`: the writes and the state of a member, by the number of cells.
//! - `neighbours`: the failures and the latency that one customer causes for the others.
//! - `noisy`: that customer's load.
//! - `outcomes`: counts requests, failures and latencies.
//! - `setup`: the configuration of a cell.
//! - `split`: a split under traffic.
//! - `traffic`: a customer's publisher and client during a split.
//! - `user`: a customer's socket.

pub(crate) mod cells;
pub(crate) mod neighbours;
mod noisy;
mod outcomes;
mod setup;
pub(crate) mod split;
mod traffic;
mod user;

use std::io;
use std::time::Duration;

use tokio::time::timeout;

use crate::options::{number, seconds};

/// The number of customers that connect concurrently.
const CONCURRENCY: usize = 64;
const TEXT_BYTES: usize = 128;
const RUN_WITHIN: Duration = Duration::from_secs(30 * 60);

/// Sets the deadline for all loops and waits of a measurement.
pub(crate) async fn bounded(run: impl Future<Output = io::Result<()>>) -> io::Result<()> {
    timeout(RUN_WITHIN, run).await?
}

fn period() -> io::Result<Duration> {
    seconds("PERIOD_S", 7)
}

/// The time between two actions of one customer.
fn interval(customers: usize) -> io::Result<Duration> {
    let rate = number("RATE", 500)?;
    Ok(Duration::from_secs_f64(customers as f64 / rate as f64))
}

fn require(holds: bool, aim: &str) -> io::Result<()> {
    match holds {
        true => Ok(()),
        false => Err(io::Error::other(format!("expected: {aim}"))),
    }
}
