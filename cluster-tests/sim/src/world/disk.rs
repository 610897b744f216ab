//! A disk: a real directory, a record of which changes in it are durable, and its faults.
//!
//! The directory plays the page cache. After a power loss, it is rewritten from the record:
//!
//! - Each 512-byte sector of a write that was not synced survives or is lost independently.
//! - Changes of names survive in their order, up to a random one. Syncing a directory makes its
//!   changes and all earlier ones durable. Syncing a file does not make its name durable.
//!
//! A failed sync of a file skips some of its writes. They stay readable until the file leaves the
//! page cache, and no later sync writes them.

mod damage;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use super::process::{self, End};
use super::{clock, fail, files, fired, heap, note, one_in, random, random_ms, reached, threads};

pub(crate) const SECTOR_BYTES: u64 = 512;
/// The free space of a disk without a fault.
const FREE_BYTES: u64 = 100 << 30;

/// Also serves as the file's inode and creation time.
pub(super) type FileId = u64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Entry {
    Directory,
    File(FileId),
}

#[derive(Debug, Clone)]
pub(super) enum NameChange {
    Add(PathBuf, Entry),
    Remove(PathBuf),
    Rename(PathBuf, PathBuf),
}

#[derive(Debug, Clone)]
pub(super) enum Change {
    Write(u64, Vec<u8>),
    Resize(u64),
}

/// The content of a file, which has zeros from the end of `bytes` up to `len`.
#[derive(Debug, Clone, Default)]
struct Content {
    bytes: Vec<u8>,
    len: u64,
    /// The written values of the damaged bytes.
    originals: BTreeMap<usize, u8>,
}

#[derive(Debug, Clone, Default)]
struct File {
    durable: Content,
    unsynced: Vec<Change>,
    /// What a reader finds, while that includes writes which a failed sync has skipped.
    stale_cache: Option<Content>,
    len: u64,
}

/// Paths start with the disk's directory.
type Names = BTreeMap<PathBuf, Entry>;

/// The record of a disk at one moment.
#[derive(Debug, Clone, Default)]
pub(crate) struct Image {
    names: Names,
    durable_names: Names,
    unsynced_names: Vec<NameChange>,
    files: BTreeMap<FileId, File>,
}

/// A file as a reader of the disk finds it.
pub(crate) struct StoredFile {
    pub(crate) path: String,
    pub(crate) bytes: Vec<u8>,
}

/// What happens at a later call to the disk.
#[derive(Debug, Clone)]
pub(crate) enum Trap {
    End(End),
    Error,
}

#[derive(Debug, Default)]
pub(crate) struct Disk {
    pub(crate) root: PathBuf,
    /// Whether the operator has put back an earlier state.
    pub(crate) was_put_back: Cell<bool>,
    pub(crate) was_damaged: Cell<bool>,
    /// Whether a crash or a power loss may have discarded entries that were not synced yet.
    pub(crate) has_crashed: Cell<bool>,
    /// Whether the operator removes its node, which may then run without being a member.
    pub(crate) is_leaving: Cell<bool>,
    /// Whether the disk belongs to the new cell of a split, which is another cluster.
    pub(crate) is_in_new_cell: Cell<bool>,
    /// The additional time that a sync takes.
    pub(crate) slowness: Cell<Duration>,
    /// The number of faults that keep every sync from returning.
    pub(crate) hangs: Cell<u32>,
    /// When the bytes of all syncs so far will have been written.
    busy_until: Cell<Duration>,
    capacity: Cell<Option<u64>>,
    /// The number of calls that still succeed, and what happens then.
    trap: RefCell<Option<(u64, Trap)>>,
    image: RefCell<Image>,
}

thread_local! {
    static DISKS: RefCell<Vec<Rc<Disk>>> = const { RefCell::new(Vec::new()) };
    static NEXT_FILE: Cell<FileId> = const { Cell::new(1) };
}

pub(super) fn new_file_id() -> FileId {
    NEXT_FILE.replace(NEXT_FILE.get() + 1)
}

pub(super) fn of_path(path: &Path) -> Option<Rc<Disk>> {
    DISKS.with_borrow(|disks| {
        disks
            .iter()
            .find(|disk| path.starts_with(&disk.root))
            .cloned()
    })
}

impl Content {
    fn apply(&mut self, change: &Change) {
        match change {
            Change::Resize(len) => {
                self.bytes.truncate(*len as usize);
                self.originals.retain(|at, _| *at < *len as usize);
                self.len = *len;
            }
            Change::Write(offset, bytes) => {
                let (start, end) = (*offset as usize, *offset as usize + bytes.len());
                heap::uncounted(|| self.bytes.resize(self.bytes.len().max(end), 0));
                self.bytes[start..end].copy_from_slice(bytes);
                self.originals.retain(|at, _| !(start..end).contains(at));
                self.len = self.len.max(end as u64);
            }
        }
    }

    fn write_to(&self, path: &Path) -> std::io::Result<()> {
        let file = fs::File::create(path)?;
        file.write_all_at(&self.bytes, 0)?;
        file.set_len(self.len)
    }

    /// Applies a random part of a change.
    fn tear(&mut self, change: &Change) {
        let Change::Write(offset, bytes) = change else {
            if one_in(2) {
                self.apply(change);
            }
            return;
        };
        let (mut at, mut rest, mut outcomes) = (*offset, &bytes[..], [false; 2]);
        while !rest.is_empty() {
            let len = rest.len().min((SECTOR_BYTES - at % SECTOR_BYTES) as usize);
            let survives = one_in(2);
            if survives {
                self.apply(&Change::Write(at, rest[..len].to_vec()));
            }
            outcomes[usize::from(survives)] |= rest[..len].iter().any(|byte| *byte != 0);
            (at, rest) = (at + len as u64, &rest[len..]);
        }
        if outcomes == [true; 2] {
            fired("torn write");
        }
    }
}

impl File {
    fn sync(&mut self) {
        self.unsynced
            .drain(..)
            .for_each(|change| self.durable.apply(&change));
    }

    /// Skips the writes after a random one. The journal keeps the changes of the length.
    fn fail_sync(&mut self) {
        self.stale_cache = Some(heap::uncounted(|| self.cached()));
        let written = random(0..self.unsynced.len().max(1) as u64) as usize;
        let skipped = self.unsynced.split_off(written);
        let is_resize = |change: &Change| matches!(change, Change::Resize(_));
        self.unsynced.extend(skipped.into_iter().filter(is_resize));
        self.unsynced.push(Change::Resize(self.len));
        self.sync();
    }

    /// What a reader finds.
    fn cached(&self) -> Content {
        self.stale_cache.clone().unwrap_or_else(|| {
            let mut content = self.durable.clone();
            self.unsynced.iter().for_each(|it| content.apply(it));
            content
        })
    }
}

impl NameChange {
    fn apply(&self, names: &mut Names) {
        match self {
            Self::Add(path, entry) => drop(names.insert(path.clone(), *entry)),
            Self::Remove(path) => drop(names.remove(path)),
            Self::Rename(from, to) => {
                let moved: Vec<_> = names
                    .keys()
                    .filter(|it| it.starts_with(from))
                    .cloned()
                    .collect();
                for old in moved {
                    let inner = old.strip_prefix(from).expect("the path has this prefix");
                    let new = to.join(inner).components().collect();
                    let entry = names.remove(&old).expect("the path was just listed");
                    names.insert(new, entry);
                }
            }
        }
    }

    fn is_in(&self, directory: &Path) -> bool {
        let is_child = |path: &PathBuf| path.parent() == Some(directory);
        match self {
            Self::Add(path, _) | Self::Remove(path) => is_child(path),
            Self::Rename(from, to) => is_child(from) || is_child(to),
        }
    }
}

impl Image {
    fn sync_names(&mut self, count: usize) {
        let synced = self.unsynced_names.drain(..count);
        synced.for_each(|change| change.apply(&mut self.durable_names));
    }

    fn sync_all(&mut self) {
        self.files.values_mut().for_each(File::sync);
        self.sync_names(self.unsynced_names.len());
    }

    fn named_files(&self) -> impl Iterator<Item = (&PathBuf, &File)> {
        self.names.iter().filter_map(|(path, entry)| match entry {
            Entry::File(id) => Some((path, &self.files[id])),
            Entry::Directory => None,
        })
    }

    /// The same content in new files, as `cp` makes it.
    pub(crate) fn copied(mut self) -> Self {
        for entry in self.names.values_mut() {
            if let Entry::File(id) = entry {
                let file = self.files[id].clone();
                *id = new_file_id();
                self.files.insert(*id, file);
            }
        }
        self.durable_names = self.names.clone();
        self
    }
}

impl Disk {
    pub(crate) fn new() -> Rc<Self> {
        let root = PathBuf::from(format!("disk{}", DISKS.with_borrow(Vec::len) + 1));
        fs::create_dir(&root).expect("the working directory is writable");
        let disk = Rc::new(Self {
            root,
            ..Self::default()
        });
        DISKS.with_borrow_mut(|disks| disks.push(Rc::clone(&disk)));
        disk
    }

    /// Moves a real directory to `data` on an empty disk, as if all of it had been synced.
    pub(crate) fn import(&self, from: &Path) {
        let data = self.root.join("data");
        let imported =
            files::unrecorded(|| fs::rename(from, &data).and_then(|()| self.record(data)));
        imported.expect("the working directory is writable");
        self.image.borrow_mut().sync_all();
    }

    fn record(&self, path: PathBuf) -> std::io::Result<()> {
        if path.is_dir() {
            let mut children = Vec::from_iter(fs::read_dir(&path)?.flatten().map(|it| it.path()));
            children.sort();
            self.change_name(NameChange::Add(path, Entry::Directory));
            return children.into_iter().try_for_each(|it| self.record(it));
        }
        let (id, bytes) = (new_file_id(), fs::read(&path)?);
        // Most of a log file is zeros. The rest of a page keeps the last frame whole.
        let end = bytes
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |at| at + 4096);
        self.change_name(NameChange::Add(path, Entry::File(id)));
        self.change_file(id, Change::Write(0, bytes[..end.min(bytes.len())].to_vec()));
        self.change_file(id, Change::Resize(bytes.len() as u64));
        Ok(())
    }

    /// The content of a disk, including what has not been synced.
    pub(crate) fn image(&self) -> Image {
        let mut image = self.image.borrow().clone();
        image.sync_all();
        image
    }

    /// Reads all files, including what has not been synced.
    pub(crate) fn files(&self) -> Vec<StoredFile> {
        let read = |(path, _): (&PathBuf, &File)| StoredFile {
            path: path.display().to_string(),
            bytes: files::unrecorded(|| fs::read(path)).expect("a recorded file exists"),
        };
        self.image.borrow().named_files().map(read).collect()
    }

    /// Visits what no power loss can take from the files of a directory, starting at the name
    /// `first`. A file's trailing zeros may be missing.
    pub(crate) fn read_durable(
        &self,
        directory: &str,
        first: &str,
        mut visit: impl FnMut(&str, &[u8]),
    ) {
        let (image, directory) = (self.image.borrow(), self.root.join(directory));
        let names = image.durable_names.range(directory.join(first)..);
        for (path, entry) in names.take_while(|(path, _)| path.starts_with(&directory)) {
            if let (Entry::File(id), Some(name)) = (entry, path.file_name()) {
                visit(
                    &name.to_string_lossy(),
                    &image.files[id].durable.undamaged(),
                );
            }
        }
    }

    /// Replaces the content of a disk that no process uses.
    pub(crate) fn write_image(&self, mut image: Image) {
        for file in image.files.values_mut() {
            file.stale_cache = None;
        }
        let written = files::unrecorded(|| -> std::io::Result<()> {
            fs::remove_dir_all(&self.root)?;
            fs::create_dir(&self.root)?;
            let directories = image
                .names
                .iter()
                .filter(|(_, entry)| **entry == Entry::Directory);
            directories
                .into_iter()
                .try_for_each(|(path, _)| fs::create_dir(path))?;
            let mut files = image.named_files();
            files.try_for_each(|(path, file)| file.durable.write_to(path))
        });
        written.expect("the working directory is writable");
        self.image.replace(image);
    }

    /// Discards a random part of what was not synced.
    pub(crate) fn lose_power(&self) {
        self.has_crashed.set(true);
        self.verify();
        let mut image = self.image.take();
        let loses_all = one_in(3);
        for file in image.files.values_mut() {
            let unsynced = std::mem::take(&mut file.unsynced);
            unsynced
                .iter()
                .filter(|_| !loses_all)
                .for_each(|it| file.durable.tear(it));
            file.len = file.durable.len;
        }
        let unsynced = image.unsynced_names.len() as u64;
        image.sync_names(if loses_all {
            0
        } else {
            random(0..unsynced + 1) as usize
        });
        if !std::mem::take(&mut image.unsynced_names).is_empty() {
            reached("power loss undid a change of a file name");
        }
        image.names = image.durable_names.clone();
        self.write_image(image);
    }

    /// Fails the run if a node has changed a file through a call that `files` does not record.
    fn verify(&self) {
        for (path, file) in self.image.borrow().named_files() {
            let Content { mut bytes, len, .. } = file.cached();
            bytes.resize(len as usize, 0);
            if files::unrecorded(|| fs::read(path).ok()) != Some(bytes) {
                fail(
                    "the simulator",
                    format!("{} has changed unnoticed", path.display()),
                );
            }
        }
    }

    /// Lets other data fill the disk until this much is free, or removes that data.
    pub(crate) fn leave_free(&self, bytes: Option<u64>) {
        self.capacity
            .set(bytes.map(|bytes| self.used_bytes() + bytes));
    }

    fn used_bytes(&self) -> u64 {
        self.image
            .borrow()
            .named_files()
            .map(|(_, file)| file.len)
            .sum()
    }

    pub(super) fn free_bytes(&self) -> u64 {
        let capacity = self.capacity.get();
        capacity.map_or(FREE_BYTES, |capacity| {
            capacity.saturating_sub(self.used_bytes())
        })
    }

    /// Sets a trap for the call that follows the next `calls`.
    pub(crate) fn arm(&self, calls: u64, trap: Trap) {
        self.trap.replace(Some((calls, trap)));
    }

    pub(crate) fn disarm(&self) {
        self.trap.take();
    }

    /// Decides whether a call takes effect. The error is an `errno`.
    pub(super) fn admit(&self, call: &str) -> Result<(), i32> {
        let Some(process) = process::current() else {
            return if process::has_ended() {
                Err(libc::EIO)
            } else {
                Ok(())
            };
        };
        match self.trap.take() {
            Some((0, Trap::End(end))) => {
                note(format!("{} ends at its call of {call}", process.name));
                fired("crash at disk call");
                process.end(end);
            }
            Some((0, Trap::Error)) => {
                note(format!("{} gets an I/O error from {call}", process.name));
                fired("disk error");
                process.had_disk_error.set(true);
                return Err(libc::EIO);
            }
            Some((calls, trap)) => self.arm(calls - 1, trap),
            None => {}
        }
        if process::has_ended() {
            threads::sleep(Duration::MAX);
            return Err(libc::EIO);
        }
        Ok(())
    }

    /// Checks that the disk has space for a file to become this long.
    pub(super) fn admit_growth(&self, id: FileId, len: u64) -> Result<(), i32> {
        let growth = len.saturating_sub(self.image.borrow().files[&id].len);
        if growth <= self.free_bytes() {
            return Ok(());
        }
        process::current()
            .iter()
            .for_each(|process| process.had_disk_error.set(true));
        Err(libc::ENOSPC)
    }

    pub(super) fn entry(&self, path: &Path) -> Option<Entry> {
        let entry = self.image.borrow().names.get(path).copied();
        entry.or((path == self.root).then_some(Entry::Directory))
    }

    pub(super) fn change_name(&self, change: NameChange) {
        let image = &mut *self.image.borrow_mut();
        if let NameChange::Add(_, Entry::File(id)) = change {
            image.files.insert(id, File::default());
        }
        change.apply(&mut image.names);
        image.unsynced_names.push(change);
    }

    pub(super) fn change_file(&self, id: FileId, change: Change) {
        let image = &mut *self.image.borrow_mut();
        let file = image.files.get_mut(&id).expect("an open file is recorded");
        file.len = match &change {
            Change::Resize(len) => *len,
            Change::Write(offset, bytes) => file.len.max(offset + bytes.len() as u64),
        };
        if let Some(cache) = &mut file.stale_cache {
            cache.apply(&change);
        }
        file.unsynced.push(change);
    }

    /// Drops the clean pages of a file from the page cache.
    pub(super) fn uncache(&self, id: FileId) {
        let image = &mut *self.image.borrow_mut();
        let file = image.files.get_mut(&id).expect("an open file is recorded");
        if file.stale_cache.take().is_none() {
            return;
        }
        reached("writes of a failed sync left the page cache");
        let content = file.cached();
        for (path, _) in image.names.iter().filter(|it| *it.1 == Entry::File(id)) {
            let written = files::unrecorded(|| content.write_to(path));
            written.expect("the working directory is writable");
        }
    }

    /// Queues the unsynced bytes of a file, and returns the time until they are written.
    fn enqueue(&self, entry: Entry) -> Duration {
        let (Entry::File(id), Some(process)) = (entry, process::current()) else {
            return Duration::ZERO;
        };
        let size = |change: &Change| match change {
            Change::Write(_, bytes) => bytes.len() as u64,
            Change::Resize(_) => 0,
        };
        let bytes: u64 = self.image.borrow().files[&id]
            .unsynced
            .iter()
            .map(size)
            .sum();
        let time = Duration::from_micros(bytes * 1_000_000 / process.machine.disk_bytes_per_second);
        self.busy_until
            .update(|until| until.max(clock::now()) + time);
        self.busy_until.get() - clock::now()
    }

    /// Makes a file or the directory at `path` durable. A thread waits for the disk meanwhile.
    pub(super) fn sync(&self, path: &Path, entry: Entry) -> Result<(), i32> {
        let latency = self.slowness.get() + random_ms(0..super::plan().setup.sync_ms + 1);
        threads::sleep(latency + self.enqueue(entry));
        while self.hangs.get() > 0 && threads::can_wait() {
            threads::sleep(Duration::from_millis(100));
        }
        let admitted = self.admit("fsync");
        let has_failed = admitted.is_err() && !process::has_ended();
        let image = &mut *self.image.borrow_mut();
        match entry {
            Entry::File(id) => {
                let file = image.files.get_mut(&id).expect("an open file is recorded");
                if has_failed {
                    file.fail_sync();
                }
                admitted?;
                file.sync();
            }
            Entry::Directory => {
                admitted?;
                let last = image
                    .unsynced_names
                    .iter()
                    .rposition(|change| change.is_in(path));
                image.sync_names(last.map_or(0, |last| last + 1));
            }
        }
        Ok(())
    }
}
