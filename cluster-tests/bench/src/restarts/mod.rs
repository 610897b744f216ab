//! `make restarts`: measures how node restarts affect clients. `rolling` restarts every node under
//! load. `storm` kills a node, whose clients then reconnect at once.
//!
//! Environment: `ONLY` (`rolling` or `storm`), `RUNS` (3), `NODES` (5 and 3), `SOCKETS` (idle ones,
//! 1,000 and 6,000).
//!
//! - `idle_clients`: idle clients that reconnect to the next node.
//! - `rolling`: the rolling restart.

mod idle_clients;
mod rolling;

use std::io;

use crate::options::{number, selection};
use crate::report::Report;
use crate::workloads::reconnects;

const PARTS: [&str; 2] = ["rolling", "storm"];

pub(crate) async fn run(report: &mut Report) -> io::Result<()> {
    let parts = selection("ONLY", ",", &PARTS)?.unwrap_or(PARTS.to_vec());
    let runs = number("RUNS", 3)?;
    for run in 1..=runs {
        eprintln!("run {run} of {runs}");
        if parts.contains(&"rolling") {
            rolling::measure(number("NODES", 5)?, number("SOCKETS", 1_000)?, report).await?;
        }
        if parts.contains(&"storm") {
            reconnects::storm(number("NODES", 3)?, number("SOCKETS", 6_000)?, report).await?;
        }
    }
    Ok(())
}
