//! Reads one group of a backup, and checks that its state and its events belong together.

use std::collections::BTreeSet;
use std::io::Read;

use bytes::{Bytes, BytesMut};
use roomcast_proto::backup as pb;
use roomcast_state::GroupState;
use roomcast_types::ids::GroupId;
use roomcast_types::limits;

use super::BackupError;
use super::file::{Part, Reader};

/// Returns the index at which the group's log continues in a new cluster.
pub(super) fn next_index(group: GroupId, summary: &pb::Group) -> Result<u64, BackupError> {
    if summary.index >= limits::COUNTER_MAX {
        let reason = format!("the index {} is impossible", summary.index);
        return Err(BackupError::State { group, reason });
    }
    // Moving the state to the new cluster's log advances it by one entry.
    Ok(summary.index + 1)
}

/// Reads a group's parts, and passes each page of entries to `store`. Returns the state, and the
/// number of entries whose events are lost.
pub(super) fn read(
    reader: &mut Reader<impl Read>,
    group: GroupId,
    summary: &pb::Group,
    mut store: impl FnMut(Vec<(u64, Bytes)>) -> Result<(), BackupError>,
) -> Result<(GroupState, u64), BackupError> {
    let invalid = |reason: &str| BackupError::State {
        group,
        reason: reason.to_owned(),
    };
    let (bytes, mut part) = state_bytes(reader)?;
    let mut state = GroupState::decode(&bytes).map_err(|error| invalid(&error.to_string()))?;
    drop(bytes);
    if state.position().index != summary.index {
        return Err(invalid(
            "the state's index does not match the backup header",
        ));
    }
    let mut missing: BTreeSet<u64> = state.needed_entries().into_iter().collect();
    let mut previous = 0;
    let declared_missing = loop {
        match part {
            Part::Entries(pb::Entries { entries }) => {
                for entry in &entries {
                    if entry.index <= previous || entry.index > summary.index {
                        return Err(invalid("the events are out of order"));
                    }
                    previous = entry.index;
                    missing.remove(&entry.index);
                }
                let entries = entries.into_iter();
                store(entries.map(|entry| (entry.index, entry.command)).collect())?;
            }
            Part::GroupEnd(end) => break end.lacking,
            _ => return Err(reader.misplaced().into()),
        }
        part = reader.next()?;
    };
    if missing.len() as u64 != declared_missing {
        return Err(invalid("events are missing from the backup"));
    }
    state.raise_offline();
    if !missing.is_empty() {
        state.lose_entries(&missing);
    }
    Ok((state, declared_missing))
}

/// Reads all consecutive state chunks, and returns them with the part that follows.
fn state_bytes(reader: &mut Reader<impl Read>) -> Result<(Bytes, Part), BackupError> {
    let mut state = BytesMut::new();
    loop {
        match reader.next()? {
            Part::State(piece) => state.extend_from_slice(&piece),
            other => return Ok((state.freeze(), other)),
        }
    }
}
