//! Measures how node restarts affect clients. Clients and nodes share this machine's cores.
//!
//! - `downtime`: idle clients that measure their downtime.
//! - `rolling`: a rolling restart under load.
//! - `storm`: the reconnect storm after a node is killed.
//!
//! Environment: `ONLY` (`rolling` or `storm`), `RUNS` (3), `NODES` (5 and 3), `SOCKETS` (idle ones,
//! 1,000 and 6,000), `ROOMCAST_BIN`.

mod downtime;
mod rolling;
mod storm;

use std::io;

#[tokio::main]
async fn main() -> io::Result<()> {
    let only = std::env::var("ONLY").ok();
    let measures = |part: &str| only.as_deref().is_none_or(|only| only == part);
    for run in 1..=number("RUNS", 3) {
        if measures("rolling") {
            println!("run {run}, rolling restart");
            rolling::measure(number("NODES", 5), number("SOCKETS", 1_000)).await?;
        }
        if measures("storm") {
            println!("run {run}, storm");
            storm::measure(number("NODES", 3), number("SOCKETS", 6_000)).await?;
        }
    }
    Ok(())
}

fn number(name: &str, default: usize) -> usize {
    let given = std::env::var(name).ok();
    let given = given.and_then(|text| text.parse().ok());
    given.unwrap_or(default)
}
