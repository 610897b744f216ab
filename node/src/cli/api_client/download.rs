//! Reads a response of the API port in chunks, for bodies that are too large for memory.

use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use roomcast_platform::request::{ApiRequest, RequestError, broken, start};
use roomcast_platform::tls::Trust;
use tokio::time::timeout;

/// A response that is being read.
pub(crate) struct Download {
    address: String,
    body: Incoming,
    /// The longest wait for the next chunk.
    idle_timeout: Duration,
    /// The response status.
    pub(crate) status: StatusCode,
}

impl Download {
    /// Sends the request and waits for the response headers.
    pub(crate) async fn start(
        address: &str,
        trust: Option<&Trust>,
        request: ApiRequest<'_>,
        idle_timeout: Duration,
    ) -> Result<Self, RequestError> {
        let response = timeout(idle_timeout, start(address, trust, request)).await;
        let response = response.map_err(|_| timed_out(address, idle_timeout))??;
        Ok(Self {
            address: address.to_owned(),
            status: response.status(),
            body: response.into_body(),
            idle_timeout,
        })
    }

    /// Returns the next chunk, or `None` at the end of the body.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, RequestError> {
        loop {
            let frame = timeout(self.idle_timeout, self.body.frame()).await;
            match frame.map_err(|_| timed_out(&self.address, self.idle_timeout))? {
                None => return Ok(None),
                Some(Err(error)) => return Err(broken(&self.address, error)),
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        return Ok(Some(data));
                    }
                }
            }
        }
    }
}

fn timed_out(address: &str, after: Duration) -> RequestError {
    let address = address.to_owned();
    RequestError::Timeout { address, after }
}
