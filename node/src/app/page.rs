//! Serves the embedded demo pages. They use the official Socket.IO client if the node has
//! `client_bundle_dir`, and a small embedded client otherwise.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, header};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::get;

/// The official client in `client_bundle_dir`.
const CLIENT_FILE: &str = "socket.io.min.js";
const INDEX: &str = include_str!("../../demo/index.html");
const OWN_CLIENT: &str = include_str!("../../demo/client.js");
const CHAT_INDEX: &str = include_str!("../../demo/chat/index.html");
/// The scripts and style sheets of both pages, by their path below `/demo/`.
const ASSETS: &[(&str, &str)] = &[
    ("app.js", include_str!("../../demo/app.js")),
    ("checker.js", include_str!("../../demo/checker.js")),
    ("view.js", include_str!("../../demo/view.js")),
    ("colours.css", include_str!("../../console/colours.css")),
    ("style.css", include_str!("../../demo/style.css")),
    // `make generate` copies this bundle from `client-sdk/web`, so that a build needs no npm.
    (
        "roomcast.min.js",
        include_str!("../../demo/roomcast.min.js"),
    ),
    ("chat/app.js", include_str!("../../demo/chat/app.js")),
    (
        "chat/conversation.js",
        include_str!("../../demo/chat/conversation.js"),
    ),
    ("chat/login.js", include_str!("../../demo/chat/login.js")),
    ("chat/view.js", include_str!("../../demo/chat/view.js")),
    ("chat/style.css", include_str!("../../demo/chat/style.css")),
];

/// Serves the page of development mode at `/`.
pub(super) fn router(bundle_dir: Option<PathBuf>) -> Router {
    assets(bundle_dir).route("/", get(Html(INDEX)))
}

/// Serves the chat page of production mode at `/`. It connects to the listen address `cluster`.
pub(crate) fn chat(bundle_dir: Option<PathBuf>, cluster: SocketAddr) -> Router {
    let index = move |headers: HeaderMap| async move { Html(chat_index(cluster, &headers)) };
    assets(bundle_dir).route("/", get(index))
}

fn assets(bundle_dir: Option<PathBuf>) -> Router {
    let mut router = Router::new().route("/demo/socket.io.js", get(client));
    for &(path, text) in ASSETS {
        let kind = match path.rsplit_once('.') {
            Some((_, "css")) => "text/css",
            _ => "text/javascript",
        };
        let asset = move || async move { ([(header::CONTENT_TYPE, kind)], text) };
        router = router.route(&format!("/demo/{path}"), get(asset));
    }
    router.with_state(Arc::new(bundle_dir))
}

/// The chat page. A cluster that listens on all addresses is reached at the host of the request.
fn chat_index(cluster: SocketAddr, headers: &HeaderMap) -> String {
    let address = match cluster.ip().is_unspecified() {
        true => format!("{}:{}", host(headers), cluster.port()),
        false => cluster.to_string(),
    };
    let body = format!("<body data-cluster=\"http://{address}\">");
    CHAT_INDEX.replace("<body>", &body)
}

/// The host of a request, without its port. It contains no double quote and no angle bracket.
fn host(headers: &HeaderMap) -> String {
    let host = headers.get(header::HOST);
    let authority = host.and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let host = authority.as_ref().map_or("127.0.0.1", Authority::host);
    host.to_owned()
}

/// Redirects `/console` to the console on this node's API port.
pub(super) fn console(api_port: u16) -> Router {
    let lead = move |headers: HeaderMap| async move {
        let host = host(&headers);
        Redirect::temporary(&format!("http://{host}:{api_port}/console/"))
    };
    Router::new().route("/console", get(lead))
}

async fn client(State(bundle_dir): State<Arc<Option<PathBuf>>>) -> Response {
    let installed = match bundle_dir.as_ref() {
        Some(dir) => tokio::fs::read(dir.join(CLIENT_FILE)).await.ok(),
        None => None,
    };
    let script = installed.unwrap_or_else(|| OWN_CLIENT.into());
    ([(header::CONTENT_TYPE, "text/javascript")], script).into_response()
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;

    use super::*;

    async fn served(bundle_dir: Option<PathBuf>) -> String {
        let response = client(State(Arc::new(bundle_dir))).await;
        let bytes = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        String::from_utf8(bytes.to_vec()).unwrap()
    }

    #[test]
    fn the_page_reaches_a_wildcard_address_at_the_host_of_the_request() {
        for (cluster, host, expected) in [
            ("0.0.0.0:3000", "demo.example:3010", "demo.example:3000"),
            ("[::]:3000", "[fd00::7]:3010", "[fd00::7]:3000"),
            ("0.0.0.0:3000", "a\"><b", "127.0.0.1:3000"),
            ("127.0.0.1:3000", "demo.example:3010", "127.0.0.1:3000"),
        ] {
            let headers = HeaderMap::from_iter([(header::HOST, host.parse().unwrap())]);
            let page = chat_index(cluster.parse().unwrap(), &headers);
            let body = format!("<body data-cluster=\"http://{expected}\">");
            assert!(page.contains(&body), "{host}");
        }
    }

    #[tokio::test]
    async fn the_official_client_is_served_where_it_is_installed_and_ours_elsewhere() {
        assert_eq!(served(None).await, OWN_CLIENT);
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(served(Some(dir.path().into())).await, OWN_CLIENT);
        let file = dir.path().join(CLIENT_FILE);
        std::fs::write(file, "official").unwrap();
        assert_eq!(served(Some(dir.path().into())).await, "official");
    }
}
