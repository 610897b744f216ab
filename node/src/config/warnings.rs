//! Finds settings that deserve a look, although they can be safe and intended. A recognized mistake
//! is an error instead (`mistakes`).
//!
//! The server log, `config check` and `status` all show [`ServeConfig::warnings`], followed by
//! [`KeyFiles::warnings`](super::KeyFiles::warnings). Only the second list follows changed files.

use std::fmt;

use roomcast_platform::process;
use roomcast_types::units::{show_bytes, show_mebibytes};

use super::key::Key;
use super::variables::UnknownVariable;
use super::{Mode, ServeConfig, is_public};

/// The data directory of every member has this file.
const IDENTITY_FILE: &str = "node.json";

/// A remark about one setting. It never stops a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Warning(String);

impl Warning {
    pub(super) fn new(flag: &'static str, problem: impl fmt::Display, expected: &str) -> Self {
        let key = Key::known(flag).path();
        Self(format!("{key} {problem}; expected: {expected}"))
    }

    /// Warns about a variable that nothing reads. Another program may need it.
    pub(super) fn of_variable(UnknownVariable { name, near }: UnknownVariable) -> Self {
        let hint = near.map(|near| format!("; did you mean {near}?"));
        let hint = hint.unwrap_or_default();
        Self(format!(
            "{name} is an unknown variable, and is ignored{hint}"
        ))
    }

    /// Writes the warning to the server log.
    pub(crate) fn log(&self) {
        tracing::warn!(warning = self.0, "a setting is probably a mistake");
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl ServeConfig {
    /// Returns the warnings about this configuration, before the node has opened its data.
    pub(crate) fn warnings(&self) -> Vec<Warning> {
        let own = [
            self.development_warning(),
            self.create_warning(),
            self.memory_warning(),
        ];
        let own = own.into_iter().flatten();
        own.chain(self.sources.source_warnings.iter().cloned())
            .collect()
    }

    /// A node in a container must listen on all addresses, and cannot see where they are published.
    fn development_warning(&self) -> Option<Warning> {
        let ports = [
            (self.listen.client, ""),
            (self.listen.api, ", unless the document has API tokens"),
        ];
        let (address, unless) = ports.into_iter().find(|(it, _)| is_public(it.ip()))?;
        let problem = format!(
            "is development, so any program that can reach {address} can read and publish in any \
             room{unless}"
        );
        let expected = "production, or a port that only this machine can reach";
        (self.mode == Mode::Development).then(|| Warning::new("mode", problem, expected))
    }

    fn create_warning(&self) -> Option<Warning> {
        let is_needless = self.creates
            && self.mode == Mode::Production
            && self.identity.data_dir.join(IDENTITY_FILE).exists();
        let problem = "is set although the cluster exists, so a lost or unmounted disk would start \
                       an empty cluster";
        is_needless.then(|| Warning::new("create", problem, "no value after the first start"))
    }

    /// The node uses the lower limit, so machines of several sizes can share a file.
    fn memory_warning(&self) -> Option<Warning> {
        let available = process::memory_max_bytes();
        let limit = self.memory_limit.filter(|limit| *limit > available)?;
        let (limit, available) = (show_bytes(limit), show_mebibytes(available));
        let problem = format!("is {limit}, but this machine or container has only {available}");
        let expected = "at most the available memory, or no value";
        Some(Warning::new("memory-limit", problem, expected))
    }
}
