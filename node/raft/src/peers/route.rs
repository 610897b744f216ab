//! The path that new connections to one node take, and whether that path is in doubt.

use std::sync::Arc;

use parking_lot::Mutex;
use roomcast_proto::peer as pb;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// A path through another member.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Detour {
    /// The address of that member.
    pub(super) address: String,
    /// The first message of a tunnel, which names that member and the target.
    pub(super) request: pb::TunnelRequest,
}

impl Detour {
    /// The member that carries the connections.
    pub(super) fn member(&self) -> u64 {
        self.request.header.as_ref().map_or(0, |header| header.to)
    }
}

/// The route to one node. It is direct by default.
#[derive(Debug, Default)]
pub(super) struct Route {
    state: Mutex<RouteState>,
    /// Wakes the task that checks suspected routes. The routes of a node share it.
    suspicions: Arc<Notify>,
    /// Notified when the control connection ends.
    pub(super) lost: Arc<Notify>,
}

#[derive(Debug, Default)]
struct RouteState {
    detour: Option<Detour>,
    /// Cancelled when the route changes.
    replaced: CancellationToken,
    is_suspected: bool,
}

/// The route as one connection has found it. Dropping it suspects the route, because the connection
/// has then failed or ended.
#[derive(Debug)]
pub(super) struct Path {
    route: Arc<Route>,
    pub(super) detour: Option<Detour>,
    /// Cancelled when the route changes.
    pub(super) replaced: CancellationToken,
}

impl Route {
    pub(super) fn new(suspicions: Arc<Notify>) -> Self {
        Self {
            suspicions,
            ..Self::default()
        }
    }

    /// A route that never changes, because no task checks it.
    pub(super) fn fixed(detour: Option<Detour>) -> Arc<Self> {
        let route = Arc::<Self>::default();
        route.set(detour);
        route
    }

    /// The path for a new connection.
    pub(super) fn path(self: &Arc<Self>) -> Path {
        let state = self.state.lock();
        Path {
            route: Arc::clone(self),
            detour: state.detour.clone(),
            replaced: state.replaced.clone(),
        }
    }

    pub(super) fn detour(&self) -> Option<Detour> {
        self.state.lock().detour.clone()
    }

    /// Returns whether the route has changed. A change ends the connections on the former path.
    pub(super) fn set(&self, detour: Option<Detour>) -> bool {
        let mut state = self.state.lock();
        if state.detour == detour {
            return false;
        }
        state.replaced.cancel();
        *state = RouteState {
            detour,
            ..RouteState::default()
        };
        true
    }

    pub(super) fn is_suspected(&self) -> bool {
        self.state.lock().is_suspected
    }

    /// Returns whether the route was suspected.
    pub(super) fn take_suspicion(&self) -> bool {
        std::mem::take(&mut self.state.lock().is_suspected)
    }
}

impl Path {
    /// Asks for a check of the route. A former path says nothing about the current one.
    pub(super) fn suspect(&self) {
        let mut state = self.route.state.lock();
        if !self.replaced.is_cancelled() && !std::mem::replace(&mut state.is_suspected, true) {
            self.route.suspicions.notify_one();
        }
    }
}

impl Drop for Path {
    fn drop(&mut self) {
        self.suspect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_end_of_a_connection_on_the_current_path_suspects_a_route() {
        let route = Arc::<Route>::default();
        let (first, second) = (route.path(), route.path());
        assert!(!route.set(None) && !route.is_suspected());
        drop(first);
        assert!(route.is_suspected());

        let (address, request) = Default::default();
        assert!(route.set(Some(Detour { address, request })));
        assert!(second.replaced.is_cancelled());
        drop(second);
        assert!(!route.is_suspected(), "a change would cause the next one");
        drop(route.path());
        assert!(route.take_suspicion() && !route.is_suspected());
    }
}
