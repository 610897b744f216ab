//! Reloads API tokens and webhook secrets when their files change.

use std::io;
use std::sync::Arc;

use roomcast_platform::files::Watched;
use roomcast_platform::shutdown::Tasks;
use tokio::sync::watch;

use crate::config::{self, ApiTokens, ServeConfig, WebhookSecret};

/// Watches the API port's tokens.
pub(super) fn of_api(tokens: &ApiTokens, tasks: &Tasks) -> io::Result<watch::Receiver<ApiTokens>> {
    let Some(file) = tokens.file().map(str::to_owned) else {
        return Ok(watch::channel(tokens.clone()).1);
    };
    let read = {
        let file = file.clone();
        move || ApiTokens::reload(&file).map_err(|(wrong, _)| wrong)
    };
    follow(open("api-token-file", file, read)?, tasks)
}

/// Watches the webhook signing secrets.
pub(super) fn of_webhooks(
    config: &ServeConfig,
    tasks: &Tasks,
) -> io::Result<watch::Receiver<Vec<WebhookSecret>>> {
    let Some(file) = &config.webhooks.secret_file else {
        return Ok(watch::channel(Vec::new()).1);
    };
    let file = file.display().to_string();
    let read = {
        let file = file.clone();
        move || config::webhook_secrets(&file).map_err(|(wrong, _)| wrong)
    };
    follow(open("webhook-secret-file", file, read)?, tasks)
}

fn open<T: Send + Sync + 'static>(
    key: &'static str,
    file: String,
    read: impl Fn() -> Result<T, String> + Send + Sync + 'static,
) -> io::Result<Watched<T>> {
    // The file may have changed since the configuration was read.
    Watched::open(key, vec![file.into()], read).map_err(|wrong| {
        let text = format!("{key} {wrong}");
        io::Error::new(io::ErrorKind::InvalidData, text)
    })
}

fn follow<T: Clone + Send + Sync + 'static>(
    watched: Watched<T>,
    tasks: &Tasks,
) -> io::Result<watch::Receiver<T>> {
    let (changes, in_force) = watch::channel((*watched.get()).clone());
    let stop = tasks.token();
    tasks.spawn(async move {
        let changed = |value: &Arc<T>| {
            changes.send_replace((**value).clone());
        };
        watched.watch(stop, changed).await;
    });
    Ok(in_force)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn secret(letter: char) -> String {
        format!("whsec_{}\n", letter.to_string().repeat(32))
    }

    #[tokio::test]
    async fn a_new_secret_signs_webhooks_without_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("secrets");
        std::fs::write(&file, secret('A')).unwrap();
        let flags = [
            ("node-id", "1"),
            ("data-dir", "data"),
            ("initial-cluster", "1=127.0.0.1:5001"),
            ("webhooks", "/orders=http://127.0.0.1:1/hooks"),
            ("webhook-secret-file", file.to_str().unwrap()),
        ];
        let config = ServeConfig::from_settings(flags).unwrap();
        let tasks = Tasks::new();
        let mut secrets = of_webhooks(&config, &tasks).unwrap();
        assert_eq!(secrets.borrow_and_update().len(), 1);

        std::fs::write(&file, secret('A') + &secret('B')).unwrap();
        let changed = tokio::time::timeout(Duration::from_secs(30), secrets.changed());
        changed.await.unwrap().unwrap();
        assert_eq!(secrets.borrow().len(), 2);
        tasks.stop();
    }
}
