//! The built-in handler: publish and subscribe without a program of the user's (docs/design.md,
//! "The built-in handler"). It is written on the handler interface of `socketio`, as any
//! application is.
//!
//! In reading order: the events (here), what clients send, what they are answered, what they may do
//! and how much of it, and the events that read: members, history, presence.

mod name;
mod request;

mod answer;

mod permits;

mod floods;

mod members;

mod history;

mod presence;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use async_trait::async_trait;

use crate::config::{Grants, Right};
use crate::socketio::{
    Ack, Admission, ConnectRequest, Decision, Event, Handler, Known, Operation, Place, Rejection,
    Socket, Unadmitted,
};
use answer::{Code, Refusal, ok_offset, refused, reply};
pub use floods::Floods;
pub(crate) use name::names;
pub(crate) use permits::Permits;
pub use presence::Presence;
use request::Publish;
pub(crate) use request::rooms_named;
use roomcast_core::limits;

/// See the module's text. In development mode every namespace is served by it. Its clones are one
/// handler.
#[derive(Debug, Clone, Default)]
pub struct Pubsub {
    /// Who is told the membership of which rooms.
    presence: Presence,
    /// Clients are nobody, whatever they say.
    ignores_claims: bool,
    /// What clients may do; `None`: everything.
    permits: Option<Permits>,
    /// How much clients may do.
    floods: Floods,
}

impl Pubsub {
    /// For production: who a client says that it is counts for nothing.
    #[must_use]
    pub fn without_claims() -> Self {
        Self {
            ignores_claims: true,
            ..Self::default()
        }
    }

    /// Lets clients do what a permission file says.
    #[must_use]
    pub(crate) fn permitting(self, permits: Option<Permits>) -> Self {
        Self {
            presence: self.presence.permitting(permits.clone()),
            permits,
            ..self
        }
    }

    fn grants(&self, socket: &Socket) -> Option<Arc<Grants>> {
        self.permits.as_ref()?.of(socket)
    }

    /// Holds back who publishes too much.
    #[must_use]
    pub fn limited(self, floods: Floods) -> Self {
        Self { floods, ..self }
    }
}

#[async_trait]
impl Handler for Pubsub {
    /// Development mode: everybody may connect and says who they are (`auth.identity`,
    /// `auth.data`).
    async fn admit(&self, request: &ConnectRequest<'_>) -> Result<Admission, Rejection> {
        if self.ignores_claims {
            return Ok(Admission::default());
        }
        let identity = request
            .auth
            .get("identity")
            .and_then(|identity| identity.as_str());
        let data = request.auth.get("data").cloned();
        let long_identity = identity.is_some_and(|text| text.len() > limits::IDENTITY_BYTES_MAX);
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
        Ok(Admission {
            identity: identity.map(str::to_owned),
            data,
            ..Admission::default()
        })
    }

    /// Who a token is about is who the client is, whatever it says besides.
    async fn decide_with(
        &self,
        request: &ConnectRequest<'_>,
        known: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        let permitted = match &self.permits {
            Some(permits) => permits.decide(request.namespace, known.claims)?,
            None => None,
        };
        let admission = match known.claims {
            Some(_) => Admission::default(),
            None => self.admit(request).await?,
        };
        Ok(Decision {
            admission,
            ..permitted.unwrap_or_default()
        })
    }

    async fn on_connect(&self, socket: &Socket) {
        if let Some(permits) = &self.permits {
            permits.arrived(socket);
        }
    }

    async fn on_renewed(&self, socket: &Socket) {
        if let Some(permits) = &self.permits {
            permits.settle(socket);
        }
    }

    async fn on_event(&self, socket: &Socket, event: Event, ack: Option<Ack>) {
        if let Some(refusal) = self.floods.refusal(socket, &event) {
            return reply(ack, Ok(refusal));
        }
        let grants = self.grants(socket);
        let grants = grants.as_deref();
        // What is wrong with a request is said first: there is no room yet to be forbidden.
        let may = |right| match grants {
            Some(_) => request::room_name(&event)
                .and_then(|room| permits::check_read(grants, socket, &room, right)),
            None => Ok(()),
        };
        match event.name.as_str() {
            "join" => {
                let room = request::room(socket, &event);
                let room = room.and_then(|room| {
                    permits::check(grants, &room, Right::Join)?;
                    Ok(room)
                });
                with(room, ack, |room, ack| {
                    in_order(socket.join_by_right(room), ack)
                });
            }
            "leave" => {
                let room = request::room(socket, &event);
                let room = room.and_then(|room| {
                    permits::check_leave(grants, &room)?;
                    Ok(room)
                });
                with(room, ack, |room, ack| in_order(socket.leave(room), ack));
            }
            "publish" => {
                let publish = Publish::read(event).and_then(|publish| {
                    permits::check_target(grants, socket, &publish.target)?;
                    permits::check_name(grants, &publish.event)?;
                    Ok(publish)
                });
                with(publish, ack, |publish, ack| send(socket, publish, ack));
            }
            "ack" => socket.take_acknowledgement(&event, ack),
            "members" => {
                let members = may(Right::Members);
                reply(ack, members.and_then(|()| members::answer(socket, &event)));
            }
            // Both boxed: every publish would carry room for them.
            "presence" => match may(Right::Presence) {
                Ok(()) => Box::pin(self.presence.answer(socket, &event, ack)).await,
                Err(refusal) => reply(ack, Err(refusal)),
            },
            "history" => match may(Right::History) {
                Ok(()) => Box::pin(history::answer(socket, &event, ack)).await,
                Err(refusal) => reply(ack, Err(refusal)),
            },
            name => {
                let message = format!("there is no event {name:?} here");
                reply(ack, Err(Refusal::new(Code::UnknownEvent, message)));
            }
        }
    }

    async fn on_disconnect(&self, socket: &Socket, _reason: &str) {
        if let Some(permits) = &self.permits {
            permits.left(socket);
        }
    }
}

/// Goes on with a request that could be read, or refuses it.
fn with<T>(request: Result<T, Refusal>, ack: Option<Ack>, go: impl FnOnce(T, Option<Ack>)) {
    match request {
        Ok(request) => go(request, ack),
        Err(refusal) => reply(ack, Err(refusal)),
    }
}

/// Answers at the operation's position: no event of the room before a join's ack, none missed after
/// it.
fn in_order(operation: Operation, ack: Option<Ack>) {
    operation.answer(ack, Place::InOrder, |result| match result {
        Ok((offset, _)) => ok_offset(&offset, false),
        Err(refusal) => refused(&refusal),
    });
}

fn send(socket: &Socket, publish: Publish, ack: Option<Ack>) {
    let broadcast = socket.publish(publish.target).key(publish.key);
    match broadcast.emit_as(publish.class, publish.event, publish.attachments) {
        Ok(Some(logged)) => logged.answer(ack, Place::Immediate, |result| match result {
            Ok((offset, duplicate)) => ok_offset(&offset, duplicate),
            Err(refusal) => refused(&refusal),
        }),
        Ok(None) => reply(ack, Ok(ok_offset(&socket.delivered(), false))),
        Err(error) => reply(ack, Err(error.into())),
    }
}
