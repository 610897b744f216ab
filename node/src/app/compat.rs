//! The public entry points that take a [`ServeConfig`]. Each converts it once.

use super::{ServeError, Server, ServerBuilder};
use crate::config::{ConfigErrors, NodeConfig, ServeConfig};

impl Server {
    /// Starts building a server. [`crate::serve_config`] reads a configuration from flags,
    /// environment variables and a file. [`ServeConfig::single_node`] suits tests and first steps.
    pub fn builder(config: ServeConfig) -> ServerBuilder {
        Self::from_config(config.into())
    }
}

impl ServerBuilder {
    /// Sets the function that reloads the configuration on SIGHUP. Changed cluster settings are
    /// proposed immediately. Other keys need a restart.
    pub fn reload(
        self,
        read: impl Fn() -> Result<ServeConfig, ConfigErrors> + Send + Sync + 'static,
    ) -> Self {
        self.on_sighup(move || read().map(NodeConfig::from))
    }
}

/// Runs a node without application namespaces until it is told to stop, then drains it.
///
/// # Errors
/// See [`ServeError`].
pub async fn serve(config: ServeConfig) -> Result<(), ServeError> {
    Server::builder(config).run().await
}
