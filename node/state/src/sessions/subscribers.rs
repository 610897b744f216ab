//! Durable subscribers: named sessions that outlive the resume window. Their events are kept until
//! they acknowledge them, within per-subscriber limits.
//!
//! An event that leaves retention, by a limit or an early drop, is *pinned* while it is addressed
//! to a subscriber that has not acknowledged it. A pinned event stays replayable, in its rooms and
//! in the log. Its subscribers are determined once, when it leaves retention. Exclusions are
//! ignored, as in a resume, so an event may be pinned needlessly but is never wrongly dropped.
//!
//! Only pinned events count against a subscriber's limits; events within retention do not. A
//! subscriber that exceeds its event or byte limit, or stays away too long, ends. Events pinned
//! only for it are dropped, and the next connect under its name gets the reason `limit`.
//!
//! **Cost.** A publish reserves the memory of its pins until they are acknowledged (see
//! `node/state/src/namespaces/reserved_pins.rs`). An event that leaves retention costs one lookup
//! of the lowest subscriber cursor. If a subscriber lags behind the event, it also costs one check
//! per subscriber in its rooms, and one list slot per recipient. The slot is freed when the cursor
//! passes it. Beyond its retention, a namespace therefore stores at most `subscribers_max` times
//! the per-subscriber limits.
//!
//! A client's offset is its last event, so it often precedes its cursor. Such a resume is exact if
//! no acknowledged event lies between the two, or if those events are still retained. A room's last
//! dropped event cannot decide that after the subscriber has left the room. While a subscriber has
//! pinned events, its session therefore records its own last dropped event.

use std::sync::Arc;

use imbl::OrdSet;
use roomcast_types::ids::Position;

use crate::collections::AgeMap;
use crate::effects::ResumeRefusal;
use crate::format::{SnapshotError, ValueReader, ValueWriter};

/// Identifies a durable subscriber within its namespace.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SubscriberName {
    /// The authenticated identity. No other identity can resume the subscriber by name.
    pub(crate) identity: Option<Arc<str>>,
    /// The name that the client chose.
    pub(crate) name: Arc<str>,
}

/// The additional state of a session that is a durable subscriber.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Subscription {
    /// The name, unique within the namespace and identity.
    pub(crate) name: Arc<str>,
    /// Where the client's view starts: at the connect, or at the replay start of the last resume by
    /// name. A client that resumes with its pid but no offset has received nothing since.
    pub(crate) start: Position,
    /// Why events of this name's subscription were lost, until a resume shows that the client
    /// knows. See `GroupState::unconfirmed_loss`.
    pub(crate) loss: Option<ResumeRefusal>,
    /// The events pinned for it, oldest first. All are after its cursor.
    pub(super) pinned: OrdSet<Position>,
    /// The bytes charged for those events.
    pub(super) pinned_bytes: u64,
}

impl Subscription {
    pub(crate) fn new(name: Arc<str>, start: Position, loss: Option<ResumeRefusal>) -> Self {
        Self {
            name,
            start,
            loss,
            pinned: OrdSet::new(),
            pinned_bytes: 0,
        }
    }
}

/// The most names that [`EndedByLimit`] remembers. Part of the format.
const ENDED_BY_LIMIT_MAX: usize = 10_000;

/// The names of durable subscribers that exceeded a limit and have not reconnected, so that a
/// resume fails with `limit` instead of `unknown`. The oldest names are evicted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct EndedByLimit(AgeMap<(Arc<str>, SubscriberName)>);

impl EndedByLimit {
    pub(crate) fn remember(&mut self, namespace: Arc<str>, name: SubscriberName, at: Position) {
        self.0.insert((namespace, name), at);
        if self.0.len() > ENDED_BY_LIMIT_MAX {
            self.0.remove_oldest();
        }
    }

    pub(crate) fn contains(&self, namespace: &Arc<str>, name: &SubscriberName) -> bool {
        let key = (Arc::clone(namespace), name.clone());
        self.0.get(&key).is_some()
    }

    pub(crate) fn take(&mut self, namespace: &Arc<str>, name: &SubscriberName) {
        self.0.remove(&(Arc::clone(namespace), name.clone()));
    }

    /// Removes the names of the selected namespaces.
    pub(crate) fn forget(&mut self, is_selected: impl Fn(&str) -> bool) {
        for (_, key) in self.0.clone().iter().filter(|(_, key)| is_selected(&key.0)) {
            self.0.remove(key);
        }
    }

    /// Writes the names to a snapshot, oldest first.
    pub(crate) fn write(&self, out: &mut ValueWriter) {
        out.count(self.0.len());
        for (at, (namespace, SubscriberName { identity, name })) in self.0.iter() {
            out.position(*at);
            out.text(namespace);
            out.option(identity.as_ref(), |out, identity| out.text(identity));
            out.text(name);
        }
    }

    /// Reads what [`Self::write`] wrote.
    pub(crate) fn read(from: &mut ValueReader<'_>) -> Result<Self, SnapshotError> {
        let mut ended_by_limit = Self::default();
        for _ in 0..from.count()? {
            let (at, namespace) = (from.position()?, from.text()?);
            let name = SubscriberName {
                identity: from.option(ValueReader::text)?,
                name: from.text()?,
            };
            ended_by_limit.remember(namespace, name, at);
        }
        Ok(ended_by_limit)
    }
}
