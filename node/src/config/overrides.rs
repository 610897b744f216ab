//! Parses `retention-by-namespace`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use roomcast_proto::command;
use roomcast_state::{Settings, is_namespace_pattern};
use roomcast_types::limits;

use super::error::Invalid;
use super::pairs;
use super::parse;
use super::syntax::within;

/// The allowed range of a retention time.
pub(super) const RETENTION: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(365 * 86_400);

/// The `retention-min` that `off` stands for.
pub(super) const NO_EARLY_DROPS: Duration = Duration::from_millis(Settings::NO_EARLY_DROPS_MS);

const FORM: &str =
    "NAME=TIME or NAME=TIME/MIN, separated by commas, for example /chat*=10m,/a=7d/1h";

/// Retention overrides, keyed by a namespace name or by a prefix that ends in `*`. Each has a
/// retention and, optionally, its own `retention-min`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct NamespaceRetentions(BTreeMap<String, (Duration, Option<Duration>)>);

impl NamespaceRetentions {
    pub(super) fn parse(text: &str) -> Result<Self, Invalid> {
        let mut overrides = BTreeMap::new();
        for (name, time) in pairs::split(text, "a duration", FORM)? {
            let reject = |problem: String| Err((problem, FORM.to_owned()));
            if !is_namespace_pattern(name) {
                return reject(format!("has `{name}`, which is not a valid namespace"));
            }
            let (max, min) = match time.split_once('/') {
                Some((max, min)) => (max.trim_end(), Some(min.trim_start())),
                None => (time, None),
            };
            let max = duration(name, max, FORM)?;
            let min = min.map(|min| duration(name, min, FORM)).transpose()?;
            if overrides.insert(name.to_owned(), (max, min)).is_some() {
                return reject(format!("lists {name} twice"));
            }
        }
        let max = limits::RETENTION_OVERRIDES_MAX;
        if overrides.len() > max {
            let problem = format!("lists {} namespaces", overrides.len());
            return Err((
                problem,
                format!("at most {max}; use NAME* to match several namespaces"),
            ));
        }
        Ok(Self(overrides))
    }

    /// Converts the overrides to the form that is proposed to the Raft log.
    pub(super) fn to_proto(&self) -> command::RetentionOverrides {
        let ms =
            |time: &Duration| u64::try_from(time.as_millis()).expect("the duration has a bound");
        let one = |(name, (max, min)): (&String, &(Duration, Option<Duration>))| {
            command::RetentionOverride {
                namespaces: name.clone(),
                retention_ms: ms(max),
                retention_min_ms: ms(&min.unwrap_or(NO_EARLY_DROPS)),
            }
        };
        command::RetentionOverrides {
            overrides: self.0.iter().map(one).collect(),
        }
    }
}

pub(super) fn duration(name: &str, text: &str, form: &str) -> Result<Duration, Invalid> {
    let Some(time) = parse::duration(text) else {
        let problem = format!("has `{text}` for {name}, which is not a valid duration");
        return Err((problem, form.to_owned()));
    };
    let time = within(time, &RETENTION, parse::show_duration);
    time.map_err(|(problem, expected)| (format!("for {name}: {problem}"), expected))
}
