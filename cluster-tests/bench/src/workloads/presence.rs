//! Measures what changes of one room cost a node that has many presence watchers.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, TryStreamExt, stream};
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::http::{self, metric};
use roomcast_load::socket::LeanSocket;
use serde_json::json;
use tokio::time::sleep;

use super::Settings;
use crate::load::room::{ConnectMode, connect};
use crate::report::Report;
use crate::{Meter, REST, spec_of};

/// The numbers of sockets that join or leave the room at once.
const BURSTS: [usize; 2] = [10, 600];
const DEADLINE: Duration = Duration::from_secs(120);
const SUBSCRIBE: &str = r#"["presence","watched"]"#;

pub(super) async fn presence(settings: &Settings, report: &mut Report) -> io::Result<()> {
    let cluster = Cluster::start(&spec_of(1)).await?;
    let (node, updated) = (cluster.clients()[0], Arc::new(AtomicUsize::new(0)));
    let watching = stream::iter(0..settings.connects).map(|_| watch(node, Arc::clone(&updated)));
    watching.buffer_unordered(500).try_collect::<()>().await?;
    for burst in BURSTS {
        let crowd = format!("crowd{burst}");
        let _sockets = connect(&[node], ConnectMode::WebSocket, burst, &crowd).await?;
        sleep(REST).await;
        let (meter, encodings) = (Meter::start(&cluster), count_encodings(&cluster).await);
        for change in ["join", "leave"] {
            updated.store(0, Ordering::Relaxed);
            let body = json!({ "rooms": [crowd], change: ["watched"] }).to_string();
            let path = format!("/v1/sockets-{change}");
            let (response, began) = (
                http::post(cluster.apis()[0], &path, &body).await,
                Instant::now(),
            );
            while updated.load(Ordering::Relaxed) < settings.connects {
                if began.elapsed() > DEADLINE {
                    return Err(io::Error::other(format!(
                        "watchers are missing: {response:?}"
                    )));
                }
                sleep(Duration::from_millis(10)).await;
            }
        }
        let row = |what| {
            format!(
                "{} watchers, {burst} members change: {what}",
                settings.connects
            )
        };
        let each = meter.server() * 1e6 / 2.0 / settings.connects as f64;
        report.add_figure(&row("CPU µs per watcher"), 1, each);
        let encodings = count_encodings(&cluster).await - encodings;
        report.add_figure(&row("encodings per change"), 1, encodings / 2.0);
    }
    Ok(())
}

async fn count_encodings(cluster: &Cluster) -> f64 {
    metric(
        &cluster.metrics(0).await,
        "roomcast_presence_encodings_total",
        &[],
    )
}

/// Subscribes, and counts each diff or reloaded list in the background.
async fn watch(node: SocketAddr, updated: Arc<AtomicUsize>) -> io::Result<()> {
    let mut socket = LeanSocket::connect(node).await?;
    socket.join("audience").await?;
    socket.emit(SUBSCRIBE).await?;
    socket.next().await?;
    tokio::spawn(async move {
        while let Ok(message) = socket.next().await {
            let head = String::from_utf8_lossy(&message[..message.len().min(300)]);
            if !head.contains(r#""more":true"#) && !head.contains(r#""ok":false"#) {
                updated.fetch_add(1, Ordering::Relaxed);
            } else if socket.emit(SUBSCRIBE).await.is_err() {
                return;
            }
        }
    });
    Ok(())
}
