//! `roomcast recover`: after the loss of a majority, tells what a disk has, and founds a new
//! cluster from it for whoever accepts what is missing.

use std::fmt::Write as _;
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::time::{Duration, UNIX_EPOCH};

use clap::{Arg, ArgAction, ArgMatches, Command};

use super::restore::{Failure, members, random_word, refuse, to, told, wait};
use super::{SOURCES_HELP, TO_FLAG, flag, known, sources};
use crate::backup::{self, Disk, Founding};
use crate::config::RecoverConfig;
use crate::config::keys::FILE_KEY;
use roomcast_raft::peers::PeerAddress;

/// What says where the node is, as for `serve`.
const PLACE: [&str; 4] = ["data-dir", "initial-cluster", "peer-addr", "advertise-peer"];
const ACCEPT: &str = "accept-missing-events";
const PAUSE: &str = "pause";

pub(super) fn command() -> Command {
    let accept = Arg::new(ACCEPT)
        .long(ACCEPT)
        .action(ArgAction::SetTrue)
        .help("Found a new cluster, though acknowledged events may be missing");
    let to = to().help("With it: write a backup of the disk, for `roomcast restore`, instead");
    let pause = Arg::new(PAUSE)
        .long(PAUSE)
        .action(ArgAction::SetTrue)
        .help("For an init container: wait for SIGTERM, so that the node stays stopped");
    Command::new("recover")
        .about(
            "Tells what the disk of a stopped node has; founds a new cluster from it if asked to",
        )
        .after_help(SOURCES_HELP)
        .arg(flag(&FILE_KEY))
        .args(PLACE.map(|name| flag(known(name))))
        .arg(accept)
        .arg(pause.conflicts_with(ACCEPT))
        .arg(to.requires(ACCEPT))
}

/// Carries out `recover`; answers what to print.
///
/// # Errors
/// The configuration, or the disk. Then the directory is as it was.
pub fn recover(matches: &ArgMatches) -> Result<String, Failure> {
    let config = RecoverConfig::check(sources(matches))?;
    if matches.get_flag(PAUSE) {
        return wait::pause();
    }
    let disk = Disk::read(&config.data_dir)?;
    let dir = config.data_dir.display().to_string();
    let mut said = report(&dir, &disk);
    if !matches.get_flag(ACCEPT) {
        write!(
            said,
            "\n\nNothing was changed. What other nodes acknowledged behind these entries is \
             missing here.\nOf several disks that are left the best is the one with the higher \
             term, then the later entry.\nTo found a new cluster from this one, with \
             --{ACCEPT}:\n  alone, in this directory, for other nodes to be added; or\n  \
             with --{TO_FLAG} FILE, a backup from which `roomcast restore` makes all nodes"
        )?;
        return Ok(said);
    }
    if let Some(path) = matches.get_one::<String>(TO_FLAG) {
        save(&disk, path).map_err(|error| format!("{path}: {error}"))?;
        write!(said, "\n\n{path} has all of it, for `roomcast restore`")?;
        return Ok(said);
    }
    let founding = Founding {
        node_id: disk.node_id(),
        members: vec![own(&config, &disk)?],
        word: random_word(),
    };
    let restored = backup::recover(&disk, &config.data_dir, &founding)?;
    write!(said, "\n\n{dir} was founded anew")?;
    said.push_str(&told(&restored, &founding));
    if let Some(kept) = restored.kept {
        write!(said, "\nwhat it had before is in {}", kept.display())?;
    }
    Ok(said)
}

/// The node and its address, as the new cluster has them.
fn own(config: &RecoverConfig, disk: &Disk) -> Result<PeerAddress, Failure> {
    let id = disk.node_id();
    let given = config.initial_cluster.as_ref().map(members);
    let told = config.address.clone();
    let told = told.map(|address| PeerAddress { id, address });
    let known = given.into_iter().flatten().chain(disk.founders());
    let own = known.chain(told).find(|member| member.id == id);
    own.ok_or_else(|| {
        let right = format!("{id}=HOST:PORT");
        refuse("initial-cluster", "does not name this node", &right)
    })
}

fn save(disk: &Disk, path: &str) -> Result<(), Failure> {
    let part = format!("{path}.part");
    let mut options = File::options();
    // Whoever can read it can act for any client.
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut to = BufWriter::new(options.open(&part)?);
    disk.write(&mut to)?;
    to.flush()?;
    to.get_ref().sync_all()?;
    Ok(std::fs::rename(&part, path)?)
}

fn report(dir: &str, disk: &Disk) -> String {
    let mut said = format!(
        "{dir} is the disk of node {} of cluster {}\
         \ngroup  term  last entry  events  sessions  written",
        disk.node_id(),
        disk.cluster_id()
    );
    let mut lacking = 0;
    for (number, group) in disk.groups().iter().enumerate() {
        let place = group.place();
        let (term, index) = group.end.map_or((0, 0), |end| (end.term, end.index));
        let written = group.written_ms.map_or("never".to_owned(), |ms| {
            let at = UNIX_EPOCH + Duration::from_millis(ms.min(backup::LAST_DATE_MS));
            httpdate::fmt_http_date(at)
        });
        said.push_str(&format!(
            "\n{number:>5}  {term:>4}  {index:>10}  {:>6}  {:>8}  {written}",
            place.events, place.sessions
        ));
        lacking += group.lacking.len();
    }
    if lacking > 0 {
        said.push_str(&format!(
            "\nit lacks the events of {lacking} entries: this node had fetched its state from \
             others, and not yet all of their events"
        ));
    }
    if disk.may_be_old() {
        said.push_str("\nit is a copy, or has lost the end of its log: the node may have had more");
    }
    said
}
