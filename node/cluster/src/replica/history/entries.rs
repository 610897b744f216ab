//! Copies events out of log entries, and loads each entry once for all reads that wait for it.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use prost::Message;
use roomcast_platform::edge;
use roomcast_proto::command::Command;
use roomcast_proto::kept;
use roomcast_proto::ops::Ops;
use roomcast_proto::peer::LoggedEvent;
use roomcast_types::ids::Position;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::{Found, Read};
use crate::replica::shared::Shared;

/// The entries that one read examines before the next read has its turn.
pub(super) const TURN_ENTRIES: usize = 32;

/// Returns the commands that it has among the first of some indexes, and how many it has examined.
pub(super) type Source<'a> =
    &'a (dyn Fn(Vec<u64>) -> BoxFuture<'static, Option<(BTreeMap<u64, Bytes>, usize)>> + Sync);

/// An entry that is decoded only up to the last requested event.
pub(super) struct Decoded {
    wall_ms: u64,
    ops: Ops,
}

impl Decoded {
    pub(super) fn new(command: Bytes) -> Option<Self> {
        let command = Command::decode(command).ok()?;
        Some(Self {
            wall_ms: command.wall_ms,
            ops: Ops::of_command(command.body?)?,
        })
    }

    /// Copies the event at `position`, which must follow all positions requested earlier.
    pub(super) fn copy(&mut self, position: Position) -> Option<LoggedEvent> {
        Some(LoggedEvent {
            wall_ms: self.wall_ms,
            op: kept::detach(self.ops.advance_encoded(position.op)?)?,
        })
    }
}

/// Loads a group's entries from one source, one page at a time. Namespaces take turns.
#[derive(Debug, Default)]
pub(super) struct Loader {
    /// The events that reads wait for, by the ID of the log and their position.
    wanted: Shared<(u64, Position), OnceLock<LoggedEvent>>,
    /// Lets one read of each namespace wait for `turn`.
    namespaces: Shared<Arc<str>, Mutex<()>>,
    turn: Arc<Mutex<()>>,
    /// When the running load began.
    began: parking_lot::Mutex<Option<Instant>>,
}

impl Loader {
    /// Returns those of the events at `positions` that the source has. Stops after the first events
    /// exceed `bytes_max`, or when any load has taken `load_max`.
    pub(super) async fn load(
        self: &Arc<Self>,
        read: &Read,
        positions: &[Position],
        bytes_max: usize,
        load_max: Duration,
        source: Source<'_>,
    ) -> Found {
        let hold = |at: &Position| (*at, self.wanted.hold((read.log_id, *at)));
        let wanted: Vec<_> = positions.iter().map(hold).collect();
        let namespace = self.namespaces.hold(Arc::clone(&read.namespace));
        let missing = |examined: usize| {
            let prefix = wanted.iter().map_while(|(_, event)| event.get());
            if prefix.map(|event| event.op.len()).sum::<usize>() > bytes_max {
                return Vec::new();
            }
            let missing = wanted[examined..].iter();
            let missing = missing.filter(|(_, event)| event.get().is_none());
            let mut indexes: Vec<u64> = missing.map(|(at, _)| at.index).collect();
            indexes.dedup();
            indexes.truncate(TURN_ENTRIES);
            indexes
        };
        let take_turns = async {
            let mut examined = 0;
            while !missing(examined).is_empty() {
                let _first = namespace.lock().await;
                let turn = Arc::clone(&self.turn).lock_owned().await;
                let indexes = Some(missing(examined)).filter(|it| !it.is_empty())?;
                let (loader, load, log_id) =
                    (Arc::clone(self), source(indexes.clone()), read.log_id);
                // A disk continues if the read is dropped, so the load holds the turn.
                let load = edge::spawn(async move {
                    let _turn = turn;
                    *loader.began.lock() = Some(Instant::now());
                    let loaded = load.await;
                    *loader.began.lock() = None;
                    let (commands, count) = loaded?;
                    loader.distribute(log_id, commands);
                    Some(count)
                });
                let last = indexes[load.await.ok()??.clamp(1, indexes.len()) - 1];
                examined = 1 + positions.iter().rposition(|at| at.index == last)?;
            }
            Some(())
        };
        tokio::select! {
            biased;
            _ = take_turns => {}
            () = self.hangs_for(load_max) => {}
        }
        let found = wanted.iter();
        Found::from_iter(found.filter_map(|(at, event)| Some((*at, event.get()?.clone()))))
    }

    async fn hangs_for(&self, limit: Duration) {
        loop {
            let taken = self.began.lock().map_or(Duration::ZERO, |at| at.elapsed());
            if taken >= limit {
                return;
            }
            sleep(limit - taken).await;
        }
    }

    fn distribute(&self, log_id: u64, commands: BTreeMap<u64, Bytes>) {
        for (index, command) in commands {
            let Some(mut entry) = Decoded::new(command) else {
                continue;
            };
            let key = |op| (log_id, Position::new(index, op));
            for ((_, position), wanted) in self.wanted.range(key(0)..=key(u32::MAX)) {
                if wanted.get().is_none()
                    && let Some(event) = entry.copy(position)
                {
                    wanted.get_or_init(|| event);
                }
            }
        }
    }
}
