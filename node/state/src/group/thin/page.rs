//! One message from a replica to a gateway: how far the log has come, the group's header if it
//! has changed, and the gateway's updates.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_proto::kept;
use roomcast_types::ids::{NodeId, Position, SocketId};

use super::update::{EntryEffects, Update};
use crate::document::StoredDocument;
use crate::effects::Recipients;
use crate::fences::Fences;
use crate::format::{Decoded, SnapshotError, ValueReader, ValueWriter, Wire, wire_struct};
use crate::group::StateView;
use crate::log::{GivenNode, GroupIdentity, Jumps, Lineage};
use crate::settings::{Settings, read_grace_ms};

/// How far the log has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Mark {
    /// The gateway has all of its updates through this entry, which may be one of Raft's own.
    pub through: u64,
    /// The last of those entries that the state has applied.
    pub(super) index: u64,
    pub(super) log_time_us: u64,
    /// No session has changed after this position.
    pub(super) last_change: Position,
}

/// The encoded parts of the state that do not grow with the number of sessions. A header is not
/// tied to a mark: it may be newer than the gateway's position.
#[derive(Debug, Clone, Default)]
pub struct Header {
    /// The entry after which it was taken.
    pub index: u64,
    /// The contents. They are equal if nothing has changed.
    pub contents: Bytes,
    /// The large parts, which follow the contents on the wire.
    fences: Option<Fences>,
    document: Option<StoredDocument>,
}

impl Header {
    /// Returns this header for a gateway that was last sent `sent`, or `None` if nothing has
    /// changed. The fences and the document can be large, so each is included only after a change.
    pub fn changes_since(mut self, sent: &mut Self) -> Option<Self> {
        let before = std::mem::replace(sent, self.clone());
        let version = before.fences.map(|it| it.changed_at);
        self.fences.take_if(|it| Some(it.changed_at) == version);
        let version = before.document.map(|it| it.changed_at);
        self.document.take_if(|it| Some(it.changed_at) == version);
        let has_large_part = self.fences.is_some() || self.document.is_some();
        (has_large_part || self.contents != before.contents).then_some(self)
    }
}

impl Wire for Header {
    fn put(&self, out: &mut ValueWriter) {
        let large = [self.fences.to_bytes(), self.document.to_bytes()];
        out.int(self.index);
        out.bytes(&[&self.contents[..], &large[0], &large[1]].concat());
    }

    /// Leaves the large parts in the contents.
    fn get(from: &mut ValueReader<'_>) -> Decoded<Self> {
        let (index, contents) = Wire::get(from)?;
        Ok(Self {
            index,
            contents,
            fences: None,
            document: None,
        })
    }
}

/// The decoded contents of a [`Header`].
#[derive(Debug)]
pub(super) struct Contents {
    pub(super) epoch: u64,
    pub(super) lineage: Lineage,
    pub(super) jumps: Jumps,
    pub(super) settings: Settings,
    pub(super) feature_level: u32,
    pub(super) assigned_node: GivenNode,
    pub(super) summary: Summary,
    /// The defaults if the header has none.
    pub(super) fences: Fences,
    pub(super) document: StoredDocument,
}

/// What a gateway knows about the sessions of other nodes.
#[derive(Debug, Clone, Default)]
pub(super) struct Summary {
    /// See [`StateView::gateways`].
    pub(super) gateways: Vec<(NodeId, Arc<str>, usize)>,
    pub(super) connected: usize,
    pub(super) away: usize,
    pub(super) last_event: Position,
}

/// What a gateway without a state needs in addition to a header.
#[derive(Debug)]
pub(super) struct Start {
    pub(super) identity: GroupIdentity,
    /// See [`StateView::unchecked_private_rooms`].
    pub(super) private_rooms: Vec<SocketId>,
}

wire_struct! { Mark { through, index, log_time_us, last_change } }
wire_struct! {
    Contents {
        epoch, lineage, jumps, settings, feature_level, assigned_node, summary;
        skip fences, document
    }
}
wire_struct! { Summary { gateways, connected, away, last_event } }
wire_struct! { Start { identity, private_rooms } }

impl Contents {
    fn encode(&self) -> Bytes {
        let mut out = ValueWriter::default();
        self.put(&mut out);
        out.int(self.settings.retention_grace_ms);
        out.finish()
    }

    fn decode(bytes: &[u8]) -> Decoded<Self> {
        let mut from = ValueReader::new(bytes);
        let mut contents = Self::get(&mut from)?;
        contents.settings.retention_grace_ms = read_grace_ms(&mut from)?;
        contents.fences = Option::get(&mut from)?.unwrap_or_default();
        contents.document = Option::get(&mut from)?.unwrap_or_default();
        from.finish().map(|()| contents)
    }
}

impl StateView {
    /// Returns the mark for a gateway that has its updates through an applied entry.
    #[must_use]
    pub fn mark(&self, through: u64) -> Mark {
        let detaches = self.producers.detached().map(|(at, _)| *at);
        let recorded = self.records.retained().back().map(|record| record.position);
        let last_change = detaches.chain(recorded).max().unwrap_or_default();
        Mark {
            through,
            index: self.log.index().min(through),
            log_time_us: self.log.time_us(),
            last_change: last_change.max(self.records.complete_after()),
        }
    }

    /// Encodes the header. It visits every namespace.
    #[must_use]
    pub fn header(&self) -> Header {
        let contents = Contents {
            epoch: self.log.identity().map_or(0, |identity| identity.epoch),
            lineage: self.log.lineage().clone(),
            jumps: self.log.jumps.clone(),
            settings: Settings::clone(&self.settings),
            feature_level: self.feature_level(),
            assigned_node: self.log.assigned_node(),
            summary: self.summary(),
            fences: self.access.fences().clone(),
            document: self.document.clone(),
        };
        Header {
            index: self.log.index(),
            contents: contents.encode(),
            fences: Some(contents.fences).filter(|it| it.changed_at > 0),
            document: Some(contents.document).filter(|it| it.changed_at > 0),
        }
    }

    pub(super) fn gateway_list(&self) -> Vec<(NodeId, Arc<str>, usize)> {
        self.gateways()
            .map(|(node, address, connected)| (node, Arc::clone(address), connected))
            .collect()
    }

    pub(super) fn summary(&self) -> Summary {
        Summary {
            gateways: self.gateway_list(),
            connected: self.connected_count(),
            away: self.away_count(),
            last_event: self.last_event(),
        }
    }

    /// Returns the sorted ids of the private rooms that cannot be recognized by name, because
    /// version 0.1.0 generated them. It visits every room.
    pub(super) fn unchecked_private_rooms(&self) -> Vec<SocketId> {
        let rooms = self.namespaces.iter().flat_map(|it| it.rooms.after(None));
        let private = rooms.filter(|(_, room)| room.private);
        let ids = private.filter_map(|(name, _)| SocketId::parse(name));
        let mut ids: Vec<SocketId> = ids.filter(|id| !id.is_generated()).collect();
        ids.sort_unstable();
        ids
    }
}

/// A decoded page.
#[derive(Debug)]
pub struct Page {
    pub(super) start: Option<Start>,
    /// How far the log has come.
    pub mark: Mark,
    /// The header's index and contents.
    pub(super) header: Option<(u64, Contents)>,
    pub(super) entries: Vec<EntryEffects>,
}

impl Page {
    /// Encodes the first page for a gateway without a state. It visits every room.
    #[must_use]
    pub fn encode_start(state: &StateView) -> Bytes {
        let start = state.log.identity().cloned().map(|identity| Start {
            identity,
            private_rooms: state.unchecked_private_rooms(),
        });
        (start, state.mark(state.log.index()), Some(state.header())).to_bytes()
    }

    /// Encodes a later page. `entry` returns the log entry of an update that has events.
    ///
    /// Returns `None` if an entry is missing or lacks one of the events.
    #[must_use]
    pub fn encode(
        mark: Mark,
        header: Option<Header>,
        updates: &[Arc<Update>],
        mut entry: impl FnMut(u64) -> Option<Bytes>,
    ) -> Option<Bytes> {
        let mut out = ValueWriter::default();
        (None::<Start>, mark, header).put(&mut out);
        for update in updates {
            out.int(update.index);
            match update.has_events() {
                true => out.bytes(&kept::keep(&entry(update.index)?, &update.events)?),
                false => out.bytes(&[]),
            }
            out.bytes(&update.items);
            out.count(update.recipients.len());
            for (position, recipients) in &update.recipients {
                (*position, recipients.to_vec(), recipients.away()).put(&mut out);
            }
        }
        Some(out.finish())
    }

    /// Decodes a page. Its events share the page's bytes.
    ///
    /// # Errors
    /// If the page is corrupt.
    pub fn decode(bytes: &Bytes) -> Result<Self, SnapshotError> {
        let mut from = ValueReader::new(bytes);
        let (start, mark, header): (_, Mark, Option<Header>) = Wire::get(&mut from)?;
        let header = header.map(|it| Contents::decode(&it.contents).map(|of| (it.index, of)));
        let mut entries: Vec<EntryEffects> = Vec::new();
        while !from.is_empty() {
            let mut entry = EntryEffects {
                index: from.int_up_to(mark.index, "entry index")?,
                ..EntryEffects::default()
            };
            if entries.last().is_some_and(|last| last.index >= entry.index) {
                return Err(SnapshotError::Invalid("entry order"));
            }
            let (command, items) = (bytes.slice_ref(from.bytes()?), from.bytes()?);
            let recipients = Vec::<(Position, Vec<SocketId>, Vec<SocketId>)>::get(&mut from)?;
            let recipients = (recipients.into_iter()).map(|(position, connected, away)| {
                (position, Recipients::of_lists(connected, away))
            });
            entry.read_items(command, items, recipients.collect())?;
            entries.push(entry);
        }
        Ok(Self {
            start,
            mark,
            header: header.transpose()?,
            entries,
        })
    }

    /// Whether the page replaces the gateway's state.
    #[must_use]
    pub fn is_start(&self) -> bool {
        self.start.is_some()
    }

    /// Whether the page has a header.
    #[must_use]
    pub fn has_header(&self) -> bool {
        self.header.is_some()
    }
}
