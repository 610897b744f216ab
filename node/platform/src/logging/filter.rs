//! Parses and validates the log filter in `ROOMCAST_LOG`.
//!
//! A misspelled filter would match nothing and hide errors too, so it is rejected.

use tracing_subscriber::EnvFilter;

use super::LOG_VARIABLE;

/// The directives that precede the user's. openraft logs every change of its state at `info`. It
/// also logs a rejected membership change as an error, although the caller reports the outcome.
const BASE: &str = "error,openraft=error,openraft::raft::api::management=off";
const DEFAULT: &str = "info";
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
/// What may follow `roomcast::`: the main crate's modules that log, and the target of trace IDs.
const MODULES: &str = "api app auth backend backup cli client_port config diagnostics document \
                       kubernetes parse_limits pubsub socketio traces";
/// The node's other crates that log. The manual writes `roomcast::raft` for `roomcast_raft`.
const OWN_CRATES: [&str; 5] = ["cluster", "engine", "platform", "raft", "wal"];
/// The crates that log. A directive may name one without a level.
const CRATES: [&str; 15] = [
    "h2",
    "hyper",
    "hyper_util",
    "mio",
    "openraft",
    "roomcast",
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
    let directives = directives.filter(|text| !text.is_empty());
    let directives: Vec<_> = directives.map(with_crate_name).collect();
    for directive in &directives {
        check(directive).map_err(reject)?;
    }
    let filter = match directives.join(",").as_str() {
        "" => format!("{BASE},{DEFAULT}"),
        "off" | "OFF" => "off".to_owned(),
        given => format!("{BASE},{given}"),
    };
    EnvFilter::try_new(filter).map_err(|error| reject(error.to_string()))
}

fn with_crate_name(directive: &str) -> String {
    let rest = directive.strip_prefix("roomcast::").unwrap_or_default();
    match OWN_CRATES.contains(&rest.split([':', '=', '[']).next().unwrap_or_default()) {
        true => format!("roomcast_{rest}"),
        false => directive.to_owned(),
    }
}

fn is_module(name: &str) -> bool {
    MODULES.split(' ').any(|module| module == name)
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
        _ if first == "roomcast" && !module.is_empty() && !is_module(module) => {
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
    fn the_filters_of_the_manual_select_only_their_code() {
        for (named, target) in [
            ("roomcast::raft", "roomcast_raft::consensus"),
            ("roomcast::raft::peers", "roomcast_raft::peers::port"),
            ("roomcast_engine", "roomcast_engine::polling"),
            ("roomcast::traces", "roomcast::traces"),
        ] {
            let given = format!("warn,{named}=debug");
            assert_eq!(level(&given, target), "debug", "{given}");
            assert_eq!(level(&given, "roomcast::pubsub"), "warn", "{given}");
        }
    }

    #[test]
    fn a_filter_can_name_every_folder_of_the_main_crate() {
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/../src");
        for entry in std::fs::read_dir(source).unwrap().map(Result::unwrap) {
            let name = entry.file_name().into_string().unwrap();
            assert!(!entry.path().is_dir() || is_module(&name), "{name}");
        }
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
