//! Decides which user a socket belongs to, and makes the socket wait for that user's shares.

use std::hash::Hash;
use std::net::IpAddr;

use roomcast_base::shares::{Charge, User};

use super::connect::Connecting;
use super::socket::Socket;
use crate::client_port::{is_public, network_of};

/// A user is an identity. A guest is counted by its IP address, or by its connection if the address
/// is private and may therefore belong to a load balancer.
fn user_of(identity: Option<&str>, address: IpAddr, connection: impl Hash) -> User {
    match identity {
        Some(identity) => User::new(("identity", identity)),
        None if is_public(address) => User::new(("address", network_of(address))),
        None => User::new(("connection", connection)),
    }
}

impl Connecting {
    /// Waits until the user may add one more connect to the node's queue.
    pub(super) async fn connect_permit(&self, identity: Option<&str>) -> Charge {
        let user = user_of(identity, self.handshake.remote.ip(), self.session.sid());
        self.connect_queue.shares.take(user).await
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

    /// Whether the user's operations fill the user's share of the queue before the log.
    pub(super) fn has_operations_backlog(&self) -> bool {
        self.group.operation_shares().is_used_up(self.user())
    }

    /// Waits until [`Self::has_operations_backlog`] is false.
    pub(super) async fn wait_for_operations(&self) {
        drop(self.group.operation_shares().take(self.user()).await);
    }

    /// Waits until the user may make one more call to a backend or a webhook.
    pub(crate) async fn call_permit(&self) -> Charge {
        self.adapter.call_shares.take(self.user()).await
    }
}

#[cfg(test)]
mod tests {
    use roomcast_core::limits;

    use super::*;
    use crate::pubsub::Pubsub;
    use crate::socketio::Namespaces;
    use crate::socketio::testing::Node;

    #[test]
    fn guests_share_a_public_address_but_not_a_private_one() {
        let same = |identity, [a, b]: [&str; 2]| {
            user_of(identity, a.parse().unwrap(), 1) == user_of(identity, b.parse().unwrap(), 2)
        };
        assert!(same(Some("eve"), ["192.0.2.1", "10.0.0.1"]));
        assert!(same(None, ["2001:db8::1", "2001:db8::2"]));
        assert!(!same(None, ["192.0.2.1", "192.0.2.2"]));
        assert!(!same(None, ["10.0.0.1", "10.0.0.1"]));
    }

    #[tokio::test]
    async fn a_user_with_a_backlog_waits_and_others_do_not() {
        let node = Node::start(Namespaces::closed().open("/", Pubsub::default())).await;
        let (mut eve, mut ada) = (node.client().await, node.client().await);
        for (wire, name) in [(&mut eve, "eve"), (&mut ada, "ada")] {
            wire.send(&format!(r#"40{{"identity":"{name}"}}"#)).await;
            wire.next().await;
        }
        let user = user_of(Some("eve"), [0; 4].into(), ());
        let shares = node.adapter.group_of("/").operation_shares();
        let backlog = shares.charge(user, limits::OPERATIONS_PER_USER_MAX);
        eve.send(r#"421["join","r"]"#).await;
        assert_eq!(ada.ask(r#"["join","r"]"#).await["ok"], true);
        assert_eq!(ada.ask(r#"["members","r"]"#).await["count"], 1);
        drop(backlog);
        assert!(eve.next().await.starts_with(r#"431[{"ok":true"#));
        node.end().await;
    }
}
