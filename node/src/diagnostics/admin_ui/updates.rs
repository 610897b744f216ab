//! Sends one Admin UI client the current sockets, then session changes and node statistics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use roomcast_cluster::{Cluster, ReadFailure, Stamped};
use roomcast_state::queries::{ConnectedSessions, RecentRecords};
use roomcast_state::{Event, Numbering, Source};
use roomcast_types::ids::{NodeId, Position};
use roomcast_types::limits;
use serde_json::Value;
use tokio::time::{MissedTickBehavior, interval};

use super::messages;
use crate::diagnostics::{Diagnostics, NamespaceQuery, Totals};
use crate::socketio::Socket;

/// How often sessions are checked for changes.
const TICK_INTERVAL: Duration = Duration::from_millis(500);
/// Statistics are sent every this many ticks: two seconds, as in the Node.js implementation.
const STATS_TICKS: u32 = 4;

/// Sends updates to one Admin UI client.
pub(super) struct Updates {
    socket: Socket,
    diagnostics: Arc<Diagnostics>,
}

impl Updates {
    pub(super) fn new(socket: &Socket, diagnostics: Arc<Diagnostics>) -> Self {
        Self {
            socket: socket.clone(),
            diagnostics,
        }
    }

    /// Writes an event directly to this client, bypassing the Raft log. The event is dropped if the
    /// client's outbox is full.
    pub(super) fn send(&self, name: &str, args: Vec<Value>) {
        let event: Vec<Value> = [Value::from(name)].into_iter().chain(args).collect();
        let event = Event {
            position: Position::ZERO,
            namespace: self.socket.namespace().into(),
            rooms: Vec::new(),
            except: Vec::new(),
            event: Value::from(event).to_string().into(),
            attachments: Vec::new(),
            source: Source::SERVER,
            wall_ms: 0,
            request: None,
        };
        let parser = self.socket.cluster.parser();
        let frames = Stamped::new(Arc::new(event), Numbering::default(), parser)
            .frames(false, Position::ZERO);
        if self.socket.local.session.try_push(&frames).is_err() {
            tracing::debug!(name, "dropped an Admin UI update");
        }
    }

    /// Runs until the client disconnects or its password is no longer valid.
    pub(super) async fn run(self, is_authorized: impl Fn() -> bool + Send) {
        let cluster = Arc::clone(&self.socket.cluster);
        let Ok(mut through) = self.begin(&cluster).await else {
            return self.socket.close_for_retry();
        };
        let mut before = BTreeMap::new();
        let mut every = interval(TICK_INTERVAL);
        every.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for tick in (0..STATS_TICKS).cycle() {
            every.tick().await;
            if self.socket.local.is_stopped() {
                return;
            }
            if !is_authorized() {
                return self.socket.disconnect(true);
            }
            self.sessions(&cluster, &mut through).await;
            if tick == 0 {
                self.nodes(&mut before).await;
            }
        }
    }

    /// Sends the connected sockets, up to a limit. Returns each group's position, after which
    /// changes must be sent.
    async fn begin(&self, cluster: &Cluster) -> Result<Vec<Position>, ReadFailure> {
        let (mut sockets, mut bytes) = (Vec::new(), 0);
        let mut through = Vec::new();
        for group in cluster.groups() {
            let limit = limits::ADMIN_UI_SOCKETS_MAX - sockets.len();
            let (position, sessions) = group.query(ConnectedSessions { limit }).await?;
            for session in &sessions {
                let socket = messages::socket(session);
                bytes += socket.to_string().len();
                if bytes > limits::ADMIN_UI_BYTES_MAX {
                    break;
                }
                sockets.push(socket);
            }
            through.push(position);
        }
        self.send("all_sockets", vec![Value::from(sockets)]);
        Ok(through)
    }

    async fn sessions(&self, cluster: &Cluster, through: &mut [Position]) {
        for (group, through) in cluster.groups().iter().zip(through) {
            let (after, limit) = (*through, limits::ADMIN_UI_SOCKETS_MAX);
            let Ok((position, fresh)) = group.query(RecentRecords { after, limit }).await else {
                continue;
            };
            // A newly announced socket includes its current rooms, so skip its joins and leaves.
            let mut announced = BTreeSet::new();
            for (record, session) in &fresh {
                if messages::is_room(record) && announced.contains(&record.socket) {
                    continue;
                }
                if let Some((name, args)) = messages::change(record, session.as_deref()) {
                    if name == messages::SOCKET_CONNECTED {
                        announced.insert(record.socket);
                    }
                    self.send(name, args);
                }
            }
            *through = position;
        }
    }

    async fn nodes(&self, before: &mut BTreeMap<NodeId, Totals>) {
        let nodes = self.diagnostics.totals().await;
        let query = NamespaceQuery {
            sort: Some("connected".to_owned()),
            limit: limits::ADMIN_UI_NAMESPACES_MAX,
            ..NamespaceQuery::default()
        };
        let page = self.diagnostics.namespaces(&query).await;
        let mut namespaces = page.map(|it| it.namespaces).unwrap_or_default();
        namespaces.sort_by(|a, b| a.name.cmp(&b.name));
        // The counts are cluster-wide. Report them for one node, and zero for the others.
        let first = nodes.iter().map(|(node, _)| *node).min();
        for (node, totals) in nodes {
            let known = before.insert(node, totals.clone());
            let counts = Some(node) == first;
            let stats = messages::stats(node, &totals, known.as_ref(), &namespaces, counts);
            self.send("server_stats", vec![stats]);
        }
    }
}
