//! Decides which user a socket belongs to, and makes the socket wait for that user's shares.

use std::hash::Hash;
use std::net::IpAddr;

use roomcast_platform::limiter::{Permit, User};
use roomcast_platform::outages::{Affects, Outages};

use super::Socket;
use crate::auth::jwt::Claims;
use crate::client_port::{network_of, user_at};
use crate::socketio::connect::Connecting;
use crate::socketio::handler::Unadmitted;

/// A user is an identity. A guest is counted by its IP address, or by its connection if the address
/// is private and may therefore belong to a load balancer.
fn user_of(identity: Option<&str>, address: IpAddr, connection: impl Hash) -> User {
    match identity {
        Some(identity) => User::new(("identity", identity)),
        None => user_at(address).unwrap_or_else(|| User::new(("connection", connection))),
    }
}

/// Whom a failure affects if the client's own input can be its cause. Guests count by address, even
/// by a private one, because a stranger can open any number of connections.
fn affected(identity: Option<&str>, address: IpAddr) -> Affects {
    Affects::User(match identity {
        // The other reports of failures use the same key, or one user would count as two.
        Some(identity) => User::new(identity),
        None => User::new(("address", network_of(address))),
    })
}

impl Connecting {
    /// See [`affected`].
    pub(crate) fn affected(&self, claims: Option<&Claims>) -> Affects {
        affected(claims.and_then(Claims::subject), self.handshake.remote.ip())
    }

    /// Waits until the handler may be asked about one more connect of a token's identity. A client
    /// without a token does not wait, because only the handler can identify it.
    pub(crate) async fn admission_permit(
        &self,
        claims: Option<&Claims>,
    ) -> Result<Option<Permit<User>>, Unadmitted> {
        let Some(identity) = claims.and_then(Claims::subject) else {
            return Ok(None);
        };
        let user = User::new(identity);
        tokio::select! {
            biased;
            share = self.connect_queue.admissions.reserve(&user, 1) => Ok(Some(share)),
            _ = self.session.closed() => Err(Unadmitted::Later),
        }
    }

    /// Waits until the user may add one more connect to the node's queue.
    pub(crate) async fn connect_permit(&self, identity: Option<&str>) -> Permit<User> {
        let user = user_of(identity, self.handshake.remote.ip(), self.session.sid());
        self.connect_queue.shares.reserve(&user, 1).await
    }
}

impl Socket {
    /// Returns the user whose shares this socket uses.
    pub(crate) fn user(&self) -> User {
        let (address, session) = (self.handshake.remote.ip(), &self.local.session);
        *self
            .local
            .user
            .get_or_init(|| user_of(self.identity(), address, session.sid()))
    }

    /// See [`affected`].
    pub(crate) fn affected(&self) -> Affects {
        affected(self.identity(), self.handshake.remote.ip())
    }

    /// This node's detection of outages.
    pub(crate) fn outages(&self) -> &Outages {
        self.group.outages()
    }

    /// Whether the user's operations fill the user's share of the queue before the log.
    pub(crate) fn has_operations_backlog(&self) -> bool {
        self.group.operation_shares().is_used_up(&self.user())
    }

    /// Waits until [`Self::has_operations_backlog`] is false.
    pub(crate) async fn wait_for_operations(&self) {
        drop(self.group.operation_shares().reserve(&self.user(), 1).await);
    }

    /// Waits until the user may read one more page of history or members.
    pub(crate) async fn history_permit(&self) -> Permit<User> {
        self.cluster.history_reads.reserve(&self.user(), 1).await
    }

    /// Waits until the user may make one more call to a backend or a webhook.
    pub(crate) async fn call_permit(&self) -> Permit<User> {
        self.cluster.calls.reserve(&self.user(), 1).await
    }
}

#[cfg(test)]
mod tests;
