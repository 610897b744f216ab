//! The channels between one backend and this node's sockets.
//!
//! A *channel* is a numbered sequence of packets from one backend process to one connection of a
//! socket. Its packets can bypass the Raft log. This module opens channels, delivers their packets,
//! reports the last accepted numbers, and keeps the route to the backend open.
//!
//! The manual has the whole protocol (docs/internals/design.md, "Channels").

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use prost::Message as _;
use roomcast_cluster::ChangedChannels;
use roomcast_engine::WriteScope;
use roomcast_platform::edge;
use roomcast_proto::api::{Channel, Packet, Report, Reports, to_backend};
use roomcast_proto::offset::Offset;
use roomcast_types::ids::SocketId;
use roomcast_types::limits;
use tokio::time::{Instant, sleep};

use super::hub::Hub;
use super::registry::{Backend, Transport};
use crate::socketio::{Socket, WeakSocket};

/// This node's sockets that have a channel to one backend.
#[derive(Debug, Default)]
pub(super) struct Channels {
    sockets: Mutex<HashMap<(SocketId, u32), Socket>>,
    changed: Arc<ChangedChannels>,
    /// How often the tunnel to the backend has broken.
    breaks: AtomicU64,
}

/// Keeps a socket in its backend's [`Channels`] until it is dropped.
#[derive(Debug)]
pub(super) struct OpenChannel {
    channels: Arc<Channels>,
    key: (SocketId, u32),
    breaks: u64,
}

impl OpenChannel {
    /// Whether the tunnel has broken since. The backend may then have given the socket up.
    pub(super) fn is_broken(&self) -> bool {
        self.channels.breaks.load(Ordering::Relaxed) != self.breaks
    }
}

impl Drop for OpenChannel {
    fn drop(&mut self) {
        self.channels.sockets.lock().remove(&self.key);
    }
}

/// Opens or continues a socket's channel, and describes it. Returns `None` if the backend uses no
/// channels.
pub(super) fn open(
    hub: &Hub,
    backend: &Backend,
    socket: &Socket,
) -> Option<(OpenChannel, Channel)> {
    let Some(channels) = backend.channels.clone() else {
        socket.local.drop_channel();
        return None;
    };
    let new_id = hub.cluster.entropy().bits64() as u32;
    let id = socket
        .local
        .bind_channel(&backend.key, new_id, &channels.changed);
    let (key, breaks) = (
        (socket.local.id, id),
        channels.breaks.load(Ordering::Relaxed),
    );
    channels.sockets.lock().insert(key, socket.clone());
    let report = report(socket);
    if report.as_ref().is_some_and(|report| !report.websocket) {
        edge::spawn(report_upgrade(socket.downgrade()));
    }
    let channel = Channel {
        route: hub.route.id,
        recoverable: socket.local.resumable,
        report,
    };
    Some((
        OpenChannel {
            channels,
            key,
            breaks,
        },
        channel,
    ))
}

/// Returns the state of a socket's channel.
pub(super) fn report(socket: &Socket) -> Option<Report> {
    let (mut report, with_rooms) = socket.local.take_report()?;
    if with_rooms {
        socket.group.with_state(|state| {
            if let Some(session) = state.own_session(&socket.local.id) {
                report.rooms = session.rooms().map(ToString::to_string).collect();
                report.rooms_offset = state.numbering().offset(state.position()).to_string();
            }
        });
    }
    Some(report)
}

/// Schedules a report after a client has upgraded to WebSocket.
async fn report_upgrade(socket: WeakSocket) {
    let mut pause = limits::CHANNEL_REPORT_DELAY;
    while pause < limits::UPGRADE_DEADLINE {
        sleep(pause).await;
        match socket.upgrade() {
            Some(socket) if socket.local.session.is_websocket() => {
                return socket.local.transport_changed();
            }
            Some(_) => pause *= 2,
            None => return,
        }
    }
}

impl Channels {
    fn socket(&self, key: (SocketId, u32)) -> Option<Socket> {
        self.sockets.lock().get(&key).cloned()
    }

    /// Delivers packets that have bypassed the log. A packet is dropped if its socket has left, or
    /// if this node lags too far. The backend then repeats it.
    pub(super) async fn deliver(&self, packets: Vec<Packet>) {
        let deadline = Instant::now() + limits::READ_WAIT_DEADLINE;
        let mut ready = Vec::with_capacity(packets.len());
        for packet in packets {
            let id = SocketId::parse(&packet.socket);
            let Some(socket) = id.and_then(|id| self.socket((id, packet.channel))) else {
                continue;
            };
            let after = packet.after.parse::<Offset>().ok();
            if let Some(after) = after.filter(|after| !socket.has_fanned_out(*after)) {
                if Instant::now() < deadline {
                    socket.wait_for_fanout(after).await;
                }
                if !socket.has_fanned_out(after) {
                    continue;
                }
            }
            ready.push((socket, packet));
        }
        let _write_scope = WriteScope::begin();
        for (Socket { local, group, .. }, packet) in ready {
            local.accept(packet, group.fanned_out(), &group.numbering());
        }
    }

    /// Reports changed channels to the backend, forever.
    async fn send_reports(&self, backend: &Backend) {
        let send = |reports| {
            backend
                .transport
                .notify(to_backend::Message::Reports(Reports { reports }))
        };
        loop {
            self.changed.wait().await;
            sleep(limits::CHANNEL_REPORT_DELAY).await;
            let (mut reports, mut bytes) = (Vec::new(), 0);
            for socket in self
                .changed
                .take()
                .into_iter()
                .filter_map(|key| self.socket(key))
            {
                if socket.local.unlist_channel()
                    && let Some(mut report) = report(&socket)
                {
                    report.socket = socket.id().to_owned();
                    bytes += report.encoded_len();
                    reports.push(report);
                }
                if bytes > limits::PAGE_BYTES_MAX {
                    send(std::mem::take(&mut reports)).await;
                    bytes = 0;
                }
            }
            if !reports.is_empty() {
                send(reports).await;
            }
        }
    }

    /// Keeps this node's route to the backend open. The backend learns of the node's death when the
    /// route breaks.
    async fn keep_route(&self, hub: &Hub, backend: &Backend) {
        let Transport::Remote(tunnel) = &backend.transport else {
            return backend
                .transport
                .notify(to_backend::Message::Route(hub.route))
                .await;
        };
        loop {
            if let Ok(open) = tunnel.stream(hub, backend).await {
                open.ended().await;
                self.breaks.fetch_add(1, Ordering::Relaxed);
                hub.registry.changed();
            }
            sleep(limits::BACKEND_RETRY_PAUSE).await;
        }
    }
}

/// Serves a backend's channels, if it uses any, until it is unregistered.
pub(super) fn start(hub: &Arc<Hub>, backend: &Arc<Backend>) {
    let Some(channels) = backend.channels.clone() else {
        return;
    };
    let (hub, backend) = (Arc::clone(hub), Arc::clone(backend));
    edge::spawn(async move {
        let serving = async {
            tokio::join!(
                channels.keep_route(&hub, &backend),
                channels.send_reports(&backend)
            )
        };
        backend.gone().run_until_cancelled(serving).await;
    });
}
