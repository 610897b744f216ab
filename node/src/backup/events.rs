//! What a backup has of a group: where it stands, and of each entry the events that can be
//! replayed. The rest of an entry was for apply, and has secrets of clients.

use bytes::Bytes;
use roomcast_proto::backup as pb;
use roomcast_proto::kept;

use roomcast_core::limits;
use roomcast_raft::ENTRY_BYTES_MAX;
use roomcast_state::GroupState;

/// An event that the state has and its entry has not.
#[derive(Debug, thiserror::Error)]
#[error("entry {0} does not hold what the state says")]
pub(super) struct Other(u64);

/// Where a group stands.
pub(super) fn place(view: &GroupState) -> pb::Group {
    let counts = view.counts();
    pb::Group {
        index: view.position().index,
        sessions: (counts.connected + counts.away) as u64,
        events: counts.events as u64,
        unconfirmed: 0,
    }
}

/// The replayable events of these entries, which ascend, and each of which has one.
pub(super) fn keep(
    view: &GroupState,
    commands: Vec<(u64, Bytes)>,
) -> Result<Vec<pb::Entry>, Other> {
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
        let command = kept::keep(&command, &numbers).ok_or(Other(index))?;
        Ok(pb::Entry { index, command })
    });
    entries.collect()
}

/// The same entries in parts that are neither small nor too large.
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
    "a page with the largest entry behind it must be read again"
);
