//! Reloads files that may change while the node runs: the ports' certificates and their keys.
//!
//! A changed file is reloaded within seconds. An invalid file is rejected entirely, and the
//! previous value stays in effect.

use std::fmt;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use crate::edge;
use crate::metrics;

/// The polling interval. Kubernetes itself takes up to a minute to update a mounted Secret.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The polls after which a rejected file is read again even if it has not changed. A certificate
/// may have become valid, and a read error may have been temporary.
const RETRY_POLLS: u32 = 5;

/// Loads the files. Blocks. The error message must not contain secrets.
type Read<T> = dyn Fn() -> Result<T, String> + Send + Sync;

/// The latest valid value loaded from a set of files. Clones share it.
pub struct Watched<T> {
    shared: Arc<Shared<T>>,
}

struct Shared<T> {
    /// The configuration key that names the files. It is used as a metric label.
    key: &'static str,
    /// The paths as configured. Symlinks are resolved on every poll, because Kubernetes updates a
    /// Secret by swapping a symlink.
    paths: Vec<PathBuf>,
    value: RwLock<Arc<T>>,
    /// The files' metadata from just before the initial load.
    seen: Vec<Option<Fingerprint>>,
    read: Box<Read<T>>,
}

/// The metadata that reveals whether a file was modified or replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Fingerprint {
    device: u64,
    inode: u64,
    bytes: u64,
    changed: (i64, i64),
}

impl<T> Clone for Watched<T> {
    fn clone(&self) -> Self {
        let shared = Arc::clone(&self.shared);
        Self { shared }
    }
}

/// Shows only the paths, because the contents may be secret.
impl<T> fmt::Debug for Watched<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Watched").field(&self.shared.paths).finish()
    }
}

impl<T: Send + Sync + 'static> Watched<T> {
    /// Loads the files for the first time. Blocks.
    ///
    /// # Errors
    /// The error from `read`.
    pub fn open(
        key: &'static str,
        paths: Vec<PathBuf>,
        read: impl Fn() -> Result<T, String> + Send + Sync + 'static,
    ) -> Result<Self, String> {
        // Read the metadata first, so that the next poll detects a change during the load.
        let seen = paths.iter().map(fingerprint).collect();
        let value = RwLock::new(Arc::new(read()?));
        let read = Box::new(read);
        let shared = Shared {
            key,
            paths,
            value,
            seen,
            read,
        };
        Ok(Self {
            shared: Arc::new(shared),
        })
    }

    /// Returns the current value.
    pub fn get(&self) -> Arc<T> {
        Arc::clone(&self.shared.value.read())
    }

    /// Polls the files until `stop` is cancelled. Calls `changed` after each new value takes
    /// effect.
    pub async fn watch(&self, stop: CancellationToken, changed: impl Fn(&Arc<T>) + Send) {
        let mut seen = self.shared.seen.clone();
        // The polls since the files were last rejected.
        let mut rejected: Option<u32> = None;
        let mut ticks = interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                _ = ticks.tick() => {}
            }
            let shared = Arc::clone(&self.shared);
            rejected = rejected.map(|polls| polls + 1);
            let known = match rejected {
                Some(RETRY_POLLS..) => Vec::new(),
                _ => seen.clone(),
            };
            let read = move || shared.read_if_changed(&known);
            let Ok(Some((now, outcome))) = edge::spawn_blocking(read).await else {
                continue;
            };
            rejected = outcome.is_err().then_some(0);
            if rejected.is_some() && now == seen {
                continue;
            }
            seen = now;
            if let Some(value) = self.install(outcome) {
                changed(&value);
            }
        }
    }

    /// Installs a reloaded value, or logs why it was rejected.
    fn install(&self, outcome: Result<T, String>) -> Option<Arc<T>> {
        let Shared { key, paths, .. } = &*self.shared;
        match outcome {
            Ok(value) => {
                let value = Arc::new(value);
                *self.shared.value.write() = Arc::clone(&value);
                metrics::file_reloads(*key, "ok").increment(1);
                metrics::file_refused(*key).set(0.0);
                tracing::info!(key, ?paths, "reloaded a changed file");
                Some(value)
            }
            Err(error) => {
                metrics::file_reloads(*key, "refused").increment(1);
                metrics::file_refused(*key).set(1.0);
                tracing::error!(
                    key,
                    error,
                    "a changed file is invalid; its previous contents stay in effect only until \
                     the node restarts, so correct the file before then"
                );
                None
            }
        }
    }
}

impl<T> Shared<T> {
    #[allow(
        clippy::type_complexity,
        reason = "the only caller destructures the result"
    )]
    fn read_if_changed(
        &self,
        known: &[Option<Fingerprint>],
    ) -> Option<(Vec<Option<Fingerprint>>, Result<T, String>)> {
        let now: Vec<_> = self.paths.iter().map(fingerprint).collect();
        (now != known).then(|| (now, (self.read)()))
    }
}

/// Returns a file's current metadata, or `None` if the file is missing.
fn fingerprint(path: &PathBuf) -> Option<Fingerprint> {
    let fingerprint = |file: Metadata| Fingerprint {
        device: file.dev(),
        inode: file.ino(),
        bytes: file.size(),
        changed: (file.ctime(), file.ctime_nsec()),
    };
    std::fs::metadata(path).ok().map(fingerprint)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::Instant;

    use super::*;

    fn number(path: &std::path::Path) -> Result<u32, String> {
        let text = fs::read_to_string(path).map_err(|error| error.to_string())?;
        text.trim().parse().map_err(|_| "is no number".to_owned())
    }

    async fn becomes(watched: &Watched<u32>, value: u32) {
        let start = Instant::now();
        while *watched.get() != value {
            assert!(start.elapsed().as_secs() < 30, "still {}", watched.get());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    #[tokio::test]
    async fn a_changed_file_is_reloaded_unless_it_is_invalid() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("number");
        let read = {
            let path = path.clone();
            move || number(&path)
        };
        fs::write(&path, "x").unwrap();
        assert!(Watched::open("key", vec![path.clone()], read.clone()).is_err());

        fs::write(&path, "1").unwrap();
        let watched = Watched::open("key", vec![path.clone()], read).unwrap();
        let (stop, (told, mut heard)) = (CancellationToken::new(), tokio::sync::mpsc::channel(9));
        let watch = {
            let (watched, stop) = (watched.clone(), stop.clone());
            tokio::spawn(async move {
                watched
                    .watch(stop, |value| told.try_send(**value).unwrap())
                    .await;
            })
        };
        fs::write(&path, "2").unwrap();
        becomes(&watched, 2).await;
        fs::write(&path, "wrong").unwrap();
        tokio::time::sleep(POLL_INTERVAL + POLL_INTERVAL / 2).await;
        assert_eq!(*watched.get(), 2);
        // Replace the file by renaming, as editors and Kubernetes do.
        fs::write(directory.path().join("new"), "3").unwrap();
        fs::rename(directory.path().join("new"), &path).unwrap();
        becomes(&watched, 3).await;
        stop.cancel();
        watch.await.unwrap();
        assert_eq!((heard.recv().await, heard.recv().await), (Some(2), Some(3)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejected_file_is_retried_without_a_change() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let outcomes = parking_lot::Mutex::new(vec![Ok(2), Err("too early".to_owned()), Ok(1)]);
        let read = move || outcomes.lock().pop().unwrap();
        let watched = Watched::open("key", vec![path.clone()], read).unwrap();
        fs::write(&path, "").unwrap();
        let stop = CancellationToken::new();
        let watch = watched.watch(stop.clone(), |_| stop.cancel());
        tokio::time::timeout(100 * POLL_INTERVAL, watch)
            .await
            .unwrap();
        assert_eq!(*watched.get(), 2);
    }
}
