//! Measures durable publishes through one socket.

use std::io;
use std::sync::Arc;

use roomcast_cluster_tests::client::Client;
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::fixture::group_of;
use roomcast_cluster_tests::raw::{RawClient, RawSpec};
use roomcast_load::socket::LeanSocket;
use roomcast_load::tally::Tally;

use crate::load::paced::{Pace, PacedPublisher, Published};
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
            let mut publisher = PacedPublisher::to_room(socket, "nobody");
            let (published, each) = publish(settings, cluster, &mut publisher, outstanding).await?;
            let row = |what: &str| {
                format!("durable publishes {place}, {outstanding} outstanding: {what}")
            };
            let rate = published.acked as f64 / published.elapsed.as_secs_f64();
            table.add(&row("acknowledged/s"), nodes, rate);
            table.add(&row("server CPU µs each"), nodes, each);
            if published.refused > 0 {
                table.add(&row("REFUSED"), nodes, published.refused as f64);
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
    publisher: &mut PacedPublisher,
    outstanding: u64,
) -> io::Result<(Published, f64)> {
    let (tally, pace) = (Tally::new(0, 0), Pace::Outstanding(outstanding));
    publisher.publish_for(pace, &tally, WARM_UP).await?;
    let meter = Meter::start(cluster);
    let published = publisher.publish_for(pace, &tally, settings.period).await?;
    let each = meter.server() * 1e6 / published.acked as f64;
    Ok((published, each))
}
