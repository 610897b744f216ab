//! Measures the bytes and the CPU time of a delivery, with and without WebSocket compression.

use std::io;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_load::connector::Connector;
use roomcast_load::socket::LeanSocket;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::Settings;
use super::servers::Server;
use crate::load::peers::{SOCKET_IO, SOCKET_IO_COMPRESSED};
use crate::load::room::ROOM;
use crate::report::Report;
use crate::{WARM_UP, spec_of};

/// Records per event, which make about 4 KB of JSON.
const RECORDS: usize = 40;
const DELIVERED_WITHIN: Duration = Duration::from_secs(60);

pub(super) async fn compression(settings: &Settings, report: &mut Report) -> io::Result<()> {
    // In a room of one, no other recipient shares the cost of compressing.
    for count in [settings.sockets, 1] {
        for (name, threshold) in [("Roomcast", "off"), ("Roomcast, compressed", "1KiB")] {
            let spec = spec_of(1).flag("--websocket-compression", threshold);
            let cluster = Cluster::start(&spec).await?;
            let mut server = Server::of(&cluster);
            server.name = name.to_owned();
            measure(&server, count, settings.period, report).await?;
        }
        if settings.is_beside(SOCKET_IO.name) {
            for peer in [SOCKET_IO, SOCKET_IO_COMPRESSED] {
                let running = peer.start().await?;
                measure(
                    &Server::of_peer(&peer, &running),
                    count,
                    settings.period,
                    report,
                )
                .await?;
            }
        }
    }
    Ok(())
}

async fn measure(
    server: &Server,
    count: usize,
    period: Duration,
    report: &mut Report,
) -> io::Result<()> {
    let mut room = Room {
        publisher: server.publisher(0).await?,
        members: Vec::new(),
        random: StdRng::seed_from_u64(1),
    };
    let browser = Connector {
        offers_compression: true,
        ..Connector::default()
    };
    for _ in 0..count {
        let (mut member, _) = LeanSocket::open(&browser, server.clients[0], "/", "").await?;
        member.join(ROOM).await?;
        room.members.push(member);
    }
    room.publish_for(WARM_UP).await?;
    let meter = server.meter();
    let (deliveries, bytes) = room.publish_for(period).await?;
    let figures = [
        (
            "server CPU s per M deliveries",
            meter.server() / deliveries * 1e6,
        ),
        ("payload bytes per delivery", bytes / deliveries),
        ("server MB", meter.resident() as f64 / 1e6),
    ];
    let title = format!("4 KB of JSON to a room of {count}, one publish in flight");
    report.add(&title, &server.name, &figures, meter.doubts());
    Ok(())
}

struct Room {
    publisher: LeanSocket,
    members: Vec<LeanSocket>,
    random: StdRng,
}

impl Room {
    /// Returns the number of deliveries and their bytes.
    async fn publish_for(&mut self, period: Duration) -> io::Result<(f64, f64)> {
        let (started, mut deliveries, mut bytes) = (Instant::now(), 0, 0);
        while started.elapsed() < period {
            bytes += timeout(DELIVERED_WITHIN, self.publish()).await??;
            deliveries += self.members.len();
        }
        Ok((deliveries as f64, bytes as f64))
    }

    /// Publishes one event and returns the bytes that the members received. They inflate nothing.
    async fn publish(&mut self) -> io::Result<usize> {
        let records: Value = (0..RECORDS).map(|_| record(&mut self.random)).collect();
        let event = format!(r#"["publish","{ROOM}","orders",{records}]"#);
        self.publisher.ask(&event).await?;
        let mut bytes = 0;
        for member in &mut self.members {
            bytes += member.next().await?.len();
        }
        Ok(bytes)
    }
}

fn record(random: &mut StdRng) -> Value {
    let status = ["open", "paid", "shipped"][random.random_range(0..3)];
    json!({
        "id": format!("{:08x}", random.random::<u32>()),
        "customer": format!("user-{}", random.random_range(0..100_000)),
        "status": status,
        "cents": random.random_range(100..100_000),
        "updated_at": 1_700_000_000_000_u64 + random.random_range(0..86_400_000),
    })
}
