//! Flips bits in the files of one member at a time, so that the other members have intact copies.
//!
//! The next flip waits for the repair. A run can count fewer repairs than flips, because a node may
//! replace a file before it reads the damage.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, io};

use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use tokio::time::{Instant, sleep};

use super::phases::Phase;
use super::pick;
use crate::cluster::Cluster;
use crate::data_files::{self, Flip};
use crate::http::metric;

/// A step damages at most one file of each kind, so one copy of each small file stays intact.
const KINDS: [&str; 4] = ["log", "archive", "snapshot", "small"];
/// The deadline for the repair of damage that a node has found.
const REPAIRED_WITHIN: Duration = Duration::from_secs(180);
/// The pause between two background verifications, and the time for a pass.
const FOUND_WITHIN: Duration = Duration::from_secs(720);
const PAUSE: Duration = Duration::from_secs(1);
/// These metrics are zero on a member that has all its data.
const PROBLEMS: [&str; 4] = [
    "roomcast_damaged_files",
    "roomcast_history_holes",
    "roomcast_disk_in_doubt",
    "roomcast_events_lost_total",
];

/// The flipped bits of a run, and their repairs.
#[derive(Debug, Default)]
pub struct Damage {
    /// The damaged member and the deadline of its repair.
    pending: Option<(usize, Instant)>,
    /// The flips that are still on that member's disk.
    flips: Vec<Flip>,
    /// The number of flips by kind of file.
    counts: BTreeMap<&'static str, usize>,
    /// The last reading of each process's counter of repairs, by process id.
    repairs: BTreeMap<Option<u32>, f64>,
}

impl Damage {
    pub(super) fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Damages a running or a stopped member. Before the steady phase, the member then restarts.
    pub(super) async fn inject(
        &mut self,
        rng: &mut StdRng,
        cluster: &mut Cluster,
        members: &[usize],
        phase: Phase,
    ) -> io::Result<()> {
        self.wait_repaired(cluster, members).await?;
        let node = pick(rng, members);
        let targets = targets(rng, &cluster.data_dir(node));
        // Let the chosen entries reach the other members.
        sleep(PAUSE).await;
        if phase != Phase::Steady && rng.random_bool(0.5) {
            cluster.nodes[node].kill9()?;
        }
        for (kind, path, at) in targets {
            println!("soak: flipping a bit of byte {at} in {}", path.display());
            match Flip::inject(path, at, rng.random_range(0..8)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                flip => self.flips.push(flip?),
            }
            *self.counts.entry(kind).or_default() += 1;
        }
        self.pending = Some((node, Instant::now() + FOUND_WITHIN + REPAIRED_WITHIN));
        if phase == Phase::Steady {
            return Ok(());
        }
        sleep(PAUSE).await;
        self.restart_damaged(cluster).await
    }

    /// Restarts the damaged member, which then finds the damage at once.
    pub(super) async fn restart_damaged(&self, cluster: &mut Cluster) -> io::Result<()> {
        let Some((node, _)) = self.pending else {
            return Ok(());
        };
        cluster.nodes[node].kill9()?;
        cluster.nodes[node].restart()?;
        // A learner is ready only after its repair.
        cluster.wait_ready_within(node, REPAIRED_WITHIN).await
    }

    /// Records a finished repair, and fails if the repair is overdue.
    pub(super) async fn poll(&mut self, cluster: &Cluster) -> io::Result<()> {
        let Some((node, deadline)) = self.pending else {
            return Ok(());
        };
        match self.problem(cluster, &[node]).await {
            None => self.pending = None,
            Some(problem) if Instant::now() >= deadline => return Err(io::Error::other(problem)),
            Some(_) => {}
        }
        Ok(())
    }

    /// Waits until no flipped bit remains and these members have all their data.
    ///
    /// # Errors
    /// On timeout.
    pub async fn wait_repaired(&mut self, cluster: &Cluster, members: &[usize]) -> io::Result<()> {
        let deadline = Instant::now() + REPAIRED_WITHIN;
        while let Some(problem) = self.problem(cluster, members).await {
            if Instant::now() >= deadline {
                return Err(io::Error::other(problem));
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    async fn problem(&mut self, cluster: &Cluster, members: &[usize]) -> Option<String> {
        self.flips.retain(Flip::remains);
        for &node in members {
            let text = cluster.metrics(node).await;
            if text.is_empty() {
                return Some(format!("node {} does not respond", node + 1));
            }
            let repairs = metric(&text, "roomcast_damage_repaired_total", &[]);
            self.repairs.insert(cluster.nodes[node].pid(), repairs);
            if let Some(name) = PROBLEMS.iter().find(|name| metric(&text, name, &[]) > 0.0) {
                return Some(format!("node {} still reports {name}", node + 1));
            }
        }
        self.flips
            .first()
            .map(|flip| format!("{flip:?} is not repaired"))
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} bits flipped {:?}, {} repairs reported, {} flips still on disk",
            self.counts.values().sum::<usize>(),
            self.counts,
            self.repairs.values().sum::<f64>() as u64,
            self.flips.len()
        )
    }
}

/// Chooses the bytes to damage, each with its file and the kind of that file.
fn targets(rng: &mut StdRng, directory: &Path) -> Vec<(&'static str, PathBuf, u64)> {
    let files = data_files::list(directory);
    let mut targets = Vec::new();
    for kind in KINDS {
        let candidates = Vec::from_iter(files.iter().filter(|path| kind_of(path) == Some(kind)));
        if let Some(path) = candidates.choose(rng) {
            let len = data_files::written(path).len() as u64;
            targets.push((kind, path.to_path_buf(), rng.random_range(0..len.max(1))));
        }
    }
    let count = rng.random_range(1..=KINDS.len());
    targets.choose_multiple(rng, count).cloned().collect()
}

/// Returns `None` for a temporary file, which no node reads again.
fn kind_of(path: &Path) -> Option<&'static str> {
    let name = path.file_name()?.to_str()?;
    match name.trim_end_matches(|it: char| it.is_ascii_digit()) {
        "log-" => Some("log"),
        "archive-" => Some("archive"),
        "snap-" => Some("snapshot"),
        "synced" => Some("small"),
        _ => name
            .trim_end_matches(".copy")
            .ends_with(".json")
            .then_some("small"),
    }
}
