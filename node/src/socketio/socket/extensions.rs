//! Values that an application stores by type, per connection or for all handlers.
//!
//! They stay in this process and are never written to the log.

use std::any::type_name;
use std::fmt;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;
use roomcast_cluster::Cluster;
use roomcast_platform::memory::{Pool, Reservation};
use roomcast_proto::socketio::tree;
use roomcast_types::limits;
use serde_json::Value;

use super::move_notice::MoveNotices;
use crate::auth::SessionToken;
use crate::socketio::TokenPolicy;

/// A type map that holds one value per type for one connection of a socket. See
/// [`crate::Socket::extensions`].
#[derive(Default)]
pub struct Extensions(Mutex<http::Extensions>);

impl fmt::Debug for Extensions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Extensions")
    }
}

impl Extensions {
    /// Stores a value, and returns the previous value of that type.
    ///
    /// [`Extensions::get`] returns a clone, so wrap mutable state in an `Arc` with a lock or an
    /// atomic.
    pub fn insert<T: Clone + Send + Sync + 'static>(&self, value: T) -> Option<T> {
        self.0.lock().insert(value)
    }

    /// Returns a clone of the value of type `T`.
    #[must_use]
    pub fn get<T: Clone + Send + Sync + 'static>(&self) -> Option<T> {
        self.0.lock().get().cloned()
    }

    /// Removes and returns the value of type `T`.
    pub fn remove<T: Clone + Send + Sync + 'static>(&self) -> Option<T> {
        self.0.lock().remove()
    }
}

/// A socket's local state for the lifetime of its connection. `Debug` hides it, because it may
/// contain tokens.
#[derive(Default)]
pub(crate) struct ConnectionState {
    /// The client's `auth` without `pid` and `offset`, or empty if it was too long. It is stored as
    /// JSON text, which can be twenty times smaller than a `Value`.
    auth: Bytes,
    /// `auth`, parsed on first use.
    read: OnceLock<Box<(Value, Reservation)>>,
    /// The client's token, if the node checks tokens.
    pub(crate) session_token: Option<Arc<SessionToken>>,
    /// Set if the built-in handler enforces the policy's rules for rooms on the socket.
    pub(crate) policy: OnceLock<Arc<dyn TokenPolicy>>,
    pub(crate) move_notices: MoveNotices,
    /// Whether the server has disconnected the socket. Its operations can outlast its slot.
    pub(crate) was_kicked: AtomicBool,
    /// The application's values.
    pub(crate) extensions: Extensions,
}

impl ConnectionState {
    pub(crate) fn of(auth: &[u8], session_token: Option<SessionToken>) -> Self {
        let mut connection = Self {
            session_token: session_token.map(Arc::new),
            ..Self::default()
        };
        if auth.len() <= limits::AUTH_BYTES_KEPT_MAX {
            connection.auth = Bytes::copy_from_slice(auth);
        } else {
            tracing::debug!(
                bytes = auth.len(),
                "a client's auth is too long to be stored"
            );
        }
        connection
    }

    /// Returns the tree of `auth`, which counts in `pool` from the first call on.
    pub(crate) fn auth(&self, pool: &Arc<Pool>, namespace: &str) -> &Value {
        let read = || {
            let memory = pool.charge(namespace, self.auth.len() + tree::overhead(&self.auth));
            Box::new((tree::read(&self.auth).unwrap_or_default(), memory))
        };
        &self.read.get_or_init(read).0
    }

    /// The memory of `auth` and the token's claims. Sockets with the same token share its claims,
    /// but each counts them.
    pub(crate) fn bytes(&self) -> usize {
        let token = self.session_token.as_ref();
        self.auth.len() + token.map_or(0, |token| token.claims().bytes())
    }

    pub(crate) fn auth_text(&self) -> Bytes {
        self.auth.clone()
    }
}

impl fmt::Debug for ConnectionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ConnectionState")
    }
}

/// Returns the application state of type `T`.
pub(crate) fn state<T: Clone + Send + Sync + 'static>(cluster: &Cluster) -> T {
    let application = cluster.server_events().application();
    let state = application.and_then(|application| application.state().get().cloned());
    state.unwrap_or_else(|| {
        let name = type_name::<T>();
        panic!("no `{name}` was given to `ServerBuilder::state`")
    })
}

#[cfg(test)]
mod tests {
    use roomcast_platform::limiter::table;

    use super::*;

    #[test]
    fn auth_is_stored_only_if_it_fits_the_size_limit() {
        let connection = |length| {
            let auth = serde_json::json!({ "token": "t".repeat(length) });
            ConnectionState::of(auth.to_string().as_bytes(), None)
        };
        let (pool, short) = (Pool::new(&table::CONNECTIONS, 0), connection(3));
        assert_eq!(short.auth(&pool, "/")["token"], "ttt");
        assert!(pool.used() > 0, "the tree is counted");
        assert_eq!(
            connection(limits::AUTH_BYTES_KEPT_MAX).auth(&pool, "/"),
            &Value::Null
        );
    }
}
