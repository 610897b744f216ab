//! Kills one node, so that all its clients reconnect at once.

use std::io;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::process::NodeProcess;
use roomcast_cluster_tests::procfs::cpu_times;
use tokio::time::sleep;

use super::downtime::IdleClients;

/// The deadline for all clients to reconnect.
const WITHIN: Duration = Duration::from_secs(60);
const REST: Duration = Duration::from_secs(3);

pub(crate) async fn measure(nodes: usize, sockets: usize) -> io::Result<()> {
    let mut cluster = Cluster::start(&ClusterSpec::new(nodes)).await?;
    let started = Instant::now();
    let crowd = IdleClients::gather(&cluster.clients(), sockets, |_| 0).await?;
    println!(
        "  {sockets} clients on node 1 after {:.1} s",
        started.elapsed().as_secs_f64()
    );
    sleep(REST).await;
    let others = cluster.nodes[1..].iter();
    let others: Vec<u32> = others.filter_map(NodeProcess::pid).collect();
    let cpu = cpu_times(&others);
    let (returns, killed) = (&crowd.returns, Instant::now());
    cluster.nodes[0].kill9()?;
    while returns.back.lock().len() < sockets && killed.elapsed() < WITHIN {
        sleep(Duration::from_millis(20)).await;
    }
    let cpu = cpu_times(&others).saturating_sub(cpu);
    let mut back: Vec<f64> = returns
        .back
        .lock()
        .iter()
        .map(|(_, back)| back.saturating_duration_since(killed).as_secs_f64())
        .collect();
    back.sort_by(f64::total_cmp);
    let at = |share: f64| {
        let place = (back.len() as f64 * share) as usize;
        back.get(place.min(back.len().saturating_sub(1)))
            .copied()
            .unwrap_or_default()
    };
    println!(
        "  {} back: half after {:.2} s, 99 of 100 after {:.2} s, all after {:.2} s; told to wait: \
         {}, failed otherwise: {}, not recovered: {}; CPU of the other nodes: {:.2} s",
        back.len(),
        at(0.5),
        at(0.99),
        at(1.0),
        returns.told_to_wait.load(Ordering::Relaxed),
        returns.failed.load(Ordering::Relaxed),
        returns.unrecovered.load(Ordering::Relaxed),
        cpu.as_secs_f64()
    );
    Ok(())
}
