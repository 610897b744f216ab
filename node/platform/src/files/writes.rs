//! Tracks the writes to a data directory, so that none outlasts the directory's lock.

use std::fs::File;
use std::io;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::edge;

/// The writes that are queued or running. A write continues if its caller is cancelled, and could
/// otherwise overwrite the files of the directory's next user. Clones share the state.
#[derive(Debug, Clone)]
pub struct DirectoryWrites {
    /// `None` after the directory was closed.
    open: Arc<Mutex<Option<Arc<InUse>>>>,
    unlocked: CancellationToken,
}

/// Each write holds a reference. The fields are dropped in this order.
#[derive(Debug)]
struct InUse {
    lock: OnceLock<File>,
    _unlocked: DropGuard,
}

impl Default for DirectoryWrites {
    fn default() -> Self {
        let unlocked = CancellationToken::new();
        let in_use = Arc::new(InUse {
            lock: OnceLock::new(),
            _unlocked: unlocked.clone().drop_guard(),
        });
        let open = Arc::new(Mutex::new(Some(in_use)));
        Self { open, unlocked }
    }
}

impl DirectoryWrites {
    /// Runs a write on a blocking thread.
    ///
    /// # Errors
    /// The write failed, or the directory is closed.
    pub async fn run<T: Send + 'static>(
        &self,
        write: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let in_use = self.open.lock().clone();
        let in_use = in_use.ok_or_else(|| io::Error::other("the data directory is closed"))?;
        let written = edge::spawn_blocking(move || {
            let _in_use = in_use;
            write()
        });
        written.await.map_err(io::Error::other)?
    }

    /// Rejects new writes. The directory's lock is dropped after the other writes have finished.
    pub fn close(&self, lock: File) {
        let in_use = self.open.lock().take();
        if let Some(in_use) = in_use {
            in_use.lock.get_or_init(|| lock);
        }
    }

    /// Whether new writes are rejected.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.open.lock().is_none()
    }

    /// Waits until the directory is closed and its lock is dropped.
    pub async fn unlocked(&self) {
        self.unlocked.cancelled().await;
    }
}
