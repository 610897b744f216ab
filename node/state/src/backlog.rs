//! The work that no client waits for (docs/internals/design.md, "Bounded work").
//!
//! Each kind of work can be delayed, with these effects:
//!
//! - Marking the sessions of a detached node as away (the *sweep*): no effect on lists and
//!   operations, which treat these *orphans* as away. Lifecycle records and resume windows start
//!   later. A session that cannot be recovered is listed as away until the sweep ends it.
//! - Expiry of sessions, events, idempotency keys and revocations: they last longer. A session can
//!   still be resumed.
//! - Releasing resumed sessions and pinned events after a cursor report: cursors lag, and events
//!   are stored for longer.
//! - Ending durable subscribers that exceed a limit: they exceed it for longer.
//! - Rebuilding the accounts and evicting, after a change of a size limit or a room rule, or after
//!   a large publish (from level 9): the namespace exceeds its limits for longer. Each publish does
//!   a part of the work.
//! - Dropping events that have lost their last pin (from level 9): they stay replayable, as if
//!   another subscriber had pinned them.
//! - Closing the sessions that a revocation or `disconnectSockets` has selected (from level 9): the
//!   operation's result waits. The sessions are listed until they end.
//! - Disconnecting and purging behind a fence (from level 9): the namespace cannot be opened yet.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use roomcast_types::ids::{Incarnation, Position, SocketId};

use crate::encoding::{read_producer, write_producer};
use crate::features::Feature;
use crate::format::{Reader, SnapshotError, Wire, Writer};
use crate::producer::Producer;

/// Why the server closes a session. The numbers are part of the format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Closure {
    /// The server disconnects the socket, and the session ends.
    Kicked = 0,
    /// The session's token was revoked, and the session ends.
    Revoked = 1,
    /// One of the session's room tokens was revoked, and the session loses its transport.
    GrantRevoked = 2,
}

/// Unfinished work, which later entries continue. Due timers are unfinished work too.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Backlog {
    /// Detached incarnations whose sessions are not all marked as away yet, with the position of
    /// the detach.
    pub(super) detached: OrdMap<Incarnation, (Position, Producer)>,
    /// The most sessions of `detached` or `closing` per entry; 0 leaves that to the budget.
    pub(super) sweep_sessions_max: u32,
    /// Incarnations whose cursor may have passed held sessions.
    pub(super) releases: OrdSet<Incarnation>,
    /// Durable subscribers whose cursor may have passed pinned events.
    pub(super) unpins: OrdSet<SocketId>,
    /// Durable subscribers that were found to be over their limits.
    pub(super) over_limit: OrdSet<SocketId>,
    /// Sessions that an operation has selected, but not closed yet.
    pub(super) closing: OrdMap<SocketId, Closure>,
    /// Namespaces that have yet to meet their size limits, and whether evictions raise alerts.
    pub(super) oversized: OrdMap<Arc<str>, bool>,
    /// Events that have lost their last pin. Snapshots omit this set, because it can be derived.
    pub(super) unpinned: OrdSet<(Arc<str>, Position)>,
    /// Fenced namespaces that may have connected sessions, with the last session visited.
    pub(super) excluding: OrdMap<Arc<str>, Option<SocketId>>,
    /// Namespaces whose data is being removed.
    pub(super) purging: OrdSet<Arc<str>>,
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.detached.is_empty()
            && self.releases.is_empty()
            && self.unpins.is_empty()
            && self.over_limit.is_empty()
            && self.closing.is_empty()
            && self.oversized.is_empty()
            && self.unpinned.is_empty()
            && self.excluding.is_empty()
            && self.purging.is_empty()
    }

    pub(super) fn write(&self, out: &mut Writer) {
        out.count(self.detached.len());
        for (position, producer) in self.detached.values() {
            out.position(*position);
            write_producer(out, producer);
        }
        out.int(u64::from(self.sweep_sessions_max));
        out.count(self.releases.len());
        self.releases.iter().for_each(|owner| out.int(*owner));
        for sockets in [&self.unpins, &self.over_limit] {
            out.count(sockets.len());
            sockets.iter().for_each(|id| out.raw(&id.0));
        }
        if out.format.has(Feature::BoundedEntries) {
            out.count(self.closing.len());
            for (id, closure) in &self.closing {
                out.raw(&id.0);
                out.byte(*closure as u8);
            }
            out.count(self.oversized.len());
            for (name, is_reported) in &self.oversized {
                out.text(name);
                out.flag(*is_reported);
            }
        }
        if out.format.has(Feature::Fences) {
            Vec::from_iter(self.excluding.clone()).put(out);
            Vec::from_iter(self.purging.clone()).put(out);
        }
    }

    pub(super) fn read(from: &mut Reader<'_>) -> Result<Self, SnapshotError> {
        let detached = from.list(|from| {
            let (position, producer) = (from.position()?, read_producer(from)?);
            Ok((producer.incarnation, (position, producer)))
        })?;
        let socket = |from: &mut Reader<'_>| Ok(SocketId(from.array()?));
        let mut backlog = Self {
            detached: detached.into_iter().collect(),
            sweep_sessions_max: from.int32()?,
            releases: from.list(Reader::int)?.into_iter().collect(),
            unpins: from.list(socket)?.into_iter().collect(),
            over_limit: from.list(socket)?.into_iter().collect(),
            ..Self::default()
        };
        if from.format.has(Feature::BoundedEntries) {
            let closure = |from: &mut Reader<'_>| match from.byte()? {
                0 => Ok(Closure::Kicked),
                1 => Ok(Closure::Revoked),
                2 => Ok(Closure::GrantRevoked),
                _ => Err(SnapshotError::Invalid("closure")),
            };
            backlog
                .closing
                .extend(from.list(|from| Ok((socket(from)?, closure(from)?)))?);
            backlog
                .oversized
                .extend(from.list(|from| Ok((from.text()?, from.flag()?)))?);
        }
        if from.format.has(Feature::Fences) {
            backlog
                .excluding
                .extend(Vec::<(Arc<str>, Option<SocketId>)>::get(from)?);
            backlog.purging.extend(from.list(Reader::text)?);
        }
        Ok(backlog)
    }
}
