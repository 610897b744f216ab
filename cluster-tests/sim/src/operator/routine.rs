//! Operations that put no data at risk.

use std::time::Duration;

use serde_json::json;
use tokio::signal::unix::SignalKind;
use tokio::time::sleep;

use super::members::{free_host, vacate};
use super::{Claim, stop, until_ended};
use crate::api;
use crate::plan::{NEWEST_FEATURE_LEVEL, Step, Who};
use crate::run::Run;
use crate::world::process::End;
use crate::world::{has_reached, note, one_in, pick, random};

const GATEWAYS_MAX: usize = 3;

pub(super) async fn start_gateway(run: &Run) -> Option<()> {
    let cluster = &run.cluster;
    (cluster.nodes().len() - cluster.members().len() < GATEWAYS_MAX).then_some(())?;
    let gateway = Claim::new(cluster.add(free_host(run), None, 0))?;
    note(format!("the operator starts {}", gateway.name));
    run.until_ready(&gateway).await;
    Some(())
}

pub(super) async fn stop_gateway(run: &Run) -> Option<()> {
    let mut gateways = run.cluster.nodes();
    gateways.retain(|node| !node.is_member());
    let gateway = Claim::one(run, Who::Any, gateways).await?;
    note(format!("the operator stops {} permanently", gateway.name));
    let _hold = stop(
        run,
        &gateway,
        pick(&[End::Stopped, End::Killed, End::PowerLost])?,
    )
    .await;
    run.cluster.retire(&gateway);
    vacate(run, gateway.host.get());
    Some(())
}

pub(super) async fn drain(run: &Run, step: &Step) -> Option<()> {
    let node = Claim::one(run, step.who, run.cluster.nodes()).await?;
    note(format!("the operator drains {}", node.name));
    let _hold = node.hold();
    node.may_end.set(true);
    if one_in(2) || api::post(&node, "/v1/drain", json!({})).await.is_err() {
        node.signal(SignalKind::terminate());
    }
    until_ended(run, &node).await;
    sleep(Duration::from_millis(step.for_ms)).await;
    Some(())
}

pub(super) async fn transfer_leader(run: &Run) -> Option<()> {
    let (at, to) = (pick(&run.cluster.members())?, pick(&run.cluster.members())?);
    let group = random(0..run.cluster.setup.groups.into());
    note(format!(
        "the operator transfers group {group} to {}",
        to.name
    ));
    let body = json!({ "group": group, "to": to.id.get() });
    api::post(&at, "/v1/transfer-leader", body)
        .await
        .ok()
        .map(drop)
}

pub(super) async fn snapshot(run: &Run, step: &Step) -> Option<()> {
    let nodes = run.choose(step.who, run.cluster.members()).await;
    for node in &nodes {
        note(format!("the operator takes a snapshot on {}", node.name));
        api::post(node, "/v1/snapshot", json!({})).await.ok()?;
    }
    nodes.first().map(drop)
}

/// Upgrades one node at a time, while other operators work on other nodes.
pub(super) async fn upgrade(run: &Run) -> Option<()> {
    let level = run.cluster.feature_level.replace(NEWEST_FEATURE_LEVEL);
    (level < NEWEST_FEATURE_LEVEL).then_some(())?;
    loop {
        let mut old = run.cluster.nodes();
        old.retain(|node| node.feature_level.get() < NEWEST_FEATURE_LEVEL);
        if old.is_empty() {
            break;
        }
        // A node of the old version must have joined before the level rises.
        let have_joined = old.iter().all(|node| node.is_settled.get());
        let free = Claim::one(run, Who::Any, old).await;
        let Some(node) = free.filter(|_| have_joined) else {
            sleep(Duration::from_millis(200)).await;
            continue;
        };
        note(format!("the operator upgrades {}", node.name));
        let hold = stop(run, &node, End::Stopped).await;
        node.feature_level.set(NEWEST_FEATURE_LEVEL);
        drop(hold);
        run.until_ready(&node).await;
    }
    let is_raised = async || match has_reached("feature level raised") {
        true => Ok(()),
        false => Err("all nodes are upgraded, but the feature level is not raised".to_owned()),
    };
    run.until("rolling update", is_raised).await;
    Some(())
}
