//! The rooms that a client names in its connect, so that one commit creates its session and joins
//! them. The client joins the rooms that it did not get with `join`, which reports the reason.

use std::collections::BTreeSet;
use std::sync::Arc;

use roomcast_cluster::Group;
use roomcast_platform::limiter::{NamespaceKey, Permit};
use roomcast_state::TARGETS_MAX;
use roomcast_state::queries::ExistingRooms;
use roomcast_types::ids::SocketId;
use serde::Deserialize;
use serde_json::Value;

use super::callbacks::ConnectAttempt;
use crate::auth::jwt::Claims;
use crate::spelling::Name;

/// Decides which of the named rooms a new session starts in.
pub(crate) trait RoomGranter: std::fmt::Debug + Send + Sync {
    /// Returns `None` to leave all rooms to `join`.
    fn grant(&self, rooms: NamedRooms<'_>) -> Option<GrantedRooms>;
}

/// The valid rooms that a connect names.
#[derive(Debug)]
pub(crate) struct NamedRooms<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) claims: Option<&'a Claims>,
    group: &'a Group,
    /// The namespace's rooms according to a member, if this gateway does not know them.
    fetched_count: Option<usize>,
    pub(crate) names: Vec<String>,
}

/// The named rooms that a new session starts in.
#[derive(Debug, Clone)]
pub(crate) struct GrantedRooms {
    pub(crate) names: Vec<String>,
    /// Counts the rooms against their namespace's limit until the connect has completed.
    pub(crate) _pending: Option<Arc<Permit<NamespaceKey>>>,
}

impl<'a> NamedRooms<'a> {
    /// Takes as many valid names from `field` as fit beside the `automatic` rooms.
    pub(super) fn read(
        attempt: &ConnectAttempt<'a>,
        group: &'a Group,
        field: &Value,
        automatic: &[String],
    ) -> Self {
        let namespace = attempt.request.namespace;
        let values = field
            .as_array()
            .map_or(std::slice::from_ref(field), Vec::as_slice);
        let mut seen: BTreeSet<_> = automatic.iter().cloned().collect();
        let taken = seen.len();
        let mut names: Vec<_> = (values.iter().take(TARGETS_MAX))
            .filter_map(|value| Some(Name::deserialize(value).ok()?.0))
            .filter(|name| seen.insert(name.clone()))
            .collect();
        group.with_state(|state| {
            let settings = state.settings();
            names.retain(|name| {
                (1..=settings.room_name_bytes_max as usize).contains(&name.len())
                    && !SocketId::parse(name).is_some_and(|id| state.is_private_room(namespace, id))
            });
            names.truncate((settings.rooms_per_socket_max as usize).saturating_sub(taken));
        });
        Self {
            namespace,
            claims: attempt.claims,
            group,
            fetched_count: None,
            names,
        }
    }

    /// Asks a member for the number of rooms, if this node has no session in the namespace yet.
    pub(super) async fn fetch_count(&mut self) {
        if !self.names.is_empty() && self.room_count().is_none() {
            let (namespace, rooms) = (self.namespace.into(), Vec::new());
            let query = ExistingRooms { namespace, rooms };
            let found = self.group.query_for(self.namespace, query).await;
            self.fetched_count = found.ok().map(|(_, (count, _))| count);
        }
    }

    /// The number of rooms that the namespace has now, if this node knows it.
    pub(crate) fn room_count(&self) -> Option<usize> {
        let namespace = self.namespace;
        let known = self.group.with_state(|it| {
            it.knows_room_count(namespace)
                .then(|| it.room_count(namespace))
        });
        known.or(self.fetched_count)
    }
}
