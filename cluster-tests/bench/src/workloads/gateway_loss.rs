//! Measures how the death of a large gateway affects the clients of another one.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, TryStreamExt, stream};
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::http::metric;
use roomcast_load::socket::LeanSocket;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::Settings;
use crate::report::Report;
use crate::spec_of;

const MEMBERS: usize = 3;
const DOOMED: usize = MEMBERS;
const SURVIVOR: usize = MEMBERS + 1;
/// Namespaces per connection, so that many sessions need few open files.
pub(super) const NAMESPACES: usize = 100;
const ROOMS: usize = 10;
/// The time between two publishes of the bystander.
const PAUSE: Duration = Duration::from_millis(10);
const DEADLINE: Duration = Duration::from_secs(600);

pub(super) async fn loss(settings: &Settings, report: &mut Report) -> io::Result<()> {
    let spec = spec_of(MEMBERS).gateways(2).flag("--groups", "1");
    let mut cluster = Cluster::start(&spec.setting("resume_window", "10s")).await?;
    let gateway = cluster.clients()[DOOMED];
    let connections = stream::iter(0..settings.sessions / NAMESPACES);
    let connecting = connections.map(|_| connect_sessions(gateway, ROOMS));
    connecting.buffer_unordered(100).try_collect::<()>().await?;
    let mut bystander = LeanSocket::connect(cluster.clients()[SURVIVOR]).await?;
    let before = publish_until(&mut bystander, sleep(settings.period)).await?;
    let longest_before = longest_apply_ms(&cluster).await;

    cluster.nodes[DOOMED].kill9()?;
    let killed = Instant::now();
    let expired = async {
        while !has_one_session(&cluster).await && killed.elapsed() < DEADLINE {
            sleep(Duration::from_millis(500)).await;
        }
    };
    let after = publish_until(&mut bystander, expired).await;
    let seconds = killed.elapsed().as_secs_f64();
    let has_expired = has_one_session(&cluster).await;
    let longest_after = longest_apply_ms(&cluster).await;

    let mut add = |what: &str, value| {
        let row = format!("a gateway with {} sessions dies: {what}", settings.sessions);
        report.add_figure(&row, MEMBERS, value);
    };
    add(
        "bystander disconnected",
        f64::from(u8::from(after.is_err())),
    );
    for (phase, times) in [("before", Ok(before)), ("afterwards", after)] {
        let Ok(times) = times else { continue };
        add(
            &format!("publish {phase}, p99 ms"),
            times[times.len() * 99 / 100],
        );
        add(
            &format!("publish {phase}, longest ms"),
            times[times.len() - 1],
        );
    }
    add("longest recent apply before, ms", longest_before);
    add("longest recent apply afterwards, ms", longest_after);
    if has_expired {
        add("seconds until all sessions have expired", seconds);
    }
    Ok(())
}

/// Opens a connection with a session in each namespace, and puts each session into the rooms.
pub(super) async fn connect_sessions(gateway: SocketAddr, rooms: usize) -> io::Result<()> {
    let rooms: Vec<String> = (0..rooms).map(|room| format!("hall{room}")).collect();
    let join = json!(["join", rooms]).to_string();
    let mut socket = LeanSocket::connect(gateway).await?;
    for namespace in 0..NAMESPACES {
        socket.enter(&format!("/n{namespace}"), "").await?;
        socket.ask(&join).await?;
    }
    // The task responds to pings, and ends with the connection.
    tokio::spawn(async move { while socket.read(|_| ()).await.is_ok() {} });
    Ok(())
}

/// The metric covers one to two minutes, so it includes the set-up unless `PERIOD_S` exceeds 120.
async fn longest_apply_ms(cluster: &Cluster) -> f64 {
    let mut longest = 0.0_f64;
    for node in cluster.running() {
        let text = cluster.metrics(node).await;
        longest = longest.max(metric(&text, "roomcast_apply_longest_seconds", &[]));
    }
    longest * 1e3
}

async fn has_one_session(cluster: &Cluster) -> bool {
    let status = cluster.status(0).await;
    status.is_some_and(|it| {
        it.groups
            .iter()
            .all(|group| group.connected + group.away <= 1)
    })
}

/// Publishes one event after the other until `end`. Returns their sorted latencies in milliseconds.
async fn publish_until(
    socket: &mut LeanSocket,
    end: impl Future<Output = ()>,
) -> io::Result<Vec<f64>> {
    let (mut times, mut end) = (
        Vec::new(),
        std::pin::pin!(futures_util::future::maybe_done(end)),
    );
    while end.as_mut().output_mut().is_none() {
        let sent = Instant::now();
        socket.ask(r#"["publish","lobby","e"]"#).await?;
        times.push(sent.elapsed().as_secs_f64() * 1e3);
        let _running = timeout(PAUSE, end.as_mut()).await;
    }
    times.sort_by(f64::total_cmp);
    Ok(times)
}
