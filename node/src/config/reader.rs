//! Parses the text of each key into a typed value, and collects all errors.

use roomcast_platform::https::redacted;

use super::error::{ConfigError, ConfigErrors, Invalid, Origin};
use super::key::{Key, Section};
use super::keys::KEYS;
use super::sources::Sources;
use super::syntax::{Rule, Unset};

/// Reads keys one by one and records errors. An invalid value is replaced by the default, so that
/// the remaining keys are validated too. Such values never leave [`Reader::check`].
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) sources: Sources,
}

impl Reader {
    /// Runs `read` on the sources. If the configuration file cannot be parsed, no key is validated,
    /// because the keys in that file would be reported as missing.
    ///
    /// # Errors
    /// Returns all configuration errors at once.
    pub(super) fn check<T>(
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

    /// Reads one row of the table.
    pub(super) fn read<T>(&mut self, flag: &'static str, Rule { syntax, unset }: Rule<T>) -> T {
        // Quotes and templates add whitespace around values. In a path it may be intended.
        let given = self
            .text(flag)
            .map(|text| match Key::known(flag).is_path() {
                true => (syntax.parse)(text),
                false => (syntax.parse)(text.trim()),
            });
        if let Some(value) = self.accept(flag, given) {
            return value;
        }
        let is_development = self.text("mode").map(str::trim) == Some("development");
        let default = match &unset {
            Unset::Value(value) => return value(),
            Unset::ProductionText(_) if is_development => "off",
            Unset::Text(text) | Unset::ProductionText(text) => text,
        };
        (syntax.parse)(default).expect("a default is valid")
    }

    /// Returns a parsed value, or records its error.
    pub(super) fn accept<T>(
        &mut self,
        flag: &'static str,
        parsed: Option<Result<T, Invalid>>,
    ) -> Option<T> {
        parsed?.map_err(|invalid| self.reject(flag, invalid)).ok()
    }

    /// The keys of a section that are set.
    pub(super) fn given_keys(&self, section: Section) -> Vec<&'static str> {
        let in_section = KEYS.iter().filter(|key| key.section == section);
        let flags = in_section.map(|key| key.flag);
        flags.filter(|flag| self.is_given(flag)).collect()
    }

    pub(super) fn is_given(&self, flag: &str) -> bool {
        self.text(flag).is_some()
    }

    /// The text of a key that is set.
    pub(super) fn text(&self, flag: &str) -> Option<&str> {
        self.sources.get(flag).map(|given| given.text.as_str())
    }

    /// Records an error unless the key is set.
    pub(super) fn require(&mut self, flag: &'static str, example: &str) {
        if !self.is_given(flag) {
            let error = ConfigError::missing(Key::known(flag), example);
            self.sources.errors.push(error);
        }
    }

    /// Records an error for a key.
    pub(super) fn reject(&mut self, flag: &'static str, (mut problem, expected): Invalid) {
        let key = Key::known(flag);
        if key.value.contains("URL") {
            // Errors quote values between backticks.
            let parts = problem.split('`').zip([false, true].into_iter().cycle());
            let parts = parts.map(|(part, is_value)| match is_value {
                true => redacted(part),
                false => part.to_owned(),
            });
            problem = parts.collect::<Vec<_>>().join("`");
        }
        let origin = self.sources.get(flag).map(|given| given.origin.clone());
        self.sources.errors.push(ConfigError {
            key: key.path(),
            origin: origin.or(key.default.as_ref().map(|_| Origin::Default)),
            wrong: problem,
            right: expected,
        });
    }

    /// Records that a key conflicts with `others`. Does nothing if one of these keys already has an
    /// error, because the conflict may come from the default that replaces it.
    pub(super) fn reject_conflict(
        &mut self,
        flag: &'static str,
        others: &[&'static str],
        problem: Invalid,
    ) {
        let errors = &self.sources.errors;
        let has_error = |flag: &str| errors.iter().any(|it| it.key == Key::known(flag).path());
        if !has_error(flag) && !others.iter().any(|flag| has_error(flag)) {
            self.reject(flag, problem);
        }
    }
}
