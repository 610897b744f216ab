//! Parses and validates the log filter in `ROOMCAST_LOG`.
//!
//! A misspelled filter would match nothing and hide errors too, so it is rejected.

use tracing_subscriber::EnvFilter;

use super::{LOG_VARIABLE, moved};

/// The directives that precede the user's. openraft logs every change of its state at `info`. It
/// also logs a rejected membership change as an error, although the caller reports the outcome.
const BASE: &str = "error,openraft=error,openraft::raft::api::management=off";
const DEFAULT: &str = "info";
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
/// The crates that log, or did so in a release. A directive may name one without a level.
const CRATES: [&str; 16] = [
    "h2",
    "hyper",
    "hyper_util",
    "mio",
    "openraft",
    "roomcast",
    "roomcast_base",
    "roomcast_cluster",
    "roomcast_engine",
    "roomcast_platform",
    "roomcast_raft",
    "roomcast_wal",
    "rustls",
    "tokio",
    "tonic",
    "tower",
];

/// A log filter that cannot be parsed or that matches nothing.
#[derive(Debug, thiserror::Error)]
#[error(
    "{LOG_VARIABLE} `{filter}` is not a valid log filter ({problem}); expected: error, warn, info, \
     debug or trace, or a list such as info,roomcast::raft=debug"
)]
pub struct LogError {
    filter: String,
    problem: String,
}

/// Builds the filter from the user's directives. An empty text gives the default filter.
pub(super) fn read(given: &str) -> Result<EnvFilter, LogError> {
    let reject = |problem: String| LogError {
        filter: given.to_owned(),
        problem,
    };
    let directives = given.split(',').map(str::trim);
    let directives: Vec<_> = directives.filter(|text| !text.is_empty()).collect();
    for directive in &directives {
        check(directive).map_err(reject)?;
    }
    let filter = match directives.as_slice() {
        [] => format!("{BASE},{DEFAULT}"),
        ["off" | "OFF"] => "off".to_owned(),
        given => format!("{BASE},{}", moved::with_current_paths(given).join(",")),
    };
    EnvFilter::try_new(filter).map_err(|error| reject(error.to_string()))
}

/// Suppresses all of openraft's log lines.
pub(super) fn hush_consensus(filter: &mut EnvFilter) {
    let silence = "openraft=off".parse().expect("a directive");
    *filter = std::mem::take(filter).add_directive(silence);
}

/// Checks one directive. `EnvFilter` would take an unknown word for a module that never logs.
fn check(directive: &str) -> Result<(), String> {
    // A span filter can contain commas, so this may be only a part of one.
    if directive.contains(['[', ']', '{', '}']) {
        return Ok(());
    }
    let (target, level) = match directive.split_once('=') {
        Some((target, level)) => (target, Some(level)),
        None => (directive, None),
    };
    let is_level = |text: &str| {
        let number = text.parse::<u8>().is_ok_and(|number| number <= 5);
        number || LEVELS.iter().any(|level| level.eq_ignore_ascii_case(text))
    };
    if let Some(level) = level
        && !is_level(level)
    {
        return Err(format!("`{level}` is not a level"));
    }
    let (first, rest) = target.split_once("::").unwrap_or((target, ""));
    let module = rest.split("::").next().unwrap_or_default();
    match level {
        None if is_level(target) => Ok(()),
        _ if first == "roomcast" && !module.is_empty() && !moved::is_module(module) => {
            Err(format!("roomcast has no module `{module}`"))
        }
        None if !CRATES.contains(&first) => {
            Err(format!("`{target}` is neither a level nor a module"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The level that applies to a target: that of the longest directive that matches it.
    fn level(given: &str, target: &str) -> String {
        let filter = read(given).unwrap().to_string();
        let directives = filter
            .split(',')
            .map(|text| text.split_once('=').unwrap_or(("", text)));
        let matching = directives.filter(|(prefix, _)| target.starts_with(prefix));
        matching
            .max_by_key(|(prefix, _)| prefix.len())
            .unwrap()
            .1
            .to_owned()
    }

    #[test]
    fn openraft_is_quiet_unless_it_is_named() {
        for (given, ours, openraft) in [
            ("", "info", "error"),
            ("INFO", "info", "error"),
            ("warn, roomcast::app=debug,", "debug", "error"),
            ("info,openraft=debug", "info", "debug"),
            ("off", "off", "off"),
        ] {
            assert_eq!(level(given, "roomcast::app"), ours, "{given:?}");
            assert_eq!(level(given, "openraft::core"), openraft, "{given:?}");
        }
    }

    #[test]
    fn the_filters_of_earlier_releases_select_the_same_code() {
        for (old, target) in [
            ("roomcast", "roomcast_raft::consensus"),
            ("roomcast::raft", "roomcast_raft::consensus"),
            ("roomcast::raft", "roomcast_raft::peers::port"),
            ("roomcast::raft", "roomcast_platform::listener"),
            (
                "roomcast::raft::founding",
                "roomcast_raft::startup::bootstrap",
            ),
            ("roomcast_base::tls", "roomcast_platform::tls::port"),
            ("roomcast_raft::following", "roomcast_raft::gateways::pull"),
            (
                "roomcast::socketio::client",
                "roomcast::socketio::connection::client",
            ),
            ("roomcast::wal", "roomcast_wal::writer"),
            ("roomcast_raft", "roomcast_wal::writer"),
            ("roomcast_raft::wal::shortage", "roomcast_wal::ballast"),
            (
                "roomcast::engine::polling",
                "roomcast_engine::polling::sink",
            ),
            ("roomcast::server", "roomcast::client_port::port"),
            (
                "roomcast::adapter::retention",
                "roomcast_cluster::tasks::retention",
            ),
            ("roomcast::adapter", "roomcast_cluster::group"),
            (
                "roomcast::adapter::delivery",
                "roomcast_cluster::fanout::catch_up",
            ),
            ("roomcast::adapter::log", "roomcast_cluster::tasks::renewal"),
            ("roomcast::api::gate", "roomcast::api::http::auth"),
            ("roomcast::app", "roomcast::diagnostics::exposure"),
            ("roomcast::tokens", "roomcast::auth::tokens::provider"),
        ] {
            let given = format!("warn,{old}=debug");
            assert_eq!(level(&given, target), "debug", "{given}");
            let other = if old == "roomcast" {
                "hyper"
            } else {
                "roomcast::pubsub"
            };
            assert_eq!(level(&given, other), "warn", "{given}");
        }
    }

    #[test]
    fn a_narrower_directive_overrides_a_translated_one() {
        let given = "roomcast::peers=warn,roomcast::raft=debug,roomcast::raft::startup=info";
        assert_eq!(level(given, "roomcast_raft::peers::port"), "warn");
        assert_eq!(level(given, "roomcast_raft::startup::bootstrap"), "info");
        assert_eq!(level(given, "roomcast_raft::group"), "debug");
    }

    #[test]
    fn a_filter_with_an_unknown_level_or_module_is_rejected_with_the_reason() {
        for (given, wrong) in [
            ("warnn", "`warnn` is neither a level nor a module"),
            ("loud", "`loud` is neither a level nor a module"),
            ("info,loud", "`loud` is neither a level nor a module"),
            ("roomcast=loud", "`loud` is not a level"),
            ("roomcast::rafft=debug", "roomcast has no module `rafft`"),
            ("info,roomcast::rafft", "roomcast has no module `rafft`"),
        ] {
            let error = read(given).unwrap_err().to_string();
            let words = format!("ROOMCAST_LOG `{given}` is not a valid log filter ({wrong})");
            assert!(error.starts_with(&words), "{error}");
        }
        assert!(read("info,an_application=debug").is_ok());
    }
}
