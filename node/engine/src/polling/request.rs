//! The HTTP side of a polling session. It allows one GET and one POST at a time. Each is a future
//! that is dropped if the client disconnects.

use std::fmt;

use bytes::Bytes;
use roomcast_proto::engineio::payload;
use roomcast_types::limits;

use super::link::PollingLink;
use crate::account::UploadPart;
use crate::close::CloseReason;
use crate::error::RequestError;
use crate::session::SessionHandle;

/// A session that began on polling.
#[derive(Clone)]
pub struct Polling {
    /// Always has a link.
    session: SessionHandle,
}

impl Polling {
    /// Returns `None` if the session started on WebSocket.
    #[must_use]
    pub fn of(session: SessionHandle) -> Option<Self> {
        session.link()?;
        Some(Self { session })
    }

    /// The session.
    #[must_use]
    pub fn session(&self) -> &SessionHandle {
        &self.session
    }

    pub(super) fn link(&self) -> &PollingLink {
        self.session.link().expect("a polling session has a link")
    }

    /// Handles a GET: waits for packets and returns the response body.
    ///
    /// `stamp` identifies the request, so that a retry by a proxy or a browser is recognized. It
    /// may be empty. Dropping the future early closes the session, because the server cannot know
    /// how much of the response the client received.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn get(&self, stamp: String) -> Result<Bytes, RequestError> {
        let begun = self.link().begin_get(self.session.outbox(), stamp);
        let answered = self.close_on_violation(begun)?;
        let mut guard = AbortGuard::armed(self);
        let response = answered.await;
        guard.armed = false;
        let body = response.unwrap_or(Err(RequestError::Unknown))?;
        if !self.session.sid().is_eio3() {
            return Ok(body);
        }
        let Ok(packets) = payload::decode(&body, usize::MAX) else {
            // The upper layer pushed an invalid packet.
            self.session.close(CloseReason::TransportError);
            return Err(RequestError::Unknown);
        };
        let payload = self.link().payload_form().encode(&packets);
        if payload.len() <= limits::BURST_BYTES {
            return Ok(payload);
        }
        // This replaces the reservation of `body`.
        let pool = &self.session.account().memory().requests;
        Ok(pool
            .charge("polling responses", payload.len())
            .attach(payload))
    }

    /// Begins a POST.
    ///
    /// # Errors
    /// [`RequestError`].
    pub fn post(&self) -> Result<Upload<'_>, RequestError> {
        self.close_on_violation(self.link().begin_post(self.session.outbox()))?;
        Ok(Upload {
            guard: AbortGuard::armed(self),
        })
    }

    fn close_on_violation<T>(&self, begun: Result<T, RequestError>) -> Result<T, RequestError> {
        if matches!(begun, Err(RequestError::Overlap | RequestError::Repeated)) {
            self.session.close(CloseReason::TransportError);
        }
        begun
    }
}

impl fmt::Debug for Polling {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Polling").field(&self.session).finish()
    }
}

/// A POST whose body is being received. Dropping it closes the session with a transport error.
#[derive(Debug)]
pub struct Upload<'a> {
    guard: AbortGuard<'a>,
}

impl Upload<'_> {
    /// Passes the body to the session and waits until its packets are handled, which applies
    /// backpressure to the client.
    ///
    /// A POST that repeats a `stamp` is ignored. A browser repeats a request if its connection
    /// breaks before the response. Only the JavaScript client is known to give each POST its own
    /// stamp.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn handle(mut self, stamp: String, body: Bytes) -> Result<(), RequestError> {
        let polling = self.guard.polling;
        if polling.session.client().is_javascript() && polling.link().repeats_post(stamp) {
            self.refuse();
            return Ok(());
        }
        self.guard.armed = false;
        polling.session.account().complete(UploadPart::Message);
        if polling.session.is_closed() && !polling.session.is_draining() {
            // The session is closing, so the body is ignored. The client learns that from a GET.
            self.refuse();
            return Ok(());
        }
        let handled = polling.link().queue_post(body, polling.session.outbox());
        let handled =
            handled.inspect_err(|_| polling.session.account().release(UploadPart::Message))?;
        // An error means that the session closed meanwhile. The next GET reports that.
        handled.await.ok();
        Ok(())
    }

    /// Rejects the body without closing the session.
    pub fn refuse(mut self) {
        self.guard.armed = false;
        self.guard
            .polling
            .session
            .account()
            .release(UploadPart::Message);
        self.guard.polling.link().cancel_post();
    }

    /// Waits until the session is closed, so that the caller can stop receiving the body.
    pub async fn session_over(&self) {
        self.guard.polling.session.closed().await;
    }
}

/// A guard that closes the session if a request is dropped before it completes.
#[derive(Debug)]
struct AbortGuard<'a> {
    polling: &'a Polling,
    armed: bool,
}

impl<'a> AbortGuard<'a> {
    fn armed(polling: &'a Polling) -> Self {
        let armed = true;
        Self { polling, armed }
    }
}

impl Drop for AbortGuard<'_> {
    fn drop(&mut self) {
        let session = &self.polling.session;
        if self.armed && self.polling.link().abort_request(session.outbox()) {
            session.close(CloseReason::TransportError);
        }
    }
}
