//! Configuration errors. Each names the key, the problem and the expected value.

use std::fmt;
use std::path::PathBuf;

use super::key::Key;

/// Why a value is invalid: the problem, and the expected value.
pub(crate) type Invalid = (String, String);

/// The source of a value. Later variants take precedence.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Origin {
    /// The key's default.
    Default,
    /// The TOML file.
    File(PathBuf),
    /// A line of the cluster's document.
    Document(PathBuf, usize),
    /// An environment variable.
    Variable(String),
    /// A flag on the command line, without its dashes.
    Flag(&'static str),
    /// An argument of [`ServeConfig::with`](crate::ServeConfig::with) or its siblings.
    Application,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File(path) => write!(f, "file {}", path.display()),
            Self::Document(path, line) => write!(f, "{}, line {line}", path.display()),
            Self::Variable(name) => write!(f, "variable {name}"),
            Self::Flag(name) => write!(f, "flag --{name}"),
            Self::Application => f.write_str("set by the application"),
        }
    }
}

/// One configuration error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigError {
    /// Full name of the key, for example `engine.parser`.
    pub key: String,
    /// The source of the invalid value, or `None` if the key is missing.
    pub origin: Option<Origin>,
    /// The problem, as the end of a sentence that starts with the key.
    pub wrong: String,
    /// The expected value.
    pub right: String,
}

impl ConfigError {
    /// The error for a missing required key.
    pub(crate) fn missing(key: &Key, example: &str) -> Self {
        Self {
            key: key.path(),
            origin: None,
            wrong: "is missing".to_owned(),
            right: format!(
                "--{} {example}, the variable {} or {} in the configuration file",
                key.flag,
                key.variable(),
                key.path()
            ),
        }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.key)?;
        if let Some(origin) = &self.origin {
            write!(f, " ({origin})")?;
        }
        write!(f, " {}; expected: {}", self.wrong, self.right)
    }
}

/// All errors of a configuration, in the order of the key table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigErrors(pub Vec<ConfigError>);

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = if self.0.len() == 1 { "" } else { "s" };
        write!(
            f,
            "invalid configuration ({} error{plural}); nothing was started or changed",
            self.0.len()
        )?;
        for error in &self.0 {
            write!(f, "\n  {error}")?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigErrors {}
