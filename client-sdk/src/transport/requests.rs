//! Sends the HTTP requests of long-polling, one at a time, over a keep-alive connection.
//!
//! A failed request is never repeated: a repeated GET would hide a lost response, and a repeated
//! POST would duplicate its packets.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST};
use http::{Method, Request};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio_util::task::AbortOnDropHandle;

use crate::endpoint::Endpoint;
use crate::transport::{Dialer, TOO_LARGE, TransportError};

/// The sender of a connection, and the task that drives the connection.
type HttpConnection = (
    SendRequest<Full<Bytes>>,
    AbortOnDropHandle<hyper::Result<()>>,
);

/// The requests of one direction.
pub(super) struct Requests {
    pub(super) dialer: Arc<Dialer>,
    pub(super) endpoint: Endpoint,
    /// The Engine.IO session, after the handshake.
    pub(super) sid: Option<String>,
    idle: Option<HttpConnection>,
}

impl Requests {
    pub(super) fn new(dialer: Arc<Dialer>, endpoint: Endpoint, sid: Option<String>) -> Self {
        Self {
            dialer,
            endpoint,
            sid,
            idle: None,
        }
    }

    pub(super) async fn get(&mut self) -> Result<Bytes, TransportError> {
        self.send(Method::GET, Bytes::new()).await
    }

    pub(super) async fn post(&mut self, body: Bytes) -> Result<(), TransportError> {
        self.send(Method::POST, body).await.map(drop)
    }

    async fn send(&mut self, method: Method, body: Bytes) -> Result<Bytes, TransportError> {
        let target = self
            .endpoint
            .polling_target(self.sid.as_deref(), &self.dialer.query);
        // `t` defeats caches. If it is not a number, a node also detects a repeated GET.
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{target}&t=r{:x}", rand::random::<u64>()))
            .header(HOST, self.endpoint.authority())
            .header(CONTENT_TYPE, "text/plain;charset=UTF-8")
            .body(Full::new(body))
            .map_err(TransportError::failed)?;
        request
            .headers_mut()
            .extend(self.dialer.headers.lock().clone());
        let (mut sender, task) = self.connection().await?;
        let response = sender.send_request(request).await;
        let (head, body) = response.map_err(TransportError::failed)?.into_parts();
        // The factor leaves room for base64.
        let body = Limited::new(body, self.dialer.message_bytes_max.saturating_mul(2));
        let body = body
            .collect()
            .await
            .map_err(|error| match error.is::<LengthLimitError>() {
                true => TransportError::failed(TOO_LARGE),
                false => TransportError::failed(error),
            })?
            .to_bytes();
        if !head.status.is_success() {
            return Err(TransportError::refused(head.status, &head.headers, &body));
        }
        self.idle = Some((sender, task));
        Ok(body)
    }

    /// The idle connection, or a new one if the server has closed it.
    async fn connection(&mut self) -> Result<HttpConnection, TransportError> {
        if let Some((mut sender, task)) = self.idle.take()
            && sender.ready().await.is_ok()
        {
            return Ok((sender, task));
        }
        let stream = TokioIo::new(self.dialer.dial(&self.endpoint).await?);
        let (sender, connection) = http1::handshake(stream)
            .await
            .map_err(TransportError::failed)?;
        Ok((sender, AbortOnDropHandle::new(tokio::spawn(connection))))
    }
}
