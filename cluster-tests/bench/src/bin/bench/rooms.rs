//! Measures the cost of a delivery in many small rooms, where each publish reaches few sockets.

use std::io;

use roomcast_cluster_tests::load::room::{Tally, Way, connect_to_rooms};

use crate::Settings;
use crate::contest::Server;
use crate::heard::Talk;
use crate::sheet::Sheet;

const ROOMS: usize = 1_000;
const MEMBERS: usize = 10;
const IN_FLIGHT: usize = 64;
const PACED_PER_SECOND: u32 = 1_500;

/// Publishes to rooms at random, whose members are spread over the nodes.
pub(crate) async fn rooms(
    settings: &Settings,
    server: &Server,
    sheet: &mut Sheet,
) -> io::Result<()> {
    let rooms: Vec<String> = (0..ROOMS).map(|room| format!("room-{room}")).collect();
    let count = ROOMS * MEMBERS;
    let sockets = connect_to_rooms(&server.clients, Way::WebSocket, count, &rooms).await?;
    let tally = Tally::of_rooms(MEMBERS, IN_FLIGHT);
    let mut talk = Talk::begin(server, rooms, sockets, tally).await?;
    let title = format!("{ROOMS} rooms of {MEMBERS} sockets");
    let period = settings.period;
    talk.hear_both(PACED_PER_SECOND, IN_FLIGHT, period, &title, sheet)
        .await
}
