//! Checks that the other members keep serving while one node has a fault.

use std::time::Duration;

use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::api;
use crate::cluster::Node;
use crate::run::Run;
use crate::world::{clock, fail, pick, reached};

/// How long the other members may take to notice the fault and to elect leaders.
const FAILOVER_BOUND: Duration = Duration::from_secs(10);
/// How long a publish may take after that.
const PUBLISH_BOUND: Duration = Duration::from_secs(2);

/// Watches a fault of this duration. Demands nothing if any other step overlaps with it.
pub(crate) async fn watch(run: &Run, faulty: &Node, time: Duration) -> Option<()> {
    (time > FAILOVER_BOUND + PUBLISH_BOUND).then_some(())?;
    let steps = run.steps_begun.get();
    let is_alone = || run.steps_begun.get() == steps && run.steps_under_way.get() == 1;
    let mut others = run.cluster.members();
    others.retain(|member| member.name != faulty.name);
    let other = pick(&others).filter(|_| is_alone())?;
    let deadline = clock::now() + FAILOVER_BOUND;
    (api::voter_count(&api::status(&other).await?) >= 3).then_some(())?;
    sleep(deadline.saturating_sub(clock::now())).await;
    let publishes = run.clients.namespaces().into_iter().map(|namespace| {
        let body = json!({ "namespace": namespace, "rooms": ["empty"], "event": "check" });
        api::post(&other, "/v1/publish", body)
    });
    let published = timeout(PUBLISH_BOUND, futures_util::future::try_join_all(publishes)).await;
    is_alone().then_some(())?;
    match published.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(_) => reached("majority served during a fault"),
        Err(error) => {
            let (faulty, other) = (&faulty.name, &other.name);
            let detail = format!("only {faulty} has a fault, but {other} cannot publish: {error}");
            fail("failover", detail);
        }
    }
    Some(())
}
