//! Reads the size of this pod's StatefulSet from the Kubernetes API. A pod may read no other
//! object. That is one GET, for which `kube` would add about 30 crates.

use std::ffi::OsString;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use roomcast_platform::request::{self, ApiRequest, RequestError};
use roomcast_platform::tls::Trust;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

/// The directory in which Kubernetes mounts the service account's credentials.
const SERVICE_ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Time for all attempts to read the StatefulSet. A stopping pod waits this long for an API server
/// that it cannot reach.
const DEADLINE: Duration = Duration::from_secs(5);
/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// Why the pod's StatefulSet could not be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PodError {
    /// The process is not in a StatefulSet pod, or has no service account credentials.
    #[error("{what} {wrong}; expected: a StatefulSet pod with its service account token mounted")]
    Outside {
        /// The variable or file.
        what: String,
        /// The problem.
        wrong: String,
    },
    /// The Kubernetes API server did not respond.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The response is not a StatefulSet.
    #[error("cannot read StatefulSet {name}: Kubernetes responded with status {status}")]
    Refused {
        /// The StatefulSet's name.
        name: String,
        /// HTTP status.
        status: u16,
    },
}

impl PodError {
    /// Whether another attempt can succeed.
    fn is_temporary(&self) -> bool {
        match self {
            Self::Outside { .. } => false,
            Self::Request(_) => true,
            Self::Refused { status, .. } => !matches!(status, 401 | 403),
        }
    }
}

/// The fields of a StatefulSet that are needed here.
#[derive(Debug, Default, Deserialize)]
struct StatefulSet {
    spec: Spec,
}

#[derive(Debug, Default, Deserialize)]
struct Spec {
    replicas: u64,
    #[serde(default)]
    ordinals: Ordinals,
}

#[derive(Debug, Default, Deserialize)]
struct Ordinals {
    #[serde(default)]
    start: u64,
}

/// The ordinals of the pods that a StatefulSet has.
#[derive(Debug)]
pub(crate) struct Size(pub(crate) Range<u64>);

impl Size {
    /// Whether the pod with this ordinal was scaled away. A set without pods was stopped or
    /// uninstalled: its cluster keeps all members.
    pub(crate) fn excludes(&self, ordinal: u64) -> bool {
        !self.0.is_empty() && !self.0.contains(&ordinal)
    }
}

/// This pod's identity, and its credentials for the Kubernetes API.
#[derive(Debug)]
pub(crate) struct Pod {
    /// `HOST:PORT` of the Kubernetes API server.
    server: String,
    /// `None` only in tests.
    trust: Option<Trust>,
    token: String,
    namespace: String,
    set: String,
}

impl Pod {
    /// The pod that this process runs in. Its token expires, so do not keep the result.
    pub(crate) fn current() -> Result<Self, PodError> {
        Self::own(
            &|name| std::env::var_os(name),
            Path::new(SERVICE_ACCOUNT_DIR),
        )
    }

    /// The pod's name is `POD_NAME`, or else the host name.
    fn own(variable: &dyn Fn(&str) -> Option<OsString>, account: &Path) -> Result<Self, PodError> {
        let outside = |what: &str, wrong: &str| PodError::Outside {
            what: what.to_owned(),
            wrong: wrong.to_owned(),
        };
        let text = |name: &str| {
            let text = variable(name).and_then(|text| text.into_string().ok());
            text.ok_or_else(|| outside(name, "is not set"))
        };
        let read = |name: &str| {
            let path = account.join(name);
            let text = std::fs::read_to_string(&path).map(|text| text.trim().to_owned());
            text.map_err(|error| outside(&path.display().to_string(), &error.to_string()))
        };
        let name = text("POD_NAME").or_else(|_| text("HOSTNAME"))?;
        let parts = name.rsplit_once('-');
        let parts = parts.filter(|(_, ordinal)| ordinal.parse::<u64>().is_ok());
        let (set, _) = parts.ok_or_else(|| outside(&name, "has no ordinal"))?;
        let (host, port) = (
            text("KUBERNETES_SERVICE_HOST")?,
            text("KUBERNETES_SERVICE_PORT")?,
        );
        let host = match host.contains(':') {
            true => format!("[{host}]"),
            false => host,
        };
        let authority = account.join("ca.crt");
        let trust = Trust::file(&authority)
            .map_err(|wrong| outside(&authority.display().to_string(), &wrong))?;
        Ok(Self {
            server: format!("{host}:{port}"),
            trust: Some(trust),
            token: read("token")?,
            namespace: read("namespace")?,
            set: set.to_owned(),
        })
    }

    /// The current size of the StatefulSet. Retries temporary failures until [`DEADLINE`].
    pub(crate) async fn size(&self) -> Result<Size, PodError> {
        self.size_within(DEADLINE).await
    }

    /// Like [`Self::size`], with another deadline.
    pub(crate) async fn size_within(&self, time: Duration) -> Result<Size, PodError> {
        let deadline = Instant::now() + time;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.request_size(left).await {
                Err(error) if error.is_temporary() && Instant::now() + PAUSE < deadline => {
                    sleep(PAUSE).await;
                }
                outcome => return outcome,
            }
        }
    }

    async fn request_size(&self, timeout: Duration) -> Result<Size, PodError> {
        let (namespace, set) = (&self.namespace, &self.set);
        let path = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/{set}");
        let request = ApiRequest {
            token: Some(&self.token),
            ..ApiRequest::get(&path)
        };
        let trust = self.trust.as_ref();
        let (status, body) =
            request::request_trusting(&self.server, trust, request, timeout).await?;
        // The Helm release is being uninstalled. Its disks remain, and so does the cluster.
        if status == http::StatusCode::NOT_FOUND {
            return Ok(Size(0..0));
        }
        let found: Option<StatefulSet> = serde_json::from_slice(&body).ok();
        match found.filter(|_| status.is_success()) {
            Some(StatefulSet { spec }) => {
                let start = spec.ordinals.start;
                Ok(Size(start..start + spec.replicas))
            }
            None => Err(PodError::Refused {
                name: set.clone(),
                status: status.as_u16(),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use axum::Router;
    use axum::http::{HeaderMap, StatusCode, header};
    use axum::routing::get;
    use serde_json::json;

    use super::*;

    /// A fake Kubernetes API server with one StatefulSet.
    async fn kubernetes(status: StatusCode, spec: serde_json::Value) -> String {
        let response = move |headers: HeaderMap| async move {
            let may = headers.get(header::AUTHORIZATION);
            match may.is_some_and(|may| may == "Bearer secret") {
                true => (
                    status,
                    json!({ "kind": "StatefulSet", "spec": spec }).to_string(),
                ),
                false => (StatusCode::UNAUTHORIZED, "{}".to_owned()),
            }
        };
        let path = "/apis/apps/v1/namespaces/rooms/statefulsets/chat-roomcast";
        serve(Router::new().route(path, get(response))).await
    }

    async fn serve(router: Router) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let served = axum::serve(listener, router).into_future();
        drop(tokio::spawn(served));
        address
    }

    fn pod(server: String) -> Pod {
        Pod {
            server,
            trust: None,
            token: "secret".to_owned(),
            namespace: "rooms".to_owned(),
            set: "chat-roomcast".to_owned(),
        }
    }

    #[tokio::test]
    async fn a_pod_is_scaled_down_if_its_ordinal_is_beyond_the_stateful_set() {
        for (spec, ordinal, expected) in [
            (json!({ "replicas": 3 }), 2, false),
            (json!({ "replicas": 3 }), 3, true),
            (
                json!({ "replicas": 3, "ordinals": { "start": 1 } }),
                3,
                false,
            ),
            (
                json!({ "replicas": 3, "ordinals": { "start": 1 } }),
                4,
                true,
            ),
            // The set was stopped, and keeps its members.
            (json!({ "replicas": 0 }), 0, false),
        ] {
            let server = kubernetes(StatusCode::OK, spec.clone()).await;
            let response = pod(server).size().await.unwrap().excludes(ordinal);
            assert_eq!(response, expected, "{spec} and {ordinal}");
        }
    }

    #[tokio::test]
    async fn a_deleted_stateful_set_is_not_a_scale_down() {
        let gone = kubernetes(StatusCode::NOT_FOUND, json!(null)).await;
        assert!(!pod(gone).size().await.unwrap().excludes(7));
    }

    #[tokio::test]
    async fn only_temporary_failures_are_retried() {
        for (first, is_retried) in [(401, false), (403, false), (429, true), (503, true)] {
            // Fails once, then succeeds.
            let has_failed = Arc::new(AtomicBool::new(false));
            let response = move || async move {
                match has_failed.swap(true, Ordering::Relaxed) {
                    false => (StatusCode::from_u16(first).unwrap(), "{}"),
                    true => (StatusCode::OK, r#"{"spec":{"replicas":3}}"#),
                }
            };
            let pod = pod(serve(Router::new().fallback(response)).await);
            let size = pod.size_within(Duration::from_secs(60)).await;
            assert_eq!(size.is_ok(), is_retried, "{first}: {size:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_api_server_costs_one_deadline() {
        let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let pod = pod(silent.local_addr().unwrap().to_string());
        let size = tokio::time::timeout(DEADLINE + PAUSE, pod.size()).await;
        assert!(matches!(size, Ok(Err(PodError::Request(_)))), "{size:?}");
    }

    #[test]
    fn outside_kubernetes_the_error_names_the_missing_pod_information() {
        let outside = Pod::own(&|_| None, Path::new("nowhere")).unwrap_err();
        assert!(outside.to_string().starts_with("HOSTNAME is not set"));
        let named = |name: &str| (name == "POD_NAME").then(|| "chat".into());
        let outside = Pod::own(&named, Path::new("nowhere")).unwrap_err();
        assert!(outside.to_string().starts_with("chat has no ordinal"));
    }
}
