//! Verifies the files of a running node, and fetches the damaged entries that its readers wait for.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use roomcast_platform::{edge, metrics, probe};
use roomcast_types::limits::{VERIFY_BYTES_PER_SECOND, VERIFY_PAUSE};
use roomcast_wal::{VerifyCursor, Wal};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::small_files;
use super::source::{Copied, Source};
use crate::local::LocalNode;
use crate::progress::ROUND;
use crate::settings::SUBSTITUTE_WAIT;
use crate::storage::blocking::blocking;
use crate::storage::group_files::GroupFiles;

/// The verification reads this much at a time.
const STEP_BYTES: u32 = 1024 * 1024;
const STEP_PAUSE: Duration =
    Duration::from_millis(1000 * STEP_BYTES as u64 / VERIFY_BYTES_PER_SECOND);
/// The pause between two searches for deleted files. A crash within it after a deletion loses the
/// file's entries on this node, and its next start detects that.
const DELETION_CHECK_PAUSE: Duration = Duration::from_secs(5);

/// Runs until the node stops.
pub(crate) async fn watch(local: Arc<LocalNode>, wal: Wal, stop: CancellationToken) {
    let groups = local.group_files.get().into_iter().flatten();
    let substitutes = join_all(groups.map(|files| fetch_substitutes(&local, &wal, files)));
    let pause = edge::tuned("verify_pause_ms", VERIFY_PAUSE.as_millis() as u64);
    let verifications = async {
        loop {
            for _ in small_files::verify(&local).await {
                metrics::damage_found("metadata").increment(1);
                metrics::damage_repaired("metadata").increment(1);
            }
            // The start has read the log and the snapshots.
            sleep(Duration::from_millis(pause)).await;
            verify(&local, &wal).await;
        }
    };
    tokio::select! {
        biased;
        () = stop.cancelled() => {}
        _ = substitutes => {}
        () = verifications => {}
        () = watch_deletions(&wal) => {}
    }
}

async fn watch_deletions(wal: &Wal) {
    loop {
        sleep(DELETION_CHECK_PAUSE).await;
        let wal = wal.clone();
        if let Err(error) = blocking(move || wal.find_deleted_files()).await {
            tracing::debug!(%error, "cannot list the files of the log");
        }
    }
}

/// Reads the snapshots and the log once. Their readers record the damage that they find.
pub(crate) async fn verify(local: &LocalNode, wal: &Wal) {
    for group in local.started() {
        if let Some(file) = group.snapshots.current() {
            file.verify(Some(STEP_PAUSE)).await.ok();
        }
    }
    let mut next = Some(VerifyCursor::default());
    while let Some(cursor) = next {
        let wal = wal.clone();
        let step = blocking(move || Ok(wal.verify(cursor, STEP_BYTES)));
        next = step.await.unwrap_or_default();
        sleep(STEP_PAUSE).await;
    }
    metrics::verifications().increment(1);
}

async fn fetch_substitutes(local: &LocalNode, wal: &Wal, files: &GroupFiles) {
    let (log, mut failing_since) = (&files.log, None);
    loop {
        let mut missing = None;
        for index in log.unreadable.requested().await {
            let read = log.read_intact(index, index + 1).await;
            let is_needed = log.holds(index) && !read.is_ok_and(|page| !page.is_empty());
            match !is_needed || Box::pin(fetch(local, files, index)).await {
                true => log.unreadable.resolve(index),
                false => missing = Some(index),
            }
        }
        // No snapshot can replace an uncommitted entry, so its leader would block the group.
        let uncommitted = missing.filter(|index| *index >= log.log.marks().settled_next());
        failing_since = uncommitted.map(|_| failing_since.unwrap_or_else(Instant::now));
        if failing_since.is_some_and(|since| since.elapsed() > SUBSTITUTE_WAIT) {
            let files = wal.damaged_files().join(", ");
            return wal.fail(&format!("an uncommitted entry has no intact copy: {files}"));
        }
        if missing.is_some() {
            sleep(ROUND).await;
        }
    }
}

/// Asks all members at once, so that a silent one delays nothing.
async fn fetch(local: &LocalNode, files: &GroupFiles, index: u64) -> bool {
    let members = local.other_members().into_iter();
    let sources = Vec::from_iter(members.filter_map(|it| Source::new(local, it.id, &it.address)));
    let mut calls = FuturesUnordered::new();
    calls.extend(
        sources
            .iter()
            .map(|source| source.copy_entries(files, index)),
    );
    while let Some(copied) = calls.next().await {
        if matches!(copied, Ok(Copied::Some)) {
            probe!("damaged entry copied for a waiting reader");
            return true;
        }
    }
    false
}
