//! Parses the text of each key into a typed value, and collects all errors.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use roomcast_platform::https::redacted;

use super::error::{ConfigError, ConfigErrors, Invalid, Origin};
use super::keys::{KEYS, Key, Section};
use super::parse;
use super::sources::{RawValue, Sources};
use super::warnings::Warning;

/// Reads keys one by one and records errors. An invalid value is replaced by a placeholder so that
/// the remaining keys are validated too. Placeholders never leave [`Reader::check`].
#[derive(Debug)]
pub(crate) struct Reader {
    sources: Sources,
}

impl Reader {
    /// Runs `read` on the sources. If the configuration file cannot be parsed, no key is validated,
    /// because the keys in that file would be reported as missing.
    ///
    /// # Errors
    /// Returns all configuration errors at once.
    pub(crate) fn check<T>(
        sources: Sources,
        read: impl FnOnce(&mut Self) -> T,
    ) -> Result<T, ConfigErrors> {
        if sources.is_file_unread {
            return Err(ConfigErrors(sources.errors));
        }
        let mut reader = Self { sources };
        let value = read(&mut reader);
        let mut errors = reader.sources.errors;
        if errors.is_empty() {
            return Ok(value);
        }
        // Errors about unknown keys come first.
        errors.sort_by_cached_key(|error| KEYS.iter().position(|key| key.path() == error.key));
        Err(ConfigErrors(errors))
    }

    /// The warnings about unknown variables.
    pub(super) fn source_warnings(&self) -> Vec<Warning> {
        self.sources.source_warnings.clone()
    }

    /// See [`Sources::new_data_dir_in_working_directory`].
    pub(super) fn new_data_dir_in_working_directory(&self) -> Option<PathBuf> {
        self.sources.new_data_dir_in_working_directory()
    }

    /// The keys of a section that were set explicitly.
    pub(crate) fn explicit_keys(&self, section: Section) -> Vec<&'static str> {
        self.sources.explicit_keys(section)
    }

    /// The source of a key's value, if it has a value.
    pub(crate) fn origin(&self, flag: &str) -> Option<Origin> {
        self.sources.get(flag).map(|given| given.origin.clone())
    }

    /// The text of a key that was set explicitly; `None` if it has its default.
    pub(crate) fn explicit_text(&self, flag: &str) -> Option<&str> {
        let given = self.sources.get(flag)?;
        (given.origin != Origin::Default).then_some(given.text.as_str())
    }

    /// Records an error for a key.
    pub(crate) fn reject(&mut self, flag: &'static str, (mut problem, expected): Invalid) {
        if known(flag).value.contains("URL") {
            // Errors quote values between backticks.
            let parts = problem.split('`').zip([false, true].into_iter().cycle());
            let parts = parts.map(|(part, is_value)| match is_value {
                true => redacted(part),
                false => part.to_owned(),
            });
            problem = parts.collect::<Vec<_>>().join("`");
        }
        let origin = self.origin(flag);
        let key = known(flag).path();
        self.sources.errors.push(ConfigError {
            key,
            origin,
            wrong: problem,
            right: expected,
        });
    }

    /// Records that a key conflicts with `others`. Does nothing if one of these keys already has an
    /// error, because the conflict may come from its placeholder.
    pub(crate) fn reject_conflict(
        &mut self,
        flag: &'static str,
        others: &[&'static str],
        problem: Invalid,
    ) {
        let errors = &self.sources.errors;
        let has_error = |flag: &str| errors.iter().any(|error| error.key == known(flag).path());
        if !has_error(flag) && !others.iter().any(|flag| has_error(flag)) {
            self.reject(flag, problem);
        }
    }

    /// Reads an optional key. Returns `None` if it is absent or invalid.
    pub(crate) fn optional<T>(
        &mut self,
        flag: &'static str,
        read: impl FnOnce(&str) -> Result<T, Invalid>,
    ) -> Option<T> {
        let RawValue {
            text, also_missing, ..
        } = self.sources.get(flag)?;
        // Quotes and templates add whitespace around values. In a path it may be intended.
        let is_path = known(flag).is_path();
        let outcome = read(if is_path { text } else { text.trim() });
        match outcome {
            Ok(value) => Some(value),
            Err((mut problem, expected)) => {
                if let Some(beside) = also_missing {
                    let beside = beside.display();
                    problem += &format!("; tried the working directory and `{beside}`");
                }
                self.reject(flag, (problem, expected));
                None
            }
        }
    }

    /// Reads a key that has a default. The default also replaces an invalid value.
    pub(crate) fn value<T>(
        &mut self,
        flag: &'static str,
        read: impl Fn(&str) -> Result<T, Invalid>,
    ) -> T {
        self.optional(flag, &read).unwrap_or_else(|| {
            let default = known(flag).default.expect("the key has a default");
            read(default).expect("defaults are valid")
        })
    }

    /// Reads a required key. Returns `None` if it is missing or invalid.
    pub(crate) fn required<T>(
        &mut self,
        flag: &'static str,
        example: &str,
        read: impl FnOnce(&str) -> Result<T, Invalid>,
    ) -> Option<T> {
        if self.sources.get(flag).is_none() {
            self.sources
                .errors
                .push(ConfigError::missing(known(flag), example));
        }
        self.optional(flag, read)
    }

    /// A duration within bounds.
    pub(crate) fn duration(
        &mut self,
        flag: &'static str,
        bounds: RangeInclusive<Duration>,
    ) -> Duration {
        self.value(flag, |text| duration(text, &bounds))
    }

    /// A size in bytes within bounds.
    pub(crate) fn bytes(&mut self, flag: &'static str, bounds: RangeInclusive<u64>) -> u64 {
        self.value(flag, |text| bytes(text, &bounds))
    }

    /// A whole number within bounds.
    pub(crate) fn number(&mut self, flag: &'static str, bounds: RangeInclusive<u64>) -> u64 {
        self.value(flag, |text| number(text, &bounds))
    }

    /// A whole number within bounds that fit 32 bits.
    pub(crate) fn small(&mut self, flag: &'static str, bounds: RangeInclusive<u32>) -> u32 {
        let bounds = u64::from(*bounds.start())..=u64::from(*bounds.end());
        u32::try_from(self.number(flag, bounds)).expect("the bounds fit in 32 bits")
    }

    /// A whole number within bounds, as a `usize`.
    pub(crate) fn count(&mut self, flag: &'static str, bounds: RangeInclusive<u32>) -> usize {
        self.small(flag, bounds) as usize
    }

    /// An address to listen on.
    pub(crate) fn listen(&mut self, flag: &'static str) -> SocketAddr {
        self.value(flag, |text| {
            let address = match text.strip_prefix("localhost:") {
                Some(port) => &format!("127.0.0.1:{port}"),
                None => text,
            };
            address.parse().map_err(|_| {
                let expected = "IP:PORT, for example 127.0.0.1:3001 or [::]:3001";
                (
                    format!("`{text}` is not a valid listen address"),
                    expected.to_owned(),
                )
            })
        })
    }

    /// An existing directory.
    pub(crate) fn directory(&mut self, flag: &'static str) -> Option<PathBuf> {
        self.optional(flag, |text| {
            let path = PathBuf::from(text);
            if path.is_dir() {
                return Ok(path);
            }
            Err((
                format!("`{text}` is not a directory"),
                "an existing directory".to_owned(),
            ))
        })
    }
}

/// Parses the path of a directory that exists or can be created.
pub(crate) fn creatable_directory(text: &str) -> Result<PathBuf, Invalid> {
    let path = PathBuf::from(text);
    let expected = "a directory, or a path where one can be created".to_owned();
    if text.is_empty() {
        return Err(("is empty".to_owned(), expected));
    }
    let existing = path.ancestors().find(|ancestor| ancestor.exists());
    match existing {
        Some(ancestor) if !ancestor.is_dir() => Err((
            format!("`{}` is not a directory", ancestor.display()),
            expected,
        )),
        _ => Ok(path),
    }
}

/// A duration within bounds.
pub(crate) fn duration(text: &str, bounds: &RangeInclusive<Duration>) -> Result<Duration, Invalid> {
    let value = parse::duration(text);
    let value = value.ok_or_else(|| invalid_value("duration", text, parse::DURATION_FORM))?;
    within(value, bounds, parse::show_duration)
}

/// A size in bytes within bounds.
pub(crate) fn bytes(text: &str, bounds: &RangeInclusive<u64>) -> Result<u64, Invalid> {
    let value = parse::bytes(text).ok_or_else(|| invalid_value("size", text, parse::BYTES_FORM))?;
    within(value, bounds, parse::show_bytes)
}

/// A whole number within bounds.
pub(crate) fn number(text: &str, bounds: &RangeInclusive<u64>) -> Result<u64, Invalid> {
    let value = text
        .parse()
        .map_err(|_| invalid_value("integer", text, &range(bounds, u64::to_string)))?;
    within(value, bounds, |bound| bound.to_string())
}

/// Parses a `host:port` that other nodes can connect to. The host may be a DNS name.
pub(crate) fn host_port(text: &str) -> Result<String, Invalid> {
    let problem = || {
        let expected = "HOST:PORT, for example node-1.example:5001 or 127.0.0.1:5001";
        (
            format!("`{text}` is not a valid address"),
            expected.to_owned(),
        )
    };
    let (host, port) = text.rsplit_once(':').ok_or_else(problem)?;
    let named = host
        .bytes()
        .all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b));
    let bracketed = host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    let numeric = bracketed.is_some_and(|ip| ip.parse::<std::net::IpAddr>().is_ok());
    let port_ok = port.parse::<u16>().is_ok_and(|port| port != 0);
    if host.is_empty() || !(named || numeric) || !port_ok {
        return Err(problem());
    }
    // A template such as `[$(POD_IP)]:5000` cannot know the address family.
    match bracketed.filter(|ip| !ip.contains(':')) {
        Some(ipv4) => Ok(format!("{ipv4}:{port}")),
        None => Ok(text.to_owned()),
    }
}

pub(super) fn known(flag: &str) -> &'static Key {
    Key::find(flag).expect("the flag is in the key table")
}

fn invalid_value(what: &str, text: &str, expected: &str) -> Invalid {
    let problem = if text.is_empty() {
        "is empty".to_owned()
    } else {
        format!("`{text}` is not a valid {what}")
    };
    (problem, expected.to_owned())
}

fn range<T>(bounds: &RangeInclusive<T>, show: impl Fn(&T) -> String) -> String {
    format!("{} to {}", show(bounds.start()), show(bounds.end()))
}

pub(super) fn within<T: PartialOrd + Copy>(
    value: T,
    bounds: &RangeInclusive<T>,
    show: impl Fn(T) -> String,
) -> Result<T, Invalid> {
    if bounds.contains(&value) {
        return Ok(value);
    }
    Err((
        format!("`{}` is out of range", show(value)),
        range(bounds, |bound| show(*bound)),
    ))
}

#[cfg(test)]
mod tests {
    use super::host_port;

    #[test]
    fn brackets_may_hold_an_address_of_either_family() {
        assert_eq!(host_port("[10.0.0.7]:5000").unwrap(), "10.0.0.7:5000");
        assert_eq!(host_port("[fd00::7]:5000").unwrap(), "[fd00::7]:5000");
        assert!(host_port("[node-1]:5000").is_err());
    }
}
