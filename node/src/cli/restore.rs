//! `roomcast restore`: founds a new cluster from a backup, one node's directory at a time.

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

/// What says which node of which cluster it is, as for `serve`.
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
/// Characters of the nodes' common word: nobody should come to think of it twice.
const WORD_LENGTH_MIN: usize = 16;

/// Why nothing was restored, or recovered.
pub(super) type Failure = Box<dyn std::error::Error + Send + Sync>;

pub(super) fn command() -> Command {
    let from = value(
        FROM,
        "FILE",
        "What `roomcast backup` wrote, or - for standard input",
    );
    let wait = value(
        WAIT,
        "HOST:PORT",
        "For an init container: restore nothing, but wait until the directory has a node's data \
         or this address accepts connections",
    );
    let word = value(
        NEW_CLUSTER,
        "WORD",
        "Random text, the same for all nodes that are restored together, and never used before \
         [default: made up, and printed]",
    );
    Command::new("restore")
        .about("Founds a new cluster from a backup: makes the data directory of one of its nodes")
        .after_help(SOURCES_HELP)
        .arg(flag(&FILE_KEY))
        .args(PLACE.map(|name| flag(known(name))))
        .arg(from.required_unless_present(WAIT))
        .arg(wait.conflicts_with_all([FROM, NEW_CLUSTER]))
        .arg(word)
}

/// A flag of these commands that is wrong.
pub(super) fn refuse(flag: &str, wrong: &str, right: &str) -> Failure {
    format!("flag --{flag} {wrong}; right would be: {right}").into()
}

/// Carries out `restore`; answers what to print.
///
/// # Errors
/// The configuration, the backup, or the directory. Then the directory is as it was.
pub fn restore(matches: &ArgMatches) -> Result<String, Failure> {
    let node = Place::check(sources(matches))?;
    if let Some(service) = matches.get_one::<String>(WAIT) {
        let checked = host_port(service).map_err(|(wrong, right)| refuse(WAIT, &wrong, &right));
        return wait::for_data(&node.data_dir, &checked?);
    }
    let word = matches.get_one::<String>(NEW_CLUSTER);
    if word.is_some_and(|word| word.len() < WORD_LENGTH_MIN) {
        let right = "at least 16 characters that are random: openssl rand -hex 16";
        return Err(refuse(NEW_CLUSTER, "is too short", right));
    }
    let (node_id, members) = place_in_cluster(&node)?;
    let founding = Founding {
        node_id,
        members,
        word: word.cloned().unwrap_or_else(random_word),
    };
    let from = matches.get_one::<String>(FROM).expect("it is required");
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
    let mut said = format!("{dir} has {}", backup::describe(&restored.header));
    said.push_str(&told(&restored, &founding));
    let others = founding.members.iter().map(|member| member.id);
    let others = others.filter(|id| *id != founding.node_id);
    let others: Vec<String> = others.map(|id| format!("node {id}")).collect();
    if word.is_none() && !others.is_empty() {
        said.push_str(&format!(
            "\nrestore {} from the same file with --{NEW_CLUSTER} {}, then start all of them",
            others.join(" and "),
            founding.word
        ));
    }
    Ok(said)
}

/// The node's id in the new cluster, and all that found it.
fn place_in_cluster(node: &Place) -> Result<(NodeId, Vec<PeerAddress>), Failure> {
    if node.seeds.is_empty() {
        return Ok((node.node_id, members(&node.initial_cluster)));
    }
    let founders = founders(&node.seeds, node.bootstrap_expect);
    let own = founders.iter().find(|of| of.address == node.address);
    let own = own.ok_or_else(|| {
        let (address, count) = (&node.address, founders.len());
        format!(
            "{address} is none of the first {count} seeds, which found the cluster. If this node \
             is one of them, give its address as the seeds have it, by advertise_peer. If not, it \
             needs no backup: start it with an empty directory when the others run"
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

/// What was founded, group by group, and what it may lack.
pub(super) fn told(restored: &Restored, founding: &Founding) -> String {
    let members = founding.members.iter().map(|of| of.id.to_string());
    let members: Vec<String> = members.collect();
    let mut said = format!(
        "\nit is node {} of the new cluster {}, which has the nodes {}\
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
            "\nit was made from one disk: what other nodes acknowledged later may be missing",
        );
    }
    said.push_str("\ntoken revocations made after this state was saved are lost: repeat them");
    if restored.lacking > 0 {
        let lacking = restored.lacking;
        said.push_str(&format!(
            "\nevents of {lacking} entries are lost: whoever is owed one gets a new session"
        ));
    }
    said
}

/// For `backup` beside it: where the file goes.
pub(super) fn to() -> Arg {
    value(
        super::TO_FLAG,
        "FILE",
        "Where the backup goes: a file, a folder, or - for standard output",
    )
}
