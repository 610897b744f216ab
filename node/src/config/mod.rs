//! Merges flags, `ROOMCAST_*` variables and an optional TOML file into one validated, immutable
//! configuration.
//!
//! - `keys`: the table of all settings.
//! - `key`, `syntax`: the description of a row, and the kinds of value that it can have.
//! - `sources`: collects the text of each key from flags, variables and the file.
//! - `removed`: the errors for settings that no longer exist.
//! - `variables`: detects misspelled `ROOMCAST_*` variables.
//! - `reader`: parses texts into typed values and collects the errors.
//! - `error`: the error types.
//! - `mistakes`: the errors that span several settings.
//! - `warnings`, `key_files`: remarks about settings and key files that can be intended.
//! - `sites`: the origins and hosts that a port without credentials serves.
//! - `access`: the digests by which nodes compare their access settings.
//! - `pairs`, `parse`: parsers for lists, durations and sizes.
//! - `node`, `dev`, `offline`: the configurations of `serve`, `dev`, `restore` and `recover`.
//! - `mode`, `role`, `node_id`, `identity`: what the node is, and how it discovers its cluster.
//! - `cluster`, `overrides`, `room_rules`: the replicated settings.
//! - `listen`, `tls`: the ports' addresses and certificates, and the cluster secret.
//! - `engine`, `http`, `proxies`, `rates`: client connections and their limits.
//! - `backends`, `webhooks`: namespaces that applications serve.
//! - `jwt`, `issuers`: verification of client tokens.
//! - `api`, `scopes`, `tokens`: access to the API port.
//! - `observing`: the Admin UI.
//!
//! Validation runs before any port or data directory is opened, and reports all errors at once.
//! CONTRIBUTING.md explains how to add a setting.

mod access;
mod api;
mod backends;
mod cluster;
mod dev;
mod engine;
mod error;
mod http;
mod identity;
mod issuers;
mod jwt;
mod key;
mod key_files;
mod keys;
mod listen;
mod mistakes;
mod mode;
mod node;
mod node_id;
mod observing;
mod offline;
mod overrides;
mod pairs;
pub(crate) mod parse;
mod proxies;
mod rates;
mod reader;
mod removed;
mod role;
mod room_rules;
mod scopes;
mod sites;
mod sources;
mod syntax;
#[cfg(test)]
mod tests;
mod tls;
mod tokens;
mod variables;
mod warnings;
mod webhooks;

pub(crate) use api::ApiOpen;
pub(crate) use backends::Policy;
pub(crate) use dev::{DEV_DATA_DIR, DevSettings, is_passed};
pub use error::{ConfigError, ConfigErrors, Origin};
pub(crate) use http::{CLIENT_BUNDLE_FILES, CorsOrigins};
pub(crate) use identity::Member;
pub(crate) use identity::NodeIdentity;
pub(crate) use jwt::identity_claim;
pub(crate) use key::{FILE_KEY, Key, Section};
pub(crate) use key_files::KeyFiles;
pub(crate) use keys::{BackendsSection, HttpSection, KEYS, RatesSection, WebhooksSection};
pub(crate) use listen::{host_port, is_public};
pub(crate) use mode::Mode;
pub use node::ServeConfig;
pub(crate) use offline::RecoverSettings;
pub(crate) use proxies::ForwardedHeader;
pub(crate) use proxies::TrustedProxies;
pub(crate) use rates::CountedAddresses;
pub(crate) use removed::replacement;
pub(crate) use role::Role;
pub(crate) use roomcast_types::namespace_pattern::{Fit, NamespacePattern};
pub(crate) use scopes::{Scope, TokenNamespaces, covers};
pub(crate) use sites::Sites;
pub(crate) use sites::names_loopback;
pub(crate) use sources::Sources;
pub(crate) use tokens::ApiTokens;
pub(crate) use tokens::Principal;
pub(crate) use variables::variable_warnings;
pub(crate) use warnings::Warning;
pub(crate) use webhooks::secrets as webhook_secrets;
pub(crate) use webhooks::{Webhook, WebhookSecret};

pub(crate) use crate::auth::policy::Permissions;
