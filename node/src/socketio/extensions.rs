//! What an application keeps by type: beside one connection, or for all of its handlers. It stays
//! in this process, and never gets into the log.

use std::any::type_name;
use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::Value;

use super::pass::Pass;
use crate::adapter::Adapter;
use roomcast_core::limits;

/// Values by their types, one of each, beside one connection of a socket; see
/// [`crate::Socket::extensions`].
#[derive(Default)]
pub struct Extensions(Mutex<http::Extensions>);

impl fmt::Debug for Extensions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Extensions")
    }
}

impl Extensions {
    /// Keeps a value, and gives the one of its type that was there. What changes is best kept as an
    /// `Arc` of a lock or of an atomic number.
    pub fn insert<T: Clone + Send + Sync + 'static>(&self, value: T) -> Option<T> {
        self.0.lock().insert(value)
    }

    /// The value of a type.
    #[must_use]
    pub fn get<T: Clone + Send + Sync + 'static>(&self) -> Option<T> {
        self.0.lock().get().cloned()
    }

    /// Takes the value of a type out.
    pub fn remove<T: Clone + Send + Sync + 'static>(&self) -> Option<T> {
        self.0.lock().remove()
    }
}

/// What is kept of a socket for the life of its connection. `Debug` shows nothing of it: there may
/// be tokens.
#[derive(Default)]
pub(crate) struct Kept {
    /// The client's `auth` as JSON, `pid` and `offset` taken out; empty when it was too long. As
    /// values it may take twenty times as much.
    auth: Bytes,
    /// The same for whoever has asked for it.
    read: OnceLock<Value>,
    /// Its client's token, where the node checks them.
    pub(super) pass: Option<Arc<Pass>>,
    /// Rooms that its session was in before this resume, and may not be in any more.
    pub(super) lost: Box<[Arc<str>]>,
    /// The application's.
    pub(crate) extensions: Extensions,
}

impl Kept {
    pub(super) fn of(auth: &[u8], pass: Option<Pass>) -> Self {
        let mut kept = Self {
            pass: pass.map(Arc::new),
            ..Self::default()
        };
        if auth.len() <= limits::AUTH_BYTES_KEPT_MAX {
            kept.auth = Bytes::copy_from_slice(auth);
        } else {
            tracing::debug!(bytes = auth.len(), "a client's auth is too long to be kept");
        }
        kept
    }

    pub(super) fn auth(&self) -> &Value {
        let read = || serde_json::from_slice(&self.auth).unwrap_or_default();
        self.read.get_or_init(read)
    }

    pub(super) fn auth_text(&self) -> Bytes {
        self.auth.clone()
    }
}

impl fmt::Debug for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Kept")
    }
}

/// The state of this type that the application was started with.
pub(super) fn state<T: Clone + Send + Sync + 'static>(adapter: &Adapter) -> T {
    let application = adapter.server_events().application();
    let state = application.and_then(|application| application.state().get().cloned());
    state.unwrap_or_else(|| {
        let name = type_name::<T>();
        panic!("no `{name}` was given to `ServerBuilder::state`")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_auth_is_kept_as_long_as_it_has_its_place() {
        let kept = |length| {
            let auth = serde_json::json!({ "token": "t".repeat(length) });
            Kept::of(auth.to_string().as_bytes(), None)
        };
        assert_eq!(kept(3).auth()["token"], "ttt");
        assert_eq!(kept(limits::AUTH_BYTES_KEPT_MAX).auth(), &Value::Null);
    }
}
