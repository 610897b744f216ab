//! The released configuration types. Only public entry points name them, and convert them.
//!
//! - `view`: copies fields between a released type and its internal counterpart.
//! - `serve`: `ServeConfig`.
//! - `sections`: the sections of `ServeConfig`.
//! - `commands`: the configurations of `dev`, `restore` and `recover`.
//!
//! Programs construct these types, so they cannot gain fields. The settings without a public field
//! travel in a private copy of the internal configuration, over which the public fields are laid.
//! A new setting therefore needs no change here.

mod commands;
mod sections;
mod serve;
mod view;

pub use commands::{DevConfig, Place, RecoverConfig};
pub use roomcast_types::compat::Right;
pub use sections::{
    BackendConfig, ClusterSettings, EngineConfig, HttpConfig, InitialCluster, JwtConfig,
    ObservingConfig, RatesConfig, TlsConfig, WebhooksConfig,
};
pub use serve::ServeConfig;
pub(crate) use view::View;
