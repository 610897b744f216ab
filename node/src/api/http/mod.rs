//! The HTTP side of the API port: status, metrics, admin commands and application operations.
//!
//! - `listener`: accepts a limited number of connections.
//! - `serve`: serves HTTP/1 and HTTP/2, with optional TLS.
//! - `routes`: assembles the router.
//! - `auth`: the middleware that authorizes requests.
//! - `access`: what a caller may do according to the document.
//! - `open_streams`: the streams that a new document can end.
//! - `admission`: keeps requests and responses within the node's memory.
//! - `scopes`: the token scope that each route requires.
//! - `token_limits`: a limited token's share of the concurrent requests and streams.
//! - `forward`: forwards `?node=` requests to another node.
//! - `node`: the handle to the running node.
//! - `status`: the metrics and status routes.
//! - `admin`: the admin commands and backups.
//! - `backups`: records the last good backup.
//! - `settings`: previews and confirms changes of the cluster settings.
//! - `diagnostics`: the routes for the console and `roomcast explain`.
//! - `json`: the application operations.
//! - `console`: serves the console's files.
//! - `route_list`: builds a router from a list of routes.
//! - `parameters`: parses query parameters.
//! - `error`: the error responses.
//!
//! Routes that change anything accept only JSON, so a browser cannot send them cross-site without a
//! preflight request.

mod access;
mod admin;
mod admission;
mod auth;
pub(crate) mod backups;
mod console;
pub(crate) mod diagnostics;
mod error;
mod forward;
pub(crate) mod json;
mod listener;
mod node;
mod open_streams;
mod parameters;
mod route_list;
mod routes;
mod scopes;
mod serve;
pub(crate) mod settings;
mod status;
mod token_limits;

pub(crate) use admin::BACKUP_PATH;
pub(crate) use auth::ApiAuth;
pub(crate) use forward::ForwardedRequests;
pub(crate) use listener::{ApiListener, CONNECTIONS_MAX};
pub(crate) use node::NodeHandle;
pub(crate) use routes::{Services, standard_grpc};
pub(crate) use scopes::scope_of;
pub(crate) use serve::serve;
pub use status::NodeReport;
pub(crate) use status::{
    GatewayReport, GroupReport, NamespaceReport, StatusOptions, StatusSource, status_json,
};

#[cfg(test)]
mod tests;
