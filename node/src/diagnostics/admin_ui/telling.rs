//! Sends one Admin UI client the current sockets, then session changes and node statistics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::time::{MissedTickBehavior, interval};

use super::told;
use crate::adapter::{Adapter, Stamped};
use crate::diagnostics::{Diagnostics, Totals};
use crate::socketio::Socket;
use roomcast_core::ids::{NodeId, Position};
use roomcast_core::limits;
use roomcast_state::Event;

/// How often sessions are checked for changes.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Statistics are sent every this many ticks: two seconds, as in the Node.js implementation.
const STATS_LOOKS: u32 = 4;

/// Sends updates to one Admin UI client.
pub(super) struct Telling {
    socket: Socket,
    diagnostics: Arc<Diagnostics>,
}

impl Telling {
    pub(super) fn new(socket: &Socket, diagnostics: Arc<Diagnostics>) -> Self {
        Self {
            socket: socket.clone(),
            diagnostics,
        }
    }

    /// Writes an event directly to this client, bypassing the Raft log. The event is dropped if the
    /// client's outbox is full.
    pub(super) fn tell(&self, name: &str, args: Vec<Value>) {
        let event: Vec<Value> = [Value::from(name)].into_iter().chain(args).collect();
        let event = Event {
            position: Position::ZERO,
            namespace: self.socket.namespace().into(),
            rooms: Vec::new(),
            except: Vec::new(),
            event: Value::from(event).to_string().into(),
            attachments: Vec::new(),
            wall_ms: 0,
            request: None,
        };
        let parser = self.socket.adapter.parser();
        let frames = Stamped::new(Arc::new(event), 0, parser).frames(false, Position::ZERO);
        if self.socket.local.session.try_push(&frames).is_err() {
            tracing::debug!(name, "dropped an Admin UI update");
        }
    }

    /// Runs until the client disconnects or its password is no longer valid.
    pub(super) async fn run(self, is_open: impl Fn() -> bool + Send) {
        let adapter = Arc::clone(&self.socket.adapter);
        let mut through = self.begin(&adapter);
        let mut before = BTreeMap::new();
        let mut every = interval(LOOK_EVERY);
        every.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for look in (0..STATS_LOOKS).cycle() {
            every.tick().await;
            if self.socket.local.is_stopped() {
                return;
            }
            if !is_open() {
                return self.socket.disconnect(true);
            }
            self.sessions(&adapter, &mut through);
            if look == 0 {
                self.nodes(&mut before).await;
            }
        }
    }

    /// Sends the connected sockets, up to a limit. Returns each group's position, after which
    /// changes must be sent.
    fn begin(&self, adapter: &Adapter) -> Vec<Position> {
        let (mut sockets, mut bytes) = (Vec::new(), 0);
        let mut through = Vec::new();
        for group in adapter.groups() {
            let view = group.view();
            for session in view.sessions().filter(|session| session.is_connected()) {
                let socket = told::socket(session);
                bytes += socket.to_string().len();
                let is_full = sockets.len() >= limits::ADMIN_UI_SOCKETS_MAX;
                if is_full || bytes > limits::ADMIN_UI_BYTES_MAX {
                    break;
                }
                sockets.push(socket);
            }
            through.push(view.position());
        }
        self.tell("all_sockets", vec![Value::from(sockets)]);
        through
    }

    fn sessions(&self, adapter: &Adapter, through: &mut [Position]) {
        for (group, through) in adapter.groups().iter().zip(through) {
            let view = group.view();
            let fresh = view.records().rev();
            let fresh = fresh.take_while(|record| record.position > *through);
            let fresh: Vec<_> = fresh.take(limits::ADMIN_UI_SOCKETS_MAX).collect();
            // A newly announced socket includes its current rooms, so skip its joins and leaves.
            let mut introduced = BTreeSet::new();
            for record in fresh.iter().rev() {
                if told::is_room(record) && introduced.contains(&record.socket) {
                    continue;
                }
                if let Some((name, args)) = told::change(&view, record) {
                    if name == told::INTRODUCED {
                        introduced.insert(record.socket);
                    }
                    self.tell(name, args);
                }
            }
            *through = view.position();
        }
    }

    async fn nodes(&self, before: &mut BTreeMap<NodeId, Totals>) {
        let nodes = self.diagnostics.totals().await;
        let namespaces = self.diagnostics.namespaces().await;
        // The counts are cluster-wide. Report them for one node, and zero for the others.
        let first = nodes.iter().map(|(node, _)| *node).min();
        for (node, totals) in nodes {
            let known = before.insert(node, totals.clone());
            let counts = Some(node) == first;
            let stats = told::stats(node, &totals, known.as_ref(), &namespaces, counts);
            self.tell("server_stats", vec![stats]);
        }
    }
}
