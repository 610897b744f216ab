//! The status that a client has set for member lists.

use std::ops::Deref;
use std::sync::Arc;

use crate::format::{Decoded, SnapshotError, ValueReader, ValueWriter, Wire};

/// Unverified JSON, which is never empty. It dereferences to that JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    pub json: Arc<[u8]>,
    /// When the client set it, in Unix milliseconds of the leader's clock. It is 0 for a status
    /// that an old level has stored without it.
    pub at_ms: u64,
}

impl Deref for Status {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.json
    }
}

/// An empty text announces the time. Old snapshots have only statuses without a time.
impl Wire for Status {
    fn put(&self, out: &mut ValueWriter) {
        if self.at_ms != 0 {
            out.bytes(&[]);
            out.int(self.at_ms);
        }
        out.bytes(&self.json);
    }

    fn get(from: &mut ValueReader<'_>) -> Decoded<Self> {
        let (at_ms, json) = match from.bytes()? {
            [] => (Some(from.int()?), from.bytes()?),
            json => (None, json),
        };
        if at_ms == Some(0) || json.is_empty() {
            return Err(SnapshotError::Invalid("status"));
        }
        Ok(Self {
            json: json.into(),
            at_ms: at_ms.unwrap_or(0),
        })
    }
}
