//! Reads of the state: methods of [`StateView`], and a [`Query`] for each read that a gateway
//! needs. A node with a replica runs a query itself. A gateway encodes it and sends it to a
//! replica (docs/internals/design.md, "Reads").
//!
//! - `log`: the log's position and time, the settings and the nodes.
//! - `counts`: the sizes of the state and of its namespaces.
//! - `members`: the members of a room, and the targets of a selection.
//! - `payloads`: the payloads that the log must keep.
//! - `sessions`: sessions, lists of sockets, and revocations.
//! - `rooms`: rosters and their changes, and lists of rooms and namespaces.
//! - `rosters`: the changes of all watched rooms.
//! - `scans`: which lists are too long for the runtime's threads.
//! - `events`: the positions of events, for replays, history and streams.
//! - `topics`: which streams a part of the log concerns.

mod counts;
mod events;
mod log;
mod members;
mod payloads;
mod rooms;
mod rosters;
mod scans;
mod sessions;
mod topics;

use std::sync::Arc;

use bytes::Bytes;
use roomcast_types::ids::{Position, SocketId};

use super::StateView;
use super::replay::HistoryPage;
use crate::access::{RevocationExtent, Revoked};
use crate::fences::Fences;
use crate::format::{Decoded, SnapshotError, ValueReader, ValueWriter, Wire};
use crate::records::LifecycleRecord;
use crate::sessions::{Session, Status};
pub use counts::{Counts, NamespaceCounts, NamespaceUsage};
pub use events::{
    Fate, FindEvent, FoundEvent, HistoryBefore, Replay, ReplayPage, RoomHistory, Stream,
    StreamFrom, StreamPage,
};
pub use members::{MembersPage, MembersQuery};
pub use payloads::Payload;
pub use rooms::{
    ChangedMembers, ExistingRooms, NamespaceSizes, RoomChanges, RoomMembers, RoomNames, RoomSizes,
    RoomUpdate, RosterMember,
};
pub use rosters::{ChangedRoster, NamespaceChanges, RosterChanges, WatchedRooms};
pub use scans::{is_long_scan, may_scan};
pub use sessions::{
    ConnectedSessions, FindSession, IsRevoked, ListedSocket, RecentRecords, RevocationOf,
    Revocations, Sockets,
};
pub use topics::{ActiveTopics, StreamActivity};

/// A read of a group's whole state.
pub trait Query: Send + Sync {
    /// The result.
    type Output: Send;

    /// Whether the query visits so much of the state that it needs a thread of its own.
    const IS_SLOW: bool;

    /// The first byte of the encoded query.
    const TAG: u8;

    /// Runs the query.
    fn run(&self, state: &StateView) -> Self::Output;

    /// Encodes the query for [`respond`].
    fn encode(&self) -> Bytes;

    /// Decodes the result of [`respond`]: the position of the state, and the query's result.
    ///
    /// # Errors
    /// If the bytes are not a response to this kind of query.
    fn decode(response: &[u8]) -> Result<(Position, Self::Output), SnapshotError>;
}

/// Returns the encoded state, for a backup.
#[derive(Debug, Clone, Copy)]
pub struct WholeState;

impl WholeState {
    fn read(self, state: &StateView) -> Bytes {
        state.encode()
    }
}

/// Returns the fences, and the number of namespaces that are being disconnected or purged.
#[derive(Debug, Clone, Copy)]
pub struct FenceStatus;

impl FenceStatus {
    fn read(self, state: &StateView) -> (Fences, usize) {
        (state.fences().clone(), state.access.backlog_count())
    }
}

/// Gives an empty encoding to queries without parameters.
macro_rules! without_parameters {
    ($($type:ty),+) => {$(
        impl Wire for $type {
            fn put(&self, _: &mut ValueWriter) {}

            fn get(_: &mut ValueReader<'_>) -> Decoded<Self> {
                Ok(Self)
            }
        }
    )+};
}

without_parameters!(WholeState, FenceStatus, NamespaceSizes, NamespaceUsage);

/// Defines each query's tag on the wire and its result. The tag's range tells the query's cost.
macro_rules! queries {
    ($($tag:literal => $type:ty: $output:ty),+ $(,)?) => {
        $(impl Query for $type {
            type Output = $output;

            const IS_SLOW: bool = $tag >= SLOW_TAGS;
            const TAG: u8 = $tag;

            fn run(&self, state: &StateView) -> $output {
                self.read(state)
            }

            fn encode(&self) -> Bytes {
                let mut out = ValueWriter::default();
                out.byte($tag);
                self.put(&mut out);
                out.finish()
            }

            fn decode(response: &[u8]) -> Decoded<(Position, $output)> {
                Wire::from_bytes(response)
            }
        })+

        /// Runs an encoded query, and encodes its result.
        ///
        /// # Errors
        /// If the request is not a valid query.
        pub fn respond(state: &StateView, request: &[u8]) -> Result<Bytes, SnapshotError> {
            match request.split_first() {
                $(Some(($tag, query)) => {
                    let output = <$type>::from_bytes(query)?.run(state);
                    Ok((state.position(), output).to_bytes())
                })+
                _ => Err(SnapshotError::Invalid("query")),
            }
        }
    };
}

const UNPAGED_TAGS: u8 = 64;
const SLOW_TAGS: u8 = 128;

/// Whether an encoded query is slow; see [`Query::IS_SLOW`].
#[must_use]
pub fn is_slow(request: &[u8]) -> bool {
    request.first().is_some_and(|tag| *tag >= SLOW_TAGS)
}

/// Whether the work of an encoded query can grow with a room or with the rate of changes.
#[must_use]
pub fn is_unpaged(request: &[u8]) -> bool {
    request.first().is_some_and(|tag| *tag >= UNPAGED_TAGS)
}

queries! {
    0 => FindSession: Option<Arc<Session>>,
    1 => Sockets: (Vec<ListedSocket>, Option<SocketId>),
    2 => ConnectedSessions: Vec<Arc<Session>>,
    3 => RecentRecords: Vec<(LifecycleRecord, Option<Arc<Session>>)>,
    4 => IsRevoked: bool,
    5 => RevocationOf: Option<RevocationExtent>,
    6 => Revocations: Vec<(Revoked, u64, u64)>,
    7 => RoomMembers: (MembersPage, Vec<Option<Status>>),
    8 => RoomNames: Vec<(Arc<str>, usize)>,
    9 => ExistingRooms: (usize, Vec<bool>),
    11 => Replay: Option<ReplayPage>,
    12 => RoomHistory: HistoryPage,
    13 => HistoryBefore: HistoryPage,
    14 => Stream: StreamPage,
    15 => FindEvent: Option<FoundEvent>,
    16 => RoomSizes: Vec<(Arc<str>, usize, usize)>,
    64 => RoomChanges: RoomUpdate,
    65 => ChangedMembers: Option<Vec<SocketId>>,

    67 => RosterChanges: Option<Vec<NamespaceChanges>>,
    68 => ActiveTopics: StreamActivity,
    128 => NamespaceSizes: Vec<NamespaceCounts>,
    129 => WholeState: Bytes,
    130 => FenceStatus: (Fences, usize),
    131 => NamespaceUsage: Vec<(NamespaceCounts, u64, usize)>,
}
