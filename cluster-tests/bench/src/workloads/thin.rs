//! Measures what the sessions and the publishes of one gateway cost the other gateways.

use std::io;

use futures_util::{StreamExt, TryStreamExt, stream};
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::http::metric;
use roomcast_load::socket::LeanSocket;
use roomcast_load::tally::Tally;
use tokio::time::sleep;

use super::Settings;
use super::gateway_loss::{NAMESPACES, connect_sessions};
use crate::load::paced::{Pace, PacedPublisher};
use crate::load::room::{ConnectMode, ROOM, connect, listen};
use crate::report::Report;
use crate::{Meter, REST, WARM_UP, spec_of};

const MEMBERS: usize = 3;
const BUSY: usize = MEMBERS;
const EMPTY: usize = MEMBERS + 1;
const LISTENERS: usize = 10;
const PER_SECOND: u32 = 1000;

pub(super) async fn thin(settings: &Settings, report: &mut Report) -> io::Result<()> {
    sessions(settings, report).await?;
    let one = publishes(settings, report, 1).await?;
    let eight = publishes(settings, report, 8).await?;
    let row = "bytes to 8 gateways against 1, one of them interested";
    report.add_figure(row, MEMBERS, eight / one);
    Ok(())
}

fn meter(cluster: &Cluster, node: usize) -> Meter {
    Meter::of(Vec::from_iter(cluster.nodes[node].pid()))
}

/// Sums a metric over the members.
async fn sent(cluster: &Cluster, name: &str) -> f64 {
    let mut sum = 0.0;
    for node in 0..MEMBERS {
        sum += metric(&cluster.metrics(node).await, name, &[]);
    }
    sum
}

async fn sessions(settings: &Settings, report: &mut Report) -> io::Result<()> {
    let mut cluster = Cluster::start(&spec_of(MEMBERS).gateways(2)).await?;
    sleep(REST).await;
    let (empty, gateway) = (meter(&cluster, EMPTY), cluster.clients()[BUSY]);
    let before = empty.resident() as f64;
    let connections = stream::iter(0..settings.sessions / NAMESPACES);
    let connecting = connections.map(|_| connect_sessions(gateway, 1));
    connecting.buffer_unordered(100).try_collect::<()>().await?;
    sleep(REST).await;
    let kilobytes = (empty.resident() as f64 - before) / 1e3 / settings.sessions as f64;
    let row = "a gateway's memory per 1,000 sessions of another gateway, KB";
    report.add_figure(row, MEMBERS, kilobytes * 1e3);

    let before = sent(&cluster, "roomcast_transfer_sent_bytes_total").await;
    cluster.nodes[EMPTY].kill9()?;
    cluster.restart(EMPTY).await?;
    let bytes = sent(&cluster, "roomcast_transfer_sent_bytes_total").await - before;
    let row = format!(
        "state for a new gateway, {} sessions, KB",
        settings.sessions
    );
    report.add_figure(&row, MEMBERS, bytes / 1e3);
    Ok(())
}

/// Publishes to a room on the first gateway. Returns the bytes per publish to all gateways.
async fn publishes(settings: &Settings, report: &mut Report, gateways: usize) -> io::Result<f64> {
    let cluster = Cluster::start(&spec_of(MEMBERS).gateways(gateways)).await?;
    let (busy, last) = (cluster.clients()[BUSY], MEMBERS + gateways - 1);
    let sockets = connect(&[busy], ConnectMode::WebSocket, LISTENERS, ROOM).await?;
    let tally = Tally::new(LISTENERS, 0);
    let _listeners = listen(sockets, &tally);
    let mut publisher = PacedPublisher::new(LeanSocket::connect(busy).await?);
    let pace = Pace::PerSecond(PER_SECOND);
    publisher.publish_for(pace, &tally, WARM_UP).await?;

    let before = sent(&cluster, "roomcast_follow_sent_bytes_total").await;
    let loaded = meter(&cluster, last);
    let published = publisher.publish_for(pace, &tally, settings.period).await?;
    let (loaded, count) = (loaded.server(), published.acked as f64);
    let bytes = (sent(&cluster, "roomcast_follow_sent_bytes_total").await - before) / count;
    let row = format!("{gateways} gateway(s): bytes to gateways per publish");
    report.add_figure(&row, MEMBERS, bytes);
    if last != BUSY {
        let idle = meter(&cluster, last);
        sleep(published.elapsed).await;
        let (idle, seconds) = (idle.server(), published.elapsed.as_secs_f64());
        report.add_figure("an idle gateway, CPU ms/s", MEMBERS, idle * 1e3 / seconds);
        let row = "its further CPU per publish that it has no member for, µs";
        report.add_figure(row, MEMBERS, (loaded - idle) * 1e6 / count);
    }
    Ok(bytes)
}
