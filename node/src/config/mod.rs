//! Configuration: flags, `ROOMCAST_*` variables and an optional TOML file become one immutable,
//! checked value before anything is opened; a wrong one is refused with all its errors at once.
//!
//! To add a key: a row in [`keys`], a field, and a line where the field is read. One of `[cluster]`
//! also has a line in `replicated` and in [`ClusterSettings::to_proto`].
//!
//! In reading order: the table of keys; where their texts come from; how texts become values, and
//! what is refused; the commands that have a configuration, and its parts.

mod key;
pub mod keys;

mod sources;
pub(crate) mod text;
mod variables;

mod reader;

mod error;
mod pairs;
pub mod parse;

mod dev;
mod node_id;
mod role;

mod offline;
mod place;
mod serve;

mod engine;
mod sections;

mod overrides;
mod replicated;

mod http;
mod proxies;
mod rates;
mod tls;

mod backends;
mod jwt;
mod webhooks;

mod observing;

mod api_open;
mod scopes;
mod tokens;

#[cfg(test)]
mod tests;

pub use crate::auth::policy::{Grants, Permissions, Right, Rights, TooMany};
pub use api_open::ApiOpen;
pub use backends::{BackendConfig, Fit, NamespacePattern, Policy};
pub use dev::DevConfig;
pub(crate) use dev::is_passed;
pub use error::{ConfigError, ConfigErrors, Origin};
pub use http::{CLIENT_BUNDLE_FILES, CorsOrigins, HttpConfig};
pub use jwt::{JwtConfig, TokenCookie};
pub(crate) use jwt::{is_safe_source, jwt_public_keys, jwt_secrets, jwt_signing_secret};
pub use observing::ObservingConfig;
pub use offline::RecoverConfig;
pub use place::{InitialCluster, Member, Place};
pub use proxies::TrustedProxies;
pub use rates::{CountedAddresses, RatesConfig};
pub(crate) use reader::host_port;
pub(crate) use replicated::{SETTINGS, Setting};
pub use role::Role;
pub(crate) use scopes::Scope;
pub use sections::{ClusterSettings, EngineConfig};
pub use serve::{Mode, ServeConfig};
pub use sources::{Lookup, Sources};
pub use tls::{CertificateFiles, MemberFiles, TlsConfig};
pub use tokens::ApiTokens;
pub(crate) use tokens::Holder;
pub(crate) use variables::{UnknownVariable, unknown_variables};
pub(crate) use webhooks::secrets as webhook_secrets;
pub use webhooks::{Webhook, WebhookSecret, WebhooksConfig};
