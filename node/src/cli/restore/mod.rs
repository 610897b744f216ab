//! `roomcast restore`: bootstraps a new cluster from a backup, one node's data directory at a time.
//!
//! - `source`: records from which backup a data directory was restored.
//! - `wait`: keeps a node from starting until its data directory has been restored.

mod source;
pub(super) mod wait;

use std::path::Path;

use roomcast_raft::offline::{Reserved, founders};
use roomcast_raft::peers::PeerAddress;
use roomcast_types::ids::{Entropy, NodeId};

use super::Failure;
use super::settings::{self, SOURCES_HELP, SettingFlags};
use crate::app::stored_state;
use crate::backup::{self, BackupError, NewCluster, Restored};
use crate::config::{Member, NodeIdentity, host_port};

/// The settings of `serve` that identify the node and its cluster.
const SETTINGS: [&str; 7] = [
    "node-id",
    "data-dir",
    "initial-cluster",
    "seeds",
    "bootstrap-expect",
    "peer-addr",
    "advertise-peer",
];
const WAIT: &str = "wait-unless-serving";
const UNLESS_SERVING: &str = "unless-serving";
const NEW_CLUSTER: &str = "new-cluster";
/// The shortest `--new-cluster` value. It must be long enough never to be used twice by chance.
const CLUSTER_TOKEN_LENGTH_MIN: usize = 16;

/// Create the data directory of one node of a new cluster from a backup
#[derive(Debug, clap::Args)]
#[command(args = settings::flags(&SETTINGS), after_help = SOURCES_HELP)]
pub(super) struct Args {
    #[command(flatten)]
    settings: SettingFlags,
    /// Backup file from `roomcast backup`, or - for standard input
    #[arg(long, value_name = "FILE", required_unless_present = WAIT)]
    from: Option<String>,
    /// For an init container: restore nothing, but wait until the data directory holds a node's
    /// data, or a ready node responds at this client port
    #[arg(
        id = WAIT,
        long = WAIT,
        value_name = "HOST:PORT",
        conflicts_with_all = ["from", NEW_CLUSTER]
    )]
    wait_unless_serving: Option<String>,
    /// For a job that can be repeated: succeed if the data directory was already restored from
    /// this backup, and fail unless this client port refuses connections or responds with 503 for
    /// 10 seconds
    #[arg(
        id = UNLESS_SERVING,
        long = UNLESS_SERVING,
        value_name = "HOST:PORT",
        conflicts_with = WAIT
    )]
    unless_serving: Option<String>,
    /// Random text that identifies the new cluster. Use the same text on all nodes that are
    /// restored together, and never reuse it [default: generated and printed]
    #[arg(id = NEW_CLUSTER, long = NEW_CLUSTER, value_name = "WORD")]
    new_cluster: Option<String>,
    /// Create the new cell of a split: keep only the namespaces of `roomcast split begin`. Use it
    /// on all nodes that are restored together
    #[arg(long, conflicts_with = WAIT)]
    split: bool,
}

/// The error for an invalid flag value.
pub(super) fn invalid_flag(flag: &str, problem: &str, expected: &str) -> Failure {
    format!("flag --{flag} {problem}; expected: {expected}").into()
}

fn address(flag: &str, text: &str) -> Result<String, Failure> {
    host_port(text).map_err(|(problem, expected)| invalid_flag(flag, &problem, &expected))
}

/// Returns the text to print. After an error, the data directory is unchanged.
pub(super) fn run(args: &Args) -> Result<String, Failure> {
    let node = NodeIdentity::check(args.settings.sources())?;
    if let Some(service) = &args.wait_unless_serving {
        return wait::for_data(&node.data_dir, &address(WAIT, service)?);
    }
    let from = args.from.as_ref().expect("clap requires this flag");
    let (dir, path) = (node.data_dir.display(), Path::new(from));
    let service = args.unless_serving.as_deref();
    let service = service.map(|it| address(UNLESS_SERVING, it)).transpose()?;
    // A running node locks its directory, so the presence of its identity decides.
    if service.is_some() && node.data_dir.join(wait::IDENTITY_FILE).exists() {
        return match source::is(&node.data_dir, path, args.split) {
            true => Ok(format!("{dir} was already restored from {from}")),
            false => Err(format!(
                "{dir} holds data that was not restored from {from}; nothing was restored, \
                 because a restore needs an empty directory"
            )
            .into()),
        };
    }
    let token = args.new_cluster.as_ref();
    if token.is_some_and(|token| token.len() < CLUSTER_TOKEN_LENGTH_MIN) {
        let expected = "at least 16 random characters, for example from `openssl rand -hex 16`";
        return Err(invalid_flag(NEW_CLUSTER, "is too short", expected));
    }
    let (node_id, members) = new_membership(&node)?;
    let new_cluster = NewCluster {
        node_id,
        members,
        token: token.cloned().unwrap_or_else(random_cluster_token),
        is_split: args.split,
    };
    let file = super::backup::open(path)?;
    if let Some(service) = &service {
        wait::require_no_cluster(service)?;
    }
    let directory = Reserved::empty(&node.data_dir).map_err(BackupError::from)?;
    let restored = backup::restore(file, directory, &new_cluster);
    let restored = restored.map_err(|error| match error {
        BackupError::File(error) => format!("{from}: {error}; nothing was restored").into(),
        other => Failure::from(other),
    })?;
    stored_state::record(&node.data_dir, restored.state_bytes).ok();
    // Without this record, a repetition fails although the directory is restored.
    source::record(&node.data_dir, path, &restored, args.split).ok();
    let mut output = format!("{dir} now holds {}", backup::describe(&restored.header));
    output.push_str(&describe_cluster(&restored, &new_cluster));
    let others = new_cluster.members.iter().map(|member| member.id);
    let others = others.filter(|id| *id != new_cluster.node_id);
    let others: Vec<String> = others.map(|id| format!("node {id}")).collect();
    if token.is_none() && !others.is_empty() {
        output.push_str(&format!(
            "\nnext, restore {} from the same file with {}--{NEW_CLUSTER} {}, then start all nodes",
            others.join(" and "),
            if args.split { "--split " } else { "" },
            new_cluster.token
        ));
    }
    Ok(output)
}

/// Returns this node's ID in the new cluster, and all nodes that bootstrap that cluster.
fn new_membership(node: &NodeIdentity) -> Result<(NodeId, Vec<PeerAddress>), Failure> {
    if node.seeds.is_empty() {
        return Ok((node.node_id, members(&node.initial_cluster)));
    }
    let founders = founders(&node.seeds, node.bootstrap_expect);
    let own = founders.iter().find(|of| of.address == node.address);
    let own = own.ok_or_else(|| {
        let (address, count) = (&node.address, founders.len());
        format!(
            "{address} is not among the first {count} seeds, which bootstrap the cluster. If this \
             node is one of them, set advertise_peer to its address as written in the seeds. \
             Otherwise it needs no backup: start it with an empty directory after the others are \
             running"
        )
    })?;
    Ok((own.id, founders))
}

pub(super) fn members(cluster: &[Member]) -> Vec<PeerAddress> {
    let members = cluster.iter();
    let member = |of: &Member| PeerAddress {
        id: of.id,
        address: of.address.clone(),
    };
    members.map(member).collect()
}

pub(super) fn random_cluster_token() -> String {
    let bits = Entropy::from_os().bits128();
    bits.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Describes the new cluster group by group, and warns about data that may be missing.
pub(super) fn describe_cluster(restored: &Restored, new_cluster: &NewCluster) -> String {
    let members = new_cluster.members.iter().map(|of| of.id.to_string());
    let members: Vec<String> = members.collect();
    let mut output = format!(
        "\nthis is node {} of the new cluster {}, whose members are {}\
         \ngroup  last entry  events  sessions",
        new_cluster.node_id,
        restored.cluster_id,
        members.join(", ")
    );
    for (number, group) in restored.header.groups.iter().enumerate() {
        let (index, events, sessions) = (group.index, group.events, group.sessions);
        output.push_str(&format!(
            "\n{number:>5}  {index:>10}  {events:>6}  {sessions:>8}"
        ));
    }
    if restored.header.of_a_disk {
        output.push_str(
            "\nthe data comes from a single disk: writes that other nodes acknowledged later may \
             be missing",
        );
    }
    output.push('\n');
    if new_cluster.is_split {
        output.push_str(
            "these counts are of the whole backup, but only the namespaces of the split were kept",
        );
    } else {
        output.push_str(&backup::describe_undone(&restored.header));
    }
    output.push_str(
        "\nthe new cluster has no document and admits no client: after its nodes have started, run \
         `roomcast apply`",
    );
    if new_cluster.is_split {
        output.push_str(", and then `roomcast split finish`");
    }
    if restored.is_splitting && !new_cluster.is_split {
        output.push_str(
            "\nthe backup was taken during a split: to create the new cell, restore with --split\n\
             if that split was finished, abandoning it opens its namespaces in two cells: see \
             \"Restoring a cell\" in docs/guides/customers.md",
        );
    }
    if restored.lacking > 0 {
        let lacking = restored.lacking;
        output.push_str(&format!(
            "\nthe events of {lacking} log entries are lost: a client that has not received one \
             of them gets a new session"
        ));
    }
    output
}
