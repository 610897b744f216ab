//! Exports spans to a collector in batches, using OTLP over HTTP.
//!
//! If the collector is slow or unreachable, spans are dropped. Events are never affected.

use std::io;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Uri, header};
use http_body_util::Full;
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::{self, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use prost::Message;
use roomcast_core::ids::NodeId;
use roomcast_core::limits;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::otlp::{Attribute, Resource, ResourceSpans, Scope, ScopeSpans, Span, Traces};
use super::trace;
use crate::https;
use crate::logging::{LogThrottle, with_causes};
use crate::metrics;

/// The path that is appended to the collector's URL.
const PATH: &str = "/v1/traces";
/// How long a batch waits for more spans.
const BATCH_DELAY: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

static SPANS: OnceLock<mpsc::Sender<Span>> = OnceLock::new();
static FAILED: LogThrottle = LogThrottle::new();

/// Queues a span for export, or drops it if the queue is full.
pub(super) fn send(span: Span) {
    let is_queued = SPANS
        .get()
        .is_some_and(|spans| spans.try_send(span).is_ok());
    if !is_queued {
        metrics::spans("dropped").increment(1);
    }
}

/// Starts tracing one in `one_in` events, and returns the task that exports to `endpoint`. A
/// process has one collector, so later calls have no effect.
///
/// # Errors
/// The endpoint uses HTTPS and this machine has no root certificates.
pub fn start(
    endpoint: &Uri,
    one_in: u32,
    node: NodeId,
) -> io::Result<impl Future<Output = ()> + Send + 'static> {
    let uses_tls = endpoint.scheme_str() == Some("https");
    let connector = https::connector(uses_tls, REQUEST_TIMEOUT)?;
    let (spans, waiting) = mpsc::channel(limits::SPANS_WAITING_MAX);
    let is_first = SPANS.set(spans).is_ok();
    let base = endpoint.to_string();
    let collector = Collector {
        http: legacy::Client::builder(TokioExecutor::new()).build(connector),
        url: format!("{}{PATH}", base.trim_end_matches('/')),
        node,
    };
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
    http: legacy::Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    url: String,
    node: NodeId,
}

impl Collector {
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
                    FAILED.count(&format!("{}: {why}", self.url), |what, count| {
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
        let request = Request::post(&self.url)
            .header(header::CONTENT_TYPE, "application/x-protobuf")
            .body(Full::new(traces.encode_to_vec().into()))
            .map_err(|error| error.to_string())?;
        let response = timeout(REQUEST_TIMEOUT, self.http.request(request)).await;
        let response = response.map_err(|_| "request timed out".to_owned())?;
        let response = response.map_err(|error| with_causes(&error))?;
        match response.status().is_success() {
            true => Ok(()),
            false => Err(format!("status {}", response.status())),
        }
    }
}
