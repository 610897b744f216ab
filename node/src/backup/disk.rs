//! Creates a backup from the data directory of a stopped node.
//!
//! The file has the same format as a backup of a running cluster. It includes all entries, even
//! those that this node did not know to be committed, because other nodes may have acknowledged
//! them.

use std::io::{self, Write};
use std::path::Path;

use bytes::Bytes;
use prost::Message;
use roomcast_proto::backup as pb;
use roomcast_proto::command::Command;
use roomcast_raft::offline::{LogEnd, Reserved, StoppedNode};
use roomcast_raft::peers::PeerAddress;
use roomcast_state::{GroupState, StateView};
use roomcast_types::ids::{Entropy, GroupId, NodeId};
use roomcast_types::limits;

use super::BackupError;
use super::events;
use super::file::{Encoder, Part, new_header};

/// The contents of a stopped node's data directory.
pub(crate) struct DirectoryContents {
    node: StoppedNode,
    groups: Vec<StoredGroup>,
}

/// One group's state as of its last entry on disk.
pub(crate) struct StoredGroup {
    state: GroupState,
    /// The last entry that the node knew to be committed.
    committed: u64,
    /// The end of the group's log.
    pub(crate) end: Option<LogEnd>,
    /// The time of the last command in Unix milliseconds, if known.
    pub(crate) written_ms: Option<u64>,
    /// Entries with replayable events that this node never had or has lost.
    pub(crate) lacking: Vec<u64>,
}

impl StoredGroup {
    /// Summarizes the group for the backup header.
    pub(crate) fn summary(&self) -> pb::Group {
        let summary = events::summary(&self.state);
        // Where two logs diverge, one of them has a new leader's blank entry. So the first entry
        // after the committed ones never has different events in two logs; later entries may.
        let unconfirmed = summary.index.saturating_sub(self.committed + 1);
        pb::Group {
            unconfirmed,
            ..summary
        }
    }
}

impl DirectoryContents {
    /// Reads a data directory without modifying it. Blocks for about as long as a node's startup.
    pub(crate) fn read(dir: &Path) -> Result<Self, BackupError> {
        let node = StoppedNode::open(dir)?;
        let groups = (0..node.groups()).map(|group| read_group(&node, group));
        let groups = groups.collect::<Result<_, _>>()?;
        Ok(Self { node, groups })
    }

    pub(crate) fn node_id(&self) -> NodeId {
        self.node.node_id()
    }

    pub(crate) fn cluster_id(&self) -> &str {
        self.node.cluster_id()
    }

    pub(crate) fn founders(&self) -> Vec<PeerAddress> {
        self.node.founders()
    }

    /// See [`StoppedNode::may_be_old`].
    pub(crate) fn may_be_old(&self) -> bool {
        self.node.may_be_old()
    }

    /// See [`StoppedNode::has_lost_entries`].
    pub(crate) fn has_lost_entries(&self) -> bool {
        self.node.has_lost_entries()
    }

    /// See [`StoppedNode::has_unknown_end`].
    pub(crate) fn has_unknown_end(&self) -> bool {
        self.node.has_unknown_end()
    }

    pub(crate) fn groups(&self) -> &[StoredGroup] {
        &self.groups
    }

    /// Reserves the directory for the data that will replace its contents.
    pub(crate) fn reserved(&self, dir: &Path) -> Reserved {
        Reserved::with(dir, self.node.lock())
    }

    /// Writes the backup. Blocks.
    pub(crate) fn write(&self, to: &mut impl Write) -> Result<(), BackupError> {
        let mut encoder = Encoder::default();
        let mut put = |part: &Part| to.write_all(&encoder.encode(part));
        put(&Part::Header(self.header())).map_err(BackupError::Write)?;
        for (group, of) in (0..).zip(&self.groups) {
            let mut state = StateView::clone(&of.state).without_document().encode();
            while !state.is_empty() {
                let piece = state.split_to(state.len().min(limits::BACKUP_PAGE_BYTES));
                put(&Part::State(piece)).map_err(BackupError::Write)?;
            }
            let mut needed = of.state.needed_entries();
            needed.retain(|index| of.lacking.binary_search(index).is_err());
            let mut needed = needed.into_iter().peekable();
            while needed.peek().is_some() {
                let page = self.page(group, &mut needed)?;
                let entries = events::replayable(&of.state, page);
                let entries = entries.map_err(|error| BackupError::State {
                    group,
                    reason: error.to_string(),
                })?;
                for page in events::pages(entries) {
                    put(&Part::Entries(page)).map_err(BackupError::Write)?;
                }
            }
            let lacking = of.lacking.len() as u64;
            put(&Part::GroupEnd(pb::GroupEnd { lacking })).map_err(BackupError::Write)?;
        }
        put(&Part::End).map_err(BackupError::Write)?;
        to.flush().map_err(BackupError::Write)
    }

    /// Reads the next page of commands.
    fn page(
        &self,
        group: GroupId,
        indexes: &mut impl Iterator<Item = u64>,
    ) -> Result<Vec<(u64, Bytes)>, BackupError> {
        let (mut page, mut bytes) = (Vec::new(), 0);
        while bytes < limits::BACKUP_PAGE_BYTES
            && let Some(index) = indexes.next()
        {
            let command = self.node.command(group, index)?;
            let command = command.ok_or_else(|| BackupError::State {
                group,
                reason: format!("entry {index} is not a command"),
            })?;
            bytes += command.len();
            page.push((index, command));
        }
        Ok(page)
    }

    fn header(&self) -> pb::Header {
        let header = new_header(&Entropy::from_os(), self.cluster_id(), self.node_id());
        let written_ms = self
            .groups
            .iter()
            .filter_map(|group| group.written_ms)
            .max();
        pb::Header {
            of_a_disk: true,
            // The backup must not look newer than one with more data.
            taken_ms: written_ms.unwrap_or(u64::MAX).min(header.taken_ms),
            groups: self.groups.iter().map(StoredGroup::summary).collect(),
            ..header
        }
    }
}

/// Rebuilds a group's state by applying all entries after its snapshot.
fn read_group(node: &StoppedNode, group: GroupId) -> Result<StoredGroup, BackupError> {
    let invalid = |reason: String| BackupError::State { group, reason };
    let snapshot = node.snapshot(group)?;
    let behind = node.behind(group, snapshot.as_ref().map(|(end, _)| *end))?;
    let mut state = match &snapshot {
        Some((_, state)) => GroupState::decode(state).map_err(|e| invalid(e.to_string()))?,
        None => GroupState::new(),
    };
    let mut last = None;
    for index in behind {
        if let Some(command) = node.command(group, index)? {
            let applied = state.apply_entry(index, &command);
            applied.map_err(|error| invalid(format!("entry {index}: {error}")))?;
            last = Some(command);
        }
    }
    state.raise_offline();
    let needed = state.needed_entries();
    let lacking = node.lacking(group, &needed);
    if last.is_none()
        && let Some(newest) = needed.last()
    {
        last = node.command(group, *newest)?;
    }
    let written_ms = last.and_then(|command| Command::decode(command).ok());
    let snapshot = snapshot.map(|(end, _)| end);
    let end = node.end(group).max(snapshot);
    let committed = node.committed(group).max(snapshot.map(|end| end.index));
    Ok(StoredGroup {
        state,
        committed: committed.unwrap_or(0),
        end,
        written_ms: written_ms.map(|command| command.wall_ms),
        lacking,
    })
}

/// Whether the error only means that the reader closed the pipe.
pub(super) fn is_closed(error: &BackupError) -> bool {
    matches!(error, BackupError::Write(error) if error.kind() == io::ErrorKind::BrokenPipe)
}
