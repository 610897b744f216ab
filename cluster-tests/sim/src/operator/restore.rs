//! Backup, restore and recovery (docs/guides/disks.md).

use std::rc::Rc;
use std::time::Duration;

use roomcast::internal::run_offline;
use roomcast_platform::edge;
use serde_json::json;
use tokio::time::sleep;

use super::disks::until_redundant;
use super::members::restart_stranded;
use super::{Claim, stop};
use crate::api::{self, Failure};
use crate::clients::jumps;
use crate::cluster::{Flags, Hold, Node};
use crate::document;
use crate::plan::Step;
use crate::run::Run;
use crate::world::disk::Disk;
use crate::world::process::End;
use crate::world::{clock, fail, note, pick};

const RECOVERED_FILE: &str = "recovered.backup";

pub(super) async fn back_up_and_restore(run: &Run, step: &Step) -> Option<()> {
    run.cluster.restored_at.get().is_none().then_some(())?;
    let file = format!("{}.backup", run.steps_begun.get());
    let back_up = async || {
        let acknowledged = run.clients.newest_acknowledged();
        let node = pick(&run.cluster.running()).ok_or("no node is running")?;
        let backup = api::post(&node, "/v1/backup", json!({})).await;
        let backup = backup.map_err(|error| error.to_string())?;
        if node.is_hidden.get() {
            return Err("the backup is from the younger of two clusters".to_owned());
        }
        document::check_no_secret("a backup", &backup);
        std::fs::write(&file, backup).expect("a writable file");
        // `roomcast backup` verifies the file as it arrives.
        let flags = vec![
            ("node-id", "1".to_owned()),
            ("initial-cluster", "1=192.0.2.1:5000".to_owned()),
        ];
        let flags = [
            flags,
            vec![("data-dir", format!("{}/data", Disk::new().root.display()))],
        ];
        let output = restore(&file, flags.concat())
            .await
            .map_err(|error| error.to_string())?;
        note(format!("the operator has a backup from {}", node.name));
        Ok((acknowledged, jumps::numbers(&last_entries(&output))))
    };
    let (acknowledged, last_entries) = run.until("liveness", back_up).await;
    for (group, (acknowledged, last)) in acknowledged.iter().zip(&last_entries).enumerate() {
        if acknowledged > last {
            let detail = format!(
                "a backup of group {group} ends at entry {last}, but entry {acknowledged} was \
                 acknowledged before it began"
            );
            fail("P1", detail);
        }
    }
    sleep(Duration::from_millis(step.for_ms)).await;
    let _turn = run.operator.cluster.write().await;
    run.cluster.restored_at.get().is_none().then_some(())?;
    let holds = stop_all(run, &run.cluster.members()).await;
    restore_all(run, holds, &file, None).await
}

/// The cluster must not serve without a majority, and must say so.
pub(super) async fn lose_majority(run: &Run, step: &Step) -> Option<()> {
    run.cluster.restored_at.get().is_none().then_some(())?;
    until_redundant(run).await?;
    let survivor = Claim::one(run, step.who, run.cluster.members()).await?;
    let mut lost = run.cluster.members();
    lost.retain(|member| !Rc::ptr_eq(member, &survivor));
    note(format!(
        "all members but {} lose their disks",
        survivor.name
    ));
    let mut holds = stop_all(run, &lost).await;
    let says_so = async || match api::problems(&survivor).await {
        Some(problems) if !problems.is_empty() && api::ready(&survivor).await.is_err() => Ok(()),
        _ => Err("the last member is ready or reports no problem".to_owned()),
    };
    run.until("P10", says_so).await;
    let status = async || api::status(&survivor).await.ok_or("no status".to_owned());
    let groups = run.until("liveness", status).await.groups;
    let applied = jumps::numbers(&Vec::from_iter(groups.iter().map(|group| group.applied)));
    holds.push(stop(run, &survivor, End::Killed).await);
    let data_dir = format!("{}/data", survivor.disk()?.root.display());
    let arguments = [
        "--data-dir",
        &data_dir,
        "--accept-missing-events",
        "--to",
        RECOVERED_FILE,
    ];
    if let Err(error) = command("recover", arguments.map(str::to_owned).into()).await {
        fail("recovery", format!("roomcast recover fails: {error}"));
    }
    restore_all(run, holds, RECOVERED_FILE, Some(&applied)).await
}

pub(super) async fn stop_all(run: &Run, nodes: &[Rc<Node>]) -> Vec<Hold> {
    futures_util::future::join_all(nodes.iter().map(|node| stop(run, node, End::Killed))).await
}

/// Restores every member on a new disk, and starts it. After `recover`, `applied` has the last
/// entry of each group that the surviving node had applied.
async fn restore_all(
    run: &Run,
    holds: Vec<Hold>,
    file: &str,
    applied: Option<&[u64]>,
) -> Option<()> {
    let (cluster, members) = (&run.cluster, run.cluster.members());
    note("the operator restores all members");
    cluster.restored_at.set(Some(clock::now()));
    cluster
        .founders
        .replace(members.iter().map(|member| member.host.get()).collect());
    let mut output = String::new();
    for member in &members {
        member.knows_no_peers.set(false);
        member.copy.take();
        member.disk.replace(Some(Disk::new()));
        // A fault of the new disk makes the command fail. The operator then repeats it.
        let attempt = async || {
            let printed = restore(file, cluster.identity_flags(member)).await;
            let printed = printed.map_err(|error| format!("roomcast restore fails: {error}"));
            if printed
                .as_ref()
                .is_err_and(|error| error.contains("use another directory"))
            {
                member.disk.replace(Some(Disk::new()));
            }
            printed
        };
        output = run.until("recovery", attempt).await;
        // The machine may lose power at any time after the command has returned.
        member.disk()?.lose_power();
    }
    run.clients
        .restored(&jumps::numbers(&last_entries(&output)), applied);
    drop(holds);
    restart_stranded(run).await;
    document::apply_again(run).await;
    for node in cluster.nodes() {
        // A gateway of the old cluster is ready until its lease ends.
        let has_joined = async || match api::status(&node).await {
            Some(status)
                if status.ready
                    && output.contains(&format!("new cluster {}", status.cluster_id)) =>
            {
                Ok(())
            }
            _ => Err(format!("{} does not serve in the new cluster", node.name)),
        };
        run.until("liveness", has_joined).await;
        run.until_ready(&node).await;
    }
    if cluster.setup.has_access {
        accept_earlier_tokens(run).await;
    }
    Some(())
}

/// The clients have no `iat`, because clocks jump by up to an hour.
async fn accept_earlier_tokens(run: &Run) {
    let lift = async || {
        let node = pick(&run.cluster.running()).ok_or("no node is running")?;
        let body = json!({ "token": "roomcast:before-restore" });
        let lifted = api::post(&node, "/v1/lift-revocation", body).await;
        match lifted.map_err(|error| error.to_string()) {
            // An earlier attempt may have succeeded.
            Err(error) if !error.contains("not_found") => Err(error),
            _ => Ok(()),
        }
    };
    run.until("liveness", lift).await;
}

async fn restore(file: &str, flags: Flags) -> Result<String, Failure> {
    restore_with(file, flags, &[]).await
}

pub(super) async fn restore_with(
    file: &str,
    mut flags: Flags,
    switches: &[&str],
) -> Result<String, Failure> {
    flags.extend([
        ("from", file.to_owned()),
        ("new-cluster", "0123456789abcdef".to_owned()),
    ]);
    command(
        "restore",
        flags
            .iter()
            .map(|(name, value)| format!("--{name}={value}"))
            .chain(switches.iter().map(|it| (*it).to_owned()))
            .collect(),
    )
    .await
}

/// Runs `roomcast restore` or `roomcast recover`, and returns its output.
pub(super) async fn command(name: &'static str, arguments: Vec<String>) -> Result<String, Failure> {
    let line = ["roomcast", name]
        .map(str::to_owned)
        .into_iter()
        .chain(arguments);
    edge::spawn_blocking(move || run_offline(line)).await?
}

/// Reads the last entry of each group from the table that `roomcast restore` prints.
fn last_entries(output: &str) -> Vec<u64> {
    let rows = output
        .lines()
        .skip_while(|line| !line.starts_with("group  last entry"))
        .skip(1);
    rows.map_while(|row| row.split_whitespace().nth(1)?.parse().ok())
        .collect()
}
