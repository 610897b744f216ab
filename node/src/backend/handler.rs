//! The Socket.IO handler for namespaces that backends serve. Each handler method becomes a call to
//! a backend. While no backend is connected, the namespace's fallback policy applies.

use std::sync::Arc;

use async_trait::async_trait;
use roomcast_proto::api::{Admit, Disconnected, Expired, SocketEvent};
use roomcast_proto::api::{admission, done, from_backend, to_backend};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::answering::{answer, in_doubt, refuse};
use super::ask::{Rest, Unanswered, ask, ask_openly};
use super::binding::Turn;
use super::convert;
use super::executor::Operator;
use super::hub::Hub;
use super::registry::{NotServed, Tie};
use super::tying::{Untied, goes};
use crate::api::messages;
use crate::config::Policy;
use crate::pubsub::rooms_named;
use crate::socketio::{
    Ack, Admission, Code, ConnectRequest, Decision, Event, ExpiredSession, Handler, Io, Known,
    Refusal, Rejection, ServedBy, Socket, Unadmitted,
};
use roomcast_base::logging::Seldom;
use roomcast_core::ids::SocketId;
use roomcast_core::limits;
use roomcast_engine::CloseReason;

/// The maximum number of backends that are tried, one after another, for an expired session.
const EXPIRED_TOLD_MAX: usize = 2;

#[derive(Debug)]
pub(super) struct BackendHandler(pub(super) Arc<Hub>);

static REFUSED: Seldom = Seldom::new();

#[async_trait]
impl Handler for BackendHandler {
    async fn admit(&self, request: &ConnectRequest<'_>) -> Result<Admission, Rejection> {
        let decided = self.decide(request).await;
        decided.map_err(|unadmitted| match unadmitted {
            Unadmitted::Rejected(rejection) => rejection,
            Unadmitted::Later => unavailable(),
        })
    }

    async fn decide(&self, request: &ConnectRequest<'_>) -> Result<Admission, Unadmitted> {
        let decision = self.decide_with(request, Known::default()).await?;
        Ok(decision.admission)
    }

    async fn decide_with(
        &self,
        request: &ConnectRequest<'_>,
        known: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        let hub = &self.0;
        let namespace = request.namespace;
        let latest = Instant::now() + hub.config.wait.max(hub.config.call_timeout);
        let new_id = || hub.adapter.entropy().socket_id();
        let socket: SocketId = known.socket.unwrap_or_else(new_id);
        let mut busy = Vec::new();
        while Instant::now() < latest {
            let admitting = match hub.registry.of_connect(namespace, socket, &busy) {
                Ok(Some(tie)) => tie,
                _ if !busy.is_empty() => break,
                Ok(None) => return Ok(Decision::default()),
                Err(NotServed) => match hub.policy(namespace) {
                    // If a backend serves the namespace, it would get a socket that it did not
                    // admit.
                    Policy::Builtin if !hub.registry.serves(namespace) => {
                        return hub.builtin.decide_with(request, known).await;
                    }
                    Policy::Refuse => {
                        REFUSED.count(namespace, |namespace, count| {
                            tracing::warn!(
                                namespace,
                                count,
                                "clients rejected: no backend is connected; see \
                                 --backend-policies"
                            );
                        });
                        return Err(unavailable().into());
                    }
                    Policy::Wait | Policy::Builtin => {
                        let deadline = Instant::now() + hub.config.wait;
                        self.comes(namespace, deadline, || {
                            hub.registry.of_connect(namespace, socket, &[]).is_ok()
                        })
                        .await?;
                        continue;
                    }
                },
            };
            let io = Io::new(Arc::clone(&hub.adapter), namespace.into());
            let operator = Operator::of_server(hub, io, &admitting.backend);
            let admit = to_backend::Message::Admit(Admit {
                namespace: namespace.to_owned(),
                auth: convert::auth(request.auth),
                handshake: Some(convert::handshake(request.handshake)),
                claims: known.claims.map_or_else(String::new, convert::claims),
                socket: socket.to_string(),
            });
            match Box::pin(ask(hub, &admitting.backend, admit, &operator)).await {
                Ok(from_backend::Message::Admission(said)) => {
                    if let Some(admission::Decision::Unread(_)) = said.decision {
                        goes(hub, &admitting).await;
                        continue;
                    }
                    let admission = convert::decision(said);
                    return Ok(Decision {
                        admission: admission.ok_or_else(|| malformed(&admitting))??,
                        served_by: Some(ServedBy {
                            backend: admitting.backend.id.as_str().into(),
                            admitted: Some(socket),
                        }),
                        ..Decision::default()
                    });
                }
                Ok(_) => return Err(malformed(&admitting)),
                Err(Unanswered::NotWritten | Unanswered::Lost) => {
                    sleep(limits::BACKEND_RETRY_PAUSE).await;
                }
                Err(Unanswered::Overloaded) => busy.push(admitting.backend.id.clone()),
                Err(Unanswered::TimedOut) => break,
            }
        }
        Err(Unadmitted::Later)
    }

    async fn on_connect(&self, socket: &Socket) {
        let bound = self.0.bindings.of(socket);
        let mut turn = bound.turn.lock().await;
        self.keep_tie(&bound, &mut turn);
        match self.tie(&bound, &mut turn).await {
            Ok(_) | Err(Untied::Unwanted) => {}
            Err(Untied::NotServed) if self.0.policy(socket.namespace()) == Policy::Builtin => {
                self.0.builtin.on_connect(socket).await;
                turn.told = true;
            }
            // The socket is bound when a backend connects.
            Err(Untied::NotServed) => {
                tracing::debug!(socket = socket.id(), "a socket has no backend yet");
            }
            // No backend would learn of the socket before its first event, so make it reconnect.
            Err(Untied::Overloaded) => socket.close_for_retry(),
        }
    }

    async fn on_renewed(&self, socket: &Socket) {
        let hub = &self.0;
        if hub.policy(socket.namespace()) == Policy::Builtin {
            hub.builtin.on_renewed(socket).await;
        }
    }

    async fn on_event(&self, socket: &Socket, event: Event, ack: Option<Ack>) {
        let hub = &self.0;
        let policy = hub.policy(socket.namespace());
        let bound = hub.bindings.of(socket);
        let mut turn = bound.turn.lock().await;
        loop {
            let refusal = match self.find(&bound, &mut turn).await {
                Ok(tie) if tie.registered().leaves_acknowledgement(socket, &event) => {
                    socket.take_acknowledgement(&event, ack);
                    break;
                }
                Ok(tie) if tie.registered().wants(&event.name) => {
                    // Boxed, so that it does not enlarge the futures of the built-in handler's
                    // events.
                    match Box::pin(self.bring(&tie, socket, &event, ack.is_some())).await {
                        Ok((Some(done::Outcome::Later(_)), rest)) => {
                            if let Some(ack) = ack {
                                let is_silent = tie.registered().silent;
                                bound.late.wait_for(rest, socket.clone(), ack, is_silent);
                            }
                            break;
                        }
                        Ok((Some(done::Outcome::Unread(_)), _)) => {
                            if goes(hub, &tie).await {
                                continue;
                            }
                            in_doubt(Unanswered::NotWritten)
                        }
                        Ok((done, _)) => {
                            answer(socket, ack, done);
                            break;
                        }
                        Err(Unanswered::NotWritten) => {
                            sleep(limits::BACKEND_RETRY_PAUSE).await;
                            continue;
                        }
                        Err(unanswered) => in_doubt(unanswered),
                    }
                }
                Ok(tie) if tie.registered().leaves_presence(&event.name) => {
                    Box::pin(hub.presence.answer_member(socket, &event, ack)).await;
                    break;
                }
                Err(Untied::NotServed) if policy == Policy::Builtin => {
                    hub.builtin.on_event(socket, event, ack).await;
                    break;
                }
                Ok(tie) if tie.registered().builtin || policy == Policy::Builtin => {
                    let rooms = rooms_named(&event);
                    if let Some(room) = tie.registered().reserved(&rooms) {
                        let message = format!("the room {room:?} is reserved for the application");
                        refuse(ack, &Refusal::new(Code::Forbidden, message));
                        break;
                    }
                    hub.builtin.on_event(socket, event, ack).await;
                    break;
                }
                Ok(_) => {
                    let message = format!(
                        "this namespace has no handler for the event {:?}",
                        event.name
                    );
                    Refusal::new(Code::UnknownEvent, message)
                }
                Err(Untied::NotServed) => {
                    Refusal::new(Code::Unavailable, "no backend is connected")
                }
                Err(Untied::Overloaded) => in_doubt(Unanswered::Overloaded),
                Err(Untied::Unwanted) => return,
            };
            // A silent backend's client gets no acknowledgement and runs into its own timeout.
            if !turn.is_silent() {
                refuse(ack, &refusal);
            }
            break;
        }
        // If the backend disconnected during the call, bind the socket to the next one now.
        if self.tie(&bound, &mut turn).await.is_err() {
            tracing::trace!(socket = socket.id(), "a socket has no backend now");
        }
    }

    async fn on_disconnect(&self, socket: &Socket, reason: &str) {
        let hub = &self.0;
        let Some(bound) = hub.bindings.take(socket) else {
            return;
        };
        let goes_on = socket.continues_elsewhere(reason).await;
        let mut turn = bound.turn.lock().await;
        let deadline = Instant::now() + limits::BACKEND_END_DEADLINE;
        if turn.over || goes_on {
            // The session's new backend knows the socket. Notify only a different, still connected
            // one.
            while let Some(tie) = self.left_behind(socket, &turn, reason)
                && Instant::now() < deadline
                && !self.tell_end(&tie, socket, reason).await
            {}
            turn.over = true;
            return;
        }
        while turn.tie.is_some() && Instant::now() < deadline {
            let tie = match self.tie(&bound, &mut turn).await {
                Ok(tie) => tie,
                Err(Untied::NotServed) => break,
                Err(Untied::Overloaded) => continue,
                Err(Untied::Unwanted) => return,
            };
            if self.tell_end(&tie, socket, reason).await {
                break;
            }
        }
        if turn.tie.is_none() && hub.policy(socket.namespace()) == Policy::Builtin {
            hub.builtin.on_disconnect(socket, reason).await;
        }
        turn.over = true;
    }

    /// Notifies one backend. Another one is tried only if the first did not, or may not have, read
    /// it.
    async fn on_expire(&self, io: &Io, session: ExpiredSession) {
        let hub = &self.0;
        for _ in 0..EXPIRED_TOLD_MAX {
            let mut ties = hub.registry.serving(&session.namespace).into_iter();
            let Some(tie) = ties.find(|tie| tie.registered().disconnects) else {
                return;
            };
            let data = session.data.as_ref();
            let expired = to_backend::Message::Expired(Expired {
                namespace: session.namespace.clone(),
                socket: session.id.clone(),
                identity: session.identity.clone(),
                data: data.map_or_else(String::new, ToString::to_string),
            });
            let operator = Operator::of_server(hub, io.clone(), &tie.backend);
            match ask(hub, &tie.backend, expired, &operator).await {
                Err(Unanswered::NotWritten | Unanswered::Lost) => {
                    sleep(limits::BACKEND_RETRY_PAUSE).await;
                }
                Ok(said) if is_unread(&said) && goes(hub, &tie).await => {}
                _ => return,
            }
        }
    }
}

impl BackendHandler {
    /// Returns the socket's backend if the session continues with a different one. A connection
    /// that moved to another node keeps its backend.
    fn left_behind(&self, socket: &Socket, turn: &Turn, reason: &str) -> Option<Tie> {
        if turn.over || reason == CloseReason::Moved.disconnect_reason() {
            return None;
        }
        let tie = turn.tie.clone().filter(|tie| !tie.backend.is_gone())?;
        let (namespace, id) = (socket.namespace(), socket.local.id);
        let next = self.0.registry.of_socket(namespace, id, None)?;
        (next.backend.id != tie.backend.id).then_some(tie)
    }

    /// Sends `Disconnected` to a backend. Returns `false` if the call must be retried.
    async fn tell_end(&self, tie: &Tie, socket: &Socket, reason: &str) -> bool {
        if !tie.registered().disconnects {
            return true;
        }
        let gone = to_backend::Message::Disconnected(Disconnected {
            socket: socket.id().to_owned(),
            reason: reason.to_owned(),
            connection: socket.local.generation,
        });
        let operator = Operator::of_socket(&self.0, socket.clone(), &tie.backend);
        match ask(&self.0, &tie.backend, gone, &operator).await {
            // No client waits for this call, so it is also retried if the backend is busy.
            Err(Unanswered::NotWritten | Unanswered::Lost | Unanswered::Overloaded) => {
                sleep(limits::BACKEND_RETRY_PAUSE).await;
                false
            }
            _ => true,
        }
    }

    /// Sends an event to a backend. Returns the outcome and the handle for a deferred
    /// acknowledgement.
    async fn bring(
        &self,
        tie: &Tie,
        socket: &Socket,
        event: &Event,
        wants_answer: bool,
    ) -> Result<(Option<done::Outcome>, Rest), Unanswered> {
        let message = to_backend::Message::Event(SocketEvent {
            socket: socket.id().to_owned(),
            event: Some(messages::handled_event_of(event.clone())),
            wants_answer,
        });
        let operator = Operator::of_socket(&self.0, socket.clone(), &tie.backend);
        let (said, rest) = ask_openly(&self.0, &tie.backend, message, &operator).await?;
        let outcome = match said {
            from_backend::Message::Done(done) => done.outcome,
            other => {
                tracing::warn!(
                    backend = tie.backend.id,
                    ?other,
                    "a backend sent an unexpected reply to an event; expected: Done"
                );
                let refusal = Refusal::new(Code::Internal, "the handler failed");
                Some(done::Outcome::Error(messages::error_of(&refusal)))
            }
        };
        Ok((outcome, rest))
    }
}

fn is_unread(said: &from_backend::Message) -> bool {
    let from_backend::Message::Done(done) = said else {
        return false;
    };
    matches!(done.outcome, Some(done::Outcome::Unread(_)))
}

/// Logs an invalid admission. The backend can be fixed, so the client is told to retry.
fn malformed(tie: &Tie) -> Unadmitted {
    let backend = &tie.backend;
    tracing::warn!(
        backend = backend.id,
        name = backend.description.name,
        "a backend's admission is missing, or its data is too long or not valid JSON"
    );
    Unadmitted::Later
}

fn unavailable() -> Rejection {
    Rejection::new("no backend is connected").with_data(json!({ "code": "unavailable" }))
}
