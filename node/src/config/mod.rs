//! Merges flags, `ROOMCAST_*` variables and an optional TOML file into one validated, immutable
//! configuration.
//!
//! - [`keys`], `key`: the table of all keys, and the type of its rows.
//! - `sources`: collects the text of each key from flags, variables and the file.
//! - `paths`: resolves the relative paths of the file.
//! - `text`: decodes files in the encodings that editors save.
//! - `variables`: detects misspelled `ROOMCAST_*` variables.
//! - `reader`: parses texts into typed values and collects the errors.
//! - `error`: the error types.
//! - `pairs`, [`parse`]: parsers for lists, durations and sizes.
//! - `serve`, `dev`, `offline`: the configurations of `serve`, `dev`, `restore` and `recover`.
//! - `node_id`, `role`, `identity`: the node's ID and role, and how it discovers its cluster.
//! - `sections`, `overrides`, `room_rules`, `replicated`: the `[cluster]` and `[engine]` sections.
//! - `http`, `proxies`, `rates`, `tls`: ports, trusted proxies, rate limits and certificates.
//! - `backends`, `webhooks`: namespaces that applications serve.
//! - `jwt`: verification of client tokens.
//! - `providers`: issuers, key set URLs, the identity claim and private CAs.
//! - `api_open`, `scopes`, `tokens`: access to the API port.
//! - `observing`: traces and the Admin UI.
//!
//! Validation runs before any port or data directory is opened, and reports all errors at once.
//!
//! To add a key, add a row to [`keys`], a field, and a line that reads the field. A `[cluster]` key
//! also needs a line in `replicated` and in [`ClusterSettings::to_proto`].

mod key;
#[doc(hidden)]
pub mod keys;

mod paths;
mod sources;
pub(crate) mod text;
mod variables;

mod reader;

mod error;
mod pairs;
#[doc(hidden)]
pub mod parse;

mod dev;
mod node_id;
mod role;

mod identity;
mod offline;
mod serve;

mod engine;
mod room_rules;
mod sections;

mod overrides;

mod http;
mod proxies;
mod rates;
mod tls;

mod backends;
mod jwt;
mod providers;
mod webhooks;

mod observing;

mod api_open;
mod scopes;
mod tokens;

#[cfg(test)]
mod tests;

pub use api_open::ApiOpen;
pub use backends::{BackendConfig, Fit, NamespacePattern, Policy};
#[doc(hidden)]
pub use dev::DevConfig;
pub(crate) use dev::is_passed;
pub use error::{ConfigError, ConfigErrors, Origin};
pub use http::{CLIENT_BUNDLE_FILES, CorsOrigins, HttpConfig};
pub(crate) use identity::NodeIdentity;
pub use identity::{InitialCluster, Member, NodeIdentity as Place};
pub use jwt::{JwtConfig, TokenCookie};
pub(crate) use jwt::{jwt_public_keys, jwt_secrets, jwt_signing_secret};
pub use observing::ObservingConfig;
#[doc(hidden)]
pub use offline::RecoverConfig;
pub(crate) use providers::{ProviderConfig, identity_claim, is_safe_source};
pub(crate) use proxies::ForwardedHeader;
pub use proxies::TrustedProxies;
pub use rates::{CountedAddresses, RatesConfig};
pub(crate) use reader::host_port;
pub use role::Role;
pub(crate) use scopes::Scope;
pub use sections::{ClusterSettings, EngineConfig};
pub use serve::{Mode, ServeConfig};
pub use sources::{Lookup, Sources};
pub use tls::{CertificateFiles, MemberFiles, TlsConfig};
pub use tokens::ApiTokens;
pub(crate) use tokens::Principal;
pub(crate) use variables::{UnknownVariable, unknown_variables};
pub(crate) use webhooks::secrets as webhook_secrets;
pub use webhooks::{Webhook, WebhookSecret, WebhooksConfig};

pub use crate::auth::policy::{Grants, Permissions, Right, Rights, TooMany};
