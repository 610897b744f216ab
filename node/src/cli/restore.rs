//! `roomcast restore`: bootstraps a new cluster from a backup, one node's data directory at a time.
//!
//! - `wait`: keeps a node from starting until its data directory has been restored.

pub(super) mod wait;

use std::fs::File;
use std::io::{BufReader, Read};

use clap::{Arg, ArgMatches, Command};

use super::{SOURCES_HELP, flag, known, sources, value};
use crate::backup::{self, BackupError, Founding, Restored};
use crate::config::keys::FILE_KEY;
use crate::config::{InitialCluster, Place, host_port};
use roomcast_core::ids::{Entropy, NodeId};
use roomcast_raft::offline::{Reserved, founders};
use roomcast_raft::peers::PeerAddress;

/// The settings of `serve` that identify the node and its cluster.
const PLACE: [&str; 7] = [
    "node-id",
    "data-dir",
    "initial-cluster",
    "seeds",
    "bootstrap-expect",
    "peer-addr",
    "advertise-peer",
];
const FROM: &str = "from";
const WAIT: &str = "wait-unless-serving";
const NEW_CLUSTER: &str = "new-cluster";
/// The shortest `--new-cluster` value. It must be long enough never to be used twice by chance.
const WORD_LENGTH_MIN: usize = 16;

/// The error of a restore or a recovery.
pub(super) type Failure = Box<dyn std::error::Error + Send + Sync>;

pub(super) fn command() -> Command {
    let from = value(
        FROM,
        "FILE",
        "Backup file from `roomcast backup`, or - for standard input",
    );
    let wait = value(
        WAIT,
        "HOST:PORT",
        "For an init container: restore nothing, but wait until the data directory holds a node's \
         data or this address accepts connections",
    );
    let word = value(
        NEW_CLUSTER,
        "WORD",
        "Random token that identifies the new cluster. Use the same one on all nodes that are \
         restored together, and never reuse it [default: generated and printed]",
    );
    Command::new("restore")
        .about("Create the data directory of one node of a new cluster from a backup")
        .after_help(SOURCES_HELP)
        .arg(flag(&FILE_KEY))
        .args(PLACE.map(|name| flag(known(name))))
        .arg(from.required_unless_present(WAIT))
        .arg(wait.conflicts_with_all([FROM, NEW_CLUSTER]))
        .arg(word)
}

/// The error for an invalid flag value.
pub(super) fn refuse(flag: &str, wrong: &str, right: &str) -> Failure {
    format!("flag --{flag} {wrong}; expected: {right}").into()
}

/// Runs `roomcast restore` and returns the text to print.
///
/// # Errors
/// The configuration, the backup or the directory is invalid. The directory is left unchanged.
pub fn restore(matches: &ArgMatches) -> Result<String, Failure> {
    let node = Place::check(sources(matches))?;
    if let Some(service) = matches.get_one::<String>(WAIT) {
        let checked = host_port(service).map_err(|(wrong, right)| refuse(WAIT, &wrong, &right));
        return wait::for_data(&node.data_dir, &checked?);
    }
    let word = matches.get_one::<String>(NEW_CLUSTER);
    if word.is_some_and(|word| word.len() < WORD_LENGTH_MIN) {
        let right = "at least 16 random characters, for example from `openssl rand -hex 16`";
        return Err(refuse(NEW_CLUSTER, "is too short", right));
    }
    let (node_id, members) = place_in_cluster(&node)?;
    let founding = Founding {
        node_id,
        members,
        word: word.cloned().unwrap_or_else(random_word),
    };
    let from = matches
        .get_one::<String>(FROM)
        .expect("clap requires this flag");
    let file: Box<dyn Read> = match from.as_str() {
        "-" => Box::new(std::io::stdin()),
        path => Box::new(File::open(path).map_err(|error| format!("{path}: {error}"))?),
    };
    let place = Reserved::empty(&node.data_dir).map_err(BackupError::from)?;
    let restored = backup::restore(BufReader::new(file), place, &founding);
    let restored = restored.map_err(|error| match error {
        BackupError::File(error) => format!("{from}: {error}; nothing was restored").into(),
        other => Failure::from(other),
    })?;
    let dir = node.data_dir.display();
    let mut said = format!("{dir} now holds {}", backup::describe(&restored.header));
    said.push_str(&told(&restored, &founding));
    let others = founding.members.iter().map(|member| member.id);
    let others = others.filter(|id| *id != founding.node_id);
    let others: Vec<String> = others.map(|id| format!("node {id}")).collect();
    if word.is_none() && !others.is_empty() {
        said.push_str(&format!(
            "\nnext, restore {} from the same file with --{NEW_CLUSTER} {}, then start all nodes",
            others.join(" and "),
            founding.word
        ));
    }
    Ok(said)
}

/// Returns this node's ID in the new cluster, and all nodes that bootstrap that cluster.
fn place_in_cluster(node: &Place) -> Result<(NodeId, Vec<PeerAddress>), Failure> {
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

pub(super) fn members(cluster: &InitialCluster) -> Vec<PeerAddress> {
    let members = cluster.members().iter();
    let member = |of: &crate::config::Member| PeerAddress {
        id: of.id,
        address: of.address.clone(),
    };
    members.map(member).collect()
}

pub(super) fn random_word() -> String {
    let bits = Entropy::from_os().bits128();
    bits.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Describes the new cluster group by group, and warns about data that may be missing.
pub(super) fn told(restored: &Restored, founding: &Founding) -> String {
    let members = founding.members.iter().map(|of| of.id.to_string());
    let members: Vec<String> = members.collect();
    let mut said = format!(
        "\nthis is node {} of the new cluster {}, whose members are {}\
         \ngroup  last entry  events  sessions",
        founding.node_id,
        restored.cluster_id,
        members.join(", ")
    );
    for (number, group) in restored.header.groups.iter().enumerate() {
        let (index, events, sessions) = (group.index, group.events, group.sessions);
        said.push_str(&format!(
            "\n{number:>5}  {index:>10}  {events:>6}  {sessions:>8}"
        ));
    }
    if restored.header.of_a_disk {
        said.push_str(
            "\nthe data comes from a single disk: writes that other nodes acknowledged later may \
             be missing",
        );
    }
    said.push_str("\ntoken revocations made after this state was saved are lost: repeat them");
    if restored.lacking > 0 {
        let lacking = restored.lacking;
        said.push_str(&format!(
            "\nthe events of {lacking} log entries are lost: a client that has not received one \
             of them gets a new session"
        ));
    }
    said
}

/// The `--to` flag of `backup` and `recover`.
pub(super) fn to() -> Arg {
    value(
        super::TO_FLAG,
        "FILE",
        "Destination of the backup: a file, a directory, or - for standard output",
    )
}
