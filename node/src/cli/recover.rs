//! `roomcast recover`: after the loss of a quorum, reports what one disk holds. If the operator
//! accepts that events may be missing, it bootstraps a new cluster from that disk.

use std::fmt::Write as _;
use std::time::{Duration, UNIX_EPOCH};

use roomcast_platform::logging::with_causes;
use roomcast_raft::peers::PeerAddress;

use super::Failure;
use super::restore::{describe_cluster, invalid_flag, members, random_cluster_token, wait};
use super::settings::{self, SOURCES_HELP, SettingFlags};
use crate::app::stored_state;
use crate::backup::{self, DirectoryContents, NewCluster, ReadBack};
use crate::config::RecoverSettings;

/// The settings of `serve` that locate the node.
const SETTINGS: [&str; 4] = ["data-dir", "initial-cluster", "peer-addr", "advertise-peer"];
const ACCEPT: &str = "accept-missing-events";

/// Inspect the disk of a stopped node, and optionally bootstrap a new cluster from it
#[derive(Debug, clap::Args)]
#[command(args = settings::flags(&SETTINGS), after_help = SOURCES_HELP)]
pub(super) struct Args {
    #[command(flatten)]
    settings: SettingFlags,
    /// Bootstrap a new cluster from this disk, although acknowledged events may be missing
    #[arg(id = ACCEPT, long = ACCEPT)]
    accept_missing_events: bool,
    /// Fail if the disk has lost any entry or event. Use it before you rely on a copy
    #[arg(long, conflicts_with_all = [ACCEPT, "pause"])]
    verify: bool,
    /// For an init container: wait for SIGTERM, so that the node stays stopped
    #[arg(long, conflicts_with = ACCEPT)]
    pause: bool,
    /// Write a backup of the disk for `roomcast restore`, instead of changing the disk
    #[arg(long, value_name = "FILE", requires = ACCEPT)]
    to: Option<String>,
}

/// Returns the text to print. After an error, the data directory is unchanged.
pub(super) fn run(args: &Args) -> Result<String, Failure> {
    let config = RecoverSettings::check(args.settings.sources())?;
    if args.pause {
        return wait::pause();
    }
    let disk = DirectoryContents::read(&config.data_dir)?;
    let dir = config.data_dir.display().to_string();
    let mut output = report(&dir, &disk);
    if args.verify {
        let lacks_events = disk.groups().iter().any(|it| !it.lacking.is_empty());
        return match lacks_events || disk.has_lost_entries() || disk.has_unknown_end() {
            true => Err(format!("the disk is damaged or incomplete\n{output}").into()),
            false => Ok(output + "\nno damage was found"),
        };
    }
    if !args.accept_missing_events {
        write!(
            output,
            "\n\nNothing was changed. Writes that other nodes acknowledged after these entries \
             are missing here.\
             \nIf several disks survive, use the one with the highest term, then the highest last \
             entry.\
             \nTo bootstrap a new cluster from this disk, add:\
             \n  --{ACCEPT}\
             \n    to create a one-node cluster in this directory, which other nodes can then join\
             \n  --{ACCEPT} --to FILE\
             \n    to write a backup from which `roomcast restore` creates every node"
        )?;
        return Ok(output);
    }
    if let Some(path) = &args.to {
        save(&disk, path).map_err(|error| format!("{path}: {}", with_causes(&*error)))?;
        write!(
            output,
            "\n\nwrote the backup {path}; restore it with `roomcast restore`, and then run \
             `roomcast apply`"
        )?;
        return Ok(output);
    }
    let new_cluster = NewCluster {
        is_split: false,
        node_id: disk.node_id(),
        members: vec![own(&config, &disk)?],
        token: random_cluster_token(),
    };
    let restored = backup::recover(&disk, &config.data_dir, &new_cluster)?;
    stored_state::record(&config.data_dir, restored.state_bytes).ok();
    write!(output, "\n\n{dir} now holds a new cluster")?;
    output.push_str(&describe_cluster(&restored, &new_cluster));
    if let Some(set_aside) = restored.set_aside {
        write!(
            output,
            "\nthe previous data was moved to {}",
            set_aside.display()
        )?;
    }
    Ok(output)
}

/// This node's ID and address in the new cluster.
fn own(config: &RecoverSettings, disk: &DirectoryContents) -> Result<PeerAddress, Failure> {
    let id = disk.node_id();
    let given = config.initial_cluster.as_deref().map(members);
    let advertised = config.address.clone();
    let advertised = advertised.map(|address| PeerAddress { id, address });
    let known = given.into_iter().flatten().chain(disk.founders());
    let own = known.chain(advertised).find(|member| member.id == id);
    own.ok_or_else(|| {
        let expected = format!("{id}=HOST:PORT");
        invalid_flag("initial-cluster", "has no entry for this node", &expected)
    })
}

fn save(disk: &DirectoryContents, path: &str) -> Result<(), Failure> {
    let path = backup::destination(path.as_ref())?;
    let series = path.file_name().unwrap_or_default();
    let saved = backup::save(&path, series, ReadBack::Checksums, |to| disk.write(to));
    Ok(saved?)
}

fn report(dir: &str, disk: &DirectoryContents) -> String {
    let mut output = format!(
        "{dir} is the disk of node {} of cluster {}\
         \ngroup  term  last entry  events  sessions  written",
        disk.node_id(),
        disk.cluster_id()
    );
    let mut lacking = 0;
    for (number, group) in disk.groups().iter().enumerate() {
        let summary = group.summary();
        let (term, index) = group.end.map_or((0, 0), |end| (end.term, end.index));
        let written = group.written_ms.map_or("never".to_owned(), |ms| {
            let at = UNIX_EPOCH + Duration::from_millis(ms.min(backup::LAST_DATE_MS));
            httpdate::fmt_http_date(at)
        });
        output.push_str(&format!(
            "\n{number:>5}  {term:>4}  {index:>10}  {:>6}  {:>8}  {written}",
            summary.events, summary.sessions
        ));
        lacking += group.lacking.len();
    }
    if lacking > 0 {
        output.push_str(&format!(
            "\nthe events of {lacking} log entries are missing: they are damaged, or this node \
             had received a snapshot, but not yet all of its events"
        ));
    }
    if disk.has_lost_entries() {
        output.push_str(
            "\nthis disk has lost a part of its log: the node may have had newer entries (a \
             damaged entry after the snapshot ends its group's log)",
        );
    } else if disk.has_unknown_end() {
        output.push_str(
            "\nthe file log/synced is missing, so the end of the log may be missing too, as in an \
             interrupted copy",
        );
    } else if disk.may_be_old() {
        output.push_str("\nthis disk is a copy: the node may have had newer entries");
    }
    output
}
