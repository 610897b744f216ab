//! The server-side handle of a namespace.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_cluster::{Cluster, Group};
use roomcast_platform::admission::{AdmissionControl, RunningWork};
use roomcast_platform::edge;
use roomcast_proto::command::SetData;
use roomcast_proto::command::op::Kind;
use roomcast_types::ids::SocketId;
use serde::Serialize;

use super::emit::broadcast::{Broadcast, Unlogged};
use super::emit::target::{OperationOrigin, Rooms, Target};
use super::handler::Event;
use super::operation::{Operation, OperationError};
use super::socket::extensions;
use crate::spelling;

/// A handle to one namespace across the whole cluster, like `io.of(name)` in Socket.IO.
///
/// Use it to emit events and to manage sockets on any node. [`crate::Server::io`] returns the
/// handle for `/`. It is cheap to clone.
///
/// ```no_run
/// # async fn example(io: roomcast::Io) -> Result<(), roomcast::OperationError> {
/// io.of("/chat").to("lobby").emit("notice", "the server restarts at 12").await?;
/// let answers = io.to("voters").emit_with_ack("vote", ()).await?;
/// println!("{} of {}", answers.answers.len(), answers.expected_count());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Io {
    pub(super) cluster: Arc<Cluster>,
    pub(super) namespace: Arc<str>,
}

impl Io {
    pub(crate) fn new(cluster: Arc<Cluster>, namespace: Arc<str>) -> Self {
        Self { cluster, namespace }
    }

    /// Waits until the namespace may use the CPU for as long as `units` small events take.
    pub(crate) async fn take_turn(&self, units: usize) {
        let owner = || Arc::clone(&self.namespace);
        self.admission().turns.take(units, owner).await;
    }

    /// Like [`Self::take_turn`], for a page that has been read and must not wait in memory. The
    /// namespace's next turns wait instead, and `work` counts at its gate until then.
    pub(crate) fn take_turn_later(&self, units: usize, work: Option<RunningWork>) {
        if units > 0 {
            let io = self.clone();
            edge::spawn(async move {
                io.take_turn(units).await;
                drop(work);
            });
        }
    }

    pub(crate) fn admission(&self) -> &AdmissionControl {
        &self.cluster.memory().admission
    }

    /// Returns the handle for another namespace. Its leading slash is optional.
    #[must_use]
    pub fn of(&self, namespace: &str) -> Self {
        Self::new(
            Arc::clone(&self.cluster),
            spelling::namespace(namespace).into(),
        )
    }

    /// Returns the namespace's name, with its leading slash.
    #[must_use]
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Returns the application state of type `T`. See [`crate::ServerBuilder::state`].
    ///
    /// # Panics
    /// If no state of this type was registered.
    #[must_use]
    pub fn state<T: Clone + Send + Sync + 'static>(&self) -> T {
        extensions::state(&self.cluster)
    }

    /// Selects the sockets in these rooms. Pass a socket's ID to select that socket. An empty list
    /// selects no socket.
    pub fn to(&self, rooms: impl Rooms) -> Broadcast {
        self.everyone().to(rooms)
    }

    /// Selects every socket of the namespace that is in none of these rooms.
    pub fn except(&self, rooms: impl Rooms) -> Broadcast {
        self.everyone().except(rooms)
    }

    /// Selects every socket of the namespace.
    pub fn everyone(&self) -> Broadcast {
        self.publish(Target::everyone())
    }

    /// Selects the sockets that match a [`Target`].
    pub fn publish(&self, target: Target) -> Broadcast {
        let origin = OperationOrigin {
            cluster: Arc::clone(&self.cluster),
            group: Arc::clone(self.group()),
            namespace: Arc::clone(&self.namespace),
            socket: None,
        };
        Broadcast::new(origin, target)
    }

    /// Selects every socket of the namespace for a volatile event. See [`Broadcast::volatile`].
    pub fn volatile(&self) -> Unlogged {
        self.everyone().volatile()
    }

    /// Selects the namespace's sockets on this node for a volatile event. See [`Broadcast::local`].
    pub fn local(&self) -> Unlogged {
        self.everyone().local()
    }

    /// Emits an event to every socket of the namespace. See [`Broadcast::emit`].
    pub fn emit<A: Serialize>(&self, name: &str, args: A) -> Operation {
        self.everyone().emit(name, args)
    }

    /// Forwards a received event to every socket of the namespace. See [`Broadcast::emit_event`].
    pub fn emit_event(&self, name: &str, event: Event) -> Operation {
        self.everyone().emit_event(name, event)
    }

    pub(crate) fn group(&self) -> &Arc<Group> {
        self.cluster.group_of(&self.namespace)
    }

    /// Makes every socket of the namespace join rooms. See [`Broadcast::sockets_join`].
    pub fn sockets_join(&self, rooms: impl Rooms) -> Operation {
        self.everyone().sockets_join(rooms)
    }

    /// Makes every socket of the namespace leave rooms. See [`Broadcast::sockets_leave`].
    pub fn sockets_leave(&self, rooms: impl Rooms) -> Operation {
        self.everyone().sockets_leave(rooms)
    }

    /// Ends every session of the namespace. See [`Broadcast::disconnect_sockets`].
    pub fn disconnect_sockets(&self, close: bool) -> Operation {
        self.everyone().disconnect_sockets(close)
    }

    /// Replaces the data that member lists show for a socket. The limit is 4,096 bytes of JSON.
    ///
    /// It fails with `Gone` if the socket is neither connected nor recoverable.
    pub fn set_data(&self, socket: SocketId, data: impl Serialize) -> Operation {
        set_data(self.everyone().origin, socket, &data)
    }

    /// Like [`Io::set_data`], but takes JSON text, which is not validated. Empty text removes the
    /// data.
    pub(crate) fn set_data_raw(&self, socket: SocketId, data: Bytes) -> Operation {
        set_data_raw(self.everyone().origin, socket, data)
    }
}

pub(super) fn set_data(
    origin: OperationOrigin,
    socket: SocketId,
    data: &impl Serialize,
) -> Operation {
    match serde_json::to_vec(data) {
        Ok(data) => set_data_raw(origin, socket, data.into()),
        Err(_) => Operation::rejected(origin.group, OperationError::Arguments),
    }
}

fn set_data_raw(origin: OperationOrigin, socket: SocketId, data: Bytes) -> Operation {
    let set = SetData {
        namespace: origin.namespace.to_string(),
        socket_id: socket.0.to_vec().into(),
        data,
    };
    Operation::new(origin.group, origin.socket, Kind::SetData(set))
}
