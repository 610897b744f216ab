//! Divides a queue of unlogged events among their senders.

use std::sync::Arc;

use roomcast_platform::limiter::{Limiter, NamespaceKey, Permit, User, table};
use tokio::sync::mpsc;

/// A queue's first half is divided by user. Its second half is a reserve that is divided by
/// namespace, because the users of one can fill the first half.
#[derive(Debug)]
pub(crate) struct QueueShares {
    users: Arc<Limiter<User>>,
    namespaces: Arc<Limiter<NamespaceKey>>,
}

/// What an event holds while it is in the queue.
#[derive(Debug)]
#[expect(dead_code, reason = "dropping a permit releases it")]
pub(crate) enum QueueShare {
    /// An event without a user, in the first half.
    Free,
    User(Permit<User>),
    Namespace(Permit<NamespaceKey>),
}

impl Default for QueueShares {
    fn default() -> Self {
        Self {
            users: table::VOLATILE_PER_USER.limiter(),
            namespaces: table::UNLOGGED_PER_NAMESPACE.limiter(),
        }
    }
}

impl QueueShares {
    /// Returns `None` if an event must be dropped.
    pub(crate) fn admit<T>(
        &self,
        queue: &mpsc::Sender<T>,
        namespace: &str,
        user: Option<User>,
    ) -> Option<QueueShare> {
        if queue.capacity() <= queue.max_capacity() / 2 {
            let namespace = NamespaceKey::new(namespace);
            let permit = self.namespaces.try_reserve(&namespace, 1);
            return permit.map(QueueShare::Namespace);
        }
        match user {
            Some(user) => self.users.try_reserve(&user, 1).map(QueueShare::User),
            None => Some(QueueShare::Free),
        }
    }
}

#[cfg(test)]
mod tests {
    use roomcast_types::limits;

    use super::*;

    #[test]
    fn the_users_of_one_namespace_cannot_fill_a_queue() {
        let (queue, _receiver) = mpsc::channel(2 * limits::RELAY_QUEUE_MAX);
        let shares = QueueShares::default();
        let send = |namespace: &str, user: u64| {
            let share = shares.admit(&queue, namespace, Some(User(user)));
            share.is_some_and(|share| queue.try_send(share).is_ok())
        };
        let sent = (0..5000).filter(|user| send("/evil", *user)).count();
        assert_eq!(
            sent,
            limits::RELAY_QUEUE_MAX + limits::UNLOGGED_RESERVE_PER_NAMESPACE_MAX
        );
        assert!(send("/acme", 0));
    }
}
