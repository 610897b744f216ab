//! Brings a node into its cluster at its start. [`crate::rules::bootstrap`] makes the decisions;
//! this module asks the peers and stores the results.

use std::time::Duration;

use roomcast_platform::edge::is_planted;
use roomcast_proto::peer as pb;

use crate::api::{Config, StartError};
use crate::identify::survey::{configured, survey, survey_with, unidentified};
use crate::local::LocalNode;
use crate::peers::QUERY_TIMEOUT;
use crate::progress::{ROUND, WaitReporter};
use crate::rules::bootstrap::{Candidate, Step, decide};
use crate::rules::{Listened, PeerResponses};
use crate::startup::seeds::Seeds;
use crate::storage::identity::{ClusterOrigin, Identity, Stage};

/// How long a node that restarts with data waits for a peer's response.
const RESTART_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns this node's identity in its cluster. A node without one waits indefinitely to join or
/// bootstrap a cluster.
///
/// A node with data asks its peers once, to find out whether its disk is old. Their responses are
/// returned for `members::check_removed`. A node of another cluster never prevents its start.
pub(crate) async fn enter(
    config: &Config,
    local: &LocalNode,
    stored: Option<Identity>,
    seeds: Option<&Seeds>,
) -> Result<(Identity, PeerResponses), StartError> {
    match stored {
        Some(identity) if identity.stage == Stage::Member => {
            Ok((identity, survey(local, RESTART_TIMEOUT).await))
        }
        ready => {
            let identity = find_cluster(config, local, ready, seeds).await?;
            identity.store(&local.files)?;
            Ok((identity, PeerResponses::new()))
        }
    }
}

async fn find_cluster(
    config: &Config,
    local: &LocalNode,
    mut ready: Option<Identity>,
    seeds: Option<&Seeds>,
) -> Result<Identity, StartError> {
    let mut unknown_to = None;
    let mut waiting = WaitReporter::new(local.peers.waits.clone());
    loop {
        // Taken before the requests, so that they include the address of every caller.
        let listened = local.listened();
        let configured = configured(local, QUERY_TIMEOUT).await;
        let responses = survey_with(local, &configured, QUERY_TIMEOUT).await;
        // Until then, an address without a response prevents a bootstrap anyway.
        let unidentified = match listened {
            Listened::ForStartingNodes => unidentified(&configured, &responses).await,
            _ => None,
        };
        let me = Candidate {
            node_id: config.node_id,
            founders: &config.initial_cluster,
            initial_cluster: &local.initial_cluster,
            groups: ready.as_ref().map_or(config.groups, |it| it.groups),
            ready: ready.as_ref().map(|it| it.token),
            may_create: config.creates || local.peers.creation.is_allowed(),
            uses_seeds: seeds.is_some(),
            configured: &configured,
            unknown_to: unknown_to.as_deref(),
            called_by: local.called_by().first().copied(),
            unidentified,
            listened,
        };
        let founder = || ready.clone().expect("a founder is ready first");
        match decide_unless_planted(me, &responses) {
            Step::Wait(what) => waiting.set_reason(what),
            Step::WaitToBeAdded(what, leader) => {
                unknown_to = Some(leader.cluster_id.clone());
                waiting.set_reason(what);
            }
            Step::Ready => {
                let identity = Identity {
                    token: config.entropy.bits64(),
                    ..Identity::ready(me.node_id, me.groups, me.founders)
                };
                identity.store(&local.files)?;
                local.set_identity(&identity);
                ready = Some(identity);
                continue;
            }
            Step::Bootstrap { tokens } => {
                let cluster = cluster_id(config);
                tracing::info!(cluster, "bootstrapping a cluster");
                let origin = ClusterOrigin {
                    created_ms: roomcast_platform::clock::unix_ms(),
                    founder_tokens: tokens,
                };
                return Ok(founder().entering(&cluster, origin));
            }
            Step::Enter(member) => {
                return Ok(founder().entering(&member.cluster_id, ClusterOrigin::of(member)));
            }
            Step::Join(member) => return Ok(Identity::added(config.node_id, member)),
            Step::Apply(members) => {
                let seeds = seeds.expect("only a node with seeds applies");
                match seeds.apply(&local.peers, &members).await {
                    Ok(identity) => return Ok(identity),
                    Err(what) => waiting.set_reason(what),
                }
            }
            Step::Refuse(member) => return Err(known_id(config, member)),
        }
        tokio::time::sleep(ROUND).await;
    }
}

fn decide_unless_planted<'a>(mut me: Candidate<'_>, responses: &'a PeerResponses) -> Step<'a> {
    if is_planted("sole-founder-ignores-cluster") && me.founders.len() == 1 {
        me.called_by = None;
        return decide(me, &[]);
    }
    decide(me, responses)
}

fn cluster_id(config: &Config) -> String {
    config
        .entropy
        .bits128()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

fn known_id(config: &Config, member: &pb::IdentifyResponse) -> StartError {
    let own = config
        .initial_cluster
        .iter()
        .find(|m| m.id == config.node_id);
    StartError::KnownIdEmptyDir {
        node: config.node_id,
        cluster: member.cluster_id.clone(),
        peer: format!("node {}", member.node_id),
        dir: config.data_dir.clone(),
        address: own.map_or("HOST:PORT".to_owned(), |own| own.address.clone()),
    }
}
