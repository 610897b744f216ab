//! The state that all connections of the client port share, and the admission of sessions.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use axum::Router;
use axum::body::Body;
use futures_util::FutureExt;
use http::{Response, StatusCode};
use roomcast_engine::{Engine, Handshake, Owners, Refused};
use roomcast_platform::limiter::Permit;
use roomcast_platform::memory::Reservation;
use roomcast_platform::metrics;
use roomcast_platform::shutdown::Tasks;
use roomcast_types::limits;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::respond::{self, RequestRejection, refused};
use super::settings::HttpSettings;
use super::unknown_sids::UnknownSids;

/// The body of a ready node's response to `/readyz`.
pub(crate) const READY_TEXT: &str = "ready\n";

/// Whether the node should get new clients; for `/readyz`.
pub trait Readiness: Send + Sync {
    /// Checks that every group has a quorum and is caught up.
    ///
    /// # Errors
    /// A message for operators that says why the node is not ready.
    fn ready(&self) -> Result<(), String>;
}

/// State shared by all connections of the port.
pub(super) struct Shared {
    pub(super) engine: Arc<Engine>,
    /// Tasks of connections and sessions.
    pub(super) tasks: Tasks,
    pub(super) readiness: Arc<dyn Readiness>,
    pub(super) owners: Option<Arc<dyn Owners>>,
    pub(super) http: HttpSettings,
    /// Serves all other paths.
    pub(super) extra: Option<Router>,
    /// One permit per session.
    pub(super) sessions: Arc<Semaphore>,
    /// One permit per connection that is being sent a 429.
    pub(super) rejecting: Semaphore,
    /// One permit per large polling response that is being compressed.
    pub(super) compressing: Semaphore,
    /// Once set, the port rejects new sessions and reports that it is not ready.
    pub(super) draining: AtomicBool,
    pub(super) unknown_sids: UnknownSids,
}

/// A session's share of the node's memory and session limit, and of its client's per-IP limit.
#[derive(Debug)]
#[expect(dead_code, reason = "held for as long as the session lives")]
pub(super) struct SessionPermit {
    permit: OwnedSemaphorePermit,
    address: Option<Permit<IpAddr>>,
    memory: Reservation,
}

impl SessionPermit {
    /// Adds the memory of the handshake, which the session keeps.
    pub(super) fn add_handshake(&mut self, handshake: &Handshake) {
        const FIELD_BYTES: usize = 64;
        let query = handshake
            .query
            .iter()
            .map(|(name, value)| name.len() + value.len());
        let headers = handshake
            .headers
            .iter()
            .map(|(name, value)| name.as_str().len() + value.len());
        let bytes: usize = query.chain(headers).map(|bytes| bytes + FIELD_BYTES).sum();
        self.memory.resize(self.memory.amount() + bytes);
    }
}

impl Shared {
    /// Checks whether the node accepts new sessions, apart from the session limits.
    pub(super) fn admit(&self) -> Result<(), Refused> {
        if self.draining.load(Relaxed) {
            return Err(refused("this node is shutting down"));
        }
        self.engine.acceptor().admit()
    }

    /// Acquires a node-wide session permit and combines it with the per-IP one. An address that
    /// the per-IP limits exempt may be a proxy's, so it can use the whole pool.
    pub(super) fn session_permit(
        &self,
        address: Option<Permit<IpAddr>>,
    ) -> Result<SessionPermit, RequestRejection> {
        let permit = Arc::clone(&self.sessions).try_acquire_owned();
        let permit =
            permit.map_err(|_| RequestRejection::Temporary(refused("too many sessions")))?;
        let too_many = || refused("too many sessions for this node's memory");
        let pool = &self.engine.memory().connections;
        if pool.free() <= pool.capacity() / limits::SOCKET_RESERVE_DIVISOR {
            metrics::overloads(pool.name()).increment(1);
            return Err(RequestRejection::Temporary(too_many()));
        }
        let tls = usize::from(self.http.tls.is_some()) * limits::TLS_CONNECTION_BYTES;
        let bytes = limits::CONNECTION_BYTES + tls;
        let memory = match &address {
            Some(address) => pool
                .try_reserve(&address.owner().to_string(), bytes)
                .ok_or_else(|| RequestRejection::ClientLimit(too_many()))?,
            None => pool.charge("client connections", bytes),
        };
        Ok(SessionPermit {
            permit,
            address,
            memory,
        })
    }

    /// Spawns a task that runs only the session and releases its permit at the end.
    pub(super) fn run_session(
        &self,
        session: impl Future<Output = ()> + Send + 'static,
        permit: SessionPermit,
    ) {
        // An `async` block would store the session future twice.
        self.tasks.spawn(session.map(|()| drop(permit)));
    }

    pub(super) fn ready(&self) -> Response<Body> {
        let ready = if self.draining.load(Relaxed) {
            Err("draining".to_owned())
        } else {
            self.readiness.ready()
        };
        match ready {
            Ok(()) => respond::text(StatusCode::OK, READY_TEXT),
            Err(missing) => respond::text(
                StatusCode::SERVICE_UNAVAILABLE,
                format!("not ready: {missing}\n"),
            ),
        }
    }
}
