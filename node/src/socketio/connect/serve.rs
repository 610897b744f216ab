//! Hands an attached socket to its handler.

use std::sync::Arc;

use roomcast_platform::edge;

use super::{AttachedSocket, Connecting};
use crate::socketio::connection::slot::Slot;
use crate::socketio::connection::token_renewal::enforce_expiry;
use crate::socketio::socket::Socket;
use crate::socketio::socket::extensions::ConnectionState;

impl Connecting {
    /// Returns the socket, and the slot whose [`Slot::attached`] runs its connect handler.
    pub(crate) fn into_socket(
        self,
        attached: AttachedSocket,
        connection: ConnectionState,
    ) -> (Arc<Slot>, Socket) {
        self.session.mark_in_namespace();
        if let Some((customer, counted)) = self.customer {
            counted.assign(customer);
        }
        let slot = Arc::downgrade(&self.slot);
        if let Some(token) = connection.session_token.clone() {
            edge::spawn(enforce_expiry(token, self.session.clone(), slot.clone()));
        }
        let socket = Socket {
            local: attached.local,
            group: attached.group,
            cluster: self.cluster,
            handshake: self.handshake,
            recovered: attached.recovered,
            connection: Arc::new(connection),
            slot,
        };
        (self.slot, socket)
    }
}
