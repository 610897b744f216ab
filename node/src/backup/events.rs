//! Extracts a group's summary and replayable events for a backup.
//!
//! The other parts of an entry are omitted. They are needed only to apply it, and they contain
//! client secrets.

use bytes::Bytes;
use roomcast_proto::backup as pb;
use roomcast_proto::kept;
use roomcast_raft::ENTRY_BYTES_MAX;
use roomcast_state::StateView;
use roomcast_types::limits;

/// The state refers to an event that its log entry does not contain.
#[derive(Debug, thiserror::Error)]
#[error("entry {0} does not contain the events that the group's state refers to")]
pub(super) struct MissingEvents(u64);

/// Summarizes a group for the backup header.
pub(super) fn summary(view: &StateView) -> pb::Group {
    let counts = view.counts();
    pb::Group {
        index: view.position().index,
        sessions: (counts.connected + counts.away) as u64,
        events: counts.events as u64,
        unconfirmed: 0,
    }
}

/// Reduces entries to their replayable events. The entries must be in ascending order, and each
/// must contain such an event.
pub(super) fn replayable(
    view: &StateView,
    commands: Vec<(u64, Bytes)>,
) -> Result<Vec<pb::Entry>, MissingEvents> {
    let (Some((first, _)), Some((last, _))) = (commands.first(), commands.last()) else {
        return Ok(Vec::new());
    };
    let events = view.payloads(*first..=*last);
    let mut events = events.as_slice();
    let entries = commands.into_iter().map(|(index, command)| {
        let later = events.partition_point(|event| event.position.index <= index);
        let (own, rest) = events.split_at(later);
        events = rest;
        let own = own.iter().filter(|event| event.position.index == index);
        let numbers: Vec<u32> = own.map(|event| event.position.op).collect();
        let command = kept::keep(&command, &numbers).ok_or(MissingEvents(index))?;
        Ok(pb::Entry { index, command })
    });
    entries.collect()
}

/// Groups entries into pages of about [`limits::BACKUP_PAGE_BYTES`].
pub(super) fn pages(entries: Vec<pb::Entry>) -> Vec<pb::Entries> {
    let mut pages: Vec<pb::Entries> = Vec::new();
    let mut bytes = limits::BACKUP_PAGE_BYTES;
    for entry in entries {
        if bytes >= limits::BACKUP_PAGE_BYTES {
            pages.push(pb::Entries::default());
            bytes = 0;
        }
        bytes += entry.command.len();
        if let Some(page) = pages.last_mut() {
            page.entries.push(entry);
        }
    }
    pages
}

const _: () = assert!(
    limits::BACKUP_PAGE_BYTES + ENTRY_BYTES_MAX < limits::BACKUP_PART_BYTES_MAX,
    "a full page plus the largest entry must fit in one backup part"
);
