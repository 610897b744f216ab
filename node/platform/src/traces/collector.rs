//! Lets `opentelemetry_otlp` send its requests with the node's CAs and proxies.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use opentelemetry_http::{HttpClient, HttpError};

use crate::https;
use crate::logging::LogThrottle;

/// The default of OTLP.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

static FAILED: LogThrottle = LogThrottle::new();

/// Also logs each failure, because the exporter's error omits the cause.
#[derive(Debug)]
pub(super) struct CollectorClient(pub(super) https::Client);

#[async_trait::async_trait]
impl HttpClient for CollectorClient {
    /// Omits the response's body, from which the exporter would only log.
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let collector = self.0.describe(request.uri());
        let log = |why: &str| {
            FAILED.count(&format!("{collector}: {why}"), |what, count| {
                tracing::warn!(what, count, "cannot export traces to the collector");
            });
        };
        let sent = tokio::time::timeout(REQUEST_TIMEOUT, self.0.send(request)).await;
        let response = sent.inspect_err(|_| log("no response in time"))?;
        let response = response.inspect_err(|error| log(&error.message))?;
        if !response.status().is_success() {
            log(&format!("status {}", response.status()));
        }
        Ok(response.map(|_| Bytes::new()))
    }
}
