//! Encodes the state as a snapshot, and decodes it.
//!
//! A snapshot is the same on every replica. Derived data (room members, events by room, timers and
//! indexes) is not written but rebuilt.
//!
//! # Adding a part
//!
//! Append a row to [`PARTS`] with the part's level and the two methods of its component. Nothing
//! else changes: the level decides the format, and the table decides the latest format
//! that this build reads. Data of each namespace or session is a new row too, whose methods visit
//! them in order. The rows of released formats never change.

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

use super::{GroupState, StateView};
use crate::features::{FEATURE_LEVEL, SERVED_LEVEL_MIN};
use crate::format::{Decoded, Format, SnapshotError, ValueReader, ValueWriter};
use crate::sessions::{read_session, write_session};

const MAGIC: &[u8; 4] = b"RCGS";

/// One part of a snapshot.
struct Part {
    /// The first format that has the part.
    since: Format,
    write: fn(&StateView, &mut ValueWriter),
    read: fn(&mut StateView, &mut ValueReader<'_>) -> Decoded<()>,
}

/// Defines a part by its first format, its component, and that component's methods.
/// A part that needs several components names `state` instead.
macro_rules! part {
    ($since:expr, state: $write:ident, $read:ident) => {
        Part {
            since: $since,
            write: StateView::$write,
            read: StateView::$read,
        }
    };
    ($since:expr, $component:ident: $write:ident, $read:ident) => {
        Part {
            since: $since,
            write: |state, out| state.$component.$write(out),
            read: |state, from| state.$component.$read(from),
        }
    };
}

/// The parts of a snapshot, in their order.
const PARTS: &[Part] = &[
    part!(Format::FIRST, log: write, read),
    part!(Format::FIRST, settings: write, read),
    part!(Format::FIRST, log: write_level, read_level),
    part!(Format::FIRST, producers: write, read),
    part!(Format::FIRST, sessions: write_expired, read_expired),
    part!(Format::FIRST, namespaces: write_tombstones, read_tombstones),
    part!(Format::FIRST, sessions: write_ended_by_limit, read_ended_by_limit),
    part!(Format::FIRST, records: write, read),
    part!(Format::of_level(2), access: write_revocations, read_revocations),
    part!(Format::of_level(3), log: write_assigned_node, read_assigned_node),
    part!(Format::WITH_LINEAGE, log: write_lineage, read_lineage),
    part!(Format::of_level(8), producers: write_backlog, read_backlog),
    part!(Format::of_level(8), sessions: write_subscriber_backlog, read_subscriber_backlog),
    part!(Format::of_level(9), sessions: write_closures, read_closures),
    part!(Format::of_level(9), namespaces: write_oversized, read_oversized),
    part!(Format::of_level(9), access: write_backlog, read_backlog),
    part!(Format::of_level(8), settings: write_room_rules, read_room_rules),
    part!(Format::of_level(9), settings: write_memory_limit, read_memory_limit),
    part!(Format::of_level(9), state: write_rule_bounds, read_rule_bounds),
    part!(Format::of_level(9), settings: write_grace, read_grace),
    part!(Format::of_level(9), access: write_fences, read_fences),
    part!(Format::FIRST, state: write_namespaces, read_namespaces),
    part!(Format::of_level(10), settings: write_memory_budgets, read_memory_budgets),
    part!(Format::of_level(10), state: write_reserved_pins, read_reserved_pins),
    part!(Format::of_level(10), log: write_lost_writes, read_lost_writes),
    part!(Format::of_level(11), document: write, read),
    part!(Format::of_level(11), log: write_jumps, read_jumps),
];

/// Returns the format that a served level writes. A level without a part of its own keeps the
/// previous format, even after later levels have added parts.
fn format_of(level: u32, parts: &[Part]) -> Format {
    let reserved = Format::of_level(level.max(SERVED_LEVEL_MIN));
    let formats = parts.iter().map(|part| part.since);
    formats
        .filter(|since| *since <= reserved)
        .fold(Format::FIRST, Format::max)
}

impl GroupState {
    /// Decodes a snapshot.
    ///
    /// # Errors
    /// If the snapshot is corrupt or was written by a newer build.
    pub fn decode(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let mut from = ValueReader::new(bytes);
        if from.array::<4>().ok().as_ref() != Some(MAGIC) {
            return Err(SnapshotError::NotASnapshot);
        }
        let format = Format(from.byte()?);
        if !(Format::FIRST..=format_of(FEATURE_LEVEL, PARTS)).contains(&format) {
            return Err(SnapshotError::UnknownVersion(format.0));
        }
        from.format = format;
        let mut state = Self::new();
        for part in PARTS.iter().filter(|part| part.since <= format) {
            (part.read)(&mut state.data, &mut from)?;
        }
        from.finish()?;
        Ok(state)
    }
}

impl StateView {
    /// Encodes the whole state. Equal states give equal bytes.
    ///
    /// # Panics
    /// If the group is bootstrapped, but its level is not served.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = ValueWriter::default();
        self.write(&mut out);
        out.finish()
    }

    /// Computes a digest of the whole state, which is equal on all replicas at the same index. It
    /// takes as long as [`StateView::encode`].
    #[must_use]
    pub fn hash(&self) -> u128 {
        self.digest(0).digest128()
    }

    /// Returns a hasher that has read the output of [`StateView::encode`].
    pub fn digest(&self, seed: u64) -> Box<Xxh3> {
        let mut out = ValueWriter::digesting(seed);
        self.write(&mut out);
        out.digest()
    }

    /// Writes the newest format that every node of the cluster can read.
    fn write(&self, out: &mut ValueWriter) {
        assert!(
            self.is_served() || self.log.identity().is_none(),
            "a state of level {} must be raised before it is encoded",
            self.feature_level()
        );
        let format = format_of(self.feature_level(), PARTS);
        out.raw(MAGIC);
        out.byte(format.0);
        for part in PARTS.iter().filter(|part| part.since <= format) {
            (part.write)(self, out);
        }
    }

    fn write_rule_bounds(&self, out: &mut ValueWriter) {
        self.namespaces.write_rule_bounds(out);
    }

    fn read_rule_bounds(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.namespaces
            .read_rule_bounds(from, &self.settings.room_rules)
    }

    fn write_reserved_pins(&self, out: &mut ValueWriter) {
        self.namespaces.write_reserved_pins(out);
    }

    fn read_reserved_pins(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.namespaces.read_reserved_pins(from, &self.settings)
    }

    /// Writes each namespace, followed by its sessions.
    fn write_namespaces(&self, out: &mut ValueWriter) {
        out.count(self.namespaces.len());
        for namespace in self.namespaces.iter() {
            let rooms = namespace.write(out);
            out.count(namespace.sessions.len());
            for id in namespace.sessions.all().iter() {
                write_session(out, &self.sessions[id], &rooms);
            }
        }
    }

    fn read_namespaces(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        for _ in 0..from.count()? {
            let (mut namespace, rooms) =
                self.namespaces
                    .read_namespace(from, &self.settings, self.log.level())?;
            for _ in 0..from.count()? {
                let mut session = read_session(from, &namespace.name, &rooms)?;
                namespace.restore_session(&mut session)?;
                if session.is_connected() {
                    self.producers.own(&session);
                    self.producers.hold(&session.id, session.held_by());
                }
                if !self.sessions.insert(session) {
                    return Err(SnapshotError::Invalid("session"));
                }
            }
            self.namespaces
                .restore(namespace, from.format, &self.settings)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
