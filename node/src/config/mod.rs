//! Merges flags, `ROOMCAST_*` variables and an optional TOML file into one validated, immutable
//! configuration.
//!
//! - [`keys`], `key`: the table of all keys, and the type of its rows.
//! - `sources`: collects the text of each key from flags, variables and the file.
//! - `paths`: resolves the relative paths of the file.
//! - `variables`: detects misspelled `ROOMCAST_*` variables.
//! - `reader`: parses texts into typed values and collects the errors.
//! - `error`: the error types.
//! - `mistakes`: the errors that span several settings.
//! - `warnings`, `key_files`: remarks about settings and key files that can be intended.
//! - `sites`: the origins and hosts that a port without credentials serves.
//! - `access`: the digests by which nodes compare their access settings.
//! - `pairs`, [`parse`]: parsers for lists, durations and sizes.
//! - `node`, `dev`, `offline`: the configurations of `serve`, `dev`, `restore` and `recover`.
//! - `mode`, `role`, `node_id`, `identity`: what the node is, and how it discovers its cluster.
//! - `raft`: replication and storage.
//! - `cluster`, `overrides`, `room_rules`: the replicated settings.
//! - `listen`, `tls`: the ports' addresses and certificates, and the cluster secret.
//! - `engine`, `http`, `proxies`, `rates`: client connections and their limits.
//! - `backends`, `webhooks`: namespaces that applications serve.
//! - `jwt`, `issuers`: verification of client tokens.
//! - `api`, `scopes`, `tokens`: access to the API port.
//! - `observing`: traces and the Admin UI.
//! - `compat`: [`ServeConfig`] and the other public views of the private configuration.
//!
//! Validation runs before any port or data directory is opened, and reports all errors at once.
//! CONTRIBUTING.md explains how to add a setting.

mod access;
mod api;
mod backends;
mod cluster;
pub(crate) mod compat;
mod dev;
mod engine;
mod error;
mod http;
mod identity;
mod issuers;
mod jwt;
mod key;
mod key_files;
#[doc(hidden)]
pub mod keys;
mod listen;
mod mistakes;
mod mode;
mod node;
mod node_id;
mod observing;
mod offline;
mod overrides;
mod pairs;
#[doc(hidden)]
pub mod parse;
mod paths;
mod proxies;
mod raft;
mod rates;
mod reader;
mod role;
mod room_rules;
mod scopes;
mod sites;
mod sources;
#[cfg(test)]
mod tests;
mod tls;
mod tokens;
mod variables;
mod warnings;
mod webhooks;

pub use api::ApiOpen;
pub(crate) use backends::BackendsSection;
pub use backends::Policy;
pub use compat::{
    BackendConfig, ClusterSettings, EngineConfig, HttpConfig, InitialCluster, JwtConfig,
    ObservingConfig, Place, RatesConfig, Right, ServeConfig, TlsConfig, WebhooksConfig,
};
#[doc(hidden)]
pub use compat::{DevConfig, RecoverConfig};
pub(crate) use dev::{DevSettings, is_passed};
pub use error::{ConfigError, ConfigErrors, Origin};
pub(crate) use http::HttpSection;
pub use http::{CLIENT_BUNDLE_FILES, CorsOrigins};
pub use identity::Member;
pub(crate) use identity::NodeIdentity;
pub(crate) use jwt::identity_claim;
pub(crate) use key_files::KeyFiles;
pub(crate) use listen::is_public;
pub use mode::Mode;
pub(crate) use node::NodeConfig;
pub(crate) use offline::RecoverSettings;
pub(crate) use proxies::ForwardedHeader;
pub use proxies::TrustedProxies;
pub use rates::CountedAddresses;
pub(crate) use rates::RatesSection;
pub(crate) use reader::host_port;
pub use role::Role;
pub use roomcast_types::namespace_pattern::{Fit, NamespacePattern};
pub(crate) use scopes::{Scope, TokenNamespaces, covers};
#[doc(hidden)]
pub use sites::Sites;
pub(crate) use sites::names_loopback;
pub use sources::{Lookup, Sources};
pub use tls::{CertificateFiles, ClusterSecret};
pub use tokens::ApiTokens;
pub(crate) use tokens::Principal;
pub(crate) use variables::variable_warnings;
pub(crate) use warnings::Warning;
pub use webhooks::{Webhook, WebhookSecret};
pub(crate) use webhooks::{WebhooksSection, secrets as webhook_secrets};

pub use crate::auth::policy::{Grants, Permissions, Rights, TooMany};
pub use crate::auth::tokens::TokenCookie;
