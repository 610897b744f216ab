//! Generates the document of a development cluster, and applies it whenever it changes.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;

use roomcast_platform::tls::ClusterSecret;
use tokio::sync::watch;
use tracing::Dispatch;
use tracing::instrument::WithSubscriber;

use super::cluster::print_line;
use super::files::{API_TOKENS_FILE, Files, SECRET_FILE};
use super::login::AUDIENCE;
use super::plan::Plan;
use crate::config::{DevSettings, DocumentSource, Mode};
use crate::document::{Operator, Watcher};

const POLICY: &str = include_str!("../../../demo/chat/policy.toml");
const DEVELOPMENT: &str = "\
# The settings that are equal on all nodes. `roomcast dev` applies this file when it changes.
# retention = \"1h\"
";
/// The nodes need a few seconds to start and to elect their leaders. Until then, a failure to
/// apply the document is no news.
const QUIET_START: Duration = Duration::from_secs(15);

/// The version in effect, or the reason why the cluster does not have the document.
pub(super) type WatcherState = watch::Receiver<Result<u64, String>>;

/// The file that is applied: the user's own, or the one in the data directory.
pub(super) fn path(config: &DevSettings) -> PathBuf {
    let generated = || Files::in_dir(&config.data_dir).document;
    config.document.clone().unwrap_or_else(generated)
}

/// Writes the document into the data directory, unless the user has given one.
pub(super) fn generate(config: &DevSettings, plan: &Plan) -> io::Result<()> {
    if config.document.is_some() {
        return Ok(());
    }
    let files = Files::in_dir(&config.data_dir);
    match plan.login {
        Some(login) => {
            let keys = production_keys(login.ip(), login.port());
            files.write_document(Mode::Production, &keys, POLICY)
        }
        None => files.write_document(Mode::Development, DEVELOPMENT, ""),
    }
}

/// On any address other than 127.0.0.1, browsers may reach the login server's page by any host
/// name. Allowing all origins then grants nothing, because any caller can get a token.
fn production_keys(bind: IpAddr, port: u16) -> String {
    let origins = match bind == Ipv4Addr::LOCALHOST {
        true => format!("[\"http://127.0.0.1:{port}\", \"http://localhost:{port}\"]"),
        false => "\"*\"".to_owned(),
    };
    format!(
        "# The settings that are equal on all nodes. `roomcast dev` applies this file when it \
         changes.\n\
         jwt_secret_file = \"{SECRET_FILE}\"\n\
         jwt_audience    = \"{AUDIENCE}\"\n\
         api_token_file  = \"{API_TOKENS_FILE}\"\n\
         cors_origins    = {origins}\n\
         retention       = \"1d\" # so that the chat page can scroll back\n\n"
    )
}

/// The watcher that creates the cluster. Lowered limits take effect at once, because a developer
/// who edits the file wants to see them.
pub(super) fn watcher(config: &DevSettings, plan: &Plan, secret: &ClusterSecret) -> Watcher {
    let seeds = plan.nodes.iter().map(|node| node.peer.to_string());
    let operator = Operator::new(seeds.collect(), Some(secret));
    let source = DocumentSource::File(path(config));
    Watcher::new(source, config.mode, operator, true, true)
}

/// Runs the watcher. Its log lines would only repeat the printed ones.
pub(super) async fn follow(watcher: Watcher) {
    let printing = report(watcher.state());
    tokio::join!(watcher.run().with_subscriber(Dispatch::none()), printing);
}

/// Prints each change after the start, and a start that does not succeed.
async fn report(mut state: WatcherState) {
    let first = tokio::time::timeout(QUIET_START, state.wait_for(Result::is_ok)).await;
    let mut printed = first.ok().and_then(|it| Some(it.ok()?.clone()));
    loop {
        let now = state.borrow_and_update().clone();
        if printed.as_ref() != Some(&now) {
            print_line(&match &now {
                Ok(version) => format!("version {version} of the document is in effect"),
                Err(reason) => format!("the document is not applied: {reason}"),
            });
            printed = Some(now);
        }
        if state.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{CorsOrigins, Document};

    #[test]
    fn the_generated_documents_are_valid_and_admit_the_page() {
        Document::of(Mode::Development, DEVELOPMENT, &[]);
        let secret = "1".repeat(64);
        let files = [
            (SECRET_FILE, secret.as_str()),
            (API_TOKENS_FILE, "dev all 0123456789abcdef"),
        ];
        for (bind, is_any) in [(Ipv4Addr::LOCALHOST, false), (Ipv4Addr::UNSPECIFIED, true)] {
            let text = production_keys(bind.into(), 3010) + POLICY;
            let document = Document::of(Mode::Production, &text, &files);
            assert_eq!(document.cors_origins == Some(CorsOrigins::Any), is_any);
            assert_eq!(text.contains("\"http://localhost:3010\""), !is_any);
            assert_eq!(document.cluster.retention, Duration::from_secs(86_400));
        }
    }
}
