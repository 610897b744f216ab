//! Runs random histories of truncations, snapshot installs, erasures and crashes, and checks what
//! the files contain at rest.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::super::frame::{HEADER_BYTES, Kind};
use super::super::segment::SegmentReader;
use super::super::segment_id::SegmentId;
use super::*;

const SEEDS: u64 = 40;
const STEPS: usize = 300;
/// The first entries of each group, which fill the oldest segments.
const OLDEST: u64 = 12;

/// Retains the oldest entries whole, and a part of a few later ones.
#[derive(Clone, Copy)]
struct Kept {
    /// One of the oldest entries is no longer retained, and another one only in part.
    has_deletions: bool,
}

const BEFORE_DELETIONS: Kept = Kept {
    has_deletions: false,
};
const AFTER_DELETIONS: Kept = Kept {
    has_deletions: true,
};

impl Kept {
    fn part(self, index: u64) -> Option<Part> {
        let bytes = match index {
            1 if self.has_deletions => return None,
            7 if self.has_deletions => 250,
            ..OLDEST => u32::MAX,
            _ if index.is_multiple_of(16) => 2 * retained_bytes(index),
            _ => return None,
        };
        Some(Part {
            index,
            number: bytes,
            bytes,
        })
    }

    fn payload(self, group: u32, term: u64, index: u64) -> Option<Bytes> {
        let whole = payload(group, term, index);
        Some(trimmed(&whole, &[self.part(index)?.number]).unwrap_or(whole))
    }
}

impl RetainedHistory for Kept {
    fn first(&self, _: u32) -> u64 {
        0
    }

    fn retained(&self, _: u32, indexes: RangeInclusive<u64>) -> Option<Vec<Part>> {
        Some(indexes.filter_map(|index| self.part(index)).collect())
    }

    fn trim(&self, payload: &Bytes, parts: &[u32]) -> Option<Bytes> {
        trimmed(payload, parts)
    }
}

/// The group, the index and the payload of entries, in ascending order.
type Entries = Vec<(u32, u64, Bytes)>;

/// Reads every entry frame of every file, whether or not the log refers to it.
fn stored(disk: &SimulatedDisk) -> Entries {
    let mut entries = Vec::new();
    let files = disk.files();
    for id in files.iter().filter_map(|(name, _)| SegmentId::of(name)) {
        let mut reader = SegmentReader::open(disk, id, options().owner).unwrap();
        while let Some(frame) = reader.next_frame().unwrap() {
            if frame.head.kind == Kind::Entry {
                entries.push((frame.head.group, frame.head.index, frame.payload));
            }
        }
    }
    entries.sort();
    entries
}

/// A log with its model.
struct Run {
    seed: u64,
    random: StdRng,
    disk: SimulatedDisk,
    wal: Wal,
    model: Vec<Expected>,
    kept: Kept,
    term: u64,
}

impl Run {
    fn new(seed: u64) -> Self {
        let disk = SimulatedDisk::default();
        let mut run = Self {
            seed,
            random: StdRng::seed_from_u64(seed),
            wal: open(&disk).unwrap(),
            disk,
            model: vec![Expected::default(); GROUPS as usize],
            kept: BEFORE_DELETIONS,
            term: 1,
        };
        for group in 0..GROUPS {
            run.steps(&[
                Step::Append(group, 1, OLDEST),
                Step::Purge(group, OLDEST - 1),
            ]);
        }
        run
    }

    /// Runs a random history, after which Raft has purged everything.
    fn random(seed: u64, erases: bool) -> Self {
        let mut run = Self::new(seed);
        for _ in 0..STEPS {
            if run.random.random_ratio(1, 15) {
                let later = run.random.random_range(0..40);
                run.disk.crash_at(run.disk.operations() + later);
            }
            if erases && run.random.random_ratio(1, 20) && run.wal.begin_erasure().is_err() {
                run.restart(vec![run.model.clone()]);
            }
            let steps = run.choose();
            run.steps(&steps);
        }
        run.restart(vec![run.model.clone()]);
        for group in 0..GROUPS {
            let marks = run.wal.group(group).marks();
            if marks.first() < marks.next() {
                run.steps(&[Step::Purge(group, marks.next() - 1)]);
            }
        }
        run
    }

    fn choose(&mut self) -> Vec<Step> {
        let group = self.random.random_range(0..GROUPS);
        let marks = self.wal.group(group).marks();
        let (first, next) = (marks.first(), marks.next());
        let count = self.random.random_range(1..10);
        match self.random.random_range(0..20) {
            0..3 if first < next => {
                self.term += 1;
                vec![Step::Truncate(group, self.random.random_range(first..next))]
            }
            3..5 if first < next => vec![Step::Purge(group, self.random.random_range(first..next))],
            5..7 if first < next => vec![Step::Purge(group, next - 1)],
            7 => {
                self.term += 1;
                let jump = Step::Jump(group, self.term, next + count);
                vec![jump, Step::Backfill(group, self.term, first, count)]
            }
            8..12 => vec![Step::Reclaim],
            _ => vec![Step::Append(group, self.term, count)],
        }
    }

    /// Runs steps until one of them meets a crash.
    fn steps(&mut self, steps: &[Step]) {
        for step in steps {
            let mut allowed = step.expect(&self.model);
            let result = match step {
                Step::Reclaim => self.wal.reclaim(&self.kept).map(drop),
                step => step.run(&self.wal),
            };
            if result.is_err() {
                return self.restart(allowed);
            }
            self.model = allowed.pop().unwrap();
        }
    }

    /// Restarts after a power loss. The log must match one of the allowed models.
    fn restart(&mut self, allowed: Vec<Vec<Expected>>) {
        let seed = self.seed;
        self.disk = self.disk.reboot(self.random.random());
        self.wal = open(&self.disk).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        self.wal.sync().unwrap();
        let matches = |model: &Vec<_>| (0..).zip(model).all(|(id, log)| self.matches(id, log));
        let model = allowed.into_iter().find(matches);
        self.model = model.unwrap_or_else(|| panic!("seed {seed}: the log differs from its model"));
    }

    /// Whether a group has all needed entries, and no entry that was discarded.
    fn matches(&self, group: u32, model: &Expected) -> bool {
        let log = self.wal.group(group);
        let marks = log.marks();
        let is_right = |index| {
            let found = log.read(index).unwrap();
            let Some(&term) = model.entries.get(&index) else {
                return found.is_none();
            };
            let needed = match index < marks.first() {
                true => self.kept.payload(group, term, index),
                false => Some(payload(group, term, index)),
            };
            found.map_or(needed.is_none(), |found| {
                found.id.term == term && found.payload.starts_with(&needed.unwrap_or_default())
            })
        };
        (marks.purged, marks.next()) == (model.purged, model.next())
            && (0..model.next() + 10).all(is_right)
    }

    /// Reclaims until the cursors have passed every file several times. Returns the copied bytes.
    fn rest(&self) -> u64 {
        let calls = 2 * self.wal.size().0;
        let reclaim = |_| self.wal.reclaim(&self.kept).unwrap().copied;
        (0..calls).map(reclaim).sum()
    }

    fn erase(&self) -> u64 {
        self.wal.begin_erasure().unwrap();
        let copied = self.rest();
        let due = self.wal.reclaim(&self.kept).unwrap().due_files;
        assert_eq!(due, 0, "seed {}", self.seed);
        copied
    }

    fn retained(&self) -> Entries {
        let mut entries = Vec::new();
        for (group, log) in (0..).zip(&self.model) {
            for (&index, &term) in &log.entries {
                let payload = self.kept.payload(group, term, index);
                entries.extend(payload.map(|payload| (group, index, payload)));
            }
        }
        entries
    }
}

#[test]
fn disk_use_at_rest_follows_the_retained_data_after_any_history() {
    for seed in 0..SEEDS {
        let mut run = Run::random(seed, false);
        run.rest();
        let frames = run.retained().into_iter();
        let retained: usize = frames.map(|entry| HEADER_BYTES + entry.2.len()).sum();
        let used: usize = run.disk.files().iter().map(|(_, bytes)| bytes).sum();
        // One segment is active, and gains of less than half a segment are not worth a copy.
        let bound = 2 * retained + 2 * SEGMENT_BYTES as usize;
        assert!(used <= bound, "seed {seed}: {used} bytes for {retained}");
        run.restart(vec![run.model.clone()]);
    }
}

#[test]
fn an_erasure_leaves_only_the_retained_bytes_after_any_history() {
    for seed in 0..SEEDS {
        let mut run = Run::random(seed, true);
        for kept in [BEFORE_DELETIONS, AFTER_DELETIONS] {
            run.kept = kept;
            run.erase();
            run.restart(vec![run.model.clone()]);
            assert!(stored(&run.disk) == run.retained(), "seed {seed}");
        }
        run.rest();
        assert_eq!(run.erase(), 0, "seed {seed}: nothing is left to erase");
    }
}

#[test]
fn an_erasure_ends_although_the_log_never_regains_its_length_before_a_truncation() {
    let mut run = Run::new(0);
    run.steps(&[Step::Append(0, 1, 30), Step::Truncate(0, OLDEST)]);
    run.erase();
    assert_eq!(stored(&run.disk), run.retained());
}

#[test]
fn a_trimmed_entry_is_not_read_whole_from_the_cache() {
    let run = Run::new(0);
    let log = run.wal.group(0);
    assert!(log.is_cached(OLDEST - 1));
    run.erase();
    assert!(!log.is_cached(OLDEST - 1));
}

/// `roomcast recover` compares this term with that of the snapshot.
#[test]
fn the_term_of_the_last_purged_entry_outlasts_its_segment() {
    let mut run = Run::new(0);
    run.wal.begin_erasure().unwrap();
    run.steps(&[Step::Append(0, 2, 1)]);
    run.wal.reclaim(&NoHistory).unwrap();
    run.steps(&[Step::Truncate(0, OLDEST)]);
    run.wal.close();
    assert_eq!(open(&run.disk).unwrap().group(0).term(OLDEST - 1), Some(1));
}

#[test]
fn an_erasure_copies_a_bounded_amount_per_call_and_waits_for_free_space() {
    let run = Run::new(0);
    run.wal.begin_erasure().unwrap();
    let used: usize = run.disk.files().iter().map(|(_, bytes)| bytes).sum();
    run.disk.set_capacity(Some(used as u64 + 100));
    assert_eq!(run.rest(), 0);
    run.disk.set_capacity(None);
    let step = run.wal.reclaim(&run.kept).unwrap();
    assert!(step.has_more && step.due_files > 0, "{step:?}");
    assert!((1..=2 * u64::from(SEGMENT_BYTES)).contains(&step.copied));
}

#[test]
fn an_erasure_also_replaces_a_damaged_file() {
    let run = Run::new(0);
    let damaged = SegmentId(0).name();
    run.disk.flip(&damaged, 1_000, 0);
    run.wal.begin_erasure().unwrap();
    for _ in 0..10 {
        run.wal.reclaim(&run.kept).ok();
    }
    let mut segments = run.disk.files();
    segments.retain(|(name, _)| name.starts_with("log-"));
    assert_eq!(segments.len(), 1);
    assert!(run.wal.take_replaced());
}
