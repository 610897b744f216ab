//! The identity of a group.

use std::sync::Arc;

use roomcast_types::ids::GroupId;

use crate::format::{Decoded, ValueReader, ValueWriter, Wire};

/// The values that are fixed when a group is bootstrapped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GroupIdentity {
    /// Part of every offset of this log.
    pub(crate) epoch: u64,
    /// This group's id.
    pub(crate) group: GroupId,
    /// The group of each bucket.
    pub(crate) table: Arc<[GroupId]>,
}

impl Wire for GroupIdentity {
    fn put(&self, out: &mut ValueWriter) {
        out.int(self.epoch);
        out.int(u64::from(self.group));
        out.count(self.table.len());
        self.table.iter().for_each(|group| group.put(out));
    }

    fn get(from: &mut ValueReader<'_>) -> Decoded<Self> {
        Ok(Self {
            epoch: from.int()?,
            group: from.int32()?,
            table: from.list(ValueReader::int32)?.into(),
        })
    }
}
