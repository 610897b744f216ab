//! The application's handles on one namespace: [`Socket`] to send, [`Inbox`] to receive,
//! [`AckPending`] to wait for an acknowledgement.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::{FutureExt, Stream, StreamExt};
use serde_json::Value;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout_at};

use crate::connection::ClientHandle;
use crate::error::{AckError, ClientError, ConnectError, EmitError, RenewError};
use crate::event::{Args, Event, Notice, ResumeToken};
use crate::inbox::Entry;
use crate::outgoing::AckResult;
use crate::resume::SessionNumber;
use crate::socket_core::SocketCore;
use crate::state::{Connected, ConnectionState};

/// How long the server may take to verify a token. It may have to fetch the issuer's keys.
const RENEW_TIMEOUT: Duration = Duration::from_secs(10);

/// Longer timeouts, such as `Duration::MAX`, would overflow an [`Instant`].
const TIMEOUT_MAX: Duration = Duration::from_secs(30 * 365 * 86_400);

pub(crate) fn deadline_after(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(TIMEOUT_MAX)
}

/// The sending side of a namespace. Clones are the same socket.
#[derive(Debug, Clone)]
pub struct Socket {
    /// Shared with the connection task.
    core: Arc<SocketCore>,
    /// Keeps the client's connection alive.
    _client: Arc<ClientHandle>,
}

impl Socket {
    pub(crate) fn new(core: Arc<SocketCore>, client: Arc<ClientHandle>) -> Self {
        Self {
            core,
            _client: client,
        }
    }

    pub(crate) fn core(&self) -> &SocketCore {
        &self.core
    }

    /// A watch of the connection state, for example for a status indicator. A watch can skip
    /// states, so use a [`Subscription`](crate::Subscription) to learn of a failed resume.
    pub fn state(&self) -> watch::Receiver<ConnectionState> {
        self.core.watch()
    }

    /// Waits until the socket is connected. The client keeps trying while no endpoint is reachable.
    ///
    /// # Errors
    /// The socket has stopped trying; see [`ConnectError`].
    pub async fn connected(&self) -> Result<Connected, ConnectError> {
        let mut watch = self.state();
        loop {
            let state = watch.borrow_and_update().clone();
            match state {
                ConnectionState::Connected(now) => return Ok(now),
                ConnectionState::Rejected(data) => return Err(ConnectError::Rejected(data)),
                ConnectionState::Disconnected(reason) => {
                    return Err(ConnectError::Disconnected(reason));
                }
                ConnectionState::Connecting { .. } => {
                    watch.changed().await.expect("the socket owns the sender")
                }
            }
        }
    }

    /// The namespace's name.
    pub fn namespace(&self) -> &str {
        self.core.namespace().as_str()
    }

    /// The socket's id; `None` while it is not connected.
    pub fn id(&self) -> Option<String> {
        self.core.id()
    }

    /// Queues an event. Events are sent in order, immediately if the socket is connected and
    /// otherwise after the next CONNECT. Delivery is at most once, without confirmation.
    ///
    /// # Errors
    /// See [`EmitError`]; nothing was sent.
    pub fn emit(&self, name: &str, args: impl Into<Args>) -> Result<(), EmitError> {
        self.core.emit(name, args.into())
    }

    /// Queues an event and waits up to `timeout` for its acknowledgement.
    ///
    /// # Errors
    /// See [`AckError`], which says whether the server may have acted on it.
    pub async fn emit_with_ack(
        &self,
        name: &str,
        args: impl Into<Args>,
        timeout: Duration,
    ) -> Result<Args, AckError> {
        self.request(name, args, timeout)?.wait().await
    }

    /// Queues an event that expects an acknowledgement and returns immediately, so that many can be
    /// in flight.
    ///
    /// # Errors
    /// See [`EmitError`]; nothing was sent.
    pub fn request(
        &self,
        name: &str,
        args: impl Into<Args>,
        timeout: Duration,
    ) -> Result<AckPending, EmitError> {
        self.request_in(None, name, args.into(), timeout)
    }

    /// Like [`Socket::request`]. With `session`, the event is sent in that session or not at all.
    pub(crate) fn request_in(
        &self,
        session: Option<SessionNumber>,
        name: &str,
        args: Args,
        timeout: Duration,
    ) -> Result<AckPending, EmitError> {
        let deadline = deadline_after(timeout);
        let (id, answer) = self.core.request(session, name, args, deadline)?;
        Ok(AckPending {
            core: self.core.clone(),
            id,
            answer,
            timeout,
            deadline,
        })
    }

    /// Marks everything up to `offset` as handled, so that the next resume starts there. Use it
    /// with [`Acknowledgement::Manual`](crate::Acknowledgement::Manual). This call is local;
    /// [`Pubsub::ack`](crate::Pubsub::ack) notifies the server.
    pub fn acknowledge(&self, offset: &str) {
        self.core.acknowledge(offset);
    }

    /// The token that resumes this session from another connection or process. `None` before the
    /// first CONNECT and without recovery.
    pub fn resume_token(&self) -> Option<ResumeToken> {
        self.core.resume_token()
    }

    /// Sends the server a new token before the old one expires, which keeps the connection open.
    /// Without an auth provider, later connects also use the new token.
    ///
    /// # Errors
    /// See [`RenewError`].
    pub async fn renew(&self, token: impl Into<String>) -> Result<(), RenewError> {
        let token = Value::String(token.into());
        let answer = self.emit_with_ack("token", token.clone(), RENEW_TIMEOUT);
        let answer = answer.await?;
        let answer = answer.values().first().unwrap_or(&Value::Null);
        if answer["ok"] == true {
            self.core.renewed(token);
            return Ok(());
        }
        let text = |key, missing: &str| {
            let text = answer["error"][key].as_str();
            text.unwrap_or(missing).to_owned()
        };
        Err(RenewError::Refused {
            code: text("code", "unknown"),
            message: text("message", "the server does not renew tokens"),
        })
    }

    /// Replaces the application's part of the CONNECT payload for later connects, and removes any
    /// auth provider.
    ///
    /// # Errors
    /// [`ClientError::AuthNotObject`].
    pub fn set_auth(&self, auth: Value) -> Result<(), ClientError> {
        match auth {
            Value::Object(auth) => {
                self.core.set_auth(auth);
                Ok(())
            }
            _ => Err(ClientError::AuthNotObject),
        }
    }

    /// Connects again after a rejection, a server-side disconnect or [`Socket::disconnect`]. Does
    /// nothing otherwise.
    pub fn connect(&self) {
        self.core.request_connect();
    }

    /// Leaves the namespace and ends the session. Queued packets are sent before the DISCONNECT.
    pub fn disconnect(&self) {
        self.core.leave();
    }
}

/// The receiving side of a namespace: a [`Stream`] of events and state changes in order.
///
/// Either read it or drop it: a full inbox stops the whole client from reading.
#[derive(Debug)]
pub struct Inbox {
    /// Shared with the connection task.
    core: Arc<SocketCore>,
    /// Keeps the client's connection alive.
    _client: Arc<ClientHandle>,
}

impl Inbox {
    pub(crate) fn new(core: Arc<SocketCore>, client: Arc<ClientHandle>) -> Self {
        Self {
            core,
            _client: client,
        }
    }

    /// The next notice; `None` after the client was closed and everything was taken. Cancel safe.
    pub async fn recv(&mut self) -> Option<Notice> {
        self.next().await
    }

    pub(crate) fn poll_entry(&mut self, cx: &Context<'_>) -> Poll<Option<Entry>> {
        self.core.poll_entry(cx)
    }

    /// The next notice if there is one now.
    pub fn try_recv(&mut self) -> Option<Notice> {
        self.next().now_or_never().flatten()
    }

    /// The next event; state changes before it are skipped. Cancel safe.
    ///
    /// This also skips the notice of a failed resume. If missed events matter, use a
    /// [`Subscription`](crate::Subscription).
    pub async fn event(&mut self) -> Option<Event> {
        loop {
            if let Notice::Event(event) = self.recv().await? {
                return Some(event);
            }
        }
    }
}

impl Stream for Inbox {
    type Item = Notice;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Notice>> {
        self.poll_entry(cx).map(|entry| Some(entry?.notice))
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.core.close_inbox();
    }
}

/// A pending acknowledgement. Dropping it does not cancel the emit, but an emit is never sent after
/// its timeout.
#[derive(Debug)]
pub struct AckPending {
    core: Arc<SocketCore>,
    /// The emit's ack id.
    id: u64,
    answer: oneshot::Receiver<AckResult>,
    /// Kept for the error message.
    timeout: Duration,
    deadline: Instant,
}

impl AckPending {
    /// Waits for the acknowledgement, the timeout or the loss of the connection.
    ///
    /// # Errors
    /// See [`AckError`], which says whether the server may have acted on the emit.
    pub async fn wait(mut self) -> Result<Args, AckError> {
        match timeout_at(self.deadline, &mut self.answer).await {
            Ok(Ok(result)) => result,
            Ok(Err(_dropped)) => Err(AckError::UnknownOutcome),
            Err(_elapsed) if self.core.cancel_unsent(self.id) => {
                Err(AckError::NotSent(self.timeout))
            }
            Err(_elapsed) => Err(AckError::Timeout(self.timeout)),
        }
    }
}

impl Drop for AckPending {
    fn drop(&mut self) {
        self.core.forget(self.id);
    }
}
