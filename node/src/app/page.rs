//! Serves the embedded demo page in development mode. The page uses the official Socket.IO client
//! if its npm package is installed, and a small embedded client otherwise.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, header};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::get;
use bytes::Bytes;

/// The official client in its npm package, below `--page-dir`.
const CLIENT_FILE: &str = "node_modules/socket.io-client/dist/socket.io.min.js";
const INDEX: &str = include_str!("../../demo/index.html");
const OWN_CLIENT: &str = include_str!("../../demo/client.js");

/// Serves the page at `/`. `page_dir` contains the page's npm packages. With `cluster`, the page
/// connects to that listen address instead of its own origin, and fetches a token from `/login`.
pub(crate) fn router(page_dir: Option<PathBuf>, cluster: Option<SocketAddr>) -> Router {
    let index = move |headers: HeaderMap| async move { Html(index(cluster, &headers)) };
    let asset = |kind: &'static str, text: &'static str| {
        get(move || async move { ([(header::CONTENT_TYPE, kind)], text) })
    };
    Router::new()
        .route("/", get(index))
        .route(
            "/demo/app.js",
            asset("text/javascript", include_str!("../../demo/app.js")),
        )
        .route(
            "/demo/checker.js",
            asset("text/javascript", include_str!("../../demo/checker.js")),
        )
        .route(
            "/demo/view.js",
            asset("text/javascript", include_str!("../../demo/view.js")),
        )
        .route(
            "/demo/colours.css",
            asset("text/css", include_str!("../../console/colours.css")),
        )
        .route(
            "/demo/style.css",
            asset("text/css", include_str!("../../demo/style.css")),
        )
        .route("/demo/socket.io.js", get(client))
        .with_state(Arc::new(page_dir))
}

/// The page. A cluster that listens on all addresses is reached at the host of the request.
fn index(cluster: Option<SocketAddr>, headers: &HeaderMap) -> Bytes {
    let address = match cluster {
        None => return Bytes::from_static(INDEX.as_bytes()),
        Some(all) if all.ip().is_unspecified() => format!("{}:{}", host(headers), all.port()),
        Some(address) => address.to_string(),
    };
    let body = format!("<body data-cluster=\"http://{address}\">");
    INDEX.replace("<body>", &body).into()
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

async fn client(State(page_dir): State<Arc<Option<PathBuf>>>) -> Response {
    let installed = match page_dir.as_ref() {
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

    async fn served(page_dir: Option<PathBuf>) -> String {
        let response = client(State(Arc::new(page_dir))).await;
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
            let page = index(cluster.parse().ok(), &headers);
            let body = format!("<body data-cluster=\"http://{expected}\">");
            assert!(String::from_utf8_lossy(&page).contains(&body), "{host}");
        }
    }

    #[tokio::test]
    async fn the_official_client_is_served_where_it_is_installed_and_ours_elsewhere() {
        assert_eq!(served(None).await, OWN_CLIENT);
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(served(Some(dir.path().into())).await, OWN_CLIENT);
        let file = dir.path().join(CLIENT_FILE);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, "official").unwrap();
        assert_eq!(served(Some(dir.path().into())).await, "official");
    }
}
