//! Starts a cluster on the data of a release, and crashes members at each step of the migration.
//!
//! - Every node that responds to a read has all stored events, at their offsets.
//! - A node that has served never replays old data again, whatever a crash has discarded.
//! - A majority migrates without the other member, which follows later.
//!
//! The ordinary clients and steps begin afterwards.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::{fs, io};

use futures_util::future::join_all;
use serde::Deserialize;
use tokio::time::sleep;

use crate::api;
use crate::cluster::Node;
use crate::run::{LIVENESS_BOUND, Run};
use crate::world::disk::Trap;
use crate::world::process::{self, End, Process};
use crate::world::{clock, fail, note, one_in, pick, random, random_ms, reached};

/// Where a run unpacks its archive.
const UNPACKED: &str = "release";

/// The probes of the crashes, in the order of the migration's steps.
pub(crate) const CRASHES: [&str; 5] = [
    "crash during a replay of old data",
    "crash before a raise",
    "crash between a raise and its snapshot",
    "crash after the snapshot of a migration",
    "crash after a migrated node first served",
];

/// The migration that is under way.
struct Migration {
    /// How many more crashes each step of [`CRASHES`] may have.
    crashes_left: [u64; CRASHES.len()],
    /// The names of the nodes that have served.
    served: BTreeSet<String>,
    want: Rc<Want>,
}

/// A part of the archive's `want.json`.
#[derive(Deserialize)]
struct Want {
    /// By room: the number and the offset of each event.
    rooms: BTreeMap<String, Vec<(u64, String)>>,
}

thread_local! {
    static MIGRATION: RefCell<Option<Migration>> = const { RefCell::new(None) };
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../released")
}

/// The archives of stored data, each as `COMMIT/NAME`.
pub(crate) fn releases() -> Vec<String> {
    let list = |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten();
    let files = list(folder()).flat_map(|release| list(release.path()));
    let name = |path: PathBuf| {
        let inner = path.strip_prefix(folder()).ok()?.to_str()?;
        inner.strip_suffix(".tar.gz").map(str::to_owned)
    };
    Vec::from_iter(BTreeSet::from_iter(files.filter_map(|it| name(it.path()))))
}

/// Unpacks an archive in the working directory, before the simulation starts.
pub(crate) fn unpack(release: &str) -> io::Result<()> {
    fs::create_dir(UNPACKED)?;
    let mut tar = Command::new("tar");
    tar.env("PATH", "/usr/local/bin:/usr/bin:/bin");
    tar.args(["-C", UNPACKED, "-xzf"]);
    match tar
        .arg(folder().join(format!("{release}.tar.gz")))
        .status()?
        .success()
    {
        true => Ok(()),
        false => Err(io::Error::other(format!("cannot unpack {release}"))),
    }
}

/// Puts the data on the members' disks, and chooses the crashes.
pub(crate) fn prepare(run: &Run) {
    let unpacked = Path::new(UNPACKED);
    let want = fs::read(unpacked.join("want.json")).expect("each archive has the file");
    let are_copies = one_in(3);
    for (node, number) in run.cluster.members().iter().zip(1..) {
        let (disk, data) = (
            node.disk().expect("a member"),
            unpacked.join(format!("n{number}")),
        );
        // Only these files tell an unpacked directory from the original.
        for name in ["life.json", "life.json.copy"] {
            let path = data.join(name);
            match are_copies {
                true => disk.was_put_back.update(|it| it || path.exists()),
                false => drop(fs::remove_file(path)),
            }
        }
        disk.has_crashed.set(true);
        disk.import(&data);
        node.start_trap
            .replace(one_in(4).then(|| (random(0..100), Trap::End(crash()))));
    }
    MIGRATION.set(Some(Migration {
        crashes_left: CRASHES.map(|_| random(0..3)),
        served: BTreeSet::new(),
        want: Rc::new(serde_json::from_slice(&want).expect("the file is valid")),
    }));
}

fn crash() -> End {
    match one_in(3) {
        true => End::Killed,
        false => End::PowerLost,
    }
}

/// Called when a node passes a probe.
pub(crate) fn passes(probe: &str) {
    let step = match probe {
        "old snapshot read" | "old entry replayed" => 0,
        "raise of an old level proposed" => 1,
        "old level raised" => 2,
        "snapshot after a migration taken" => 3,
        _ => return,
    };
    let Some(process) = process::current() else {
        return;
    };
    let name = &process.name;
    if step == 0 && MIGRATION.with_borrow(|it| it.iter().any(|it| it.served.contains(name))) {
        fail(
            "old levels are not served",
            format!("{name} has served, but replays old data"),
        );
    }
    // Each of the four groups passes each step on each member.
    if one_in(4) {
        may_crash(&process, step);
    }
}

fn may_crash(process: &Process, step: usize) {
    let spend = |it: &mut Option<Migration>| {
        let left = &mut it.as_mut()?.crashes_left[step];
        *left = left.checked_sub(1)?;
        Some(())
    };
    if MIGRATION.with_borrow_mut(spend).is_none() {
        return;
    }
    reached(CRASHES[step]);
    note(format!("{}: {}", CRASHES[step], process.name));
    match (random(0..4), &process.disk) {
        (0, _) => process::all().iter().for_each(|it| it.end(crash())),
        // This reaches the steps within a write of the log or of a snapshot.
        (1 | 2, Some(disk)) => disk.arm(random(0..12), Trap::End(crash())),
        _ => process.end(crash()),
    }
}

/// Returns after all members have migrated, and ends the crashes.
pub(crate) async fn check(run: &Run) {
    let mut members = run.cluster.members();
    let are_copies = members
        .iter()
        .any(|it| it.disk().is_some_and(|it| it.was_put_back.get()));
    if are_copies {
        reached("migration of copied disks");
    } else if one_in(3) {
        let absent = members.remove(random(0..3) as usize);
        note(format!("{} is down during the migration", absent.name));
        let _hold = absent.hold();
        absent.end(End::Killed);
        until_served(&members).await;
        reached("migration without a member");
    }
    let members = run.cluster.members();
    until_served(&members).await;
    MIGRATION.with_borrow_mut(|it| it.iter_mut().for_each(|it| it.crashes_left.fill(0)));
    for member in &members {
        member.start_trap.take();
        member.disk().iter().for_each(|disk| disk.disarm());
    }
    pick(&members).iter().for_each(|it| it.end(End::PowerLost));
    until_served(&members).await;
    MIGRATION.take();
    run.cluster.last_fault.set(clock::now());
}

async fn until_served(nodes: &[Rc<Node>]) {
    join_all(nodes.iter().map(|node| async move {
        // Each crash costs an election.
        let deadline = clock::now() + LIVENESS_BOUND * 2;
        while let Err(reason) = read_stored_events(node).await {
            if clock::now() > deadline {
                fail(
                    "liveness",
                    format!("{} does not migrate: {reason}", node.name),
                );
            }
            sleep(random_ms(5..50)).await;
        }
    }))
    .await;
}

async fn read_stored_events(node: &Node) -> Result<(), api::Failure> {
    let want = MIGRATION.with_borrow(|it| Rc::clone(&it.as_ref().expect("it has begun").want));
    let process = node.process().ok_or("the node is down")?;
    for (room, expected) in &want.rooms {
        let encoded: String = room.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let path = format!("/v1/history?room={encoded}&limit=500");
        let page = tokio::time::timeout(api::STATUS_TIMEOUT, api::get(node, &path)).await??;
        let events = page["events"].as_array().into_iter().flatten();
        let found = events.map(|it| (it["args"][0]["n"].as_u64(), it["offset"].as_str()));
        let expected = expected.iter().map(|(n, at)| (Some(*n), Some(at.as_str())));
        if !found.eq(expected) || page["complete"] != true {
            fail(
                "P1",
                format!("{} has lost stored events of {room}: {page}", node.name),
            );
        }
    }
    api::ready(node).await?;
    let serves =
        |it: &mut Option<Migration>| it.as_mut().map(|it| it.served.insert(node.name.clone()));
    if MIGRATION.with_borrow_mut(serves) == Some(true) {
        may_crash(&process, 4);
    }
    Ok(())
}
