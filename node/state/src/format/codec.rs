//! A compact, deterministic encoding for snapshots: variable-length integers and length-prefixed
//! bytes. Decoding never panics and never allocates more than the input can fill.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use roomcast_types::ids::Position;
use roomcast_types::limits::COUNTER_MAX;
use xxhash_rust::xxh3::Xxh3;

use super::Format;
use crate::features::FEATURE_LEVEL;

/// The approximate number of bytes that a digesting writer buffers.
const DIGEST_BYTES: usize = 64 * 1024;

/// Why a snapshot cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The data does not start with a snapshot header.
    #[error("not a snapshot of a group's state")]
    NotASnapshot,
    /// The snapshot was written by a newer build.
    #[error("snapshot has format version {0}, which this build cannot read")]
    UnknownVersion(u8),
    /// The cluster was raised to a feature level that this build does not support.
    #[error("snapshot needs feature level {0}; this build supports up to {FEATURE_LEVEL}")]
    UnknownLevel(u32),
    /// The snapshot ends too early.
    #[error("snapshot is truncated")]
    Truncated,
    /// The snapshot contains an invalid value.
    #[error("snapshot has an invalid {0}")]
    Invalid(&'static str),
}

/// Writes values in sequence.
#[derive(Default)]
pub(crate) struct ValueWriter {
    bytes: Vec<u8>,
    /// If set, written bytes are hashed and then discarded.
    digest: Option<Box<Xxh3>>,
    /// The number of each text since [`Self::share_texts`], from 1.
    texts: Option<BTreeMap<Box<str>, usize>>,
}

impl ValueWriter {
    /// Creates a writer for [`ValueWriter::digest`], which never holds a copy of a large state in
    /// memory.
    pub(crate) fn digesting(seed: u64) -> Self {
        Self {
            bytes: Vec::with_capacity(2 * DIGEST_BYTES),
            digest: Some(Box::new(Xxh3::with_seed(seed))),
            ..Self::default()
        }
    }

    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        if self.bytes.len() >= DIGEST_BYTES
            && let Some(digest) = &mut self.digest
        {
            digest.update(&self.bytes);
            self.bytes.clear();
        }
    }

    pub(crate) fn byte(&mut self, value: u8) {
        self.raw(&[value]);
    }

    pub(crate) fn flag(&mut self, value: bool) {
        self.byte(u8::from(value));
    }

    /// Writes a varint: seven bits per byte, least significant first.
    pub(crate) fn int(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.bytes.push((value & 0x7f) as u8 | 0x80);
            value >>= 7;
        }
        self.byte(value as u8);
    }

    pub(crate) fn count(&mut self, value: usize) {
        self.int(value as u64);
    }

    pub(crate) fn bytes(&mut self, value: &[u8]) {
        self.count(value.len());
        self.raw(value);
    }

    pub(crate) fn text(&mut self, value: &str) {
        if let Some(texts) = &mut self.texts {
            if let Some(&number) = texts.get(value) {
                return self.count(number);
            }
            texts.insert(value.into(), texts.len() + 1);
            self.count(0);
        }
        self.bytes(value.as_bytes());
    }

    /// From now on, writes a repeated text as its number, and a new one after a zero.
    pub(crate) fn share_texts(&mut self) {
        self.texts = Some(BTreeMap::new());
    }

    pub(crate) fn position(&mut self, value: Position) {
        self.int(value.index);
        self.int(u64::from(value.op));
    }

    /// Writes a presence flag, followed by the value if there is one.
    pub(crate) fn option<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut Self, T)) {
        self.flag(value.is_some());
        if let Some(value) = value {
            write(self, value);
        }
    }

    pub(crate) fn finish(self) -> Bytes {
        debug_assert!(
            self.digest.is_none(),
            "a digesting writer does not keep its bytes"
        );
        self.bytes.into()
    }

    /// Like [`Self::finish`], for bytes that are retained: it frees the spare capacity.
    pub(crate) fn finish_small(self) -> Bytes {
        self.bytes.into_boxed_slice().into()
    }

    /// Returns an XXH3 hasher that has read everything written.
    pub(crate) fn digest(self) -> Box<Xxh3> {
        let mut digest = self.digest.unwrap_or_default();
        digest.update(&self.bytes);
        digest
    }
}

/// Reads values in sequence.
#[derive(Debug)]
pub(crate) struct ValueReader<'a> {
    rest: &'a [u8],
    /// The layout to read.
    pub(crate) format: Format,
    /// The index of the snapshot's last entry. No position is later.
    pub(crate) last_index: u64,
    /// The snapshot's log time. No event or key is later.
    pub(crate) now_us: u64,
    /// The texts since [`Self::share_texts`].
    texts: Option<Vec<Arc<str>>>,
}

impl<'a> ValueReader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self {
            rest: bytes,
            format: Format::OF_MESSAGES,
            last_index: u64::MAX,
            now_us: u64::MAX,
            texts: None,
        }
    }

    pub(crate) fn raw(&mut self, count: usize) -> Result<&'a [u8], SnapshotError> {
        let (taken, rest) = self
            .rest
            .split_at_checked(count)
            .ok_or(SnapshotError::Truncated)?;
        self.rest = rest;
        Ok(taken)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], SnapshotError> {
        self.raw(N)?
            .try_into()
            .map_err(|_| SnapshotError::Truncated)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, SnapshotError> {
        let [byte] = self.array()?;
        Ok(byte)
    }

    pub(crate) fn flag(&mut self) -> Result<bool, SnapshotError> {
        match self.byte()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(SnapshotError::Invalid("flag")),
        }
    }

    pub(crate) fn int(&mut self) -> Result<u64, SnapshotError> {
        let mut value: u64 = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            let bits = u64::from(byte & 0x7f);
            if shift == 63 && bits > 1 {
                return Err(SnapshotError::Invalid("integer"));
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(SnapshotError::Invalid("integer"))
    }

    /// Reads an integer of at most `max`. `what` names it in the error.
    pub(crate) fn int_up_to(&mut self, max: u64, what: &'static str) -> Result<u64, SnapshotError> {
        let value = Some(self.int()?).filter(|value| *value <= max);
        value.ok_or(SnapshotError::Invalid(what))
    }

    /// Reads a number that apply increments.
    pub(crate) fn counter(&mut self) -> Result<u64, SnapshotError> {
        self.int_up_to(COUNTER_MAX, "counter")
    }

    /// Reads the log time at which something happened.
    pub(crate) fn past_time(&mut self) -> Result<u64, SnapshotError> {
        self.int_up_to(self.now_us, "log time")
    }

    pub(crate) fn int32(&mut self) -> Result<u32, SnapshotError> {
        u32::try_from(self.int()?).map_err(|_| SnapshotError::Invalid("integer"))
    }

    pub(crate) fn count(&mut self) -> Result<usize, SnapshotError> {
        usize::try_from(self.int()?).map_err(|_| SnapshotError::Invalid("count"))
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], SnapshotError> {
        let count = self.count()?;
        self.raw(count)
    }

    pub(crate) fn text(&mut self) -> Result<Arc<str>, SnapshotError> {
        const INVALID: SnapshotError = SnapshotError::Invalid("text");
        if self.texts.is_some()
            && let Some(index) = self.count()?.checked_sub(1)
        {
            let known = self.texts.as_ref().and_then(|texts| texts.get(index));
            return known.cloned().ok_or(INVALID);
        }
        let text = Arc::from(std::str::from_utf8(self.bytes()?).map_err(|_| INVALID)?);
        if let Some(texts) = &mut self.texts {
            texts.push(Arc::clone(&text));
        }
        Ok(text)
    }

    /// Call this where the writer has called [`ValueWriter::share_texts`].
    pub(crate) fn share_texts(&mut self) {
        self.texts = Some(Vec::new());
    }

    pub(crate) fn position(&mut self) -> Result<Position, SnapshotError> {
        let index = self.int_up_to(self.last_index, "position")?;
        Ok(Position::new(index, self.int32()?))
    }

    pub(crate) fn option<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, SnapshotError>,
    ) -> Result<Option<T>, SnapshotError> {
        if self.flag()? {
            read(self).map(Some)
        } else {
            Ok(None)
        }
    }

    /// Reads a count, followed by that many values.
    pub(crate) fn list<T>(
        &mut self,
        mut read: impl FnMut(&mut Self) -> Result<T, SnapshotError>,
    ) -> Result<Vec<T>, SnapshotError> {
        let count = self.count()?;
        // Every value takes at least one byte, so a corrupt count cannot cause a huge allocation.
        let mut values = Vec::with_capacity(count.min(self.rest.len()).min(1024));
        for _ in 0..count {
            values.push(read(self)?);
        }
        Ok(values)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(crate) fn finish(self) -> Result<(), SnapshotError> {
        if self.rest.is_empty() {
            Ok(())
        } else {
            Err(SnapshotError::Invalid("trailing bytes"))
        }
    }
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128};

    use super::*;

    #[test]
    fn a_streaming_digest_equals_the_hash_of_the_encoded_bytes() {
        for count in [0_u64, 1, 150, 300, 200_000] {
            let write = |mut out: ValueWriter| {
                (0..count).for_each(|value| out.int(value));
                out.text("the end");
                out
            };
            let retained = write(ValueWriter::default()).finish();
            let digest = |seed| write(ValueWriter::digesting(seed)).digest();
            assert_eq!(digest(0).digest128(), xxh3_128(&retained), "{count}");

            assert_eq!(
                digest(7).digest(),
                xxh3_64_with_seed(&retained, 7),
                "{count}"
            );
        }
    }
}
