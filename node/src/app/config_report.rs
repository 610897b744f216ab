//! Tells the operator about the configuration: its warnings, who can access each port, and the
//! settings that have changed on disk since the start.

use std::sync::Arc;
use std::time::Duration;

use roomcast_platform::shutdown::Tasks;
use roomcast_platform::{edge, metrics};

use crate::config::{ConfigErrors, KeyFiles, LiveDocument, ServeConfig, Warning};
use crate::diagnostics::{Diagnostics, exposure};
use crate::document::Documents;

/// A bundle of certificates can cause any number. `roomcast config check` lists them all.
const WARNINGS_MAX: usize = 20;
/// How often the configuration file and the key files are read. They are at most six small files,
/// and an operator who has edited one waits this long for `status` to agree.
const FILES_INTERVAL: Duration = Duration::from_secs(3);

/// Makes the first report, and follows the files and the document until the node stops. It must
/// run before the node opens its data directory. Blocks.
pub(super) fn start(
    config: &ServeConfig,
    documents: &Arc<Documents>,
    diagnostics: &Arc<Diagnostics>,
    tasks: &Tasks,
) {
    diagnostics.describe(config, documents);
    let report = ConfigReport {
        diagnostics: Arc::clone(diagnostics),
        warnings: config.warnings(),
        key_file_warnings: KeyFiles::of(config).warnings(),
        changed: Ok(Vec::new()),
    };
    report.publish_warnings();
    let config = Arc::new(config.clone());
    let files = report.follow_files(Arc::clone(&config));
    tasks.spawn(tasks.token().run_until_cancelled_owned(files));
    let exposure = log_exposure(config, documents.live().clone());
    tasks.spawn(tasks.token().run_until_cancelled_owned(exposure));
}

async fn log_exposure(config: Arc<ServeConfig>, live: LiveDocument) {
    let mut documents = live.subscribe();
    loop {
        let document = documents.borrow_and_update().clone();
        if let Some(document) = document {
            exposure::log(&config, &document);
        }
        if documents.changed().await.is_err() {
            return;
        }
    }
}

/// What has been reported, so that only changes are logged.
struct ConfigReport {
    diagnostics: Arc<Diagnostics>,
    /// The warnings about the settings with which the node started.
    warnings: Vec<Warning>,
    key_file_warnings: Vec<Warning>,
    /// The keys that have changed in the configuration file.
    changed: Result<Vec<String>, ConfigErrors>,
}

impl ConfigReport {
    async fn follow_files(mut self, config: Arc<ServeConfig>) {
        let key_files = KeyFiles::of(&config);
        if key_files.is_empty() && config.source_file().is_none() {
            return;
        }
        loop {
            tokio::time::sleep(FILES_INTERVAL).await;
            let (config, key_files) = (Arc::clone(&config), key_files.clone());
            let read = move || (key_files.warnings(), config.changed_on_disk());
            let Ok((key_file_warnings, changed)) = edge::spawn_blocking(read).await else {
                continue;
            };
            if key_file_warnings != self.key_file_warnings {
                self.key_file_warnings = key_file_warnings;
                self.publish_warnings();
            }
            if changed != self.changed {
                self.changed = changed;
                self.publish_changes();
            }
        }
    }

    fn publish_warnings(&self) {
        let mut warnings = [&self.warnings[..], &self.key_file_warnings].concat();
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
    }

    /// Names only the keys, because a value can be a secret.
    fn publish_changes(&self) {
        match &self.changed {
            Ok(keys) if keys.is_empty() => {
                tracing::info!("the configuration file has the settings in effect again");
            }
            Ok(keys) => tracing::warn!(
                settings = keys.join(", "),
                "changed settings in the configuration file wait for a restart of this node"
            ),
            Err(errors) => {
                let errors = Vec::from_iter(errors.0.iter().map(ToString::to_string));
                tracing::warn!(
                    errors = errors.join("; "),
                    "the configuration file has become invalid; correct it before this node \
                     restarts"
                );
            }
        }
        let keys = self.changed.clone().unwrap_or_default();
        metrics::settings_awaiting_restart().set(keys.len() as f64);
        metrics::file_refused("config").set(f64::from(self.changed.is_err()));
        self.diagnostics.set_awaiting_restart(keys);
    }
}
