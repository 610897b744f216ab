//! Reports the warnings and access digests of the configuration that is in effect.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::config::{ApiTokens, ConfigErrors, NodeConfig, Permissions, Warning};
use crate::diagnostics::Diagnostics;

/// A generated policy can repeat one mistake in every line. `roomcast config check` lists them all.
const WARNINGS_MAX: usize = 20;

/// Keeps the server log and the diagnostics up to date across reloads.
pub(super) struct ConfigReport {
    diagnostics: Arc<Diagnostics>,
    /// Locked during a report, so that an older report never replaces a newer one.
    in_effect: Mutex<(NodeConfig, Arc<Permissions>)>,
}

impl ConfigReport {
    /// Makes the first report.
    pub(super) fn start(
        config: &NodeConfig,
        policy: &Arc<Permissions>,
        diagnostics: &Arc<Diagnostics>,
    ) -> Arc<Self> {
        let report = Self {
            diagnostics: Arc::clone(diagnostics),
            in_effect: Mutex::new((config.clone(), Arc::clone(policy))),
        };
        report.publish(config, policy);
        Arc::new(report)
    }

    pub(super) fn policy_reloaded(&self, policy: &Arc<Permissions>) {
        let mut in_effect = self.in_effect.lock();
        in_effect.1 = Arc::clone(policy);
        self.publish(&in_effect.0, policy);
    }

    pub(super) fn api_tokens_reloaded(&self, tokens: &ApiTokens) {
        let (config, policy) = &mut *self.in_effect.lock();
        let before = config.warnings(policy);
        config.api.tokens = Some(tokens.clone());
        if config.warnings(policy) != before {
            self.publish(config, policy);
        }
    }

    /// Accepts a reloaded configuration, of which only the cluster settings take effect.
    ///
    /// # Errors
    /// `strict` rejects them. Like every node setting, it keeps its value until a restart.
    pub(super) fn accept_reload(&self, new: &NodeConfig) -> Result<(), ConfigErrors> {
        let mut in_effect = self.in_effect.lock();
        let (config, policy) = &mut *in_effect;
        let mut checked = NodeConfig {
            cluster: new.cluster.clone(),
            ..config.clone()
        };
        // A reloaded token file is in effect despite its mistakes, so they block no other change.
        checked.api.tokens = None;
        checked.enforce_strict(policy)?;
        config.cluster = checked.cluster;
        self.publish(config, policy);
        Ok(())
    }

    fn publish(&self, config: &NodeConfig, policy: &Permissions) {
        let mut warnings = config.warnings(policy);
        warnings.truncate(WARNINGS_MAX);
        warnings.iter().for_each(Warning::log);
        let texts = warnings.iter().map(Warning::to_string).collect();
        self.diagnostics.set_config_warnings(texts);
        let digests = config.access_digests(policy);
        self.diagnostics.set_access_settings(digests);
    }
}
