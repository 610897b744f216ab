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
const OWN_CLIENT: &str = include_str!("../../demo/client.js");

/// Serves the page at `/`. `page_dir` contains the page's npm packages. With `cluster`, the page
/// connects to that address instead of its own origin, and fetches a token from `/login`.
pub(crate) fn router(page_dir: Option<PathBuf>, cluster: Option<SocketAddr>) -> Router {
    let mut index = include_str!("../../demo/index.html").to_owned();
    if let Some(cluster) = cluster {
        let body = format!("<body data-cluster=\"http://{cluster}\">");
        index = index.replace("<body>", &body);
    }
    let index = Bytes::from(index);
    let asset = |kind: &'static str, text: &'static str| {
        get(move || async move { ([(header::CONTENT_TYPE, kind)], text) })
    };
    Router::new()
        .route("/", get(move || async move { Html(index) }))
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

/// Redirects `/console` to the console on this node's API port.
pub(super) fn console(api_port: u16) -> Router {
    let lead = move |headers: HeaderMap| async move {
        let host = headers
            .get(header::HOST)
            .and_then(|host| host.to_str().ok());
        let authority = host.and_then(|host| host.parse::<Authority>().ok());
        let host = authority.as_ref().map_or("127.0.0.1", Authority::host);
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
