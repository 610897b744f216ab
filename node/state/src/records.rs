//! Lifecycle records: the recent changes to sessions, in log order.
//!
//! The records cannot be derived from the log later, because a detach or an expiry does not name
//! its sessions. Apply therefore writes a record along with each effect.
//!
//! Each group has one list. The oldest records are dropped by count, by bytes and, like events, by
//! age. The records of one entry stay complete until the next entry, and an entry drops only a few
//! more records than it writes. A burst therefore costs memory briefly but causes no pause, and a
//! consumer at the end of the list misses none of it. The list knows from which position it is
//! complete, so that consumers can detect gaps.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use imbl::Vector;
use roomcast_types::ids::{Position, SocketId};

use crate::format::{Decoded, SnapshotError, ValueReader, ValueWriter, wire_enum, wire_struct};
use crate::invariant::{Checked, ensure};
use crate::log::WallClock;
use crate::settings::Settings;

/// How many more records an entry may drop than it writes. Part of the format.
const DROPPED_MAX: usize = 1_024;

/// The most bytes of a group's records; above it, the oldest are dropped. Only the records keep the
/// identities and data of ended sessions in memory. Part of the format.
const BYTES_MAX: u64 = 64 << 20;

/// The bytes charged per record in addition to its identity, data and room. Part of the format.
const RECORD_BYTES: usize = 160;

/// A change to a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LifecycleRecord {
    /// The position in the log. Several records may share a position.
    pub position: Position,
    /// Log time, in microseconds.
    pub at_us: u64,
    /// When it was written.
    pub(crate) wall_clock: WallClock,
    /// What happened.
    pub kind: LifecycleKind,
    /// The session's socket id.
    pub socket: SocketId,
    /// The namespace, with its leading slash.
    pub namespace: Arc<str>,
    /// The authenticated identity, if any.
    pub identity: Option<Arc<str>>,
    /// The session's data at that time: JSON, or empty.
    pub data: Bytes,
}

/// The fields of the previous record. Most records repeat some, which saves lookups in a snapshot's
/// tables.
#[derive(Default)]
struct Previous<'a> {
    namespace: Numbered<&'a str>,
    identity: Numbered<&'a str>,
    name: Numbered<&'a str>,
    data: Numbered<&'a [u8]>,
}

#[derive(Default)]
struct Numbered<T>(Option<(T, usize)>);

impl<T: Copy + PartialEq> Numbered<T> {
    /// Returns the number of `value`. Calls `find` only if the previous value was different.
    fn number(&mut self, value: T, find: impl FnOnce(T) -> usize) -> usize {
        self.0.take_if(|(previous, _)| *previous != value);
        self.0.get_or_insert_with(|| (value, find(value))).1
    }
}

/// What happened to a session.
///
/// Each session has one `Connected`, and one `Disconnected` or `Expired`. Each membership, except
/// that of the private room, has one `Joined` and one `Left`. `Away` and `Back` alternate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LifecycleKind {
    /// The session is new.
    Connected,
    /// The session joined a room.
    Joined {
        /// The room.
        room: Arc<str>,
    },
    /// The session left a room. A session that ends leaves each of its rooms.
    Left {
        /// The room.
        room: Arc<str>,
    },
    /// The session lost its connection, and its resume window started.
    Away,
    /// The session was away and has resumed.
    Back,
    /// The session has ended.
    Disconnected {
        /// The reason for the disconnect.
        reason: Arc<str>,
    },
    /// The session has ended because its resume window ran out.
    Expired,
    /// The session's data or status changed.
    Updated,
}

/// A [`LifecycleRecord`] in half the memory. Every replica stores two records for nearly every
/// connect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CompactRecord {
    pub(crate) position: Position,
    at_us: u64,
    wall_clock: WallClock,
    pub(crate) kind: LifecycleKind,
    pub(crate) socket: SocketId,
    /// Shared with the previous record if equal.
    pub(crate) info: Arc<SessionInfo>,
}

/// The session's details in a record.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SessionInfo {
    pub(crate) namespace: Arc<str>,
    identity: Option<Arc<str>>,
    data: Bytes,
}

impl CompactRecord {
    /// Expands the record to its public form.
    pub(crate) fn expand(&self) -> LifecycleRecord {
        LifecycleRecord {
            position: self.position,
            at_us: self.at_us,
            wall_clock: self.wall_clock,
            kind: self.kind.clone(),
            socket: self.socket,
            namespace: Arc::clone(&self.info.namespace),
            identity: self.info.identity.clone(),
            data: self.info.data.clone(),
        }
    }
}

/// The records of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Records {
    /// Ordered by position.
    retained: Vector<CompactRecord>,
    /// The number of dropped records, which is also the number of the first retained record.
    dropped: u64,
    /// Every record after this position is retained.
    complete_after: Position,
    /// The bytes charged for the retained records.
    bytes: u64,
    /// The records of the current entry. Empty between entries.
    staged: Vec<LifecycleRecord>,
    /// The bytes charged for `staged`.
    staged_bytes: u64,
    /// The count and last position of the current entry's records, if they cannot be stored. All
    /// earlier records are then dropped too.
    skipped: Option<(u64, Position)>,
}

impl LifecycleKind {
    /// Returns the record's room or reason, if it has one.
    fn name(&self) -> Option<&str> {
        match self {
            Self::Joined { room } | Self::Left { room } => Some(room),
            Self::Disconnected { reason } => Some(reason),
            _ => None,
        }
    }

    /// Returns the tag used in snapshots. Part of the format.
    fn number(&self) -> u8 {
        match self {
            Self::Connected => 0,
            Self::Joined { .. } => 1,
            Self::Left { .. } => 2,
            Self::Away => 3,
            Self::Back => 4,
            Self::Disconnected { .. } => 5,
            Self::Expired => 6,
            Self::Updated => 7,
        }
    }
}

impl LifecycleRecord {
    /// Returns the time of the change in Unix milliseconds, or `None` if the record came from a
    /// snapshot.
    #[must_use]
    pub fn at_ms(&self) -> Option<u64> {
        (self.wall_clock.0 > 0).then_some(self.wall_clock.0)
    }

    fn bytes(&self) -> u64 {
        let name = self.kind.name().map_or(0, str::len);
        let identity = self.identity.as_ref().map_or(0, |identity| identity.len());
        (RECORD_BYTES + name + identity + self.data.len()) as u64
    }
}

impl Records {
    /// Returns the records, ordered by position.
    pub(crate) fn retained(&self) -> &Vector<CompactRecord> {
        &self.retained
    }

    /// Counts the dropped records. That is also the number of the first retained record.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Returns the position after which every record is retained.
    pub(crate) fn complete_after(&self) -> Position {
        self.complete_after
    }

    /// Counts the retained records at or before a position.
    pub(crate) fn count_through(&self, position: Position) -> usize {
        let found = self.retained.binary_search_by(|record| {
            // Never return `Equal`, so that the search ends after the last record at the position.
            record
                .position
                .cmp(&position)
                .then(std::cmp::Ordering::Less)
        });
        found.unwrap_or_else(|index| index)
    }

    /// Whether the current entry has written records that [`Self::commit`] has yet to store.
    pub(crate) fn has_staged(&self) -> bool {
        !self.staged.is_empty() || self.skipped.is_some()
    }

    /// Checks the order and the size of the records.
    pub(crate) fn check(&self) -> Checked {
        ensure!(
            self.retained
                .iter()
                .is_sorted_by_key(|record| record.position),
            "the lifecycle records are out of order"
        );
        let bytes: u64 = self
            .retained
            .iter()
            .map(|record| record.expand().bytes())
            .sum();
        ensure!(
            bytes == self.bytes,
            "the size of the lifecycle records is miscounted"
        );
        Ok(())
    }

    pub(crate) fn footprint(&self) -> u64 {
        self.bytes
    }

    /// Drops all records.
    pub(crate) fn clear(&mut self) {
        while self.drop_oldest() {}
    }

    /// Appends a record, whose position must not be before the last one.
    fn push(&mut self, record: LifecycleRecord) {
        self.bytes += record.bytes();
        let info = SessionInfo {
            namespace: record.namespace,
            identity: record.identity,
            data: record.data,
        };
        let last = self.retained.back().filter(|last| *last.info == info);
        let info = last.map_or_else(|| Arc::new(info), |last| Arc::clone(&last.info));
        self.retained.push_back(CompactRecord {
            position: record.position,
            at_us: record.at_us,
            wall_clock: record.wall_clock,
            kind: record.kind,
            socket: record.socket,
            info,
        });
    }

    fn drop_oldest(&mut self) -> bool {
        let Some(record) = self.retained.pop_front() else {
            return false;
        };
        self.dropped += 1;
        self.complete_after = self.complete_after.max(record.position);
        self.bytes -= record.expand().bytes();
        true
    }

    /// Adds a record of the current entry. Once the entry exceeds the byte limit, its records are
    /// only counted, because a burst hits all replicas at the same time.
    pub(crate) fn stage(&mut self, record: LifecycleRecord, settings: &Settings) {
        if self.skipped.is_none()
            && settings.lifecycle_records > 0
            && self.staged_bytes + record.bytes() <= BYTES_MAX
        {
            self.staged_bytes += record.bytes();
            return self.staged.push(record);
        }
        let (count, through) = self.skipped.unwrap_or((0, Position::ZERO));
        let mut skipped = (count + 1, through.max(record.position));
        self.staged_bytes = 0;
        for gathered in std::mem::take(&mut self.staged) {
            skipped = (skipped.0 + 1, skipped.1.max(gathered.position));
        }
        self.skipped = Some(skipped);
    }

    /// Finishes an entry: appends its records in position order, and drops the records beyond the
    /// limits.
    pub(crate) fn commit(&mut self, settings: &Settings, log_time_us: u64, spare_bytes: u64) {
        if let Some((count, through)) = self.skipped.take() {
            self.clear();
            self.dropped += count;
            self.complete_after = self.complete_after.max(through);
        }
        let mut staged = std::mem::take(&mut self.staged);
        // Timers run first, but their records are positioned at the end of the entry.
        staged.sort_by_key(|record| record.position);
        // Use the group's retention, regardless of per-namespace overrides.
        let age_max_us = settings.retention_ms.saturating_mul(1000);
        let count_max = settings.lifecycle_records as usize;
        let staged_bytes = std::mem::take(&mut self.staged_bytes);
        for _ in 0..staged.len() + DROPPED_MAX {
            let Some(oldest) = self.retained.front() else {
                break;
            };
            let is_old = oldest.at_us.saturating_add(age_max_us) <= log_time_us;
            let are_many = self.retained.len() + staged.len() > count_max;
            if !is_old && !are_many && self.bytes + staged_bytes <= BYTES_MAX.min(spare_bytes) {
                break;
            }
            self.drop_oldest();
        }
        for record in staged {
            self.push(record);
        }
    }

    /// Writes the records to a snapshot, after tables of their distinct strings and data.
    pub(crate) fn write(&self, out: &mut ValueWriter) {
        let mut texts: BTreeMap<&str, usize> = BTreeMap::new();
        let mut data: BTreeMap<&[u8], usize> = BTreeMap::new();
        let mut previous = Previous::default();
        for CompactRecord { kind, info, .. } in &self.retained {
            let mut add = |text| *texts.entry(text).or_default();
            previous.namespace.number(&*info.namespace, &mut add);
            if let Some(identity) = &info.identity {
                previous.identity.number(identity, &mut add);
            }
            if let Some(name) = kind.name() {
                previous.name.number(name, &mut add);
            }
            let add = |bytes| *data.entry(bytes).or_default();
            previous.data.number(&*info.data, add);
        }
        out.count(texts.len());
        for (number, (text, slot)) in texts.iter_mut().enumerate() {
            *slot = number;
            out.text(text);
        }
        out.count(data.len());
        for (number, (bytes, slot)) in data.iter_mut().enumerate() {
            *slot = number;
            out.bytes(bytes);
        }
        out.int(self.dropped);
        out.position(self.complete_after);
        out.count(self.retained.len());
        let (mut previous, find) = (Previous::default(), |text: &str| texts[text]);
        for record in &self.retained {
            let CompactRecord {
                position,
                at_us,
                kind,
                socket,
                info,
                wall_clock: _,
            } = record;
            let SessionInfo {
                namespace,
                identity,
                data: bytes,
            } = &**info;
            out.position(*position);
            out.int(*at_us);
            out.raw(&socket.0);
            out.count(previous.namespace.number(namespace, find));
            out.option(identity.as_deref(), |out, identity| {
                out.count(previous.identity.number(identity, find));
            });
            out.count(previous.data.number(bytes, |bytes| data[bytes]));
            out.byte(kind.number());
            if let Some(name) = kind.name() {
                out.count(previous.name.number(name, find));
            }
        }
    }

    /// Reads what [`Self::write`] wrote.
    pub(crate) fn read(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        let texts = from.list(ValueReader::text)?;
        let data = from.list(|from| Ok(Bytes::copy_from_slice(from.bytes()?)))?;
        let text = |from: &mut ValueReader<'_>| {
            let found = texts.get(from.count()?).cloned();
            found.ok_or(SnapshotError::Invalid("lifecycle record string"))
        };
        self.dropped = from.counter()?;
        self.complete_after = from.position()?;
        let mut last = self.complete_after;
        for _ in 0..from.count()? {
            let (position, at_us) = (from.position()?, from.int()?);
            if position < std::mem::replace(&mut last, position) {
                return Err(SnapshotError::Invalid("lifecycle record position"));
            }
            let record = LifecycleRecord {
                position,
                at_us,
                wall_clock: WallClock::default(),
                socket: SocketId(from.array()?),
                namespace: text(from)?,
                identity: from.option(text)?,
                data: match data.get(from.count()?) {
                    Some(data) => data.clone(),
                    None => return Err(SnapshotError::Invalid("lifecycle record data reference")),
                },
                kind: match from.byte()? {
                    0 => LifecycleKind::Connected,
                    1 => LifecycleKind::Joined { room: text(from)? },
                    2 => LifecycleKind::Left { room: text(from)? },
                    3 => LifecycleKind::Away,
                    4 => LifecycleKind::Back,
                    5 => LifecycleKind::Disconnected {
                        reason: text(from)?,
                    },
                    6 => LifecycleKind::Expired,
                    7 => LifecycleKind::Updated,
                    _ => return Err(SnapshotError::Invalid("lifecycle record kind")),
                },
            };
            self.push(record);
        }
        Ok(())
    }
}

wire_struct! {
    LifecycleRecord { position, at_us, wall_clock, kind, socket, namespace, identity, data }
}
wire_enum! {
    LifecycleKind {
        0 => Connected,
        1 => Joined { room },
        2 => Left { room },
        3 => Away,
        4 => Back,
        5 => Disconnected { reason },
        6 => Expired,
        7 => Updated,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_of_dropped_records_that_could_overflow_is_rejected() {
        let mut out = ValueWriter::default();
        Records {
            dropped: u64::MAX,
            ..Records::default()
        }
        .write(&mut out);
        let read = Records::default().read(&mut ValueReader::new(&out.finish()));
        assert_eq!(read, Err(SnapshotError::Invalid("counter")));
    }
}
