//! Exports spans with `opentelemetry_otlp`, which encodes them and retries temporary failures.
//!
//! The queue is ours, because the SDK's batch processor counts dropped spans only privately.
//! A slow or unreachable collector never delays an event.

use std::io;
use std::path::Path;
use std::time::Duration;

use http::Uri;
use opentelemetry::KeyValue;
use opentelemetry_otlp::{
    OTEL_EXPORTER_OTLP_ENDPOINT, OTEL_EXPORTER_OTLP_TRACES_ENDPOINT, SpanExporter, WithHttpConfig,
};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::EnvResourceDetector;
use opentelemetry_sdk::trace::{Config, Sampler, ShouldSample, SpanExporter as _};
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use tokio::sync::mpsc;

use super::collector::{CollectorClient, REQUEST_TIMEOUT};
use super::trace;
use crate::https::{self, Proxies};
use crate::metrics;

/// The pause after a batch that was not full, in which the next one gathers.
const BATCH_DELAY: Duration = Duration::from_secs(1);
/// The standard's default, every event, would overflow the queue of a busy node.
const DEFAULT_SAMPLER: Sampler = Sampler::TraceIdRatioBased(0.01);

/// The export of traces, which has no effect until it runs.
#[derive(Debug)]
pub struct TraceExporter {
    exporter: SpanExporter,
    sampler: Box<dyn ShouldSample>,
}

impl TraceExporter {
    /// Reads the `OTEL_` variables. Returns `None` if they name no collector, or turn traces off.
    /// Blocks.
    ///
    /// # Errors
    /// A variable is invalid, or the collector uses HTTPS and there are no root certificates.
    pub fn from_env(ca_file: Option<&Path>, node: NodeId) -> io::Result<Option<Self>> {
        let Some((name, url)) = endpoint(variable)? else {
            return Ok(None);
        };
        let (needs_tls, proxies) = (https::uses_tls(&url), Proxies::from_env());
        let client = https::Client::new(needs_tls, ca_file, proxies, REQUEST_TIMEOUT);
        let client = client.map_err(|error| io::Error::other(format!("{name}: {error}")))?;
        let builder = SpanExporter::builder().with_http();
        let exporter = builder.with_http_client(CollectorClient(client)).build();
        let mut exporter = exporter.map_err(io::Error::other)?;
        exporter.set_resource(&resource(node));
        let sampler = match variable("OTEL_TRACES_SAMPLER") {
            Some(_) => Config::default().sampler,
            None => Box::new(DEFAULT_SAMPLER),
        };
        Ok(Some(Self { exporter, sampler }))
    }

    /// Turns tracing on, and exports the spans. A process has one collector, so only the first
    /// call has an effect.
    pub async fn run(self) {
        let (spans, mut waiting) = mpsc::channel(limits::SPANS_WAITING_MAX);
        trace::enable(self.sampler, spans);
        let mut batch = Vec::new();
        while waiting
            .recv_many(&mut batch, limits::SPANS_PER_BATCH_MAX)
            .await
            > 0
        {
            let count = batch.len();
            let outcome = match self.exporter.export(std::mem::take(&mut batch)).await {
                Ok(()) => "sent",
                Err(_) => "failed",
            };
            metrics::spans(outcome).increment(count as u64);
            if count < limits::SPANS_PER_BATCH_MAX {
                tokio::time::sleep(BATCH_DELAY).await;
            }
        }
    }
}

/// OpenTelemetry treats an empty variable as unset.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the variable that names the collector, and its URL. The exporter would fall back to a
/// collector on this machine, and its error would quote the credentials in a URL.
fn endpoint(get: impl Fn(&str) -> Option<String>) -> io::Result<Option<(&'static str, Uri)>> {
    let is = |name, value| get(name).is_some_and(|given| given.eq_ignore_ascii_case(value));
    if is("OTEL_SDK_DISABLED", "true") || is("OTEL_TRACES_EXPORTER", "none") {
        return Ok(None);
    }
    let names = [
        OTEL_EXPORTER_OTLP_TRACES_ENDPOINT,
        OTEL_EXPORTER_OTLP_ENDPOINT,
    ];
    let Some((name, text)) = names.into_iter().find_map(|it| Some((it, get(it)?))) else {
        return Ok(None);
    };
    match text.parse().ok().filter(https::is_http) {
        Some(url) => Ok(Some((name, url))),
        None => Err(io::Error::other(format!(
            "{name} `{}` is not a valid URL; expected: the address of a collector, for example \
             http://127.0.0.1:4318",
            https::redacted(&text)
        ))),
    }
}

/// Describes this node. `OTEL_RESOURCE_ATTRIBUTES` and `OTEL_SERVICE_NAME` take precedence.
fn resource(node: NodeId) -> Resource {
    let name = variable("OTEL_SERVICE_NAME").map(|name| KeyValue::new("service.name", name));
    Resource::builder_empty()
        .with_attributes([
            KeyValue::new("service.name", "roomcast"),
            KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
            KeyValue::new("service.instance.id", format!("node {node}")),
        ])
        .with_detector(Box::new(EnvResourceDetector::new()))
        .with_attributes(name)
        .build()
}

#[cfg(test)]
mod tests {
    use opentelemetry_otlp::WithExportConfig;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// These URLs are only parsed, never requested.
    #[test]
    fn only_an_endpoint_turns_traces_on() {
        let chosen = |variables: &[(&str, &str)]| {
            let get = |name: &str| Some(variables.iter().find(|it| it.0 == name)?.1.to_owned());
            endpoint(get).map(|found| found.map(|(name, _)| name))
        };
        let all = (OTEL_EXPORTER_OTLP_ENDPOINT, "http://a.example");
        let traces = (OTEL_EXPORTER_OTLP_TRACES_ENDPOINT, "http://b.example");
        assert_eq!(chosen(&[("OTEL_SERVICE_NAME", "a")]).unwrap(), None);
        assert_eq!(chosen(&[all]).unwrap(), Some(all.0));
        assert_eq!(chosen(&[all, traces]).unwrap(), Some(traces.0));
        for off in [
            ("OTEL_SDK_DISABLED", "TRUE"),
            ("OTEL_TRACES_EXPORTER", "none"),
        ] {
            assert_eq!(chosen(&[all, off]).unwrap(), None);
        }
        let error = chosen(&[(all.0, "u:secret@a.example:4318")]).unwrap_err();
        let error = error.to_string();
        assert!(
            error.contains(all.0) && !error.contains("secret"),
            "{error}"
        );
    }

    #[tokio::test]
    async fn only_temporary_failures_are_retried_with_the_credentials_of_the_url() {
        for (statuses, is_sent) in [(&[503, 429, 200][..], true), (&[400, 200], false)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://a:b@{}/v1/traces", listener.local_addr().unwrap());
            tokio::spawn(async move {
                for status in statuses {
                    let (mut stream, _) = listener.accept().await.unwrap();
                    let mut head = String::new();
                    while !head.ends_with("\r\n\r\n") {
                        head.push(stream.read_u8().await.unwrap().into());
                    }
                    assert!(head.starts_with("POST /v1/traces ") && head.contains("Basic YTpi"));
                    let response = format!("HTTP/1.0 {status} X\r\n\r\n");
                    stream.write_all(response.as_bytes()).await.unwrap();
                }
            });
            let client = https::Client::new(false, None, Proxies::none(), REQUEST_TIMEOUT);
            let builder = SpanExporter::builder().with_http().with_endpoint(url);
            let exporter = builder.with_http_client(CollectorClient(client.unwrap()));
            let exported = exporter.build().unwrap().export(Vec::new()).await;
            assert_eq!(exported.is_ok(), is_sent, "{statuses:?}");
        }
    }
}
