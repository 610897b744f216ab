//! Membership changes: nodes and gateways are added, removed, wiped and replaced. A step begins as
//! soon as `/readyz` of every process responds with 200, and waits for nothing else.

use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use rand::Rng;
use rand::rngs::StdRng;
use tokio::time::sleep;

use super::{Fault, pick};
use crate::cluster::Cluster;
use crate::operator::Operator;

/// Number of members between two steps. With three, the cluster survives the loss of one disk.
const MEMBERS: RangeInclusive<usize> = 3..=5;
/// Number of gateways between two steps, at most.
const GATEWAYS_MAX: usize = 2;
/// Number of seeds that stay members, so that a new node can always find the cluster.
const SEEDS_MIN: usize = 2;
/// Indexes that a cluster needs: all processes, one replacement and one vacant seed.
pub const INDEXES: usize = *MEMBERS.end() + GATEWAYS_MAX + 2;

/// Whether the cluster's size allows a step.
pub(super) fn is_possible(fault: Fault, operator: &Operator) -> bool {
    let (members, gateways) = (operator.members().len(), operator.gateways().len());
    match fault {
        Fault::AddNode => members < *MEMBERS.end(),
        Fault::RemoveNode => members > *MEMBERS.start(),
        Fault::AddGateway => gateways < GATEWAYS_MAX,
        Fault::RemoveGateway | Fault::WipeGateway | Fault::ReplaceGateway => gateways > 0,
        _ => true,
    }
}

/// Makes one change, and waits until every process is ready.
pub(super) async fn change(
    fault: Fault,
    rng: &mut StdRng,
    operator: &mut Operator,
    cluster: &mut Cluster,
) -> io::Result<()> {
    operator.wait_ready(cluster).await?;
    match fault {
        Fault::AddNode => drop(operator.add_node(cluster).await?),
        Fault::RemoveNode => {
            let index = pick(rng, &removable(operator));
            operator.remove_node(cluster, index).await?;
        }
        Fault::WipeNode => {
            let index = pick(rng, &operator.members());
            cluster.wipe(index)?;
            sleep(Duration::from_millis(rng.random_range(0..2_000))).await;
            operator.replace_disk(cluster, index).await?;
        }
        Fault::ReplaceNode => {
            let old = pick(rng, &removable(operator));
            // Either the old machine has died, or it runs until it is removed.
            if rng.random_bool(0.5) {
                cluster.wipe(old)?;
            }
            operator.add_node(cluster).await?;
            operator.wait_ready(cluster).await?;
            operator.remove_node(cluster, old).await?;
        }
        Fault::AddGateway => drop(operator.add_gateway(cluster)?),
        _ => change_gateway(fault, rng, operator, cluster).await?,
    }
    operator.wait_ready(cluster).await
}

async fn change_gateway(
    fault: Fault,
    rng: &mut StdRng,
    operator: &mut Operator,
    cluster: &mut Cluster,
) -> io::Result<()> {
    let index = pick(rng, &operator.gateways());
    if fault == Fault::WipeGateway {
        // All state of a gateway is in memory.
        cluster.nodes[index].kill9()?;
        return cluster.nodes[index].restart();
    }
    if rng.random_bool(0.5) {
        cluster.nodes[index].kill9()?;
    }
    if fault == Fault::ReplaceGateway {
        operator.add_gateway(cluster)?;
        operator.wait_ready(cluster).await?;
    }
    operator.remove_gateway(cluster, index).await
}

/// The members whose removal leaves enough seeds.
fn removable(operator: &Operator) -> Vec<usize> {
    let mut members = operator.members();
    let seeds = members.iter().filter(|index| operator.is_seed(**index));
    if seeds.count() <= SEEDS_MIN {
        members.retain(|index| !operator.is_seed(*index));
    }
    members
}
