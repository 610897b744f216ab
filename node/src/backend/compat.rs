//! The released way to start [`Backends`].

use std::sync::Arc;
use std::time::Duration;

use roomcast_cluster::Cluster;

use super::backends::Backends;
use super::hub::HubSettings;
use crate::config::compat::View;
use crate::config::{BackendConfig, NodeConfig, Policy};
use crate::socketio::SharedHandler;

/// The settings for [`Backends::start`].
#[derive(Clone)]
pub struct BackendSettings {
    /// The operator's configuration.
    pub config: BackendConfig,
    /// The fallback policy for namespaces that have no configured one.
    pub policy: Policy,
    /// The time after startup during which clients of an unknown namespace wait for a backend
    /// instead of being rejected.
    pub start_grace: Duration,
    /// The built-in handler.
    pub builtin: SharedHandler,
}

impl std::fmt::Debug for BackendSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackendSettings")
            .field("config", &self.config)
            .field("policy", &self.policy)
            .field("start_grace", &self.start_grace)
            .finish_non_exhaustive()
    }
}

impl Backends {
    /// Starts exchanging backend lists with the other nodes.
    #[must_use]
    pub fn start(cluster: Arc<Cluster>, settings: BackendSettings) -> Self {
        let settings = HubSettings {
            config: settings.config.over(NodeConfig::defaults().backends),
            policy: settings.policy,
            start_grace: settings.start_grace,
            builtin: settings.builtin,
            terminates_tls: false,
        };
        Self::start_with_policy(cluster, settings, Arc::new(|_| false))
    }
}
