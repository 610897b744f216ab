//! HTTP requests to a node.

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use roomcast::internal::NodeReport;
use roomcast_platform::edge::TcpStream;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::cluster::{Node, secret};
use crate::run::Run;
use crate::world::{pick, random_ms};

pub(crate) type Failure = Box<dyn std::error::Error + Send + Sync>;

pub(crate) const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// Longer than any command of the API takes.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(40);
pub(crate) const API_PORT: u16 = 4000;

static OPERATOR_TOKEN: LazyLock<String> = LazyLock::new(|| secret().operator_token());

/// Sends one request on a new connection. Any status but 200 is an error with the body as text.
/// A request to the API port has the operator token.
pub(crate) async fn request(
    (host, port): (IpAddr, u16),
    path: &str,
    body: Option<(&str, String)>,
) -> Result<Bytes, Failure> {
    match port {
        API_PORT => request_as(Some(&OPERATOR_TOKEN), (host, port), path, body).await,
        _ => send(&host.to_string(), None, (host, port), path, body).await,
    }
}

/// Names a loopback site. A node in development mode serves no other before a document allows it.
pub(crate) async fn request_as(
    token: Option<&str>,
    address: (IpAddr, u16),
    path: &str,
    body: Option<(&str, String)>,
) -> Result<Bytes, Failure> {
    send("localhost", token, address, path, body).await
}

async fn send(
    site: &str,
    token: Option<&str>,
    (host, port): (IpAddr, u16),
    path: &str,
    body: Option<(&str, String)>,
) -> Result<Bytes, Failure> {
    let stream = TcpStream::connect(format!("{host}:{port}")).await?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let site = format!("{site}:{port}");
    let mut request = Request::builder().uri(path).header("host", site);
    if let Some(token) = token {
        request = request.header("authorization", format!("Bearer {token}"));
    }
    let request = match body {
        None => request.body(Full::<Bytes>::default())?,
        Some((kind, body)) => request
            .method(Method::POST)
            .header("content-type", kind)
            .body(body.into())?,
    };
    let exchange = async move {
        let response = sender.send_request(request).await?;
        let status = response.status();
        let body = response.into_body().collect().await?.to_bytes();
        match status.is_success() {
            true => Ok(body),
            false => Err(String::from_utf8_lossy(&body).into()),
        }
    };
    tokio::join!(exchange, connection).0
}

pub(crate) async fn get(node: &Node, path: &str) -> Result<Value, Failure> {
    let body = timeout(
        COMMAND_TIMEOUT,
        request((node.host.get(), API_PORT), path, None),
    )
    .await??;
    Ok(serde_json::from_slice(&body)?)
}

pub(crate) async fn post(node: &Node, path: &str, body: Value) -> Result<Bytes, Failure> {
    let body = Some(("application/json", body.to_string()));
    timeout(
        COMMAND_TIMEOUT,
        request((node.host.get(), API_PORT), path, body),
    )
    .await?
}

/// Awaits requests to a node. They count only if one process of this cluster has served them, and
/// no restore has replaced the cluster's data.
pub(crate) async fn served_by<T>(
    run: &Run,
    node: &Node,
    requests: impl Future<Output = Result<T, Failure>>,
) -> Result<T, String> {
    let is_served = || run.cluster.restored_at.get().is_none() && !node.is_hidden.get();
    let process = node
        .process()
        .filter(|_| is_served())
        .ok_or("the node does not serve")?;
    let result = timeout(REQUEST_TIMEOUT, requests).await;
    let is_same = node.process().is_some_and(|it| Rc::ptr_eq(&it, &process));
    (is_same && is_served())
        .then_some(())
        .ok_or("the node has restarted")?;
    result
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .map_err(|error| error.to_string())
}

/// Repeats a write until its outcome is known, or until a restore. The response `not_found`
/// becomes null.
pub(crate) async fn write(run: &Run, path: &str, body: Value) -> Option<Value> {
    while run.cluster.restored_at.get().is_none() {
        if let Some(node) = pick(&run.cluster.running()) {
            match served_by(run, &node, post(&node, path, body.clone())).await {
                Ok(bytes) => return Some(serde_json::from_slice(&bytes).expect("it is JSON")),
                Err(error) if error.contains("not_found") => return Some(Value::Null),
                Err(error) => tracing::debug!(target: "clients", "{path} fails: {error}"),
            }
        }
        sleep(random_ms(50..400)).await;
    }
    None
}

/// Returns `None` if the node does not respond.
pub(crate) async fn status(node: &Node) -> Option<NodeReport> {
    status_at(node, "/v1/status").await
}

pub(crate) async fn status_at(node: &Node, path: &str) -> Option<NodeReport> {
    node.process()?;
    serde_json::from_value(timeout(STATUS_TIMEOUT, get(node, path)).await.ok()?.ok()?).ok()
}

/// Asks `/readyz`. The error is the reason why the node is not ready.
pub(crate) async fn ready(node: &Node) -> Result<(), String> {
    let name = &node.name;
    node.process()
        .ok_or_else(|| format!("{name} is not running"))?;
    match timeout(
        STATUS_TIMEOUT,
        request((node.host.get(), 3000), "/readyz", None),
    )
    .await
    {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(reason)) => Err(format!(
            "{name} is not ready: {}",
            reason.to_string().trim()
        )),
        Err(_) => Err(format!("{name} does not respond")),
    }
}

/// The names of the problems that `roomcast status` would print, or `None` without a response.
pub(crate) async fn problems(node: &Node) -> Option<Vec<String>> {
    let report = get(node, "/v1/problems").await.ok()?;
    let problems = report["problems"]
        .as_array()?
        .iter()
        .map(|problem| &problem["what"]);
    let unreached = report["unreached"]
        .as_array()?
        .iter()
        .map(|node| &node["message"]);
    Some(problems.chain(unreached).map(Value::to_string).collect())
}

/// The number of voters that a node reports.
pub(crate) fn voter_count(status: &NodeReport) -> usize {
    status.nodes.iter().filter(|node| node.votes).count()
}

/// Returns a node's current metrics. Their order is not deterministic, so they bypass the network.
pub(crate) async fn metrics(node: &Node) -> Result<String, String> {
    // This request updates the gauges.
    get(node, "/v1/problems")
        .await
        .map_err(|error| error.to_string())?;
    Ok(node.process().ok_or("the node is down")?.metrics.render())
}
