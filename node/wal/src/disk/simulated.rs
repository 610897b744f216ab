//! An in-memory disk for fault injection.
//!
//! It can crash at a chosen operation, fill up, stall and be corrupted. After a crash, a seed
//! decides whether each unsynced write survives completely, partly (by sector) or not at all.
//!
//! A failed sync writes some sectors, and marks all as clean. The others stay readable until they
//! leave the cache, and no later sync writes them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use nix::errno::Errno;
use parking_lot::{Condvar, Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::{Disk, DiskFile};

/// Writes reach the disk in units of this size, in any order.
const SECTOR_BYTES: usize = 512;

/// An in-memory [`Disk`]. Clones share its state.
#[derive(Debug, Clone, Default)]
pub(crate) struct SimulatedDisk(Arc<Mutex<State>>, Arc<Condvar>);

/// Keeps the disk stalled until it is dropped.
#[derive(Debug)]
pub(crate) struct Stall(SimulatedDisk);

impl Drop for Stall {
    fn drop(&mut self) {
        self.0.0.lock().stall_at = None;
        self.0.1.notify_all();
    }
}

#[derive(Debug, Default)]
struct State {
    files: Vec<Content>,
    /// The current directory entries.
    names: BTreeMap<String, usize>,
    /// The directory entries that survive any crash.
    durable_names: BTreeMap<String, usize>,
    /// Unsynced directory changes, in order.
    renaming: Vec<NameChange>,
    /// The number of mutating operations so far.
    operations: usize,
    /// The operation at which the machine crashes.
    crash_at: Option<usize>,
    /// The single operation that fails.
    fail_at: Option<usize>,
    crashed: bool,
    /// Mutating operations block from this operation onward.
    stall_at: Option<usize>,
    /// The number of blocked operations.
    waiting: usize,
    capacity: Option<u64>,
    /// Simulates the limit of open files.
    no_files: bool,
    /// A file and a byte of it that cannot be read.
    bad_byte: Option<(usize, u64)>,
}

#[derive(Debug, Clone)]
enum NameChange {
    Create(String, usize),
    Rename(String, String),
    Remove(String),
}

#[derive(Debug, Default, Clone)]
struct Content {
    now: Vec<u8>,
    durable: Vec<u8>,
    unsynced: Vec<Change>,
}

#[derive(Debug, Clone)]
enum Change {
    Write(usize, Vec<u8>),
    Length(usize),
}

impl Change {
    fn apply(&self, to: &mut Vec<u8>) {
        match self {
            Self::Length(len) => to.resize(*len, 0),
            Self::Write(offset, bytes) => {
                let end = offset + bytes.len();
                if to.len() < end {
                    to.resize(end, 0);
                }
                to[*offset..end].copy_from_slice(bytes);
            }
        }
    }
}

fn crashed() -> io::Error {
    io::Error::other("the machine has crashed")
}

impl State {
    /// Counts an operation, and returns `Ok(true)` if the machine crashes during it.
    fn operation(&mut self) -> io::Result<bool> {
        if self.crashed {
            return Err(crashed());
        }
        let now = self.operations;
        self.operations += 1;
        if self.fail_at == Some(now) {
            return Err(io::Error::other("the disk has failed"));
        }
        self.crashed = self.crash_at == Some(now);
        Ok(self.crashed)
    }

    fn rename(&mut self, change: NameChange) -> io::Result<()> {
        let crashes = self.operation()?;
        change.apply(&mut self.names)?;
        self.renaming.push(change);
        if crashes { Err(crashed()) } else { Ok(()) }
    }

    fn open(&self) -> io::Result<()> {
        match self.no_files {
            true => Err(Errno::EMFILE.into()),
            false => Ok(()),
        }
    }

    fn used(&self) -> u64 {
        let files = self
            .names
            .values()
            .map(|file| self.files[*file].now.len() as u64);
        files.sum()
    }
}

impl NameChange {
    fn apply(&self, names: &mut BTreeMap<String, usize>) -> io::Result<()> {
        let missing = || io::Error::from(io::ErrorKind::NotFound);
        match self {
            Self::Create(name, file) => drop(names.insert(name.clone(), *file)),
            Self::Rename(from, to) => {
                let file = names.remove(from).ok_or_else(missing)?;
                names.insert(to.clone(), file);
            }
            Self::Remove(name) => drop(names.remove(name).ok_or_else(missing)?),
        }
        Ok(())
    }
}

impl SimulatedDisk {
    /// Crashes the machine at the given mutating operation.
    pub(crate) fn crash_at(&self, operation: usize) {
        self.0.lock().crash_at = Some(operation);
    }

    /// Fails only the given operation.
    pub(crate) fn fail_at(&self, operation: usize) {
        self.0.lock().fail_at = Some(operation);
    }

    /// Limits the total size of all files.
    pub(crate) fn set_capacity(&self, bytes: Option<u64>) {
        self.0.lock().capacity = bytes;
    }

    /// Sets whether opening a file fails. Files that are already open keep working.
    pub(crate) fn set_out_of_files(&self, is_out: bool) {
        self.0.lock().no_files = is_out;
    }

    /// Blocks mutating operations, but not reads, until the guard is dropped. The guard ensures
    /// that a failing test does not hang.
    pub(crate) fn stall(&self) -> Stall {
        self.stall_at(0)
    }

    /// Like [`Self::stall`], but starts at the given mutating operation.
    pub(crate) fn stall_at(&self, operation: usize) -> Stall {
        self.0.lock().stall_at = Some(operation);
        Stall(self.clone())
    }

    /// Returns the number of blocked operations.
    pub(crate) fn waiting(&self) -> usize {
        self.0.lock().waiting
    }

    /// Waits until the disk is not stalled, and locks its state.
    fn working(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock();
        state.waiting += 1;
        while state.stall_at.is_some_and(|at| state.operations >= at) {
            self.1.wait(&mut state);
        }
        state.waiting -= 1;
        state
    }

    /// Returns the number of mutating operations so far.
    pub(crate) fn operations(&self) -> usize {
        self.0.lock().operations
    }

    /// Returns the disk after a crash: all synced data, and unsynced data as chosen by `seed`.
    pub(crate) fn reboot(&self, seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let state = self.0.lock();
        let mut names = state.durable_names.clone();
        // A file system journal preserves the order of directory changes.
        let durable = random.random_range(0..=state.renaming.len());
        for change in &state.renaming[..durable] {
            // The renamed file may have been created and removed earlier.
            change.apply(&mut names).ok();
        }
        let files: Vec<_> = state
            .files
            .iter()
            .map(|file| file.after_crash(&mut random))
            .collect();
        Self::with(State {
            files,
            durable_names: names.clone(),
            names,
            ..State::default()
        })
    }

    /// Returns a copy of the disk in which everything is synced.
    pub(crate) fn copy(&self) -> Self {
        let state = self.0.lock();
        let files = state.files.iter().map(|file| Content {
            now: file.now.clone(),
            durable: file.now.clone(),
            unsynced: Vec::new(),
        });
        Self::with(State {
            files: files.collect(),
            names: state.names.clone(),
            durable_names: state.names.clone(),
            ..State::default()
        })
    }

    fn with(state: State) -> Self {
        Self(Arc::new(Mutex::new(state)), Arc::default())
    }

    /// Names and lengths of the files.
    pub(crate) fn files(&self) -> Vec<(String, usize)> {
        let state = self.0.lock();
        let files = state.names.iter();
        files
            .map(|(name, file)| (name.clone(), state.files[*file].now.len()))
            .collect()
    }

    /// Makes every read of a byte fail.
    pub(crate) fn make_unreadable(&self, name: &str, byte: u64) {
        let mut state = self.0.lock();
        state.bad_byte = Some((state.names[name], byte));
    }

    /// Flips one bit of a file.
    pub(crate) fn flip(&self, name: &str, byte: usize, bit: u8) {
        let mut state = self.0.lock();
        let file = state.names[name];
        let content = &mut state.files[file];
        content.now[byte] ^= 1 << bit;
        // An unsynced byte has no durable copy.
        if let Some(durable) = content.durable.get_mut(byte) {
            *durable ^= 1 << bit;
        }
    }

    /// Truncates a file.
    pub(crate) fn cut(&self, name: &str, len: usize) {
        let mut state = self.0.lock();
        let file = state.names[name];
        state.files[file].now.truncate(len);
        state.files[file].durable.truncate(len);
    }
}

impl Content {
    fn sync(&mut self) {
        for change in self.unsynced.drain(..) {
            change.apply(&mut self.durable);
        }
    }

    /// Changes of the length are metadata, which the file system's journal keeps.
    fn fail_sync(&mut self, random: &mut StdRng) {
        self.durable = self.after_crash(random).durable;
        self.durable.resize(self.now.len(), 0);
        self.unsynced.clear();
    }

    fn after_crash(&self, random: &mut StdRng) -> Self {
        let mut left = self.durable.clone();
        for change in &self.unsynced {
            match change {
                Change::Length(_) if random.random() => change.apply(&mut left),
                Change::Length(_) => {}
                Change::Write(offset, bytes) => {
                    let mut at = 0;
                    while at < bytes.len() {
                        let in_sector = SECTOR_BYTES - (offset + at) % SECTOR_BYTES;
                        let len = in_sector.min(bytes.len() - at);
                        if random.random() {
                            let piece = bytes[at..at + len].to_vec();
                            Change::Write(offset + at, piece).apply(&mut left);
                        }
                        at += len;
                    }
                }
            }
        }
        Self {
            now: left.clone(),
            durable: left,
            unsynced: Vec::new(),
        }
    }
}

impl Disk for SimulatedDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.0.lock().names.keys().cloned().collect())
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.working();
        state.open()?;
        if state
            .capacity
            .is_some_and(|capacity| state.used() + len > capacity)
        {
            return Err(Errno::ENOSPC.into());
        }
        let len = usize::try_from(len).map_err(io::Error::other)?;
        let file = state.files.len();
        state.files.push(Content {
            now: vec![0; len],
            durable: Vec::new(),
            unsynced: vec![Change::Length(len)],
        });
        state.rename(NameChange::Create(name.to_owned(), file))?;
        Ok(Arc::new(SimulatedFile(self.clone(), file)))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let state = self.0.lock();
        state.open()?;
        let file = state.names.get(name).copied();
        let file = file.ok_or(io::ErrorKind::NotFound)?;
        Ok(Arc::new(SimulatedFile(self.clone(), file)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.working()
            .rename(NameChange::Rename(from.to_owned(), to.to_owned()))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.working().rename(NameChange::Remove(name.to_owned()))
    }

    fn sync_names(&self) -> io::Result<()> {
        let mut state = self.working();
        if state.operation()? {
            return Err(crashed());
        }
        state.renaming.clear();
        state.durable_names = state.names.clone();
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let state = self.0.lock();
        let capacity = state.capacity.unwrap_or(u64::MAX);
        Ok(capacity.saturating_sub(state.used()))
    }
}

#[derive(Debug)]
struct SimulatedFile(SimulatedDisk, usize);

impl SimulatedFile {
    fn change(&self, change: Change) -> io::Result<()> {
        let mut state = self.0.working();
        let crashes = state.operation()?;
        let file = &mut state.files[self.1];
        change.apply(&mut file.now);
        file.unsynced.push(change);
        if crashes { Err(crashed()) } else { Ok(()) }
    }
}

impl DiskFile for SimulatedFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.0.lock().files[self.1].now.len() as u64)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let state = self.0.0.lock();
        let range = offset..offset + buffer.len() as u64;
        if state
            .bad_byte
            .is_some_and(|(file, at)| file == self.1 && range.contains(&at))
        {
            return Err(nix::errno::Errno::EIO.into());
        }
        let bytes = &state.files[self.1].now;
        let from = usize::try_from(offset)
            .map_err(io::Error::other)?
            .min(bytes.len());
        let len = buffer.len().min(bytes.len() - from);
        buffer[..len].copy_from_slice(&bytes[from..from + len]);
        Ok(len)
    }

    fn write_at(&self, offset: u64, pieces: &[Bytes]) -> io::Result<()> {
        let offset = usize::try_from(offset).map_err(io::Error::other)?;
        let bytes = pieces.concat();
        {
            let state = self.0.working();
            let grows = (offset + bytes.len()).saturating_sub(state.files[self.1].now.len());
            let full = |capacity| state.used() + grows as u64 > capacity;
            if grows > 0 && state.capacity.is_some_and(full) {
                return Err(Errno::ENOSPC.into());
            }
        }
        self.change(Change::Write(offset, bytes))
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.0.working();
        match state.operation() {
            Ok(false) => state.files[self.1].sync(),
            _ if state.crashed => return Err(crashed()),
            failed => {
                let mut random = StdRng::seed_from_u64(state.operations as u64);
                state.files[self.1].fail_sync(&mut random);
                failed?;
            }
        }
        Ok(())
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.change(Change::Length(
            usize::try_from(len).map_err(io::Error::other)?,
        ))
    }

    fn uncache(&self, _offset: u64, _len: u64) {
        let file = &mut self.0.0.lock().files[self.1];
        file.now.clone_from(&file.durable);
        for change in &file.unsynced {
            change.apply(&mut file.now);
        }
    }
}
