//! Reports the warnings and access digests of the configuration that is in effect.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_platform::shutdown::Tasks;
use roomcast_platform::{edge, metrics};

use crate::config::{KeyFiles, Permissions, ServeConfig, Warning};
use crate::diagnostics::Diagnostics;

/// A bundle of certificates can cause any number. `roomcast config check` lists them all.
const WARNINGS_MAX: usize = 20;
/// How often the key files are searched for mistakes. They are at most ten small files, and an
/// operator who has corrected one waits this long for `status` to agree.
const KEY_FILES_INTERVAL: Duration = Duration::from_secs(5);

/// Keeps the server log and the diagnostics up to date across reloads.
pub(super) struct ConfigReport {
    diagnostics: Arc<Diagnostics>,
    /// Locked during a report, so that an older report never replaces a newer one.
    in_effect: Mutex<(ServeConfig, Arc<Permissions>)>,
    /// The result of the latest search in the key files. It is locked after `in_effect`.
    key_file_warnings: Mutex<Vec<Warning>>,
}

impl ConfigReport {
    /// Makes the first report. Blocks.
    pub(super) fn start(
        config: &ServeConfig,
        policy: &Arc<Permissions>,
        diagnostics: &Arc<Diagnostics>,
    ) -> Arc<Self> {
        let report = Self {
            diagnostics: Arc::clone(diagnostics),
            in_effect: Mutex::new((config.clone(), Arc::clone(policy))),
            key_file_warnings: Mutex::new(KeyFiles::of(config).warnings()),
        };
        report.publish(config, policy);
        Arc::new(report)
    }

    /// Reports changed warnings about the key files until the node stops.
    pub(super) fn watch_key_files(self: &Arc<Self>, tasks: &Tasks) {
        let files = KeyFiles::of(&self.in_effect.lock().0);
        if files.is_empty() {
            return;
        }
        let report = Arc::clone(self);
        let search = async move {
            loop {
                tokio::time::sleep(KEY_FILES_INTERVAL).await;
                let files = files.clone();
                if let Ok(found) = edge::spawn_blocking(move || files.warnings()).await {
                    report.key_files_searched(found);
                }
            }
        };
        tasks.spawn(tasks.token().run_until_cancelled_owned(search));
    }

    fn key_files_searched(&self, found: Vec<Warning>) {
        let (config, policy) = &*self.in_effect.lock();
        if *self.key_file_warnings.lock() != found {
            *self.key_file_warnings.lock() = found;
            self.publish(config, policy);
        }
    }

    pub(super) fn policy_reloaded(&self, policy: &Arc<Permissions>) {
        let mut in_effect = self.in_effect.lock();
        in_effect.1 = Arc::clone(policy);
        self.publish(&in_effect.0, policy);
    }

    fn publish(&self, config: &ServeConfig, policy: &Permissions) {
        let mut warnings = config.warnings();
        warnings.extend_from_slice(&self.key_file_warnings.lock());
        let count = warnings.len();
        metrics::config_warnings().set(count as f64);
        warnings.truncate(WARNINGS_MAX);
        warnings.iter().for_each(Warning::log);
        let mut texts: Vec<_> = warnings.iter().map(Warning::to_string).collect();
        if count > WARNINGS_MAX {
            let text = format!(
                "only {WARNINGS_MAX} of {count} warnings are shown; `config check` lists all"
            );
            tracing::warn!("{text}");
            texts.push(text);
        }
        self.diagnostics.set_config_warnings(texts);
        let digests = config.access_digests(policy);
        self.diagnostics.set_access_settings(digests);
    }
}
