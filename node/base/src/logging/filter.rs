//! What of the log is shown: `ROOMCAST_LOG`, checked, because a filter that fits nothing hides
//! errors too.

use tracing_subscriber::EnvFilter;

use super::LOG_VARIABLE;

/// Where nothing else is said. openraft tells every change of its state at `info`, and logs what it
/// answers to a change of members as an error: whoever asked says what becomes of it.
const BASE: &str = "error,openraft=error,openraft::raft::api::management=off";
const DEFAULT: &str = "info";
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
/// Other crates that log here; a filter may name them alone.
const CRATES: [&str; 10] = [
    "h2",
    "hyper",
    "hyper_util",
    "mio",
    "openraft",
    "roomcast",
    "rustls",
    "tokio",
    "tonic",
    "tower",
];

/// Where lines of a module have gone, by the beginnings of its path: a filter that names the old
/// place means both.
const MOVED: [(&str, &str); 8] = [
    ("server", "client_port"),
    ("server", "listener"),
    ("raft", "peers"),
    ("raft", "listener"),
    ("adapter::", "adapter::log::"),
    ("adapter::", "adapter::delivery::"),
    ("adapter::", "adapter::nodes::"),
    ("adapter::", "adapter::upkeep::"),
];

/// A log filter that cannot be read, or that fits nothing.
#[derive(Debug, thiserror::Error)]
#[error(
    "{LOG_VARIABLE} `{filter}` is no log filter ({wrong}); right would be: error, warn, info, \
     debug or trace, or a list such as info,roomcast::raft=debug"
)]
pub struct LogError {
    /// What was given.
    filter: String,
    /// What was wrong with it.
    wrong: String,
}

/// The filter that somebody gave, on top of what is always said; empty: the default one.
pub(super) fn read(given: &str) -> Result<EnvFilter, LogError> {
    let refuse = |wrong: String| LogError {
        filter: given.to_owned(),
        wrong,
    };
    let directives = given.split(',').map(str::trim);
    let directives: Vec<_> = directives.filter(|text| !text.is_empty()).collect();
    for directive in &directives {
        check(directive).map_err(refuse)?;
    }
    let filter = match directives.as_slice() {
        [] => format!("{BASE},{DEFAULT}"),
        ["off" | "OFF"] => "off".to_owned(),
        given => {
            // First, so that whoever names the new one has the last word.
            let moved = given.iter().flat_map(|directive| moved(directive));
            let all: Vec<_> = moved.chain(given.iter().map(ToString::to_string)).collect();
            format!("{BASE},{}", all.join(","))
        }
    };
    EnvFilter::try_new(filter).map_err(|error| refuse(error.to_string()))
}

/// Takes out all that openraft says.
pub(super) fn hush_consensus(filter: &mut EnvFilter) {
    let silence = "openraft=off".parse().expect("a directive");
    *filter = std::mem::take(filter).add_directive(silence);
}

/// A word alone is a level or the name of a module; what is neither would be taken for a module
/// without a word to say.
fn check(directive: &str) -> Result<(), String> {
    // Filters of spans have commas of their own.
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
        return Err(format!("`{level}` is no level"));
    }
    let (first, rest) = target.split_once("::").unwrap_or((target, ""));
    let module = rest.split("::").next().unwrap_or_default();
    match level {
        None if is_level(target) => Ok(()),
        _ if first == "roomcast" && !module.is_empty() && !is_module(module) => {
            Err(format!("roomcast has no module `{module}`"))
        }
        None if !CRATES.contains(&first) => Err(format!("`{target}` is no level and no module")),
        _ => Ok(()),
    }
}

/// The same for the modules that say now what this one said.
fn moved(directive: &str) -> impl Iterator<Item = String> {
    let path = directive.strip_prefix("roomcast::").unwrap_or_default();
    MOVED.iter().filter_map(move |(old, now)| {
        let rest = path.strip_prefix(old)?;
        let is_whole = old.ends_with(':') || rest.is_empty() || rest.starts_with([':', '=']);
        is_whole.then(|| format!("roomcast::{now}{rest}"))
    })
}

/// Whether this crate has a module of this name, or had one.
fn is_module(name: &str) -> bool {
    let modules = include_str!("../../../src/lib.rs")
        .lines()
        .filter_map(|line| {
            let line = line.strip_suffix(';')?;
            line.strip_prefix("pub ")
                .unwrap_or(line)
                .strip_prefix("mod ")
        });
    let old = MOVED.iter().map(|(old, _)| *old);
    modules.chain(old).any(|module| module == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is in force, in the order of letters.
    fn shown(given: &str) -> String {
        let filter = read(given).unwrap().to_string();
        let mut directives: Vec<_> = filter.split(',').collect();
        directives.retain(|directive| *directive != "openraft::raft::api::management=off");
        directives.sort_unstable();
        directives.join(",")
    }

    #[test]
    fn openraft_is_quiet_unless_it_is_named() {
        for (given, filter) in [
            ("", "info,openraft=error"),
            ("info", "info,openraft=error"),
            ("INFO", "info,openraft=error"),
            (
                "warn, roomcast::raft=debug,",
                "openraft=error,roomcast::listener=debug,roomcast::peers=debug,\
                 roomcast::raft=debug,warn",
            ),
            (
                "roomcast::raft=debug",
                "error,openraft=error,roomcast::listener=debug,roomcast::peers=debug,\
                 roomcast::raft=debug",
            ),
            (
                "info,roomcast::server=debug",
                "info,openraft=error,roomcast::client_port=debug,roomcast::listener=debug,\
                 roomcast::server=debug",
            ),
            (
                "info,roomcast::adapter::lease=debug",
                "info,openraft=error,roomcast::adapter::delivery::lease=debug,\
                 roomcast::adapter::lease=debug,roomcast::adapter::log::lease=debug,\
                 roomcast::adapter::nodes::lease=debug,roomcast::adapter::upkeep::lease=debug",
            ),
            ("info,openraft=debug", "info,openraft=debug"),
            ("off", "off"),
        ] {
            assert_eq!(shown(given), filter, "{given:?}");
        }
    }

    #[test]
    fn a_filter_that_fits_nothing_is_refused_in_words() {
        for (given, wrong) in [
            ("warnn", "`warnn` is no level and no module"),
            ("loud", "`loud` is no level and no module"),
            ("info,loud", "`loud` is no level and no module"),
            ("roomcast=loud", "`loud` is no level"),
            ("roomcast::rafft=debug", "roomcast has no module `rafft`"),
            ("info,roomcast::rafft", "roomcast has no module `rafft`"),
        ] {
            let error = read(given).unwrap_err().to_string();
            let words =
                format!("ROOMCAST_LOG `{given}` is no log filter ({wrong}); right would be");
            assert!(error.starts_with(&words), "{error}");
        }
        assert!(read("info,an_application=debug").is_ok());
    }
}
