//! Measures the load that one and twenty gateways put on the voters, especially on a group's
//! leader.

use std::io;
use std::sync::Arc;

use roomcast_cluster_tests::client::Client;
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::fixture::group_of;
use roomcast_cluster_tests::http::metric;
use roomcast_cluster_tests::raw::{RawClient, RawSpec};
use roomcast_load::socket::LeanSocket;
use roomcast_load::tally::Tally;

use super::Settings;
use crate::load::paced::{Pace, PacedPublisher};
use crate::load::room::{ConnectMode, ROOM, connect, listen};
use crate::report::Report;
use crate::{Meter, WARM_UP, spec_of};

const MEMBERS: usize = 3;
/// Room members across all gateways.
const SOCKETS: usize = 100;
const PER_SECOND: u32 = 200;

/// Bytes of entries that a node has sent to gateways, in all groups.
async fn sent(cluster: &Cluster, node: usize, group: u32) -> f64 {
    let label = format!("group=\"{group}\"");
    let text = cluster.metrics(node).await;
    metric(&text, "roomcast_follow_sent_bytes_total", &[&label])
}

pub(super) async fn gateways(settings: &Settings, report: &mut Report) -> io::Result<()> {
    for count in [1, 20] {
        let cluster = Cluster::start(&spec_of(MEMBERS).gateways(count)).await?;
        let probe = RawClient::start(RawSpec::new(cluster.clients()), Arc::new(|_| ()));
        let group = group_of(&cluster, &Client::Raw(probe)).await?;
        let leader = cluster.leader(group).await?;
        let clients = cluster.clients().split_off(MEMBERS);
        let sockets = connect(&clients, ConnectMode::WebSocket, SOCKETS, ROOM).await?;
        let tally = Tally::new(SOCKETS, 0);
        let listeners = listen(sockets, &tally);
        let mut publisher = PacedPublisher::new(LeanSocket::connect(clients[0]).await?);
        let pace = Pace::PerSecond(PER_SECOND);
        publisher.publish_for(pace, &tally, WARM_UP).await?;

        let mut before = Vec::new();
        for node in 0..MEMBERS {
            before.push(sent(&cluster, node, group).await);
        }
        let meters = cluster.nodes[..MEMBERS].iter();
        let meters: Vec<_> = meters
            .map(|node| Meter::of(Vec::from_iter(node.pid())))
            .collect();
        let published = publisher.publish_for(pace, &tally, settings.period).await?;
        let seconds = published.elapsed.as_secs_f64();
        let cpu: Vec<f64> = meters
            .iter()
            .map(|meter| meter.server() * 1e3 / seconds)
            .collect();
        let (mut to_gateways, mut others) = (0.0, 0.0);
        for (node, before) in before.iter().enumerate() {
            let kilobytes = (sent(&cluster, node, group).await - before) / seconds / 1e3;
            match node == leader {
                true => to_gateways = kilobytes,
                false => others += kilobytes,
            }
        }
        let row = |what: &str| format!("{count} gateway(s), {PER_SECOND} publishes/s: {what}");
        report.add_figure(&row("leader, CPU ms/s"), MEMBERS, cpu[leader]);
        report.add_figure(&row("leader, KB/s to gateways"), MEMBERS, to_gateways);
        let followers = (cpu.iter().sum::<f64>() - cpu[leader]) / (MEMBERS - 1) as f64;
        report.add_figure(&row("a follower, CPU ms/s"), MEMBERS, followers);
        report.add_figure(&row("both followers, KB/s to gateways"), MEMBERS, others);
        drop(listeners);
    }
    Ok(())
}
