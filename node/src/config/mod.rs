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
//! - `document`: the cluster's document, which has what must be equal on all nodes.
//! - `derived`: caches a value that is computed from the document in effect.
//! - `warnings`, `key_files`: remarks about settings and key files that can be intended.
//! - `sites`: the origins and hosts that a port without credentials serves.
//! - `digests`: compares a configuration with that of a running node.
//! - `pairs`, `parse`: parsers for lists, durations and sizes.
//! - `node`, `dev`, `offline`: the configurations of `serve`, `dev`, `restore` and `recover`.
//! - `operator`: the part of a node's configuration that an operator's commands read.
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

mod api;
mod backends;
mod cluster;
mod derived;
mod dev;
mod digests;
pub(crate) mod document;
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
mod mode;
mod node;
mod node_id;
mod observing;
mod offline;
mod operator;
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
pub(crate) use backends::BackendOwners;
pub(crate) use derived::Derived;
pub(crate) use dev::{DEV_DATA_DIR, DevSettings, is_passed};
pub(crate) use digests::SettingDigests;
pub(crate) use document::{Bundle, Document, DocumentSource, LiveDocument, Losses};
pub use error::{ConfigError, ConfigErrors, Origin};
pub(crate) use http::{CLIENT_BUNDLE_FILES, CorsOrigins};
pub(crate) use identity::Member;
pub(crate) use identity::NodeIdentity;
pub(crate) use jwt::{LIFETIME_MAX, audience, identity_claim};
pub(crate) use key::{FILE_KEY, Key, Section};
pub(crate) use key_files::KeyFiles;
pub(crate) use keys::{BackendsSection, KEYS, RatesSection};
pub(crate) use listen::{host_port, is_public, reachable};
pub(crate) use mode::Mode;
pub use node::ServeConfig;
pub(crate) use offline::RecoverSettings;
pub(crate) use operator::OperatorSettings;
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
pub(crate) use tokens::{Principal, token_digest};
pub(crate) use variables::variable_warnings;
pub(crate) use warnings::Warning;
pub(crate) use webhooks::{Webhook, WebhookSecret};

pub(crate) use crate::auth::policy::Permissions;
