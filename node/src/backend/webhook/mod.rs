//! Lets an application serve namespaces over HTTP when it cannot hold a stream open. Each connect,
//! event and disconnect is a signed POST, and the response says what to do.
//!
//! - `message`: the JSON of requests and responses.
//! - `client`: delivers requests, with retries.
//! - `signature`: signs requests.
//! - `response`: parses a response body.
//! - `operations`: runs the operations in a response.
//! - `schemas`: describes the bodies for the OpenAPI document.

mod message;

mod client;
mod signature;

mod response;

mod operations;

#[cfg(test)]
pub(crate) mod schemas;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
pub(crate) use client::check;
use client::{Client, DeliveryError};
use http::StatusCode;
use message::{ConnectResponse, EventResponse, HandshakeInfo, Message, Reject, SocketInfo};
use response::{Contents, ResponseBody};
use roomcast_platform::https::redacted;
use roomcast_platform::limiter::{Limiter, NamespaceKey, User, UserInNamespace, table};
use roomcast_platform::logging::LogThrottle;
use roomcast_platform::memory::Memory;
use roomcast_platform::metrics;
use roomcast_platform::outages::Activity;
use roomcast_types::limits;
use tokio::time::Instant;

use super::assignment::Assignment;
use super::hub::Hub;
use crate::config::{LiveDocument, ServeConfig, Webhook as Hook};
use crate::pubsub::retries_by_reconnect;
use crate::socketio::{
    Ack, Admission, Code, ConnectRequest, Decision, Event, Handler, Known, Refusal, Rejection,
    SharedCallbacks, Socket, Unadmitted, callbacks,
};

static UNPARSABLE: LogThrottle = LogThrottle::new();
static RECEIPTS: LogThrottle = LogThrottle::new();
static UNREPORTED: LogThrottle = LogThrottle::new();
static NOT_CONNECTED: LogThrottle = LogThrottle::new();
static DISCONNECTS_LOST: LogThrottle = LogThrottle::new();

/// What all webhooks of a node share. It outlasts documents, so its limits do too.
pub(crate) struct Webhooks {
    client: Client,
    /// The longest time that a client waits for the application's response.
    deadline: Duration,
    /// The undelivered disconnect notifications on this node, by namespace.
    notices: Arc<Limiter<NamespaceKey>>,
    /// Each user's part of these notifications, in one namespace and in all.
    notices_per_user: Arc<Limiter<UserInNamespace>>,
    notices_per_user_total: Arc<Limiter<User>>,
}

impl Webhooks {
    pub(crate) fn new(config: &ServeConfig, live: LiveDocument, memory: &Memory) -> Self {
        Self {
            client: Client::new(config, live, memory),
            deadline: config.webhooks.deadline,
            notices: table::NOTICES.limiter(),
            notices_per_user: table::NOTICES_PER_USER.limiter(),
            notices_per_user_total: table::NOTICES_PER_USER_TOTAL.limiter(),
        }
    }
}

/// Returns the handler that calls `hook`.
pub(super) fn handler(hub: Arc<Hub>, hook: Arc<Hook>) -> SharedCallbacks {
    callbacks(Arc::new(Webhook { hub, hook }))
}

/// The handler for the namespaces of one webhook.
struct Webhook {
    hub: Arc<Hub>,
    hook: Arc<Hook>,
}

impl Webhook {
    fn assignment(&self) -> Assignment {
        Assignment::Webhook(Arc::clone(&self.hook))
    }

    /// Like [`Self::call`] for a connected socket, and reports the outcome for the detection of
    /// outages.
    async fn call_for(
        &self,
        socket: &Socket,
        message: &Message<'_>,
    ) -> Result<EventResponse, DeliveryError> {
        let sender = matches!(message, Message::Event { .. }).then_some(socket);
        let (namespace, outcome) = (socket.namespace(), self.call(message, sender).await);
        match &outcome {
            Err(DeliveryError::Revoked) => {}
            Ok(_) | Err(DeliveryError::Refused(..)) => {
                socket.outages().succeeded(Activity::Call, namespace)
            }
            Err(DeliveryError::Failed | DeliveryError::Overloaded) => {
                socket.outages().failed(
                    Activity::Call,
                    namespace,
                    socket.affected(),
                    "the webhook's calls fail",
                );
            }
        }
        outcome
    }

    /// Sends a message to the application and parses the response, within the deadline.
    async fn call<T: Contents>(
        &self,
        message: &Message<'_>,
        sender: Option<&Socket>,
    ) -> Result<T, DeliveryError> {
        let webhooks = &self.hub.webhooks;
        let deadline = Instant::now() + webhooks.deadline;
        let kind = message.kind();
        let response_body = webhooks
            .client
            .deliver(&self.hook.url, message, sender, deadline)
            .await?;
        match response::read(&response_body) {
            Ok(ResponseBody::Contents(contents)) => Ok(contents),
            Ok(ResponseBody::Receipt) => {
                metrics::webhook_receipts().increment(1);
                RECEIPTS.count(
                    &format!("{} {kind}", redacted(&self.hook.url)),
                    |webhook, count| {
                        tracing::warn!(
                            webhook,
                            count,
                            "webhook responses are not JSON and are treated as empty"
                        );
                    },
                );
                Ok(T::default())
            }
            Err(error) => {
                let what = format!("{} {kind}: {error}", redacted(&self.hook.url));
                UNPARSABLE.count(&what, |webhook, count| {
                    tracing::warn!(webhook, count, "webhook responses cannot be parsed");
                });
                Err(DeliveryError::Refused(StatusCode::OK, response_body))
            }
        }
    }
}

#[async_trait]
impl Handler for Webhook {
    async fn decide_with(
        &self,
        request: &ConnectRequest<'_>,
        known: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        if self
            .hub
            .is_reassigned(request.namespace, &self.assignment())
        {
            return Err(Unadmitted::Later);
        }
        let message = Message::Connect {
            namespace: request.namespace,
            auth: request.auth,
            claims: known.claims.map(|claims| claims.all()),
            handshake: HandshakeInfo::of(request.handshake),
        };
        let admitted: ConnectResponse = self.call(&message, None).await.map_err(unadmitted)?;
        if let Some(reject) = admitted.reject {
            return Err(reject.into());
        }
        Ok(Admission {
            identity: admitted.identity,
            data: admitted.data,
            recovery: admitted.recovery.into(),
        }
        .into())
    }

    /// Closes the connection if the application does not respond. The client then reconnects
    /// automatically.
    async fn on_connect(&self, socket: &Socket) {
        let tracked = self.hub.sockets.entry(socket, &self.assignment());
        if self
            .hub
            .is_reassigned(socket.namespace(), &tracked.assignment)
        {
            return socket.retry_connect();
        }
        let _permit = socket.call_permit().await;
        let message = Message::Connected {
            namespace: socket.namespace(),
            socket: SocketInfo::of(socket),
            handshake: HandshakeInfo::of(socket.handshake()),
            recovered: socket.recovered(),
        };
        let event_response = self.call_for(socket, &message).await;
        let done = match event_response {
            Ok(event_response) if event_response.error.is_some() => {
                return socket.disconnect(false);
            }
            Ok(event_response) => operations::run(socket, event_response.operations).await,
            Err(_) => Err(Refusal::new(
                Code::Unavailable,
                "the webhook did not respond",
            )),
        };
        if let Err(refusal) = done {
            tracing::debug!(
                socket = socket.id(),
                %refusal,
                "the connected webhook or its operations failed"
            );
            NOT_CONNECTED.count(socket.namespace(), |namespace, count| {
                tracing::warn!(
                    namespace,
                    count,
                    "closed connections because the connected webhook or its operations failed"
                );
            });
            socket.retry_connect();
        }
    }

    async fn on_event(&self, socket: &Socket, event: Event, ack: Option<Ack>) {
        if socket.acknowledges(&event) {
            return socket.take_acknowledgement(&event, ack);
        }
        let _permit = socket.call_permit().await;
        let message = message::event(socket, &event, ack.is_some());
        let outcome = match self.call_for(socket, &message).await {
            Ok(event_response) => operations::run_and_ack(socket, event_response).await,
            Err(DeliveryError::Revoked) => return,
            Err(error) => Err(event_refusal(&error)),
        };
        let Some(ack) = ack else {
            if let Err(refusal) = outcome {
                let what = format!("{}: {}", socket.namespace(), refusal.code.word());
                UNREPORTED.count(&what, |failure, count| {
                    tracing::warn!(
                        failure,
                        count,
                        "events without an acknowledgement failed at their webhook"
                    );
                });
            }
            return;
        };
        match outcome {
            Ok(Some(args)) => ack.send_raw(&args, Vec::new()),
            Ok(None) => {}
            Err(refusal) if retries_by_reconnect(socket, &event, &refusal) => {}
            Err(refusal) => ack.refuse(&refusal),
        }
    }

    /// Runs in the background, so the deadline is longer than a client would wait.
    async fn on_disconnect(&self, socket: &Socket, reason: &str) {
        self.hub.sockets.take(socket);
        // The session continues on another connection, which sends its own `connected`.
        if socket.continues_elsewhere(reason).await {
            return;
        }
        let (namespace, user) = (socket.namespace(), socket.user());
        let webhooks = &self.hub.webhooks;
        if let Some(_in_namespace) = webhooks
            .notices_per_user
            .try_reserve(&user.in_namespace(namespace), 1)
            && let Some(_in_total) = webhooks.notices_per_user_total.try_reserve(&user, 1)
            && let Some(_slot) = webhooks
                .notices
                .try_reserve(&NamespaceKey::new(namespace), 1)
        {
            let message = Message::Disconnect {
                namespace: socket.namespace(),
                socket: SocketInfo::of(socket),
                reason,
            };
            let deadline = Instant::now() + limits::WEBHOOK_NOTICE_DEADLINE;
            let delivered = webhooks
                .client
                .deliver(&self.hook.url, &message, None, deadline)
                .await;
            if let Err(error) = delivered {
                let url = redacted(&self.hook.url);
                tracing::debug!(url, ?error, "a disconnect webhook was not delivered");
                DISCONNECTS_LOST.count(&url, |webhook, count| {
                    tracing::warn!(webhook, count, "disconnect webhooks were not delivered");
                });
            }
        } else {
            metrics::webhooks("disconnect", "dropped").increment(1);
        }
    }
}

/// Returns the error for an event that was not handled. If the application did not respond, the
/// outcome is unknown.
fn event_refusal(error: &DeliveryError) -> Refusal {
    match error {
        DeliveryError::Refused(..) => Refusal::new(Code::Internal, "the application failed"),
        DeliveryError::Failed | DeliveryError::Revoked => {
            Refusal::new(Code::UnknownOutcome, "the application did not respond")
        }
        DeliveryError::Overloaded => {
            Refusal::new(Code::Overloaded, "too many webhook requests are in flight")
        }
    }
}

/// Maps a failed connect request. Only an explicit rejection by the application is permanent.
fn unadmitted(error: DeliveryError) -> Unadmitted {
    match error {
        DeliveryError::Refused(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, body) => {
            let reject = match response::read::<ConnectResponse>(&body) {
                Ok(ResponseBody::Contents(admitted)) => admitted.reject,
                Ok(ResponseBody::Receipt) | Err(_) => None,
            };
            let forbidden = || Rejection::new("forbidden").into();
            reject.map_or_else(forbidden, Into::into)
        }
        _ => Unadmitted::Later,
    }
}

impl From<Reject> for Unadmitted {
    fn from(reject: Reject) -> Self {
        Self::Rejected(Rejection {
            message: reject.message,
            data: reject.data,
        })
    }
}
