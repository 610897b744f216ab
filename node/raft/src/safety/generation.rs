//! Detects that a data directory is older than one that this node has already used (`life.json`).
//!
//! An old disk is as dangerous as a lost one: the node has forgotten entries that it acknowledged
//! and votes that it granted. There are two kinds of evidence:
//!
//! - The file records its own inode and creation time, so a copied directory is recognised.
//! - The directory has a generation number, which grows at every start and every minute. Peers
//!   remember it. A node that returns with a lower number has an old disk, such as a restored
//!   volume or a snapshot of a virtual machine.
//!
//! With every `Identify` and vote request, nodes exchange their own generation and the one that
//! they remember of the peer.
//!
//! Peers learn the generation about once a minute, so they can miss a rollback to a volume snapshot
//! that was taken in the last minute before the node was killed. The leader then sends the lost
//! entries again, as it does to a slow node. Until then, the node can help to elect a leader that
//! lacks committed entries. The manual therefore requires the marker file `rolled-back`.
//!
//! One case is detected too late: a volume was rolled back, and no running node has been up since
//! then. If the node with that disk votes twice in one term, a node that followed the first leader
//! does not follow the second, and reports the conflict (`roomcast_replicas_differ`).

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use parking_lot::Mutex;
use roomcast_platform::edge::is_planted;
use roomcast_platform::files::{SmallFiles, is_damage, read_json};
use roomcast_proto::command::NewEpoch;
use roomcast_proto::peer as pb;
use roomcast_types::ids::{GroupId, NodeId};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::safety::barrier::VoteBarrier;
use crate::safety::rollback::Rollbacks;

pub(crate) const FILE_NAME: &str = "life.json";
/// A marker file by which an operator confirms that a copy was made after the node last stopped. It
/// is valid for one start.
const NEWEST_MARKER: &str = "newest";
/// A marker file by which an operator reports a rollback that no node can detect. The directory
/// then counts as a copy.
const ROLLED_BACK_MARKER: &str = "rolled-back";

/// The content of the file.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Stored {
    /// The inode and creation time (in nanoseconds) of this file. They differ in a copy.
    inode: u64,
    born: u64,
    /// The generation. It grows at every start and while the node runs.
    number: u64,
    /// The node may lack acknowledged entries and must not vote.
    doubtful: bool,
    /// A peer or the operator has reported that this disk is old. `newest` cannot override that.
    outdated: bool,
    /// The last known generation of each peer.
    peers: BTreeMap<NodeId, Generation>,
    #[serde(default)]
    rollbacks: Rollbacks,
}

/// A disk generation of another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Generation {
    /// A random id of one run of the node's process.
    run: u64,
    number: u64,
}

impl Generation {
    fn to_wire(self) -> pb::Life {
        pb::Life {
            run: self.run,
            number: self.number,
            since: 0,
        }
    }
}

#[derive(Debug)]
struct State {
    stored: Stored,
    /// The generation at which the directory was last known to be current.
    since: u64,
    /// The generation and `since` that are durable. Peers are never told more, because a crash
    /// would then make this disk look old.
    durable: (u64, u64),
}

/// This node's disk generation, and the last known ones of its peers.
#[derive(Debug)]
pub(crate) struct Generations {
    files: SmallFiles,
    pub(crate) run: u64,
    state: Mutex<State>,
    /// Serializes writes of the file. Holds the operator's marker until a write has recorded it.
    writing: Mutex<Option<PathBuf>>,
    /// Closed when this node's disk turns out to be old.
    pub(crate) barrier: Arc<VoteBarrier>,
    /// Notified when the file needs to be written.
    pub(crate) changed: Notify,
}

impl Generations {
    /// Starts a new generation. Closes the vote barrier if the directory is a copy or was already
    /// in doubt. A directory of an earlier version has no file and counts as current. Blocks.
    pub(crate) fn begin(files: SmallFiles, run: u64) -> io::Result<Self> {
        let dir = files.dir();
        let barrier = Arc::new(VoteBarrier::default());
        let (mut stored, is_copy) = read(dir)?;
        let is_vouched_for = fs::remove_file(dir.join(NEWEST_MARKER)).is_ok();
        let marker = dir.join(ROLLED_BACK_MARKER);
        let marker = marker.try_exists()?.then_some(marker);
        if marker.is_some() {
            tracing::warn!(
                dir = %dir.display(),
                "this data directory is marked as rolled back: the node does not vote until it \
                 has caught up"
            );
            stored.outdated = true;
        }
        if stored.outdated {
            barrier.close();
        } else if (is_copy || stored.doubtful) && !is_vouched_for {
            let reason = match is_copy {
                true => "is a copy and may be old",
                false => "is still in doubt after damage or a copy",
            };
            tracing::warn!(
                dir = %dir.display(),
                "this data directory {reason}: the node does not vote until it \
                 has caught up. If the copy was made after the node last stopped, create an empty \
                 file `newest` in the directory and restart the node"
            );
            barrier.close();
        }
        let since = stored.number;
        stored.number = since.saturating_add(1);
        Ok(Self {
            files,
            run,
            state: Mutex::new(State {
                stored,
                since,
                durable: (since, since),
            }),
            writing: Mutex::new(marker),
            barrier,
            changed: Notify::new(),
        })
    }

    /// Replaces the file durably. Blocks.
    pub(crate) fn store(&self) -> io::Result<()> {
        let mut marker = roomcast_platform::edge::lock_for_io(&self.writing);
        let (mut stored, since) = {
            let mut state = self.state.lock();
            state.stored.doubtful = self.barrier.is_in_doubt();
            state.stored.outdated &= state.stored.doubtful;
            (state.stored.clone(), state.since)
        };
        self.files.replace_with(FILE_NAME, |file| {
            (stored.inode, stored.born) = file_identity(file);
            stored.clone()
        })?;
        self.state.lock().durable = (stored.number, since);
        if let Some(marker) = marker.take() {
            fs::remove_file(marker)?;
        }
        Ok(())
    }

    /// Increments the generation, so that any earlier copy of the disk becomes old.
    pub(crate) fn advance(&self) {
        let number = &mut self.state.lock().stored.number;
        *number = number.saturating_add(1);
    }

    pub(crate) fn record_rollback(&self, group: GroupId, new: NewEpoch) {
        self.state.lock().stored.rollbacks.record(group, new);
        self.changed.notify_one();
    }

    pub(crate) fn required_epoch(&self, group: GroupId) -> Option<NewEpoch> {
        self.state.lock().stored.rollbacks.required_epoch(group)
    }

    /// Returns when a rollback last may have lost acknowledged entries, in Unix milliseconds.
    pub(crate) fn latest_loss_ms(&self) -> Option<u64> {
        self.state.lock().stored.rollbacks.latest_loss_ms()
    }

    /// Returns the generations to send to a peer.
    pub(crate) fn for_peer(&self, to: NodeId) -> pb::Lives {
        let state = self.state.lock();
        let own = pb::Life {
            run: self.run,
            number: state.durable.0,
            since: state.durable.1,
        };
        let known = state
            .stored
            .peers
            .get(&to)
            .map(|generation| generation.to_wire());
        pb::Lives {
            own: Some(own),
            known,
            rollbacks: state.stored.rollbacks.to_wire(),
        }
    }

    /// Adds the generations to a request. Any node may respond at the address, so each known
    /// generation is keyed by its node.
    pub(crate) fn add_to(&self, request: &mut pb::IdentifyRequest) {
        request.lives = Some(pb::Lives {
            known: None,
            ..self.for_peer(request.from)
        });
        let state = self.state.lock();
        let known = state.stored.peers.iter();
        request.known_lives = known
            .map(|(id, generation)| (*id, generation.to_wire()))
            .collect();
    }

    /// Processes the generations in a request. The sender does not know which node is at this
    /// address, so this node's generation is in `known_lives`.
    pub(crate) fn on_request(&self, own: NodeId, request: &pb::IdentifyRequest) {
        let mut known = request.known_lives.get(&own);
        if is_planted("generation-of-previous-node") {
            known = known.or(request.known_lives.get(&own.wrapping_sub(1)));
        }
        let generations = pb::Lives {
            known: known.copied(),
            ..request.lives.clone().unwrap_or_default()
        };
        self.observe(request.from, Some(&generations));
    }

    /// Processes the generations that a peer has sent. Returns false if the peer runs on an old
    /// disk. A message without generations proves nothing.
    pub(crate) fn observe(&self, from: NodeId, received: Option<&pb::Lives>) -> bool {
        let Some(received) = received else {
            return true;
        };
        let mut state = self.state.lock();
        if state.stored.rollbacks.merge(&received.rollbacks) {
            self.changed.notify_one();
        }
        if let Some(known) = received.known
            && known.run != self.run
            && known.number > state.since
        {
            tracing::error!(
                says = from,
                life = state.since,
                newest = known.number,
                "this node's disk is out of date: the node does not vote until it has caught up"
            );
            state.since = known.number;
            state.stored.outdated = true;
            state.stored.number = state.stored.number.max(known.number).saturating_add(1);
            self.barrier.close();
            self.changed.notify_one();
        }
        let Some(own) = received.own else {
            return true;
        };
        let generation = Generation {
            run: own.run,
            number: own.number,
        };
        match state.stored.peers.get(&from) {
            Some(known) if known.run != generation.run && known.number > own.since => return false,
            Some(known) if known.run == generation.run && known.number >= generation.number => {}
            _ => {
                state.stored.peers.insert(from, generation);
                self.changed.notify_one();
            }
        }
        true
    }
}

/// Whether the data directory of a stopped node may be older than the one that it used last.
pub(crate) fn is_in_doubt(dir: &Path) -> bool {
    match read(dir) {
        Ok((stored, is_copy)) => is_copy || stored.doubtful || stored.outdated,
        Err(_) => true,
    }
}

/// Reads the file, and returns whether it is a copy.
fn read(dir: &Path) -> io::Result<(Stored, bool)> {
    let path = dir.join(FILE_NAME);
    match read_json::<Stored>(dir, FILE_NAME) {
        Ok(stored) => {
            let is_copy = match fs::metadata(path) {
                Err(error) if is_damage(&error) => true,
                file => !is_same_file((stored.inode, stored.born), file_identity(&file?)),
            };
            Ok((stored, is_copy))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok((Stored::default(), false)),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            tracing::warn!(path = %path.display(), %error,
                "life.json is damaged; treating the data directory as a copy");
            Ok((Stored::default(), true))
        }
        Err(error) => Err(error),
    }
}

/// Whether two pairs of inode and creation time identify the same file. The creation time decides,
/// because some file systems renumber inodes at every mount. The inode decides if a creation time
/// is unknown, as it may be before a system update.
fn is_same_file(written: (u64, u64), found: (u64, u64)) -> bool {
    match (written.1, found.1) {
        (0, _) | (_, 0) => written.0 == found.0,
        (written, found) => written == found,
    }
}

/// Returns a file's inode and creation time (0 if the file system has none). Neither changes when
/// the directory is moved or gets another owner.
fn file_identity(file: &fs::Metadata) -> (u64, u64) {
    let born = file.created().ok();
    let born = born.and_then(|born| born.duration_since(UNIX_EPOCH).ok());
    let nanoseconds = born.map_or(0, |born| u64::try_from(born.as_nanos()).unwrap_or(u64::MAX));
    (file.ino(), nanoseconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts a node on a directory, with this run id.
    fn start(dir: &Path, run: u64) -> Generations {
        let generations = Generations::begin(SmallFiles::new(dir), run).unwrap();
        generations.store().unwrap();
        generations
    }

    /// Starts a node on a file system that was rolled back to this generation.
    fn put_back(dir: &Path, run: u64, number: u64) -> Generations {
        let generations = Generations::begin(SmallFiles::new(dir), run).unwrap();
        {
            let mut state = generations.state.lock();
            state.since = number;
            state.stored.number = number + 1;
        }
        generations.store().unwrap();
        generations
    }

    /// Exchanges generations, and returns whether the first node trusts the second one's disk.
    fn meet(one: &Generations, two: &Generations) -> bool {
        two.observe(1, Some(&one.for_peer(2)));
        one.observe(2, Some(&two.for_peer(1)))
    }

    #[test]
    fn a_copied_directory_closes_the_vote_barrier_and_a_moved_one_does_not() {
        let root = tempfile::tempdir().unwrap();
        let (here, there) = (root.path().join("a"), root.path().join("b"));
        fs::create_dir_all(&here).unwrap();
        fs::create_dir_all(&there).unwrap();
        assert!(
            !start(&here, 1).barrier.is_closed(),
            "as of the version before"
        );
        assert!(!start(&here, 2).barrier.is_closed());
        // Creation times differ only after a tick of the system clock.
        std::thread::sleep(std::time::Duration::from_millis(20));
        fs::copy(here.join(FILE_NAME), there.join(FILE_NAME)).unwrap();
        assert!(start(&there, 3).barrier.is_closed());
        assert!(
            start(&there, 4).barrier.is_closed(),
            "until it has caught up"
        );
        fs::write(there.join(NEWEST_MARKER), "").unwrap();
        assert!(
            !start(&there, 4).barrier.is_closed(),
            "the operator marked this disk as the newest"
        );
        assert!(!start(&there, 4).barrier.is_closed());
        fs::rename(&here, root.path().join("c")).unwrap();
        assert!(!start(&root.path().join("c"), 5).barrier.is_closed());
        fs::remove_file(there.join("life.json.copy")).unwrap();
        fs::write(there.join(FILE_NAME), "{").unwrap();
        assert!(start(&there, 6).barrier.is_closed(), "damaged");
    }

    #[test]
    fn a_repair_does_not_hide_that_a_directory_is_a_copy() {
        let dirs = [1, 2].map(|_| tempfile::tempdir().unwrap());
        let (here, there) = (dirs[0].path(), dirs[1].path());
        start(here, 1);
        // Creation times differ only after a tick of the system clock.
        std::thread::sleep(std::time::Duration::from_millis(20));
        fs::copy(here.join("life.json.copy"), there.join("life.json.copy")).unwrap();
        for dir in [here, there] {
            fs::write(dir.join(FILE_NAME), "{").unwrap();
            assert_eq!(SmallFiles::new(dir).repair(FILE_NAME).unwrap(), [FILE_NAME]);
            assert_eq!(is_in_doubt(dir), dir == there);
        }
    }

    #[test]
    fn the_marker_of_a_rollback_outlasts_a_crash_and_counts_once() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(ROLLED_BACK_MARKER), "").unwrap();
        drop(Generations::begin(SmallFiles::new(dir.path()), 1).unwrap());
        assert!(start(dir.path(), 2).barrier.is_closed());
        let last = start(dir.path(), 3);
        assert!(last.barrier.is_closed());
        last.barrier.needs(Vec::new());
        assert!(last.barrier.open());
        last.store().unwrap();
        assert!(!start(dir.path(), 4).barrier.is_closed());
    }

    #[test]
    fn the_latest_rollback_reaches_the_peers_and_outlasts_their_restart() {
        let dirs = [1, 2].map(|_| tempfile::tempdir().unwrap());
        let (one, two) = (start(dirs[0].path(), 1), start(dirs[1].path(), 2));
        let new = |epoch| NewEpoch {
            epoch,
            shared_through: 5,
            loss: 9,
        };
        two.record_rollback(1, new(9));
        meet(&one, &two);
        // A later rollback without damage keeps the loss.
        one.record_rollback(1, NewEpoch { loss: 0, ..new(8) });
        meet(&one, &two);
        two.store().unwrap();
        for node in [one, start(dirs[1].path(), 3)] {
            assert_eq!(
                [0, 1].map(|it| node.required_epoch(it)),
                [None, Some(new(8))]
            );
            assert!(node.latest_loss_ms().is_some());
        }
    }

    #[test]
    fn a_file_is_identified_by_its_creation_time_or_else_by_its_inode() {
        assert!(is_same_file((1, 7), (1, 7)) && is_same_file((1, 7), (2, 7)));
        assert!(
            !is_same_file((1, 7), (1, 8)),
            "a copy may get the same inode"
        );
        assert!(is_same_file((1, 0), (1, 7)) && is_same_file((1, 7), (1, 0)));
        assert!(!is_same_file((1, 0), (2, 7)) && !is_same_file((1, 0), (2, 0)));
    }

    /// The whole file system was rolled back, so no file shows it.
    #[test]
    fn peers_detect_a_rolled_back_disk_by_its_generation() {
        let root = tempfile::tempdir().unwrap();
        let dirs = [1, 2].map(|n| root.path().join(n.to_string()));
        dirs.iter().for_each(|dir| fs::create_dir(dir).unwrap());
        let one = start(&dirs[0], 1);
        let first = start(&dirs[1], 2);
        assert!(meet(&one, &first) && meet(&one, &first));
        drop(first);
        let restarted = start(&dirs[1], 3);
        assert!(meet(&one, &restarted) && !restarted.barrier.is_closed());
        let old = put_back(&dirs[1], 4, 1);
        assert!(
            !one.observe(2, Some(&old.for_peer(1))),
            "it has been further"
        );
        assert!(!meet(&one, &old) && old.barrier.is_closed(), "it hears so");
        old.store().unwrap();
        assert!(meet(&one, &old), "from now on it is the newest");
        fs::write(dirs[1].join(NEWEST_MARKER), "").unwrap();
        assert!(
            start(&dirs[1], 5).barrier.is_closed(),
            "the operator marked the wrong disk as the newest"
        );

        restarted.advance();
        restarted.store().unwrap();
        assert!(
            !one.observe(2, Some(&restarted.for_peer(1))),
            "the other way round"
        );
        assert!(one.observe(2, None), "no generations prove nothing");
    }

    #[test]
    fn a_reported_generation_applies_only_to_the_node_that_it_names() {
        let root = tempfile::tempdir().unwrap();
        let dirs = [1, 3, 4].map(|n| root.path().join(n.to_string()));
        dirs.iter().for_each(|dir| fs::create_dir(dir).unwrap());
        let (one, three) = (start(&dirs[0], 1), put_back(&dirs[1], 2, 50));
        one.observe(3, Some(&three.for_peer(1)));
        let mut request = pb::IdentifyRequest {
            from: 1,
            ..pb::IdentifyRequest::default()
        };
        one.add_to(&mut request);
        let successor = start(&dirs[2], 3);
        successor.on_request(4, &request);
        let of_version_0_1 = pb::IdentifyRequest {
            from: 1,
            lives: Some(one.for_peer(3)),
            ..pb::IdentifyRequest::default()
        };
        successor.on_request(4, &of_version_0_1);
        assert!(
            !successor.barrier.is_closed(),
            "node 4 has node 3's address"
        );
        let old = put_back(&dirs[1], 4, 1);
        old.on_request(3, &request);
        assert!(old.barrier.is_closed());
    }

    #[test]
    fn a_copy_of_a_running_disk_is_stale_once_the_generation_advances() {
        let root = tempfile::tempdir().unwrap();
        let dirs = [1, 2].map(|n| root.path().join(n.to_string()));
        dirs.iter().for_each(|dir| fs::create_dir(dir).unwrap());
        let (one, two) = (start(&dirs[0], 1), start(&dirs[1], 2));
        assert!(meet(&one, &two));
        let copied = two.state.lock().stored.number;
        two.advance();
        two.store().unwrap();
        assert!(meet(&one, &two));
        let old = put_back(&dirs[1], 3, copied);
        meet(&one, &old);
        assert!(old.barrier.is_closed());
    }

    #[test]
    fn the_highest_generation_in_the_file_or_from_a_peer_does_not_overflow() {
        let dir = tempfile::tempdir().unwrap();
        let generations = start(dir.path(), 1);
        let known = Some(pb::Life {
            run: 9,
            number: u64::MAX,
            since: 0,
        });
        let lives = pb::Lives {
            known,
            ..pb::Lives::default()
        };
        generations.observe(2, Some(&lives));
        generations.advance();
        generations.store().unwrap();
        let own = start(dir.path(), 2).for_peer(2).own.unwrap();
        assert_eq!(own.number, u64::MAX);
    }

    #[test]
    fn a_file_with_invalid_utf8_is_treated_like_any_other_damaged_file() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(FILE_NAME), b"{\xff").unwrap();
        assert!(start(dir.path(), 1).barrier.is_closed());
    }
}
