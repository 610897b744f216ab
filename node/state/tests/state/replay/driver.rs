//! Applies one history of old entries, and hashes what it observes.
//!
//! A state of an old level has no encoding, and so no hash. The driver therefore raises copies of
//! the state as a migration would, and hashes those. It also hashes the effects of every entry.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use roomcast_proto::command::{Command, command::Body};
use roomcast_state::{COMMAND_VERSION, Effect, GroupState, OpResult, Verdict};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use crate::{print, script};

/// The levels that are only replayed.
pub(super) const LEVELS: RangeInclusive<u32> = 1..=10;

/// The level at which the hashes were recorded. Its format is never changed.
const HASHED_LEVEL: u32 = 11;

pub(super) struct Replay {
    name: String,
    state: GroupState,
    digest: Xxh3,
    /// The state is hashed at each index that is a multiple of this.
    stride: u64,
    /// The stored snapshots of this history that are still to come, by index.
    snapshots: BTreeMap<u64, PathBuf>,
    /// The last complete batch of [`Self::ops`].
    sequence: u64,
}

impl Replay {
    pub(super) fn new(name: String, stride: u64) -> Self {
        let snapshots = super::files("snapshots").into_iter();
        let snapshots = snapshots.filter_map(|(stem, path)| {
            let index = stem.strip_prefix(&name)?.strip_prefix('@')?;
            Some((index.parse().expect("an index"), path))
        });
        Self {
            snapshots: snapshots.collect(),
            name,
            state: GroupState::new(),
            digest: Xxh3::new(),
            stride,
            sequence: 0,
        }
    }

    /// Continues the same hash with an empty state.
    pub(super) fn start_again(&mut self) {
        self.state = GroupState::new();
    }

    pub(super) fn index(&self) -> u64 {
        self.state.position().index
    }

    pub(super) fn level(&self) -> u32 {
        self.state.feature_level()
    }

    pub(super) fn apply(&mut self, command: &Command) -> Vec<Effect> {
        let applied = self.state.apply_command(self.index() + 1, command);
        let effects = applied.expect("a known command").effects;
        for effect in &effects {
            self.digest.update(describe(effect).as_bytes());
        }
        self.observe();
        effects
    }

    pub(super) fn restore(&mut self, shared_through: u64) {
        self.state.begin_restored_log(shared_through, 1_000_000);
        self.observe();
    }

    /// Applies a line of a transcript.
    pub(super) fn line(&mut self, line: &str) {
        self.apply(&script::command(line, &[]).expect("a command"));
    }

    /// Applies the next batch of producer 10, in as many entries as it needs.
    pub(super) fn ops(&mut self, lines: &[impl AsRef<str>]) {
        self.sequence += 1;
        let ops = lines.iter().map(|line| script::operation(line.as_ref()));
        let command = Command {
            version: COMMAND_VERSION,
            body: Some(Body::Batch(script::batch(10, self.sequence, ops.collect()))),
            ..Command::default()
        };
        let is_suspension = |effect: &Effect| matches!(effect, Effect::Suspended { .. });
        let ends = (0..1_000).any(|_| !self.apply(&command).iter().any(is_suspension));
        assert!(ends, "the batch does not end");
    }

    /// Continues from a stored snapshot if there is one, and hashes the state if that is due.
    fn observe(&mut self) {
        let index = self.index();
        if let Some(path) = self.snapshots.remove(&index) {
            let bytes = std::fs::read(&path).expect("readable");
            let decoded = GroupState::decode(&bytes).expect("a released snapshot");
            assert!(decoded == self.state, "{} differs", path.display());
            self.state = decoded;
        }
        if index.is_multiple_of(self.stride) {
            self.hash_raised();
        }
    }

    fn hash_raised(&mut self) {
        // A log applies no command before it has an epoch.
        if self.state.epoch().is_some() {
            let raise = script::command(&format!("level {HASHED_LEVEL}"), &[]).expect("a command");
            let mut raised = self.state.clone();
            let applied = raised.apply_command(self.index() + 1, &raise);
            applied.expect("a known command");
            self.digest.update(&hash_as_format_13(&raised));
        }
    }

    /// A restore raises the state without an entry, and must lose nothing.
    fn check_offline_raise(&self) {
        let mut raised = self.state.clone();
        raised.raise_offline();
        assert_eq!(raised.check_since(&self.state), Ok(()), "{}", self.name);
        let all = || 0..=self.index();
        // Unfinished evictions continue at a raise.
        if !self.state.has_backlog() {
            assert_eq!(
                raised.payloads(all()),
                self.state.payloads(all()),
                "{}",
                self.name
            );
            assert_eq!(raised.counts(), self.state.counts(), "{}", self.name);
        }
        let decoded = GroupState::decode(&raised.encode()).expect("its own snapshot");
        assert!(decoded == raised, "{}", self.name);
    }

    /// Returns the history's line of `hashes.txt`.
    pub(super) fn finish(mut self) -> String {
        self.hash_raised();
        self.check_offline_raise();
        assert_eq!(self.state.check_invariants(), Ok(()), "{}", self.name);
        assert!(self.snapshots.is_empty(), "{:?}", self.snapshots);
        format!("{} {:016x}", self.name, self.digest.digest())
    }
}

/// The pinned hashes cover format 13. Format 14 appends the document and the jumps, which no old
/// log has.
fn hash_as_format_13(state: &GroupState) -> [u8; 16] {
    let encoded = state.encode();
    let earlier = encoded
        .strip_suffix(&[0; 7])
        .expect("no document and no jump");
    let parts = earlier.strip_prefix(b"RCGS\x0e").expect("format 14");
    xxh3_128(&[b"RCGS\x0d", parts].concat()).to_le_bytes()
}

/// Returns an effect as a transcript shows it, and the results that a transcript omits.
fn describe(effect: &Effect) -> String {
    let details = match effect {
        Effect::Op { result, .. } => match result {
            OpResult::Joined(it) if it.complete || !it.replaying.is_empty() => {
                let start = print::position(it.start);
                format!("{start} {} {}", it.complete, it.replaying.len())
            }
            OpResult::Resume(Verdict::Recovered { pid, loss, .. }) => {
                format!("{:?} {loss:?}", pid.map(|pid| pid.0))
            }
            _ => String::new(),
        },
        Effect::Fenced { is_takeover, .. } => is_takeover.to_string(),
        _ => String::new(),
    };
    format!("{} {details}\n", print::effect(effect))
}
