//! Serves the operator console. The page contains no data, so it needs no token. It fetches all
//! data from the API port with the user's token.

use axum::Router;
use axum::http::{HeaderName, HeaderValue, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;

/// The page may load resources from this port only, and must not be framed.
const POLICY: &str =
    "default-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'self'";

const HEADERS: [(HeaderName, HeaderValue); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static(POLICY),
    ),
    (
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    ),
    (
        header::REFERRER_POLICY,
        HeaderValue::from_static("no-referrer"),
    ),
    (header::CACHE_CONTROL, HeaderValue::from_static("no-cache")),
];

macro_rules! files {
    ($($name:literal)+) => {
        /// The console's files, from `node/console`.
        const FILES: &[(&str, &str)] = &[
            $((concat!("/console/", $name), include_str!(concat!("../../../console/", $name))),)+
        ];
    };
}

files! {
    "index.html"
    "access.js"
    "actions.js"
    "api.js"
    "app.js"
    "clients.js"
    "cluster.js"
    "colours.css"
    "dom.js"
    "explain.js"
    "follow.js"
    "groups.js"
    "icon.svg"
    "links.js"
    "live.js"
    "names.js"
    "nodes.js"
    "overview.js"
    "pages.js"
    "plot.js"
    "plots.js"
    "poll.js"
    "problems.js"
    "rooms.js"
    "series.js"
    "settings.js"
    "style.css"
    "table.js"
    "words.js"
}

/// Serves the page at `/console/`, and its files.
pub(super) fn router() -> Router {
    let router = Router::new()
        .route(
            "/console",
            get(|| async { Redirect::permanent("/console/") }),
        )
        .route("/console/", get(|| async { file(FILES[0]) }));
    FILES.iter().skip(1).fold(router, |router, named| {
        router.route(named.0, get(|| async { file(*named) }))
    })
}

fn file((name, text): (&'static str, &'static str)) -> Response {
    let kind = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript",
    };
    (HEADERS, [(header::CONTENT_TYPE, kind)], text).into_response()
}
