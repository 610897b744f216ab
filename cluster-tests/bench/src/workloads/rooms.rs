//! Measures the cost of a delivery in many small rooms, where each publish reaches few sockets.
//!
//! At the fixed rate, a log entry holds few events, so the cost of an entry dominates: six peer
//! messages, three syncs and their thread wake-ups. The profile outside the kernel is flat. A
//! longer group commit saves CPU time, but adds latency. These changes do not help:
//! - sending a commit notice only with the next append,
//! - reporting a finished sync through the runtime's I/O driver,
//! - running openraft's tasks and the peer connections in one tokio task,
//! - `O_DIRECT`.
//!
//! A virtual machine's CPU quota can cause the p99, if it also covers the disk emulation.
//! `perf record -a` then shows regular pauses of all CPUs.

use std::io;

use roomcast_load::tally::Tally;

use super::Settings;
use super::delivery::DeliveryRun;
use super::servers::Server;
use crate::load::room::{ConnectMode, connect_to_rooms};
use crate::report::Report;

const ROOMS: usize = 1_000;
const MEMBERS: usize = 10;
pub(super) const SOCKETS: usize = ROOMS * MEMBERS;
const IN_FLIGHT: usize = 64;
const PACED_PER_SECOND: u32 = 1_500;

/// Publishes to rooms at random, whose members are spread over the nodes.
pub(super) async fn rooms(
    settings: &Settings,
    server: &Server,
    report: &mut Report,
) -> io::Result<()> {
    let rooms: Vec<String> = (0..ROOMS).map(|room| format!("chat:{room}")).collect();
    let sockets = connect_to_rooms(
        server.users.as_deref(),
        &server.clients,
        ConnectMode::WebSocket,
        SOCKETS,
        &rooms,
    )
    .await?;
    let tally = Tally::of_rooms(SOCKETS, ROOMS, IN_FLIGHT);
    let mut run = DeliveryRun::begin(server, rooms, sockets, tally).await?;
    let title = format!("{ROOMS} rooms of {MEMBERS} sockets");
    let period = settings.period;
    run.measure_both(PACED_PER_SECOND, IN_FLIGHT, period, &title, report)
        .await
}
