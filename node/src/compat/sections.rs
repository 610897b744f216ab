//! The released functions that take one section of the configuration.

use roomcast_engine::IntakeLimits;
use roomcast_platform::memory::Memory;
use tokio::sync::watch;

use crate::backend::webhook::open_signed;
use crate::cli::dev::{DevError, run_cluster};
use crate::client_port::{Addresses, BundleError, Cors, HttpSettings};
use crate::config::compat::View;
use crate::config::{
    DevConfig, DevSettings, EngineConfig, HttpConfig, NodeConfig, RatesConfig, Sources,
    WebhooksConfig,
};
use crate::pubsub::Floods;
use crate::socketio::Namespaces;

impl From<&EngineConfig> for roomcast_engine::EngineConfig {
    fn from(config: &EngineConfig) -> Self {
        Self::from(&config.over(NodeConfig::defaults().engine))
    }
}

impl From<&RatesConfig> for IntakeLimits {
    fn from(config: &RatesConfig) -> Self {
        Self::from(&config.over(NodeConfig::defaults().rates))
    }
}

impl From<&RatesConfig> for Addresses {
    fn from(config: &RatesConfig) -> Self {
        Self::from(&config.over(NodeConfig::defaults().rates))
    }
}

impl From<&RatesConfig> for Floods {
    fn from(config: &RatesConfig) -> Self {
        Self::from(&config.over(NodeConfig::defaults().rates))
    }
}

impl HttpSettings {
    /// Builds the settings and loads the client bundle. TLS and trusted proxies are not set.
    ///
    /// # Errors
    /// A file of the bundle cannot be loaded.
    pub fn load(config: &HttpConfig, cors: Cors) -> Result<Self, BundleError> {
        Self::from_config(&config.over(NodeConfig::defaults().http), cors)
    }
}

/// Adds the namespaces that the configured webhooks serve.
///
/// # Errors
/// A webhook uses HTTPS and this machine has no root certificates.
pub fn open_webhooks(
    config: &WebhooksConfig,
    namespaces: Namespaces,
) -> std::io::Result<Namespaces> {
    let secrets = watch::channel(config.secrets.clone()).1;
    let section = config.over(NodeConfig::defaults().webhooks);
    open_signed(&section, secrets, None, &Memory::of_machine(), namespaces)
}

/// Runs a development cluster on loopback until SIGINT or SIGTERM.
///
/// # Errors
/// When it cannot start, or none of its nodes stays up.
pub async fn run_dev(config: DevConfig) -> Result<(), DevError> {
    let defaults = DevSettings::check(Sources::collect(&[], &|_| None));
    run_cluster(config.over(defaults.expect("the defaults are valid"))).await
}
