//! `roomcast config`: checks a configuration before it is used, and confirms a change afterwards.
//!
//! - `conflicts`: node settings that do not fit the running node.
//! - `memory`: whether the running cluster's state fits the memory limit.

mod conflicts;
mod memory;

use std::path::Path;
use std::time::Duration;

use roomcast_platform::logging::{start_log, with_causes};
use serde_json::json;

use super::api_client::ApiClient;
use super::settings::{SOURCES_HELP, SettingFlags};
use super::{Failure, print, retry, serve};
use crate::api::http::settings::{
    CONFIRM_SETTINGS_PATH, PREVIEW_SETTINGS_PATH, PreviewSettings, SettingsConfirmed,
    SettingsPreview,
};
use crate::app::logging::warn_about_unknown_variables;
use crate::app::preflight::Preflight;
use crate::config::{KeyFiles, ServeConfig, host_port};
use crate::spelling::parse_switch;

/// The reasons why a node would not work although each setting is valid.
#[derive(Debug, thiserror::Error)]
#[error("a node with this configuration would not work\n  {0}")]
pub(super) struct Unusable(String);

/// Check a node's configuration, or confirm a change that deletes events
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Check(CheckArgs),
    Confirm(ConfirmArgs),
}

/// Validate a node's settings and the files that they name, without starting the node
#[derive(Debug, clap::Args)]
#[command(args = serve::flags(), after_help = SOURCES_HELP)]
struct CheckArgs {
    #[command(flatten)]
    settings: SettingFlags,
    #[arg(
        long,
        env = "ROOMCAST_CHECK_CLUSTER",
        hide_env_values = true,
        value_parser = switch,
        help = "Also fail if the memory limit is too low for the state of the running cluster, or \
            if no node reports that state. Queries the peer ports in --seeds or --initial-cluster"
    )]
    cluster: bool,
    /// With --cluster: pass without that report if this client port refuses connections or responds
    /// with 503 after the wait, as before a first install or a repair
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "ROOMCAST_CHECK_IF_SERVING",
        hide_env_values = true,
        value_parser = address
    )]
    if_serving: Option<String>,
    /// With --cluster: how long to retry while no node reports its state
    #[arg(long, value_name = "TIME", default_value = retry::WAIT, value_parser = retry::duration)]
    wait: Duration,
    #[arg(
        long,
        value_name = "HOST:PORT",
        help = "Also name the settings that differ from those of the running node with this API \
            port. Use https://HOST:PORT if the port has TLS"
    )]
    api: Option<String>,
    /// PEM file with the CA of the API port's certificate [default: the system's trusted CAs]
    #[arg(long, value_name = "FILE", requires = "api")]
    ca_file: Option<String>,
    /// File with an API token for --api [default: the operator token of the secret]
    #[arg(long, value_name = "FILE", requires = "api")]
    token_file: Option<String>,
}

/// Put lowered limits into effect and end all grace periods. This permanently deletes events
#[derive(Debug, clap::Args)]
struct ConfirmArgs {
    #[command(flatten)]
    client: ApiClient,
}

/// An empty variable counts as unset.
fn switch(text: &str) -> Result<bool, &'static str> {
    let value = parse_switch(text).or(text.is_empty().then_some(false));
    value.ok_or("expected: true or false")
}

/// An empty variable counts as unset.
fn address(text: &str) -> Result<String, String> {
    match text {
        "" => Ok(String::new()),
        _ => host_port(text).map_err(|(_, expected)| format!("expected: {expected}")),
    }
}

pub(super) async fn run(args: &Args) -> Result<(), Failure> {
    match &args.command {
        Command::Check(args) => check(args)
            .await
            .inspect_err(|_| warn_about_unknown_variables()),
        Command::Confirm(args) => Ok(print(&confirm(&args.client).await?)?),
    }
}

async fn check(args: &CheckArgs) -> Result<(), Failure> {
    // This validates ROOMCAST_LOG, and shows the warnings that may explain an error.
    start_log()?;
    let config = ServeConfig::check(args.settings.sources())?;
    let loaded = Preflight::check(&config).map_err(|errors| {
        let texts: Vec<_> = errors.iter().map(|error| with_causes(error)).collect();
        Unusable(texts.join("\n  "))
    })?;
    for warning in [config.warnings(), KeyFiles::of(&config).warnings()].concat() {
        print(&format!("WARNING  {warning}"))?;
    }
    if args.cluster {
        let service = args.if_serving.as_deref().filter(|it| !it.is_empty());
        print(&memory::check(&config, loaded.peer_tls(), args.wait, service).await?)?;
    }
    print("the configuration is valid")?;
    let Some(api) = args.api.clone() else {
        return Ok(());
    };
    let client = ApiClient::new(api, args.ca_file.clone(), args.token_file.clone());
    let client = client.with_config(config.source_file().map(Path::to_owned));
    Ok(print(&compare(&client, &config).await?)?)
}

/// Describes what would change if the running node restarted with this configuration.
async fn compare(client: &ApiClient, config: &ServeConfig) -> Result<String, Failure> {
    let no_change = json!(PreviewSettings::default());
    let response = client.post(PREVIEW_SETTINGS_PATH, &no_change).await?;
    let running: SettingsPreview = client.decode(response)?;
    let (node, own) = (running.node_id, config.digests());
    let mut lines = vec![match own.differing_from(&running.local).join(", ") {
        keys if keys.is_empty() => format!("node {node} runs with these settings"),
        keys => format!("these settings differ on node {node}, and need a restart: {keys}"),
    }];
    let conflicts = conflicts::find(config, &running);
    lines.extend(conflicts.iter().map(|text| format!("WARNING  {text}")));
    Ok(lines.join("\n"))
}

async fn confirm(client: &ApiClient) -> Result<String, Failure> {
    let response = client.post(CONFIRM_SETTINGS_PATH, &json!({})).await?;
    let SettingsConfirmed {
        limits,
        periods,
        events,
        ..
    } = client.decode(response)?;
    let lowered = limits.iter();
    let lowered = lowered.map(|it| format!("{} is now {}, not {}", it.key, it.wanted, it.value));
    let mut lines = Vec::from_iter(lowered);
    if limits.is_empty() {
        lines.push("no lowered limit is pending".to_owned());
    }
    lines.push(match periods {
        0 => "no grace period is running".to_owned(),
        _ => format!("grace periods ended: {periods}; events deleted permanently: {events}"),
    });
    Ok(lines.join("\n"))
}
