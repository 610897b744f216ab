//! Measures the cost of observability. The same traffic runs unobserved, and then with a console
//! open at each node and event traces exported to a collector.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::http;
use roomcast_load::socket::LeanSocket;
use roomcast_load::tally::Tally;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::interval;

use crate::load::paced::{Pace, PacedPublisher};
use crate::load::room::{ConnectMode, ROOM, connect, listen};
use crate::{Meter, Settings, Table, WARM_UP, spec_of};

const SOCKETS: usize = 100;
const PER_SECOND: u32 = 500;
/// The console's polling interval.
const LOOK_EVERY: Duration = Duration::from_secs(2);
const PATHS: [&str; 3] = ["/v1/status", "/v1/problems", "/v1/series?last=1"];
const TAKEN: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";

/// Accepts traces and discards them.
async fn collect(listener: TcpListener) {
    while let Ok((mut connection, _)) = listener.accept().await {
        tokio::spawn(async move {
            let mut taken = Vec::new();
            while let Ok(1..) = connection.read_buf(&mut taken).await {
                let text = String::from_utf8_lossy(&taken);
                let Some((head, _)) = text.split_once("\r\n\r\n") else {
                    continue;
                };
                let length = head.to_lowercase();
                let length = length
                    .lines()
                    .find_map(|line| line.strip_prefix("content-length: "));
                let length: usize = length.and_then(|length| length.parse().ok()).unwrap_or(0);
                if taken.len() >= head.len() + 4 + length {
                    return connection.write_all(TAKEN).await;
                }
            }
            Ok(())
        });
    }
}

async fn look(api: SocketAddr) {
    let mut every = interval(LOOK_EVERY);
    loop {
        every.tick().await;
        for path in PATHS {
            if let Err(error) = http::get(api, path).await {
                println!("  {path}: {error}");
            }
        }
    }
}

pub(crate) async fn observed(settings: &Settings, table: &mut Table) -> io::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let endpoint = format!("http://{}", listener.local_addr()?);
    let collector = tokio::spawn(collect(listener));
    for is_seen in [false, true] {
        let spec = match is_seen {
            true => spec_of(3).flag("--trace-endpoint", &endpoint),
            false => spec_of(3),
        };
        let cluster = Cluster::start(&spec).await?;
        let apis = cluster.apis().into_iter().filter(|_| is_seen);
        let looks: Vec<_> = apis.map(|api| tokio::spawn(look(api))).collect();
        let clients = cluster.clients();
        let sockets = connect(&clients, ConnectMode::WebSocket, SOCKETS, ROOM).await?;
        let tally = Tally::new(SOCKETS, 0);
        let listeners = listen(sockets, &tally);
        let mut publisher = PacedPublisher::new(LeanSocket::connect(clients[0]).await?);
        let pace = Pace::PerSecond(PER_SECOND);
        publisher.publish_for(pace, &tally, WARM_UP).await?;
        let meter = Meter::start(&cluster);
        let published = publisher.publish_for(pace, &tally, settings.period).await?;
        let cpu = meter.server() * 1e3 / published.elapsed.as_secs_f64();
        let how = if is_seen {
            "console and traces"
        } else {
            "nobody looks"
        };
        let row = format!("{PER_SECOND} publishes/s to {SOCKETS} sockets, {how}: CPU ms/s");
        table.add(&row, 3, cpu);
        looks.iter().for_each(|look| look.abort());
        drop(listeners);
    }
    collector.abort();
    Ok(())
}
