//! `roomcast check`: the flags of a visit from outside.

use std::path::Path;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command};

use super::value;
use crate::cli::check::{CheckError, Visit, round_trip, watch};
use crate::config::parse;
use roomcast_base::files::credential_lines;
use roomcast_base::process::EndSignals;

const TOKEN: &str = "client-token-file";
const ANSWER: &str = "refusal-is-an-answer";
const FOR: &str = "for";
const CLIENTS: &str = "clients";

/// Why `roomcast check` failed.
#[derive(Debug, thiserror::Error)]
pub enum Unwell {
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
    /// The signal handlers could not be installed.
    #[error(transparent)]
    Signals(#[from] std::io::Error),
    /// The check found a problem.
    #[error(transparent)]
    Found(#[from] CheckError),
}

pub(super) fn command() -> Command {
    let url = value(
        "url",
        "URL",
        "URL of a node, a load balancer or the public endpoint",
    );
    let namespace = value(
        "namespace",
        "NAME",
        "Namespace to connect to. The built-in handler must serve it",
    );
    let room = value(
        "room",
        "NAME",
        "Room to join and publish to [default: a new random room]",
    );
    let token = value(
        TOKEN,
        "FILE",
        "File with the client token to connect with, for production",
    );
    let answer = Arg::new(ANSWER)
        .long(ANSWER)
        .action(ArgAction::SetTrue)
        .help(
            "Treat a rejected connection as success. Use this to check a production cluster \
             without a client token",
        );
    let time = value(
        FOR,
        "TIME",
        "Keep publishing for this long, and count lost, duplicated and reordered events",
    );
    let clients = value(CLIENTS, "N", "Number of receiving clients; used with --for");
    Command::new("check")
        .about("Test a cluster as a client: connect, join a room, publish and receive")
        .arg(url.default_value("http://127.0.0.1:3000"))
        .arg(namespace.default_value("/"))
        .arg(room)
        .arg(token)
        .arg(answer)
        .arg(time.conflicts_with(ANSWER))
        .arg(
            clients
                .value_parser(clap::value_parser!(u64).range(1..=1000))
                .default_value("10"),
        )
}

/// Runs `roomcast check` and returns the text to print.
///
/// # Errors
/// A flag is invalid, or the check found a problem.
pub async fn check(matches: &ArgMatches) -> Result<String, Unwell> {
    let text = |flag| matches.get_one::<String>(flag).cloned();
    let room = text("room").filter(|room| !room.is_empty());
    let visit = Visit {
        url: text("url").unwrap_or_default(),
        namespace: text("namespace").unwrap_or_default(),
        room: room.unwrap_or_else(|| format!("check-{:016x}", rand::random::<u64>())),
        token: text(TOKEN).map(|path| token(&path)).transpose()?,
    };
    if let Some(time) = text(FOR) {
        let clients = matches.get_one(CLIENTS).copied().unwrap_or(1);
        let time = duration(&time)?;
        let mut signals = EndSignals::take()?;
        // A signal ends the check early, and the counts so far are still reported.
        let end = async move {
            tokio::select! {
                () = tokio::time::sleep(time) => {}
                _ = signals.next() => {}
            }
        };
        let tally = watch(&visit, clients, end).await?;
        return Ok(tally.to_string());
    }
    match round_trip(&visit).await {
        Err(refused @ CheckError::Refused { .. }) if matches.get_flag(ANSWER) => {
            Ok(format!("{} is reachable: {refused}", visit.url))
        }
        outcome => Ok(outcome?),
    }
}

fn token(path: &str) -> Result<String, Unwell> {
    let refuse = |wrong: String| Unwell::Flag {
        flag: TOKEN,
        wrong: format!("`{path}` {wrong}"),
        right: "a file with a client token".to_owned(),
    };
    let token = std::fs::read_to_string(Path::new(path));
    let token = token.map_err(|error| refuse(format!("cannot be read: {error}")))?;
    match credential_lines(&token).map_err(refuse)?.first() {
        None => Err(refuse("is empty".to_owned())),
        Some((token, _)) => Ok((*token).to_owned()),
    }
}

fn duration(text: &str) -> Result<Duration, Unwell> {
    parse::duration(text).ok_or_else(|| Unwell::Flag {
        flag: FOR,
        wrong: format!("`{text}` is not a valid duration"),
        right: parse::DURATION_FORM.to_owned(),
    })
}
