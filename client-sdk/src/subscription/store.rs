//! [`OffsetStore`] and [`FileStore`]: keep a subscription's checkpoint across restarts.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, BufReader, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use crate::subscription::Checkpoint;

/// Durable storage for the checkpoint of one subscription.
pub trait OffsetStore: Send + Sync + 'static {
    /// Returns the last saved checkpoint, or `None` if none was ever saved.
    fn load(&self) -> impl Future<Output = io::Result<Option<Checkpoint>>> + Send;

    /// Replaces the checkpoint atomically. A subscription runs one save at a time.
    fn save(&self, checkpoint: &Checkpoint) -> impl Future<Output = io::Result<()>> + Send;
}

/// [`OffsetStore`] as a trait object.
pub(super) trait DynStore: Send + Sync {
    fn load_boxed(&self) -> BoxFuture<'_, io::Result<Option<Checkpoint>>>;
    fn save_boxed(self: Arc<Self>, checkpoint: Checkpoint) -> BoxFuture<'static, io::Result<()>>;
}

impl<S: OffsetStore> DynStore for S {
    fn load_boxed(&self) -> BoxFuture<'_, io::Result<Option<Checkpoint>>> {
        Box::pin(self.load())
    }

    fn save_boxed(self: Arc<Self>, checkpoint: Checkpoint) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(async move { self.save(&checkpoint).await })
    }
}

/// Keeps the checkpoint in a JSON file. On Unix, only the owner can read the file.
///
/// A save writes `PATH.tmp`, syncs it and renames it, so a crash leaves either the old or the new
/// checkpoint. A lock on `PATH.lock` excludes other stores.
#[derive(Debug)]
pub struct FileStore {
    path: PathBuf,
    /// The locked file. A running save holds it even after the store is dropped.
    lock: Arc<Mutex<File>>,
}

impl FileStore {
    /// Locks the store at `path`. The first save creates the file.
    ///
    /// # Errors
    /// The directory is missing or not writable, or another store uses the path.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        let open = || {
            let path = std::path::absolute(&path)?;
            if path.is_dir() {
                return Err(ErrorKind::IsADirectory.into());
            }
            let lock = private()
                .create(true)
                .truncate(false)
                .open(sibling(&path, ".lock"))?;
            match lock.try_lock() {
                Ok(()) => Ok(Self {
                    path,
                    lock: Arc::new(Mutex::new(lock)),
                }),
                Err(TryLockError::WouldBlock) => Err(io::Error::new(
                    ErrorKind::ResourceBusy,
                    "in use by another client",
                )),
                Err(TryLockError::Error(error)) => Err(error),
            }
        };
        open().map_err(|error| with_path(path.as_ref(), &error))
    }

    async fn access<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (path, lock) = (self.path.clone(), self.lock.clone());
        let done = spawn_blocking(move || {
            let _exclusive = lock.lock();
            work(&path)
        });
        done.await?.map_err(|error| with_path(&self.path, &error))
    }
}

impl OffsetStore for FileStore {
    async fn load(&self) -> io::Result<Option<Checkpoint>> {
        self.access(read).await
    }

    async fn save(&self, checkpoint: &Checkpoint) -> io::Result<()> {
        let json = serde_json::to_vec(checkpoint)?;
        self.access(move |path| replace(path, &json)).await
    }
}

fn read(path: &Path) -> io::Result<Option<Checkpoint>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    serde_json::from_reader(BufReader::new(file))
        .map(Some)
        .map_err(|error| {
            let message =
                format!("not a valid checkpoint ({error}); remove the file to start again");
            io::Error::new(ErrorKind::InvalidData, message)
        })
}

fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = sibling(path, ".tmp");
    // A crash may have left the file. If it cannot be removed, `create_new` reports that.
    fs::remove_file(&temporary).ok();
    let mut file = private().create_new(true).open(&temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    match path.parent() {
        Some(directory) if cfg!(unix) => File::open(directory)?.sync_all(),
        _ => Ok(()),
    }
}

fn private() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

fn sibling(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
