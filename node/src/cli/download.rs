//! An answer of our own port that is too long to be held: it is read piece by piece.

use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::time::timeout;

use super::client::{Asked, RequestError, broken, connect};
use roomcast_base::tls::Trust;

/// See the module's text.
pub(crate) struct Download {
    address: String,
    body: Incoming,
    /// How long the port may be silent.
    silence_max: Duration,
    /// What the port has answered.
    pub(crate) status: StatusCode,
}

impl Download {
    /// Asks, and waits until the answer begins.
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
            // It ends with the answer, or when that is dropped.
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

    /// The next piece; none at the end.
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
