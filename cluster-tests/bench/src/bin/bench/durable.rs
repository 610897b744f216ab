//! Measures durable publishes through one socket.

use std::io;
use std::sync::Arc;

use roomcast_cluster_tests::client::Client;
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::load::room::Tally;
use roomcast_cluster_tests::load::socket::LeanSocket;
use roomcast_cluster_tests::load::speaker::{Pace, Speaker, Spoken};
use roomcast_cluster_tests::raw::{RawClient, RawSpec};
use roomcast_cluster_tests::stage::group_of;

use crate::{Meter, Settings, Table, WARM_UP};

/// Measures durable publishes per second through one WebSocket, at the leader and at a follower.
pub(crate) async fn durable(
    settings: &Settings,
    cluster: &Cluster,
    table: &mut Table,
) -> io::Result<()> {
    let nodes = cluster.nodes.len();
    let client = Client::Raw(RawClient::start(
        RawSpec::new(cluster.clients()),
        Arc::new(|_| ()),
    ));
    let leader = cluster.leader(group_of(cluster, &client).await?).await?;
    let mut places = vec![(leader, "at the leader")];
    if nodes > 1 {
        places.push(((leader + 1) % nodes, "at a follower"));
    }
    for (node, place) in places {
        for outstanding in [1, 64] {
            let socket = LeanSocket::connect(cluster.addrs[node].client).await?;
            let mut speaker = Speaker::to_room(socket, "nobody");
            let (spoken, each) = publish(settings, cluster, &mut speaker, outstanding).await?;
            let row = |what: &str| {
                format!("durable publishes {place}, {outstanding} outstanding: {what}")
            };
            let rate = spoken.acked as f64 / spoken.elapsed.as_secs_f64();
            table.add(&row("acknowledged/s"), nodes, rate);
            table.add(&row("server CPU µs each"), nodes, each);
            if spoken.refused > 0 {
                table.add(&row("REFUSED"), nodes, spoken.refused as f64);
            }
        }
    }
    Ok(())
}

/// Publishes for a period after a warm-up, with a fixed number in flight. Also returns the server
/// CPU time per publish, in microseconds.
pub(crate) async fn publish(
    settings: &Settings,
    cluster: &Cluster,
    speaker: &mut Speaker,
    outstanding: u64,
) -> io::Result<(Spoken, f64)> {
    let (tally, pace) = (Tally::new(0, 0), Pace::Outstanding(outstanding));
    speaker.speak(pace, &tally, WARM_UP).await?;
    let meter = Meter::start(cluster);
    let spoken = speaker.speak(pace, &tally, settings.period).await?;
    let each = meter.server() * 1e6 / spoken.acked as f64;
    Ok((spoken, each))
}
