//! Measures the two stages of a group that use one core at a time: apply and the fan-out.
//!
//! The inverse of the longer time is the most that one namespace could reach at one node, with any
//! number of cores. All clients use one node, which is the gateway in the reference deployment. The
//! times are those of the busiest node. They include waits for a core, so the rates are moderate.

use std::io;

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::reference::{Additions, GATEWAY, Reference};
use roomcast_load::tally::Tally;

use super::Settings;
use super::servers::{REFERENCE, Server, start_reference};
use crate::load::paced::{Pace, PacedPublisher};
use crate::load::room::{ConnectMode, ROOM, connect_to_rooms, listen};
use crate::load::users::Users;
use crate::report::{NO_REMARKS, Report};
use crate::spec_of;

const SOCKETS: usize = 10_000;
const SMALL_ROOMS: usize = SOCKETS / 10;
const SMALL_PER_SECOND: u32 = 1_500;
const LARGE_PER_SECOND: u32 = 4;
const STAGES: [&str; 2] = ["apply", "fanout"];

pub(super) async fn run(settings: &Settings, report: &mut Report) -> io::Result<()> {
    let reference = Reference::create(&Additions::default())?;
    let users = Users::new(&reference, "acme", SOCKETS + 1);
    let small = Vec::from_iter((0..SMALL_ROOMS).map(|room| format!("chat:{room}")));
    for rooms in [small, vec![ROOM.to_owned()]] {
        let cluster = Cluster::start(&spec_of(3)).await?;
        let mut server = Server::of(&cluster);
        server.clients.truncate(1);
        measure(settings, &cluster, &server, &rooms, report).await?;
        drop(cluster);
        let cluster = start_reference(&reference).await?;
        let mut server = Server::of(&cluster);
        server.clients = vec![server.clients[GATEWAY]];
        (server.name, server.users) = (REFERENCE.to_owned(), Some(users.clone()));
        measure(settings, &cluster, &server, &rooms, report).await?;
    }
    Ok(())
}

async fn measure(
    settings: &Settings,
    cluster: &Cluster,
    server: &Server,
    rooms: &[String],
    report: &mut Report,
) -> io::Result<()> {
    let mut add = |operation: &str, before: &BusyTimes, after: &BusyTimes, count: f64| {
        let [apply, fan_out] = after.longest_since(before).map(|time| time / count);
        let figures = [("apply µs", apply), ("fan-out µs", fan_out)];
        let title = format!("serial stages: {operation}");
        report.add(&title, &server.name, &figures, NO_REMARKS);
    };
    let empty = BusyTimes::of(cluster).await;
    let (users, mode) = (server.users.as_deref(), ConnectMode::NamingRoom);
    let sockets = connect_to_rooms(users, &server.clients, mode, SOCKETS, rooms).await?;
    let tally = Tally::of_rooms(SOCKETS, rooms.len(), 0);
    let _listeners = listen(sockets, &tally);
    let mut publisher = PacedPublisher::to_rooms(server.publisher(0).await?, rooms.to_vec());
    let connected = BusyTimes::of(cluster).await;
    let (operation, per_second, per_publish) = match rooms.len() {
        1 => ("delivery", LARGE_PER_SECOND, SOCKETS as f64),
        _ => {
            add("connect", &empty, &connected, SOCKETS as f64);
            ("publish", SMALL_PER_SECOND, 1.0)
        }
    };
    let pace = Pace::PerSecond(per_second);
    publisher.publish_for(pace, &tally, crate::WARM_UP).await?;
    let warm = BusyTimes::of(cluster).await;
    let published = publisher.publish_for(pace, &tally, settings.period).await?;
    let count = published.acked as f64 * per_publish;
    add(operation, &warm, &BusyTimes::of(cluster).await, count);
    Ok(())
}

/// For each of [`STAGES`], the microseconds for which it has worked at each node.
struct BusyTimes([Vec<f64>; 2]);

impl BusyTimes {
    async fn of(cluster: &Cluster) -> Self {
        let mut stages = [Vec::new(), Vec::new()];
        for (times, stage) in stages.iter_mut().zip(STAGES) {
            let label = format!("stage=\"{stage}\"");
            let name = "roomcast_stage_busy_microseconds_total";
            *times = cluster.metric_by_node(name, &[&label]).await;
        }
        Self(stages)
    }

    fn longest_since(&self, before: &Self) -> [f64; 2] {
        std::array::from_fn(|stage| {
            let nodes = self.0[stage].iter().zip(&before.0[stage]);
            let times = nodes.map(|(after, before)| after - before);
            times.fold(0.0, f64::max)
        })
    }
}
