//! `roomcast config`: checks a configuration before it is used, and confirms a change afterwards.
//!
//! - `changes`: what a configuration would change in a running cluster.
//! - `conflicts`: node settings that do not fit the running node.
//! - `memory`: whether the running cluster's state fits the memory limit.

mod changes;
mod conflicts;
mod memory;

use roomcast_platform::logging::{start_log, with_causes};
use serde_json::json;

use super::api_client::ApiClient;
use super::settings::{SOURCES_HELP, SettingFlags};
use super::{Failure, print, serve};
use crate::api::http::settings::{CONFIRM_SETTINGS_PATH, SettingsConfirmed};
use crate::app::logging::warn_about_unknown_variables;
use crate::app::preflight::Preflight;
use crate::config::{ApiTokens, KeyFiles, ServeConfig};
use crate::spelling::parse_switch;

/// The reasons why a node would not work although each setting is valid.
#[derive(Debug, thiserror::Error)]
#[error("a node with this configuration would not work\n  {0}")]
pub(super) struct Unusable(String);

/// Check a configuration, or confirm a change of the retention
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

/// Validate a node's settings, policy, keys and certificates without starting the node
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
        help = "Also fail if the memory limit is too low for the state of the running cluster. \
            Queries the peer ports in --seeds or --initial-cluster"
    )]
    cluster: bool,
    #[arg(
        long,
        value_name = "HOST:PORT",
        help = "Also print what would change if the running node with this API port used the \
            configuration. Use https://HOST:PORT if the port has TLS"
    )]
    api: Option<String>,
    /// PEM file with the CA of the API port's certificate [default: the system's trusted CAs]
    #[arg(long, value_name = "FILE", requires = "api")]
    ca_file: Option<String>,
    /// File with an API token for --api [default: the configuration's --api-token-file]
    #[arg(long, value_name = "FILE", requires = "api")]
    token_file: Option<String>,
}

/// End the grace periods of retention changes, and permanently delete the events that they hide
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
    let policy = loaded.policy();
    for warning in [config.warnings(), KeyFiles::of(&config).warnings()].concat() {
        print(&format!("WARNING  {warning}"))?;
    }
    if args.cluster {
        let outcome = memory::check(&config, loaded.peer_tls()).await;
        print(&outcome.map_err(Unusable)?)?;
    }
    print("the configuration is valid")?;
    let Some(api) = args.api.clone() else {
        return Ok(());
    };
    let own_tokens = config.api.tokens.as_ref().and_then(ApiTokens::file);
    let token_file = args.token_file.as_deref().or(own_tokens).map(str::to_owned);
    let client = ApiClient::new(api, args.ca_file.clone(), token_file);
    let text = changes::describe(&client, &config, &policy).await?;
    Ok(print(&text)?)
}

async fn confirm(client: &ApiClient) -> Result<String, Failure> {
    let response = client.post(CONFIRM_SETTINGS_PATH, &json!({})).await?;
    let SettingsConfirmed {
        periods, events, ..
    } = client.decode(response)?;
    Ok(match periods {
        0 => "no grace period is running".to_owned(),
        _ => format!("grace periods ended: {periods}; events deleted permanently: {events}"),
    })
}
