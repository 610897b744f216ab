//! Checks that one broken link takes no node out of service, and that `status` names that link.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{sleep, timeout};

use super::majority::{self, FAILOVER_BOUND, PUBLISH_BOUND};
use crate::api::{self, Failure};
use crate::cluster::Node;
use crate::run::Run;
use crate::world::{fail, reached};

/// The problems that say that a node is out of service.
const NODE_IS_OUT: [&str; 4] = ["PeerDown", "GatewayDown", "NoLeader", "NotReady"];

/// Whether the check applies to a link that breaks now: for long enough, and while no node is out
/// because of an earlier step.
pub(crate) async fn applies(run: &Run, node: &Node, time: Duration) -> bool {
    let is_well = async || {
        let problems = timeout(PUBLISH_BOUND, problem_names(node, "/v1/problems")).await;
        matches!(problems, Ok(Ok(names)) if !blames_node(&names))
    };
    time > FAILOVER_BOUND + PUBLISH_BOUND && (run.steps_begun.get() == 1 || is_well().await)
}

fn blames_node(problems: &[String]) -> bool {
    problems.iter().any(|it| NODE_IS_OUT.contains(&it.as_str()))
}

/// Watches a link that has just broken. Demands nothing if any other step overlaps
/// with it, or if the cluster has no third member.
pub(crate) async fn watch(run: &Run, ends: [&Rc<Node>; 2], is_narrow: bool) -> Option<()> {
    let is_alone = majority::is_alone_since_now(run);
    let (nodes, members) = (run.cluster.nodes(), run.cluster.members());
    let has_third_member = members.len() > ends.iter().filter(|it| it.is_member()).count();
    (has_third_member && is_alone() && nodes.iter().all(|it| it.is_settled.get())).then_some(())?;
    sleep(FAILOVER_BOUND).await;
    // Two gateways may have no connection to each other, and a narrow link no large packet.
    let is_used = ends.iter().any(|it| it.is_member()) && !is_narrow;
    let check = || {
        try_join_all(nodes.iter().map(|node| async move {
            let served = timeout(PUBLISH_BOUND, serves(run, node, is_used)).await;
            let served = served.unwrap_or_else(|elapsed| Err(elapsed.into()));
            served.map_err(|error| format!("{} fails: {error}", node.name))
        }))
    };
    let mut served = check().await;
    if is_narrow && served.is_err() {
        // The link has had no effect until its first large packet, which may have been just now.
        sleep(FAILOVER_BOUND).await;
        served = check().await;
    }
    is_alone().then_some(())?;
    match served {
        Ok(_) => reached("all nodes served despite a broken link"),
        Err(error) => {
            let [one, other] = ends.map(|it| &it.name);
            let detail = format!("only the link from {one} to {other} is broken, but {error}");
            fail("one broken link", detail);
        }
    }
    Some(())
}

/// The node is ready, publishes in every namespace, and blames the link instead of a node.
async fn serves(run: &Run, node: &Node, is_used: bool) -> Result<(), Failure> {
    api::ready(node).await?;
    let (_, problems) = tokio::try_join!(
        majority::publish_everywhere(run, node),
        problem_names(node, "/v1/problems")
    )?;
    let blames_link = problems.iter().any(|it| it == "LinkBroken");
    match blames_node(&problems) || (is_used && !blames_link) {
        true => Err(format!("its status reports {problems:?}").into()),
        false => Ok(()),
    }
}

/// Succeeds once every node has ended its detours.
pub(super) async fn are_direct(run: &Run) -> Result<(), String> {
    for node in run.cluster.nodes() {
        let (name, problems) = (&node.name, problem_names(&node, "/v1/problems?own=true"));
        let problems = problems.await.map_err(|error| format!("{name}: {error}"))?;
        if problems.iter().any(|it| it == "LinkBroken") {
            return Err(format!("{name} still reports a broken link"));
        }
    }
    Ok(())
}

async fn problem_names(node: &Node, path: &str) -> Result<Vec<String>, Failure> {
    let report = api::get(node, path).await?;
    let problems = report["problems"].as_array().ok_or("no list of problems")?;
    let names = problems.iter().filter_map(|it| it["name"].as_str());
    Ok(names.map(str::to_owned).collect())
}
