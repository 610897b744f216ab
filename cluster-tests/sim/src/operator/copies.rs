//! Copies of all disks (docs/guides/disks.md, "Copies of disks").

use std::fs::File;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_platform::edge;
use tokio::time::sleep;

use super::disks::{has_dead_seed, until_redundant};
use super::restore::{command, stop_all};
use super::stop;
use crate::clients::jumps;
use crate::cluster::{Hold, Node};
use crate::plan::Step;
use crate::run::Run;
use crate::world::disk::{Disk, Image};
use crate::world::process::End;
use crate::world::{clock, note, one_in, reached};

type Copies = Vec<(Rc<Disk>, Image)>;

/// How the operator puts the copies back.
#[derive(Clone, Copy, PartialEq)]
enum Return {
    NewFiles,
    MarkedVolumes,
    /// No node can tell this from a restart.
    UnmarkedVolumes,
}

/// No event and no session may be lost.
pub(super) async fn move_all(run: &Run) -> Option<()> {
    let (holds, copies) = take(run).await?;
    put_back(run, copies, Return::NewFiles).await;
    let everything = vec![u64::MAX; run.cluster.setup.groups as usize];
    continue_books(run, &everything, None);
    start_copies(run, holds).await;
    Some(())
}

pub(super) async fn roll_back(run: &Run, step: &Step) -> Option<()> {
    let way = match one_in(2) {
        true => Return::MarkedVolumes,
        false => Return::NewFiles,
    };
    let holds = go_back(run, step, way).await?;
    start_copies(run, holds).await;
    Some(())
}

/// The cluster keeps its epochs and the document of the copies.
pub(super) async fn revert(run: &Run, step: &Step) -> Option<()> {
    let holds = go_back(run, step, Return::UnmarkedVolumes).await?;
    reached("all volumes reverted without a marker");
    for book in run.clients.books.borrow_mut().iter_mut() {
        book.keep_epoch();
    }
    drop(holds);
    until_ready(run).await;
    crate::document::apply_until_ready(run, &run.cluster.members(), false).await;
    Some(())
}

/// Copies all disks, lets the cluster run on, and puts the copies back.
async fn go_back(run: &Run, step: &Step, way: Return) -> Option<Vec<Hold>> {
    let (holds, copies) = take(run).await?;
    let acknowledged = run.clients.newest_acknowledged();
    let last_entries = last_entries(run, &copies).await;
    drop(holds);
    until_ready(run).await;
    sleep(Duration::from_millis(step.for_ms)).await;
    let holds = stop_all(run, &run.cluster.members()).await;
    put_back(run, copies, way).await;
    continue_books(run, &jumps::numbers(&last_entries), Some(&acknowledged));
    Some(holds)
}

fn continue_books(run: &Run, last_entries: &[u64], applied: Option<&[u64]>) {
    run.clients.restored(last_entries, applied);
    for book in run.clients.books.borrow_mut().iter_mut() {
        (book.continues_copies, book.is_starting) = (true, true);
    }
}

async fn take(run: &Run) -> Option<(Vec<Hold>, Copies)> {
    // The copy of a sole voter waits for every seed.
    let can_start = !has_dead_seed(run) || until_redundant(run).await.is_some();
    let (cluster, members) = (&run.cluster, run.cluster.members());
    (can_start && cluster.restored_at.get().is_none()).then_some(())?;
    note("the operator stops all members and copies their disks");
    let holds = join_all(members.iter().map(|node| stop(run, node, End::Stopped))).await;
    let copy = |node: &Rc<Node>| Some((node.disk()?, node.disk()?.image()));
    Some((holds, members.iter().map(copy).collect::<Option<_>>()?))
}

/// The furthest entry of each group on any of the disks, as `roomcast recover` prints it.
async fn last_entries(run: &Run, copies: &Copies) -> Vec<u64> {
    let mut furthest = vec![0; run.cluster.setup.groups as usize];
    for (disk, _) in copies {
        let inspect = async || {
            let arguments = vec![format!("--data-dir={}/data", disk.root.display())];
            command("recover", arguments)
                .await
                .map_err(|error| error.to_string())
        };
        let output = run.until("recovery", inspect).await;
        let rows = output.lines().skip_while(|line| !line.starts_with("group"));
        for (furthest, row) in furthest.iter_mut().zip(rows.skip(1)) {
            let last = row.split_whitespace().nth(2).and_then(|it| it.parse().ok());
            *furthest = u64::max(*furthest, last.expect("the row has the last entry"));
        }
    }
    furthest
}

async fn put_back(run: &Run, copies: Copies, way: Return) {
    note(match way {
        Return::NewFiles => "the operator replaces all disks with their copies",
        Return::MarkedVolumes => "the operator rolls back all volumes, and marks them",
        Return::UnmarkedVolumes => "the operator rolls back all volumes, and marks none",
    });
    let keeps_inodes = way != Return::NewFiles;
    for (disk, image) in copies {
        disk.was_put_back.set(true);
        disk.write_image(if keeps_inodes { image } else { image.copied() });
        if way == Return::MarkedVolumes {
            run.until("recovery", async || mark(&disk).await).await;
        }
    }
    run.cluster.restored_at.set(Some(clock::now()));
    for member in run.cluster.members() {
        member.copy.take();
    }
}

/// Creates the file `rolled-back`.
pub(super) async fn mark(disk: &Disk) -> Result<(), String> {
    let dir = disk.root.join("data");
    let marked = edge::spawn_blocking(move || {
        File::create(dir.join("rolled-back"))?.sync_all()?;
        File::open(dir)?.sync_all()
    });
    marked
        .await
        .expect("the task does not panic")
        .map_err(|error| error.to_string())
}

async fn start_copies(run: &Run, holds: Vec<Hold>) {
    drop(holds);
    crate::document::apply_again(run).await;
    until_ready(run).await;
}

async fn until_ready(run: &Run) {
    for member in run.cluster.members() {
        run.until_ready(&member).await;
    }
    for book in run.clients.books.borrow_mut().iter_mut() {
        book.is_starting = false;
    }
    // For a gateway, the stop of all members was a fault, and its lease may still expire.
    run.cluster.last_fault.set(clock::now());
}
