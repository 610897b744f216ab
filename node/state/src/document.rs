//! The cluster's document, as a group stores it (docs/internals/design.md, "The document").
//!
//! Group 0 holds the encrypted document. Every group holds the version that its settings are from.

use bytes::Bytes;
use roomcast_proto::command;

use crate::format::{Decoded, ValueReader, ValueWriter, Wire, wire_struct};
use crate::invariant::{Checked, ensure};

/// One version of the document.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredDocument {
    /// 0 before the first document. It stays when the document is cleared.
    pub version: u64,
    /// The random number of the request that committed this version.
    pub id: u64,
    /// Unix milliseconds by the leader's clock, for display only.
    pub applied_ms: u64,
    /// Whether this version began no grace period.
    pub is_initial: bool,
    /// The entry that last stored or cleared the document.
    pub changed_at: u64,
    /// The encrypted document. It is empty if there is none, and in all groups but the first.
    pub sealed: Bytes,
}

wire_struct! { StoredDocument { version, id, applied_ms, is_initial, changed_at, sealed } }

impl StoredDocument {
    /// Stores a newer version, and returns whether it did. The group that `decides` also compares
    /// the version that the command replaces.
    pub(crate) fn replace(
        &mut self,
        apply: &command::Apply,
        decides: bool,
        (index, wall_ms): (u64, u64),
    ) -> bool {
        if apply.version <= self.version || (decides && apply.replaces != self.version) {
            return false;
        }
        *self = Self {
            version: apply.version,
            id: apply.id,
            applied_ms: wall_ms,
            is_initial: apply.is_initial,
            changed_at: index,
            // A copy, because the entry can share its buffer with many others.
            sealed: Bytes::copy_from_slice(if decides { &apply.document } else { &[] }),
        };
        true
    }

    /// Forgets the document, because a later version may have withdrawn what it allows.
    pub(crate) fn clear(&mut self, index: u64) {
        if !self.sealed.is_empty() {
            (self.sealed, self.changed_at) = (Bytes::new(), index);
        }
    }

    pub(crate) fn check(&self) -> Checked {
        ensure!(
            self.version > 0 || *self == Self::default(),
            "a document has no version"
        );
        Ok(())
    }

    pub(crate) fn write(&self, out: &mut ValueWriter) {
        self.put(out);
    }

    pub(crate) fn read(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        *self = Self::get(from)?;
        Ok(())
    }
}
