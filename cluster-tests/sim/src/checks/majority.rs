//! Checks that the other members keep serving while one node has a fault.

use std::time::Duration;

use futures_util::future::try_join_all;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::api::{self, Failure};
use crate::cluster::Node;
use crate::run::Run;
use crate::world::{clock, fail, pick, reached};

/// How long the other members may take to notice the fault and to elect leaders.
pub(super) const FAILOVER_BOUND: Duration = Duration::from_secs(10);
/// How long a publish may take after that.
pub(super) const PUBLISH_BOUND: Duration = Duration::from_secs(2);

/// Watches a fault of this duration. Demands nothing if any other step overlaps with it.
pub(crate) async fn watch(run: &Run, faulty: &Node, time: Duration) -> Option<()> {
    (time > FAILOVER_BOUND + PUBLISH_BOUND).then_some(())?;
    let is_alone = is_alone_since_now(run);
    let mut others = run.cluster.members();
    others.retain(|member| member.name != faulty.name);
    let other = pick(&others).filter(|_| is_alone())?;
    let deadline = clock::now() + FAILOVER_BOUND;
    (api::voter_count(&api::status(&other).await?) >= 3).then_some(())?;
    sleep(deadline.saturating_sub(clock::now())).await;
    let published = timeout(PUBLISH_BOUND, publish_everywhere(run, &other)).await;
    is_alone().then_some(())?;
    match published.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(()) => reached("majority served during a fault"),
        Err(error) => {
            let (faulty, other) = (&faulty.name, &other.name);
            let detail = format!("only {faulty} has a fault, but {other} cannot publish: {error}");
            fail("failover", detail);
        }
    }
    Some(())
}

/// Returns a test of whether the caller's step has been the only one since this call.
pub(super) fn is_alone_since_now(run: &Run) -> impl Fn() -> bool {
    let steps = run.steps_begun.get();
    move || run.steps_begun.get() == steps && run.steps_under_way.get() == 1
}

/// Publishes in every namespace, and therefore in every group that has clients.
pub(super) async fn publish_everywhere(run: &Run, node: &Node) -> Result<(), Failure> {
    let publishes = run.clients.namespaces().into_iter().map(|namespace| {
        let body = json!({ "namespace": namespace, "rooms": ["empty"], "event": "check" });
        api::post(node, "/v1/publish", body)
    });
    try_join_all(publishes).await.map(drop)
}
