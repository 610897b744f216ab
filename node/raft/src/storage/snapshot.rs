//! The snapshot files of one group.
//!
//! A file is written under a temporary name, synced and renamed; then its directory is synced. Only
//! the newest snapshot is retained. The caller decides when to create one.
//!
//! Format: `RCSNAP01`, u32 length of the metadata, metadata (`SnapshotMeta`, protobuf), u64 length
//! of the state, state, XXH3-64 of all preceding bytes. Numbers are big endian.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use nix::errno::Errno;
use parking_lot::Mutex;
use prost::Message;
use roomcast_platform::edge::{is_planted, lock_for_io};
use roomcast_platform::files::private;
use roomcast_platform::metrics;
use roomcast_proto::peer as pb;
use roomcast_wal::{Shortage, is_damage};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use crate::api::FrozenState;
use crate::convert::{snapshot_meta_from_wire, snapshot_meta_to_wire};
use crate::types::SnapshotMeta;

mod verify;

const MAGIC: &[u8; 8] = b"RCSNAP01";
const CHECKSUM_BYTES: u64 = 8;
/// The metadata is mostly a membership, so it is small.
const META_BYTES_MAX: usize = 1024 * 1024;
/// The buffer size for computing checksums.
const READ_BYTES: usize = 1024 * 1024;

/// The snapshots of one group.
#[derive(Debug)]
pub(crate) struct SnapshotStore {
    dir: PathBuf,
    /// The newest snapshot.
    current: Mutex<Option<SnapshotFile>>,
    /// Numbers temporary files.
    sequence: AtomicU64,
    /// An empty snapshot, returned when the first snapshot cannot be created. Its file handle is
    /// the directory, so it also syncs renames without opening a file.
    empty: SnapshotFile,
    /// How many snapshots were skipped for lack of disk space or file descriptors.
    skipped: AtomicU64,
    /// The last index in the name of the snapshot that was damaged at start-up.
    pub(crate) damaged_at_start: Option<u64>,
}

/// A complete snapshot file; clones share it. It stays readable when a newer one replaces it.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotFile {
    pub(crate) meta: SnapshotMeta,
    handle: Arc<FileHandle>,
    /// The offset of the state in the file.
    state_offset: u64,
    /// Length of the state.
    pub(crate) state_len: u64,
    /// XXH3-64 of the state.
    pub(crate) state_checksum: u64,
    /// Set when a verification fails.
    damaged: Arc<AtomicBool>,
}

/// A file that is removed with its last handle unless it was given its final name.
#[derive(Debug)]
struct FileHandle {
    file: File,
    /// Changes once, when the file gets its final name.
    path: Mutex<PathBuf>,
    /// True until the file has its final name.
    temporary: Mutex<bool>,
}

impl Drop for FileHandle {
    fn drop(&mut self) {
        if *self.temporary.lock() {
            let path = self.path.lock();
            // After a restart within one process, the name can belong to the next node's file.
            let inode = |file: io::Result<fs::Metadata>| file.ok().map(|file| file.ino());
            if inode(fs::metadata(&*path)) == inode(self.file.metadata())
                && let Err(e) = fs::remove_file(&*path)
            {
                tracing::warn!(path = %path.display(), error = %e,
                    "cannot remove a temporary file");
            }
        }
    }
}

impl SnapshotStore {
    /// Opens the directory, removes temporary files, and finds the newest snapshot. Blocks.
    pub(crate) fn open(dir: PathBuf) -> io::Result<Self> {
        private::create_dir_all(&dir)?;
        for (index, path) in files(&dir)? {
            if index.is_none() {
                fs::remove_file(path)?;
            }
        }
        // Older snapshots are deleted when the next one is stored.
        let (current, damaged_at_start) = match newest(&dir) {
            Err(error) if is_damage(&error) => {
                verify::report(&error);
                (None, files(&dir)?.into_iter().filter_map(|it| it.0).max())
            }
            current => (current?, None),
        };
        let empty = FileHandle {
            file: File::open(&dir)?,
            path: Mutex::new(dir.clone()),
            temporary: Mutex::new(false),
        };
        Ok(Self {
            dir,
            current: Mutex::new(current),
            sequence: AtomicU64::new(0),
            empty: SnapshotFile {
                meta: SnapshotMeta::default(),
                handle: Arc::new(empty),
                state_offset: 0,
                state_len: 0,
                state_checksum: 0,
                damaged: Arc::default(),
            },
            skipped: AtomicU64::new(0),
            damaged_at_start,
        })
    }

    /// Creates a snapshot of a state. Blocks.
    ///
    /// If disk space or file descriptors run out, this returns the previous snapshot. An error
    /// would stop the group, and such a shortage is temporary.
    pub(crate) fn make(
        &self,
        meta: SnapshotMeta,
        state: &dyn FrozenState,
    ) -> io::Result<SnapshotFile> {
        let made = self.write(meta, state);
        if let Err(error) = &made
            && Shortage::of(error).is_some()
        {
            tracing::warn!(%error, "cannot create a snapshot; retaining the log instead");
            self.skipped.fetch_add(1, Ordering::AcqRel);
            return Ok(self.current().unwrap_or_else(|| self.empty.clone()));
        }
        made
    }

    /// How often [`Self::make`] has skipped a snapshot.
    pub(crate) fn skipped(&self) -> u64 {
        self.skipped.load(Ordering::Acquire)
    }

    fn write(&self, meta: SnapshotMeta, state: &dyn FrozenState) -> io::Result<SnapshotFile> {
        // Check before encoding: the snapshot will not be much smaller than the previous one.
        self.require_space(self.current().map_or(0, |current| current.state_len))?;
        let state = state.encode();
        self.require_space(state.len() as u64)?;
        let mut writer = self.begin(meta)?;
        writer.write(&state)?;
        let file = writer.finish()?;
        self.keep(&file)?;
        Ok(file)
    }

    /// Fails unless the disk has room, because a snapshot must not take the log's last free space.
    fn require_space(&self, bytes: u64) -> io::Result<()> {
        let free = roomcast_platform::os::free_bytes(&self.empty.handle.file)?;
        match free > bytes {
            true => Ok(()),
            false => Err(Errno::ENOSPC.into()),
        }
    }

    /// The newest snapshot.
    pub(crate) fn current(&self) -> Option<SnapshotFile> {
        self.current.lock().clone()
    }

    /// Starts a temporary file, which is deleted unless it is finished and passed to
    /// [`Self::keep`].
    pub(crate) fn begin(&self, meta: SnapshotMeta) -> io::Result<SnapshotWriter> {
        let number = self.sequence.fetch_add(1, Ordering::Relaxed);
        SnapshotWriter::begin(self.dir.join(format!("snap-{number}.tmp")), meta)
    }

    /// Durably gives a finished file its final name, and deletes older snapshots. Blocks.
    pub(crate) fn keep(&self, file: &SnapshotFile) -> io::Result<()> {
        let index = file.meta.last_log_id.as_ref().map_or(0, |id| id.index);
        let path = self.dir.join(format!("snap-{index:020}"));
        if *lock_for_io(&file.handle.path) != path {
            self.rename_or_copy(file, &path)?;
        }
        let mut current = self.current.lock();
        let known = current
            .as_ref()
            .and_then(|current| current.meta.last_log_id);
        if known > file.meta.last_log_id {
            return Ok(());
        }
        if current
            .replace(file.clone())
            .is_some_and(|old| old.is_damaged())
        {
            metrics::damage_repaired("snapshot").increment(1);
        }
        drop(current);
        if let Err(error) = self.remove(|other| other < index) {
            tracing::warn!(%error, "cannot delete older snapshots; retrying after the next one");
        }
        Ok(())
    }

    fn rename_or_copy(&self, file: &SnapshotFile, path: &Path) -> io::Result<()> {
        let mut from = lock_for_io(&file.handle.path);
        let mut temporary = file.handle.temporary.lock();
        if *temporary && from.parent() == Some(&self.dir) {
            fs::rename(&*from, path)?;
            *temporary = false;
            path.clone_into(&mut from);
        } else {
            let number = self.sequence.fetch_add(1, Ordering::Relaxed);
            let copy = self.dir.join(format!("snap-{number}.tmp"));
            fs::copy(&*from, &copy)?;
            File::open(&copy)?.sync_all()?;
            fs::rename(&copy, path)?;
        }
        if is_planted("snapshot-name-not-synced") {
            return Ok(());
        }
        self.empty.handle.file.sync_all()
    }

    /// Frees the space of the snapshot that was damaged at start-up, for its replacement. The name
    /// stays, because it tells the next start how far this node's state reached. Blocks.
    pub(crate) fn empty_damaged(&self) -> io::Result<()> {
        for (index, path) in files(&self.dir)? {
            if index.is_some() && index == self.damaged_at_start && self.current().is_none() {
                File::options().write(true).open(path)?.set_len(0)?;
            }
        }
        Ok(())
    }

    /// Deletes the snapshot that was damaged at start-up, after the group can start without it.
    /// Blocks.
    pub(crate) fn remove_damaged(&self) -> io::Result<()> {
        let current = self.current().and_then(|file| file.meta.last_log_id);
        self.remove(|other| current.is_none_or(|id| id.index != other))?;
        metrics::damage_repaired("snapshot").increment(1);
        self.empty.handle.file.sync_all()
    }

    fn remove(&self, is_obsolete: impl Fn(u64) -> bool) -> io::Result<()> {
        for (number, path) in files(&self.dir)? {
            if number.is_some_and(&is_obsolete) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}

/// Lists the snapshot files in a directory with their last index. Temporary files have no index.
fn files(dir: &Path) -> io::Result<Vec<(Option<u64>, PathBuf)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        if let Some(index) = name.and_then(|name| name.strip_prefix("snap-")) {
            files.push((index.parse().ok(), path));
        }
    }
    Ok(files)
}

/// Opens the newest snapshot in a directory. A missing directory has none. Blocks.
pub(crate) fn newest(dir: &Path) -> io::Result<Option<SnapshotFile>> {
    let files = match files(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        files => files?,
    };
    let finished = files.into_iter().filter(|(index, _)| index.is_some());
    let newest = finished.max();
    newest.map(|(_, path)| SnapshotFile::open(path)).transpose()
}

impl SnapshotFile {
    /// Opens a finished snapshot and verifies its checksum.
    fn open(path: PathBuf) -> io::Result<Self> {
        let file = File::open(&path)?;
        let damaged = |what: &str| {
            let message = format!("snapshot {} is damaged: {what}", path.display());
            io::Error::new(io::ErrorKind::InvalidData, message)
        };
        let read = |buffer: &mut [u8], offset| match file.read_exact_at(buffer, offset) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(damaged("truncated")),
            read => read,
        };
        let mut head = [0; 12];
        read(&mut head, 0)?;
        if &head[..8] != MAGIC {
            return Err(damaged("wrong magic number"));
        }
        let meta_len = u32::from_be_bytes([head[8], head[9], head[10], head[11]]) as usize;
        if meta_len > META_BYTES_MAX {
            return Err(damaged("metadata too long"));
        }
        let mut meta = vec![0; meta_len];
        read(&mut meta, 12)?;
        let meta =
            pb::SnapshotMeta::decode(meta.as_slice()).map_err(|_| damaged("invalid metadata"))?;
        let meta = snapshot_meta_from_wire(meta).map_err(|_| damaged("invalid metadata"))?;
        let mut len = [0; 8];
        let len_offset = 12 + meta_len as u64;
        read(&mut len, len_offset)?;
        let state_offset = len_offset + 8;
        let state_len = u64::from_be_bytes(len);
        if Some(file.metadata()?.len()) != state_len.checked_add(state_offset + CHECKSUM_BYTES) {
            return Err(damaged("length"));
        }
        let mut stored = [0; 8];
        read(&mut stored, state_offset + state_len)?;
        let (whole, state_checksum) = checksums(&file, state_offset, state_len)?;
        if u64::from_be_bytes(stored) != whole {
            return Err(damaged("checksum"));
        }
        let handle = FileHandle {
            file,
            path: Mutex::new(path),
            temporary: Mutex::new(false),
        };
        Ok(Self {
            meta,
            handle: Arc::new(handle),
            state_offset,
            state_len,
            state_checksum,
            damaged: Arc::default(),
        })
    }

    /// Reads a chunk of the state. Blocks.
    pub(crate) fn read(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        let left = usize::try_from(self.state_len.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut chunk = vec![0; len.min(left)];
        self.handle
            .file
            .read_exact_at(&mut chunk, self.state_offset + offset)?;
        Ok(Bytes::from(chunk))
    }

    /// Reads the whole state. Blocks.
    pub(crate) fn state(&self) -> io::Result<Bytes> {
        let state = self.read(
            0,
            usize::try_from(self.state_len).map_err(io::Error::other)?,
        )?;
        match xxh3_64(&state) == self.state_checksum {
            true => Ok(state),
            false => Err(self.wrong_checksum()),
        }
    }
}

/// XXH3-64 of the file up to the end of its state, and of its state.
fn checksums(file: &File, state_offset: u64, state_len: u64) -> io::Result<(u64, u64)> {
    let (mut whole, mut state) = (Xxh3::new(), Xxh3::new());
    let mut buffer = vec![0; READ_BYTES];
    let mut at = 0;
    while at < state_offset + state_len {
        // Each read covers either the header or the state, never both.
        let (hash_state, end) = match at < state_offset {
            true => (false, state_offset),
            false => (true, state_offset + state_len),
        };
        let left = usize::try_from(end - at).unwrap_or(READ_BYTES);
        let chunk = &mut buffer[..left.min(READ_BYTES)];
        file.read_exact_at(chunk, at)?;
        whole.update(chunk);
        if hash_state {
            state.update(chunk);
        }
        at += chunk.len() as u64;
    }
    Ok((whole.digest(), state.digest()))
}

/// A snapshot being written.
pub(crate) struct SnapshotWriter {
    /// Removed when dropped unfinished.
    handle: FileHandle,
    meta: SnapshotMeta,
    /// The offset of the state in the file.
    state_offset: u64,
    /// Bytes of state so far.
    pub(crate) state_len: u64,
}

impl SnapshotWriter {
    fn begin(path: PathBuf, meta: SnapshotMeta) -> io::Result<Self> {
        let file = private::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(&path)?;
        let handle = FileHandle {
            file,
            path: Mutex::new(path),
            temporary: Mutex::new(true),
        };
        let wire = snapshot_meta_to_wire(&meta).encode_to_vec();
        let mut head = Vec::with_capacity(20 + wire.len());
        head.extend_from_slice(MAGIC);
        let meta_len = u32::try_from(wire.len()).map_err(io::Error::other)?;
        head.extend_from_slice(&meta_len.to_be_bytes());
        head.extend_from_slice(&wire);
        // The length of the state is not known yet: `finish` writes it.
        head.extend_from_slice(&[0; 8]);
        (&handle.file).write_all(&head)?;
        let state_offset = head.len() as u64;
        Ok(Self {
            handle,
            meta,
            state_offset,
            state_len: 0,
        })
    }

    /// Appends a chunk of the state. Blocks.
    pub(crate) fn write(&mut self, chunk: &[u8]) -> io::Result<()> {
        (&self.handle.file).write_all(chunk)?;
        self.state_len += chunk.len() as u64;
        Ok(())
    }

    /// Completes and syncs the file. [`SnapshotStore::keep`] gives it its final name. Blocks.
    pub(crate) fn finish(self) -> io::Result<SnapshotFile> {
        let file = &self.handle.file;
        file.write_all_at(&self.state_len.to_be_bytes(), self.state_offset - 8)?;
        // The checksum is computed by reading back, because the length precedes the state.
        let (whole, state_checksum) = checksums(file, self.state_offset, self.state_len)?;
        let end = self.state_offset + self.state_len;
        file.write_all_at(&whole.to_be_bytes(), end)?;
        file.sync_all()?;
        Ok(SnapshotFile {
            meta: self.meta,
            handle: Arc::new(self.handle),
            state_offset: self.state_offset,
            state_len: self.state_len,
            state_checksum,
            damaged: Arc::default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{StoredMembership, log_id};

    fn meta(index: u64) -> SnapshotMeta {
        let last_membership = StoredMembership::default();
        SnapshotMeta {
            last_log_id: Some(log_id(1, index)),
            last_membership,
        }
    }

    fn kept(store: &SnapshotStore, index: u64, state: &[u8]) -> SnapshotFile {
        let mut writer = store.begin(meta(index)).unwrap();
        writer.write(state).unwrap();
        let file = writer.finish().unwrap();
        store.keep(&file).unwrap();
        file
    }

    #[test]
    fn the_newest_snapshot_is_kept_and_older_ones_are_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let store = SnapshotStore::open(dir.path().to_owned()).unwrap();
        let old = kept(&store, 5, b"old");
        kept(&store, 9, b"new state");
        drop(store.begin(meta(11)).unwrap());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        assert_eq!(
            old.state().unwrap(),
            "old",
            "a sender may still be reading it"
        );

        let store = SnapshotStore::open(dir.path().to_owned()).unwrap();
        let current = store.current().unwrap();
        assert_eq!(current.meta, meta(9));
        assert_eq!(current.state().unwrap(), "new state");
        assert_eq!(current.read(4, 100).unwrap(), "state");
    }

    struct State(&'static [u8]);

    impl FrozenState for State {
        fn encode(&self) -> Bytes {
            Bytes::from_static(self.0)
        }
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /dev/full")]
    fn the_previous_snapshot_stays_current_when_the_disk_is_full() {
        let dir = tempfile::tempdir().unwrap();
        let store = SnapshotStore::open(dir.path().to_owned()).unwrap();
        // The next temporary file is on a full disk.
        let fill = |number| {
            let next = dir.path().join(format!("snap-{number}.tmp"));
            std::os::unix::fs::symlink("/dev/full", next).unwrap();
        };
        fill(0);
        let made = store.make(meta(5), &State(b"first")).unwrap();
        assert_eq!((made.meta.last_log_id, store.skipped()), (None, 1));
        assert!(store.current().is_none());
        store.make(meta(7), &State(b"second")).unwrap();
        fill(2);
        let made = store.make(meta(9), &State(b"third")).unwrap();
        assert_eq!((made.meta, store.skipped()), (meta(7), 2));
        assert_eq!(store.current().unwrap().state().unwrap(), "second");
    }

    #[test]
    fn a_stopped_node_does_not_delete_the_temporary_file_of_the_next_one() {
        let dir = tempfile::tempdir().unwrap();
        let open = || SnapshotStore::open(dir.path().to_owned()).unwrap();
        let abandoned = open().begin(meta(5)).unwrap();
        let store = open();
        let writer = store.begin(meta(7)).unwrap();
        drop(abandoned);
        store.keep(&writer.finish().unwrap()).unwrap();
        assert_eq!(open().current().unwrap().meta, meta(7));
    }

    #[test]
    fn a_snapshot_with_one_flipped_bit_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let store = SnapshotStore::open(dir.path().to_owned()).unwrap();
        kept(&store, 5, b"some state");
        let path = dir.path().join("snap-00000000000000000005");
        let mut bytes = fs::read(&path).unwrap();
        let middle = bytes.len() - 12;
        bytes[middle] ^= 1;
        fs::write(&path, bytes).unwrap();
        assert!(store.current().unwrap().state().is_err());
        let store = SnapshotStore::open(dir.path().to_owned()).unwrap();
        assert!(store.current().is_none());
        assert_eq!(store.damaged_at_start, Some(5));
    }

    const NAME: &str = "snap-00000000000000000005";

    /// Builds a file with a valid checksum.
    fn sealed(meta: &[u8], state_len: u64, state: &[u8]) -> Vec<u8> {
        let meta_len = u32::try_from(meta.len()).unwrap().to_be_bytes();
        let bytes = [&MAGIC[..], &meta_len, meta, &state_len.to_be_bytes(), state].concat();
        [
            &bytes[..],
            &xxhash_rust::xxh3::xxh3_64(&bytes).to_be_bytes(),
        ]
        .concat()
    }

    #[test]
    fn fuzz_snapshot_files() {
        let dir = tempfile::tempdir().unwrap();
        let valid = crate::tests::fuzz::snapshot_meta(5).encode_to_vec();
        roomcast_types::fuzz::run(1500, |mutator| {
            let bytes = match mutator.below(4) {
                0 => mutator.bytes(&sealed(&valid, 5, b"state")),
                1 => sealed(&valid, mutator.number(5), b"state"),
                _ => sealed(&mutator.protobuf(&valid), 5, b"state"),
            };
            roomcast_types::fuzz::replace_file(&dir.path().join(NAME), &bytes);
            let opened = newest(dir.path());
            match &opened {
                Ok(file) => {
                    let file = file.as_ref().unwrap();
                    assert_eq!(file.state().unwrap(), "state");
                    assert!(file.meta.last_log_id.is_none_or(|id| id.index < u64::MAX));
                }
                Err(error) => assert!(error.to_string().contains(NAME), "{error}"),
            }
            opened.is_ok()
        });
    }

    #[test]
    fn a_truncated_file_and_an_impossible_length_are_reported_with_the_file_name() {
        let dir = tempfile::tempdir().unwrap();
        let meta = snapshot_meta_to_wire(&meta(5)).encode_to_vec();
        let whole = sealed(&meta, 5, b"state");
        let truncated = (0..whole.len()).map(|len| whole[..len].to_vec());
        for bytes in truncated.chain([sealed(&meta, u64::MAX, b"state")]) {
            fs::write(dir.path().join(NAME), bytes).unwrap();
            let error = newest(dir.path()).unwrap_err().to_string();
            assert!(error.contains(&format!("{NAME} is damaged")), "{error}");
        }
    }

    #[test]
    fn an_error_that_is_not_damage_fails_the_start() {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("missing", dir.path().join(NAME)).unwrap();
        let error = SnapshotStore::open(dir.path().to_owned()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_snapshot_is_skipped_if_the_previous_one_would_not_fit_again() {
        let dir = tempfile::tempdir().unwrap();
        let store = SnapshotStore::open(dir.path().to_owned()).unwrap();
        kept(&store, 5, b"old");
        store.current.lock().as_mut().unwrap().state_len = u64::MAX;
        let made = store.make(meta(9), &State(b"new")).unwrap();
        assert_eq!((made.meta, store.skipped()), (meta(5), 1));
    }

    #[test]
    fn a_damaged_snapshot_is_emptied_and_removed_but_its_replacement_is_not() {
        for index in [4, 5] {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join(NAME), "damaged").unwrap();
            let store = SnapshotStore::open(dir.path().to_owned()).unwrap();
            store.empty_damaged().unwrap();
            assert!(fs::read(dir.path().join(NAME)).unwrap().is_empty());
            kept(&store, index, b"new");
            store.empty_damaged().unwrap();
            store.remove_damaged().unwrap();
            assert_eq!(newest(dir.path()).unwrap().unwrap().meta, meta(index));
        }
    }
}
