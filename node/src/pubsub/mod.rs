//! The built-in handler, which provides publish and subscribe without application code.
//!
//! - `request`: parses the arguments of clients' events.
//! - `reply`: formats acknowledgements.
//! - `authorizer`: enforces the policy.
//! - `checks`: authorizes single requests.
//! - `join`: the `join` and `leave` events.
//! - `publish`: the `publish` event.
//! - `floods`: limits publish rates.
//! - `room_limit`: limits the number of rooms.
//! - `members`: the `members` event.
//! - `history`: the `history` event.
//! - `presence`: the `presence` event.
//! - `status`: the `status` event.
//!
//! [`Pubsub`] implements the same [`Handler`] trait as any application. "Claims" are the contents
//! of a verified JWT. A "declared identity" is what a client states about itself in
//! `auth.identity`.

mod request;

mod reply;

mod authorizer;

mod checks;

mod floods;

mod room_limit;

mod join;

mod publish;

mod members;

mod history;

mod presence;
mod status;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use async_trait::async_trait;
pub(crate) use authorizer::Authorizer;
pub use floods::Floods;
pub(crate) use join::{requests_replay, retries_by_reconnect};
pub use presence::Presence;
use reply::{Refusal, reject, reply};
pub(crate) use request::rooms_named;
use roomcast_proto::socketio::libraries;
use roomcast_types::limits;

use crate::auth::policy::{Grants, Rights};
use crate::socketio::{
    Ack, Admission, ConnectRequest, Decision, Event, EventClass, Handler, Known, Rejection, Socket,
    Unadmitted, WorkGuard,
};
use crate::spelling;

/// How long an operation can be pending: first in the queue, and then in the log.
const PENDING_MAX: std::time::Duration = limits::OPERATION_DEADLINE.saturating_mul(2);

/// The built-in publish/subscribe handler.
///
/// It serves the events `join`, `leave`, `publish`, `ack`, `members`, `presence` and `history`. In
/// development mode it serves every namespace. An application that embeds a node gets it through
/// the policy, and cannot create one that ignores it. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pubsub {
    presence: Presence,
    /// Whether `auth.identity` and `auth.data`, which a client declares about itself, are ignored.
    ignores_declared_identity: bool,
    /// Enforces the policy. `None` allows everything, and only tests serve clients that way.
    authorizer: Option<Authorizer>,
    floods: Floods,
}

impl Pubsub {
    /// Creates a handler for production, which allows only what a policy grants. It ignores the
    /// unverified `auth.identity` and `auth.data` of clients.
    pub(crate) fn for_production(authorizer: Authorizer) -> Self {
        let handler = Self {
            ignores_declared_identity: true,
            ..Self::default()
        };
        handler.with_authorizer(authorizer)
    }

    /// Restricts clients to what a policy allows.
    #[must_use]
    pub(crate) fn with_authorizer(self, authorizer: Authorizer) -> Self {
        Self {
            presence: self.presence.with_authorizer(authorizer.clone()),
            authorizer: Some(authorizer),
            ..self
        }
    }

    fn grants(&self, socket: &Socket) -> Option<Arc<Grants>> {
        self.authorizer.as_ref()?.grants(socket)
    }

    /// See [`Authorizer::begin_request`].
    fn begin_request(&self, socket: &Socket) -> Option<WorkGuard> {
        Some(self.authorizer.as_ref()?.begin_request(socket))
    }

    /// Returns a check of the socket's current right to a room, for a read that can wait.
    fn read_check(&self, socket: &Socket, right: Rights) -> impl Fn(&str) -> Result<(), Refusal> {
        move |room| checks::check_read(self.grants(socket).as_deref(), socket, room, right)
    }

    /// Applies rate and room limits.
    #[must_use]
    pub(crate) fn limited(self, floods: Floods) -> Self {
        Self { floods, ..self }
    }

    /// Decides about a client to which no policy applies, in development mode. It sees all senders.
    fn without_policy() -> Decision {
        let mut decision = Decision::default();
        decision.senders.prefixes.push(String::new());
        decision.senders.private = true;
        decision
    }

    /// Takes the identity and data that a client declares in `auth.identity` and `auth.data`,
    /// unless the handler ignores them.
    fn declared_admission(&self, request: &ConnectRequest<'_>) -> Result<Admission, Rejection> {
        if self.ignores_declared_identity {
            return Ok(Admission::default());
        }
        let identity = request.auth.get("identity");
        let identity = identity.and_then(|it| spelling::name(it).ok()?);
        let data = request.auth.get("data").cloned();
        let long_identity = identity
            .as_ref()
            .is_some_and(|text| text.len() > limits::IDENTITY_BYTES_MAX);
        let long_data = data
            .as_ref()
            .is_some_and(|data| data.to_string().len() > limits::MEMBER_DATA_BYTES_MAX);
        if long_identity || long_data {
            let key = if long_identity { "identity" } else { "data" };
            return Err(Rejection {
                message: format!("auth.{key} is too long"),
                data: None,
            });
        }
        if let Some(data) = &data {
            libraries::check_member_data(data.to_string().as_bytes())
                .map_err(|error| Rejection::new(format!("auth.data: {error}")))?;
        }
        Ok(Admission {
            identity,
            data,
            ..Admission::default()
        })
    }
}

#[async_trait]
impl Handler for Pubsub {
    /// Applies the policy. A verified token overrides the identity that the client declares.
    async fn decide_with(
        &self,
        request: &ConnectRequest<'_>,
        known: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        let permitted = match &self.authorizer {
            Some(authorizer) => authorizer.decide(request.namespace, known.claims)?,
            None => None,
        };
        let admission = match known.claims {
            Some(_) => Admission::default(),
            None => self.declared_admission(request)?,
        };
        Ok(Decision {
            admission,
            room_granter: Some(Arc::new(self.clone())),
            ..permitted.unwrap_or_else(Self::without_policy)
        })
    }

    /// The rooms of a new session are part of its connect operation.
    fn has_connect_handler(&self) -> bool {
        false
    }

    async fn on_connect(&self, socket: &Socket) {
        if let Some(authorizer) = &self.authorizer {
            authorizer.track(socket);
        }
    }

    async fn on_renewed(&self, socket: &Socket) {
        if let Some(authorizer) = &self.authorizer {
            authorizer.recheck(socket);
        }
    }

    async fn on_event(&self, socket: &Socket, event: Event, ack: Option<Ack>) {
        let grants = self.grants(socket);
        let grants = grants.as_deref();
        // A malformed request is reported first, because it names no room to check.
        let may = |right| match grants {
            Some(_) => request::room_name(&event)
                .and_then(|room| checks::check_read(grants, socket, &room, right)),
            None => Ok(()),
        };
        match event.name.as_str() {
            "join" => Box::pin(self.join(socket, &event, ack)).await,
            "leave" => self.leave(socket, &event, ack),
            "publish" => {
                if let Some(waiting) = self.publish(grants, socket, event, ack) {
                    waiting.await;
                }
            }
            "status" => match status::operation(socket, &event) {
                Ok(operation) => match self.floods.rate(socket, EventClass::Logged) {
                    Some(refusal) => reply(ack, Ok(refusal)),
                    None => drop(join::in_order(operation, socket, ack, Default::default())),
                },
                Err(refusal) => reject(socket, ack, refusal),
            },
            "ack" => socket.take_acknowledgement(&event, ack),
            // These futures are boxed, so that they do not enlarge the future of every publish.
            "members" => match may(Rights::MEMBERS) {
                Ok(()) => {
                    let authorize = self.read_check(socket, Rights::MEMBERS);
                    Box::pin(members::respond(socket, &event, ack, authorize)).await;
                }
                Err(refusal) => reject(socket, ack, refusal),
            },
            "presence" => match may(Rights::PRESENCE) {
                Ok(()) => Box::pin(self.presence.answer(socket, &event, ack)).await,
                Err(refusal) => reject(socket, ack, refusal),
            },
            "history" => match may(Rights::HISTORY) {
                Ok(()) => {
                    let authorize = self.read_check(socket, Rights::HISTORY);
                    Box::pin(history::respond(socket, &event, ack, authorize)).await;
                }
                Err(refusal) => reject(socket, ack, refusal),
            },
            name => reply(ack, Err(Refusal::unknown_event(name))),
        }
    }

    async fn on_disconnect(&self, _: &Socket, _reason: &str) {}
}
