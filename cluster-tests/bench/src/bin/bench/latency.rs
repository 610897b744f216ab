//! Measures the latency from a publish at one node to its delivery at another.

use std::io;
use std::sync::atomic::Ordering;

use roomcast_cluster_tests::load::ages::Ages;
use roomcast_cluster_tests::load::room::{Tally, Way, connect, listen};
use roomcast_cluster_tests::load::speaker::{Pace, Speaker};

use crate::contest::Server;
use crate::sheet::Sheet;
use crate::{Settings, WARM_UP};

const PER_SECOND: u32 = 100;

/// Measures from each node to the next in turn, because the leader's location matters.
pub(crate) async fn latency(
    settings: &Settings,
    server: &Server,
    sheet: &mut Sheet,
) -> io::Result<()> {
    let (nodes, meter) = (server.clients.len(), server.meter());
    let mut ages = Ages::default();
    for from in 0..nodes {
        let (to, room) = ((from + 1) % nodes, format!("from-{from}"));
        let listener = connect(&server.clients[to..=to], Way::WebSocket, 1, &room).await?;
        let tally = Tally::new(1, 0);
        let _listener = listen(listener, &tally);
        let mut speaker = Speaker::to_room(server.speaker(from).await?, &room);
        let pace = Pace::PerSecond(PER_SECOND);
        speaker.speak(pace, &tally, WARM_UP).await?;
        tally.sampling.store(true, Ordering::Relaxed);
        let period = settings.period / u32::try_from(nodes).unwrap_or(1);
        speaker.speak(pace, &tally, period).await?;
        ages = ages.and(tally.take_ages());
    }
    let figures = [("p50 ms", ages.ms(50)), ("p99 ms", ages.ms(99))];
    let title = format!("from one node to the next, {PER_SECOND} publishes/s");
    sheet.add(&title, &server.name, &figures, meter.doubts());
    Ok(())
}
