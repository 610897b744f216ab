//! Reads a response of the API port in chunks, for bodies that are too large for memory.

use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::time::timeout;

use super::client::{Asked, RequestError, broken, connect};
use roomcast_base::tls::Trust;

/// A response that is being read.
pub(crate) struct Download {
    address: String,
    body: Incoming,
    /// The longest wait for the next chunk.
    silence_max: Duration,
    /// The response status.
    pub(crate) status: StatusCode,
}

impl Download {
    /// Sends the request and waits for the response headers.
    pub(crate) async fn begin(
        address: &str,
        trust: Option<&Trust>,
        asked: Asked<'_>,
        silence_max: Duration,
    ) -> Result<Self, RequestError> {
        let begun = async {
            let stream = TokioIo::new(connect(address, trust).await?);
            let connected = hyper::client::conn::http1::handshake(stream).await;
            let (mut sender, connection) = connected.map_err(|error| broken(address, error))?;
            // The connection task ends when the response is complete or dropped.
            tokio::spawn(connection);
            let request = asked.request(address);
            let request = request.map_err(|error| broken(address, error))?;
            let response = sender.send_request(request).await;
            response.map_err(|error| broken(address, error))
        };
        let response = timeout(silence_max, begun).await;
        let response = response.map_err(|_| late(address, silence_max))??;
        Ok(Self {
            address: address.to_owned(),
            status: response.status(),
            body: response.into_body(),
            silence_max,
        })
    }

    /// Returns the next chunk, or `None` at the end of the body.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, RequestError> {
        loop {
            let frame = timeout(self.silence_max, self.body.frame()).await;
            match frame.map_err(|_| late(&self.address, self.silence_max))? {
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

fn late(address: &str, after: Duration) -> RequestError {
    let address = address.to_owned();
    RequestError::Timeout { address, after }
}
