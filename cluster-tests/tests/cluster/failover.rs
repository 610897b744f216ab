//! Kills the leader repeatedly: publishes must resume, and no event may be lost. The test prints
//! how long publishers waited, but does not judge that time.

use std::time::{Duration, Instant};

use roomcast_cluster_tests::client::Client;
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::publisher::PublishSpec;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

/// How often the leader is killed.
const KILLS: usize = 7;
/// The interval between probes after a kill.
const PROBE_EVERY: Duration = Duration::from_millis(20);
/// The timeout of a probe.
const PROBE_WAIT: Duration = Duration::from_secs(6);

/// Time from `killed` until the first publish sent after it is acknowledged.
async fn first_ack(clients: &[Client], killed: Instant) -> Duration {
    let mut probes = JoinSet::new();
    let mut pace = interval(PROBE_EVERY);
    let probing = async {
        for number in 0usize.. {
            tokio::select! {
                _ = pace.tick() => {
                    let client = clients[number % clients.len()].clone();
                    let args = vec![json!("nobody"), json!("probe"), json!(number)];
                    probes.spawn(async move { client.ask("publish", args, PROBE_WAIT).await });
                }
                Some(answer) = probes.join_next() => {
                    if answer.unwrap().is_ok() {
                        return;
                    }
                }
            }
        }
    };
    timeout(Duration::from_secs(30), probing)
        .await
        .expect("no publish is acknowledged again");
    killed.elapsed()
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn the_first_publish_after_a_leaders_death_is_acknowledged_soon() {
    let mut fixture = Fixture::three().await.unwrap();
    let group = fixture.group_of_namespace().await.unwrap();
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    let mut gaps = Vec::new();
    for kill in 0..KILLS {
        fixture.wait_acked(30, Duration::from_secs(30)).await;
        let leader = fixture.cluster.leader(group).await.unwrap();
        let survivors: Vec<Client> = (0..3)
            .filter(|node| *node != leader)
            .map(|node| fixture.raw(node))
            .collect();
        for client in &survivors {
            client
                .wait_for("connected", Duration::from_secs(30), |state| {
                    state.connected
                })
                .await;
        }
        let killed = Instant::now();
        fixture.cluster.nodes[leader].kill9().unwrap();
        let gap = first_ack(&survivors, killed).await;
        println!(
            "kill {kill}: node {} led group {group}: {} ms",
            leader + 1,
            gap.as_millis()
        );
        gaps.push(gap);
        for client in &survivors {
            client.close().await;
        }
        fixture.cluster.restart(leader).await.unwrap();
        sleep(Duration::from_millis(300)).await;
    }
    gaps.sort_unstable();
    let (median, worst) = (gaps[KILLS / 2], gaps[KILLS - 1]);
    println!(
        "first publish acknowledged after kill -9 of the leader, {KILLS} kills: \
         median {} ms, worst {} ms",
        median.as_millis(),
        worst.as_millis()
    );
    fixture.finish("failover").await;
}
