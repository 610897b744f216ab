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

/// A flag of `roomcast check` that is wrong, or what it has found.
#[derive(Debug, thiserror::Error)]
pub enum Unwell {
    /// A flag.
    #[error("flag --{flag} {wrong}; right would be: {right}")]
    Flag {
        /// Its name.
        flag: &'static str,
        /// What was wrong.
        wrong: String,
        /// What would be right.
        right: String,
    },
    /// The system refuses a handler for signals.
    #[error(transparent)]
    Signals(#[from] std::io::Error),
    /// What clients get.
    #[error(transparent)]
    Found(#[from] CheckError),
}

pub(super) fn command() -> Command {
    let url = value("url", "URL", "A node, a balancer or the public address");
    let namespace = value("namespace", "NAME", "Served by the built-in handler");
    let room = value(
        "room",
        "NAME",
        "To join and publish to [default: a new one]",
    );
    let token = value(TOKEN, "FILE", "Has the client's token, for production");
    let answer = Arg::new(ANSWER)
        .long(ANSWER)
        .action(ArgAction::SetTrue)
        .help("Who lets no guest in is well, too: for production without a token");
    let time = value(
        FOR,
        "TIME",
        "Publish so long, and count what is lost, doubled or out of order",
    );
    let clients = value(CLIENTS, "N", "How many clients listen then");
    Command::new("check")
        .about("Visits a cluster as clients do: connects, joins, publishes, receives")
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

/// Carries out `check`; answers what to print.
///
/// # Errors
/// A wrong flag, or what clients do not get as they should.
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
        // Whoever ends it sooner wants to know what was counted so far.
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
            Ok(format!("{} answers: {refused}", visit.url))
        }
        outcome => Ok(outcome?),
    }
}

fn token(path: &str) -> Result<String, Unwell> {
    let refuse = |wrong: String| Unwell::Flag {
        flag: TOKEN,
        wrong: format!("`{path}` {wrong}"),
        right: "a file with a client's token".to_owned(),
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
        wrong: format!("`{text}` is no time"),
        right: parse::DURATION_FORM.to_owned(),
    })
}
