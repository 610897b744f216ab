//! `roomcast check`: tests a cluster from outside, as a client, through any load balancer.
//!
//! - `target`: what to check, the clients and the errors.
//! - `lookup`: finds a node, its CA and a client token without flags.
//! - `round_trip`: the default check, with one client on each transport.
//! - `watch`: the long-running check (`--for`) with many clients.
//! - `tally`: counts lost, duplicated and reordered events.

mod lookup;
mod round_trip;
mod tally;
mod target;
mod watch;

use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) use lookup::NAMESPACE;
use roomcast_client::Transports;
use roomcast_platform::files::credential_lines;
use roomcast_platform::https::redacted;
use roomcast_platform::process::EndSignals;
pub(crate) use round_trip::round_trip;
use target::CheckFailure;
pub(crate) use target::{CheckError, Target};
pub(crate) use watch::watch;

use super::known_cluster::{ConfigFlag, LookupError};
use super::retry;
use super::signer::TokenRules;
use crate::config::parse;

/// The name of the events that a check publishes.
const EVENT: &str = "check";
/// The room that is tried if the policy forbids a random room. README's policy allows it.
const FALLBACK_ROOM: &str = "lobby";
const TOKEN_FILE: &str = "client-token-file";
const ACCEPT_REJECTION: &str = "refusal-is-an-answer";
const FOR: &str = "for";

/// Test a cluster as a client: connect, join a room, publish and receive
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// URL of a node, a load balancer or the public endpoint [default: a node of the
    /// configuration, or port 3000 of this machine]
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    #[command(flatten)]
    config: ConfigFlag,
    /// The cluster's document, with whose key the check signs its own client token [default:
    /// cluster.toml beside the configuration, or ./cluster.toml]
    #[arg(long, value_name = "FILE")]
    document: Option<PathBuf>,
    /// Namespace to connect to. The built-in handler must serve it [default: /roomcast-check if
    /// the document has it and the check can sign a token, otherwise /]
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    /// Room to join and publish to [default: a new random room, or lobby if the policy forbids it]
    #[arg(long, value_name = "NAME")]
    room: Option<String>,
    /// File with the client token to connect with, instead of one that the check signs
    #[arg(id = TOKEN_FILE, long = TOKEN_FILE, value_name = "FILE")]
    token_file: Option<String>,
    /// Treat a rejected connection as success. Use this to check a production cluster without a
    /// client token
    #[arg(id = ACCEPT_REJECTION, long = ACCEPT_REJECTION)]
    accept_rejection: bool,
    /// Keep publishing for this long, and count lost, duplicated and reordered events
    #[arg(id = FOR, long = FOR, value_name = "TIME", conflicts_with = ACCEPT_REJECTION)]
    duration: Option<String>,
    /// Number of receiving clients; used with --for
    #[arg(
        long,
        value_name = "N",
        default_value = "10",
        value_parser = clap::value_parser!(u64).range(1..=1000)
    )]
    clients: u64,
    /// How long to retry the first connect, as in a new pod that a network policy admits late
    #[arg(long, value_name = "TIME", value_parser = retry::duration)]
    wait: Option<Duration>,
}

/// Why `roomcast check` failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CheckCommandError {
    /// A flag has an invalid value.
    #[error("flag --{flag} {wrong}; expected: {right}")]
    Flag {
        /// The flag's name.
        flag: &'static str,
        /// The problem.
        wrong: String,
        /// The expected value.
        right: String,
    },
    /// The configuration that names the cluster is invalid.
    #[error(transparent)]
    Lookup(#[from] LookupError),
    /// The document or its signing key is invalid.
    #[error("{0}")]
    Document(String),
    /// The signal handlers could not be installed.
    #[error(transparent)]
    Signals(#[from] std::io::Error),
    /// The check found a problem.
    #[error(transparent)]
    Found(#[from] CheckError),
}

/// The result of a check in one room: the text to print, or the failure.
type Outcome = Result<String, CheckFailure>;

pub(super) async fn run(args: &Args) -> Result<String, CheckCommandError> {
    let is_room_given = args.room.as_ref().is_some_and(|room| !room.is_empty());
    let (mut target, rules) = target(args).await?;
    if let Some(wait) = args.wait {
        let connect = async || target.connect(Transports::Polling).await;
        let is_broken = |error: &CheckError| matches!(error, CheckError::Broken { .. });
        // The check itself reports any error.
        if let Ok(connected) = retry::within(wait, connect, is_broken).await {
            connected.client.close().await;
        }
    }
    let mut outcome = check(args, &target).await?;
    // Other namespaces may be for guests, so they see the check's own token only if they need one.
    if let Err(failure) = &outcome
        && matches!(*failure.problem, CheckError::Refused { .. })
        && target.token.is_none()
        && let Some(token) = own_token(args, &rules)?
    {
        target.token = Some(token);
        outcome = check(args, &target).await?;
    }
    if !is_room_given && denial(&outcome).is_some() {
        super::print(&format!(
            "the policy forbids a random room, so the check uses the room `{FALLBACK_ROOM}`; \
             --room selects another"
        ))?;
        FALLBACK_ROOM.clone_into(&mut target.room);
        outcome = check(args, &target).await?;
    }
    let Some(denial) = denial(&outcome) else {
        return Ok(outcome.map_err(|failure| *failure.problem)?);
    };
    let wrong = match is_room_given {
        true => format!("`{}` is forbidden by the policy ({denial})", target.room),
        false => format!("is missing, and the policy also forbids `{FALLBACK_ROOM}` ({denial})"),
    };
    Err(CheckCommandError::Flag {
        flag: "room",
        wrong,
        right: "a room in which the client has the permissions join and publish".to_owned(),
    })
}

/// The target that the flags, the configuration and the document describe.
async fn target(args: &Args) -> Result<(Target, TokenRules), CheckCommandError> {
    let cluster = match args.url {
        Some(_) => args.config.find_optional()?,
        None => args.config.find()?,
    };
    let cluster = cluster.as_ref();
    let rules = match args.token_file.is_some() || args.accept_rejection {
        true => TokenRules::default(),
        false => {
            let config = cluster.and_then(|cluster| cluster.0.file.as_deref());
            let rules = TokenRules::find(args.document.as_deref(), config);
            rules.map_err(CheckCommandError::Document)?
        }
    };
    let mut namespace = args.namespace.as_deref().map(crate::spelling::namespace);
    let mut token = args.token_file.as_deref().map(read_token).transpose()?;
    if namespace.is_none() && rules.lists(NAMESPACE) {
        token = own_token(args, &rules)?;
        namespace = token.as_ref().map(|_| NAMESPACE.to_owned());
    }
    let room = args.room.clone().filter(|room| !room.is_empty());
    let target = Target {
        url: match &args.url {
            Some(url) => url.clone(),
            None => lookup::url(cluster).await,
        },
        tls: lookup::tls(cluster),
        namespace: namespace.unwrap_or_else(|| "/".to_owned()),
        room: room.unwrap_or_else(|| format!("check-{}", target::random_name())),
        token,
    };
    Ok((target, rules))
}

fn own_token(args: &Args, rules: &TokenRules) -> Result<Option<String>, CheckCommandError> {
    let duration = args.duration.as_deref().map(parse_duration).transpose()?;
    lookup::token(rules, duration.unwrap_or_default()).map_err(CheckCommandError::Document)
}

/// The server's message, if the check failed because the policy forbids its room.
fn denial(outcome: &Outcome) -> Option<&str> {
    outcome.as_ref().err()?.denial.as_deref()
}

/// Runs the check that the flags select, in the target's room.
async fn check(args: &Args, target: &Target) -> Result<Outcome, CheckCommandError> {
    if let Some(time) = &args.duration {
        let time = parse_duration(time)?;
        let mut signals = EndSignals::take()?;
        // A signal ends the check early, and the counts so far are still reported.
        let end = async move {
            tokio::select! {
                () = tokio::time::sleep(time) => {}
                _ = signals.next() => {}
            }
        };
        let tally = watch(target, args.clients, end).await;
        return Ok(tally.map(|tally| tally.to_string()));
    }
    Ok(round_trip(target)
        .await
        .or_else(|failure| match &*failure.problem {
            rejection @ CheckError::Refused { .. } if args.accept_rejection => Ok(format!(
                "{} is reachable: {rejection}",
                redacted(&target.url)
            )),
            _ => Err(failure),
        }))
}

pub(super) fn read_token(path: &str) -> Result<String, CheckCommandError> {
    let invalid_flag = |wrong: String| CheckCommandError::Flag {
        flag: TOKEN_FILE,
        wrong: format!("`{path}` {wrong}"),
        right: "a file with a client token".to_owned(),
    };
    let token = roomcast_platform::files::text::read(Path::new(path)).map_err(invalid_flag)?;
    match credential_lines(&token).map_err(invalid_flag)?.first() {
        None => Err(invalid_flag("is empty".to_owned())),
        Some((token, _)) => Ok((*token).to_owned()),
    }
}

fn parse_duration(text: &str) -> Result<Duration, CheckCommandError> {
    parse::duration(text).ok_or_else(|| CheckCommandError::Flag {
        flag: FOR,
        wrong: format!("`{text}` is not a valid duration"),
        right: parse::DURATION_FORM.to_owned(),
    })
}
