//! Exports spans to a collector in batches, using OTLP over HTTP.
//!
//! Temporary failures are retried. If the collector stays slow or unreachable, spans are dropped.
//! Events are never affected.

use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{Request, Uri, header};
use prost::Message;
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::otlp::{Attribute, Resource, ResourceSpans, Scope, ScopeSpans, Span, Traces};
use super::queue::SPANS;
use super::trace;
use crate::https::{self, Proxies};
use crate::logging::LogThrottle;
use crate::metrics;

/// The path that is appended to the collector's URL, unless the URL already ends with it.
const PATH: &str = "/v1/traces";
/// How long a batch waits for more spans.
const BATCH_DELAY: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The attempts for one batch. After the last one, its spans count as failed.
const ATTEMPTS_MAX: u32 = 4;
/// The first delay between attempts. Each later delay doubles.
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// The longest delay that `Retry-After` can request.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The statuses that OTLP defines as retryable.
const RETRYABLE: [u16; 4] = [429, 502, 503, 504];

static FAILED: LogThrottle = LogThrottle::new();

/// Starts tracing one in `one_in` events, and returns the task that exports to `endpoint`. A
/// process has one collector, so later calls have no effect.
///
/// # Errors
/// The endpoint uses HTTPS and this machine has no root certificates.
pub fn start(
    endpoint: &Uri,
    ca_file: Option<&Path>,
    one_in: u32,
    node: NodeId,
) -> io::Result<impl Future<Output = ()> + Send + 'static> {
    let collector = Collector::new(endpoint, ca_file, Proxies::from_env(), node)?;
    let (spans, waiting) = mpsc::channel(limits::SPANS_WAITING_MAX);
    let is_first = SPANS.set(spans).is_ok();
    if is_first {
        trace::enable(one_in);
    }
    Ok(async move {
        if is_first {
            collector.run(waiting).await;
        }
    })
}

struct Collector {
    http: https::Client,
    url: Uri,
    node: NodeId,
}

impl Collector {
    fn new(
        endpoint: &Uri,
        ca_file: Option<&Path>,
        proxies: Proxies,
        node: NodeId,
    ) -> io::Result<Self> {
        let base = endpoint.to_string();
        let base = base.trim_end_matches('/').trim_end_matches(PATH);
        let url = format!("{base}{PATH}").parse().map_err(io::Error::other)?;
        let http = https::Client::new(https::uses_tls(&url), ca_file, proxies, REQUEST_TIMEOUT)?;
        Ok(Self { http, url, node })
    }

    async fn run(self, mut waiting: mpsc::Receiver<Span>) {
        let mut batch = Vec::new();
        while let Some(first) = waiting.recv().await {
            batch.push(first);
            let more = async {
                while batch.len() < limits::SPANS_PER_BATCH_MAX {
                    match waiting.recv().await {
                        Some(span) => batch.push(span),
                        None => return,
                    }
                }
            };
            if timeout(BATCH_DELAY, more).await.is_err() {
                tracing::trace!("exporting a partial batch of spans");
            }
            let count = batch.len() as u64;
            match self.export(std::mem::take(&mut batch)).await {
                Ok(()) => metrics::spans("sent").increment(count),
                Err(why) => {
                    metrics::spans("failed").increment(count);
                    let what = format!("{}: {why}", self.http.describe(&self.url));
                    FAILED.count(&what, |what, count| {
                        tracing::warn!(what, count, "cannot export traces to the collector");
                    });
                }
            }
        }
    }

    async fn export(&self, spans: Vec<Span>) -> Result<(), String> {
        let version = env!("CARGO_PKG_VERSION");
        let resource = Resource {
            attributes: vec![
                Attribute::text("service.name", "roomcast"),
                Attribute::text("service.version", version),
                Attribute::text("service.instance.id", format!("node {}", self.node)),
            ],
        };
        let scope = Scope {
            name: "roomcast".to_owned(),
            version: version.to_owned(),
        };
        let traces = Traces {
            resources: vec![ResourceSpans {
                resource: Some(resource),
                scopes: vec![ScopeSpans {
                    scope: Some(scope),
                    spans,
                }],
            }],
        };
        self.post(traces.encode_to_vec().into()).await
    }

    async fn post(&self, body: Bytes) -> Result<(), String> {
        let (mut attempt, mut pause) = (1, PAUSE_MIN);
        loop {
            let request = Request::post(&self.url)
                .header(header::CONTENT_TYPE, "application/x-protobuf")
                .body(body.clone())
                .map_err(|error| error.to_string())?;
            let (why, delay) = match timeout(REQUEST_TIMEOUT, self.http.send(request)).await {
                Ok(Ok(response)) if response.status().is_success() => return Ok(()),
                Ok(Ok(response)) => {
                    let why = format!("status {}", response.status());
                    if !RETRYABLE.contains(&response.status().as_u16()) {
                        return Err(why);
                    }
                    (
                        why,
                        https::retry_after(response.headers(), SystemTime::now()),
                    )
                }
                Ok(Err(error)) => (error.message, None),
                // The collector may have the spans, and more waiting would overflow the queue.
                Err(_) => return Err("request timed out".to_owned()),
            };
            if attempt == ATTEMPTS_MAX {
                return Err(why);
            }
            let jittered = pause.mul_f64(rand::random_range(0.5..1.0));
            sleep(delay.unwrap_or(jittered).min(PAUSE_MAX)).await;
            (attempt, pause) = (attempt + 1, pause * 2);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn only_temporary_failures_are_retried_and_the_path_is_added_once() {
        for (path, statuses, error) in [
            ("", &[503, 429, 200][..], None),
            ("/v1/traces", &[400, 200], Some("status 400 Bad Request")),
            (
                "/v1/traces/",
                &[503, 503, 503, 502, 200],
                Some("status 502 Bad Gateway"),
            ),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}{path}", listener.local_addr().unwrap());
            tokio::spawn(async move {
                for status in statuses {
                    let (mut stream, _) = listener.accept().await.unwrap();
                    let mut head = Vec::new();
                    while !head.ends_with(b"\r\n\r\n") {
                        head.push(stream.read_u8().await.unwrap());
                    }
                    assert!(head.starts_with(b"POST /v1/traces "));
                    let response = format!("HTTP/1.0 {status} X\r\nretry-after: 0\r\n\r\n");
                    stream.write_all(response.as_bytes()).await.unwrap();
                }
            });
            let collector = Collector::new(&url.parse().unwrap(), None, Proxies::none(), 1);
            let posted = collector.unwrap().post(Bytes::new()).await;
            assert_eq!(posted.err().as_deref(), error);
        }
    }
}
