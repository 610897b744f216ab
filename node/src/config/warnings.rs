//! Finds settings that are valid but almost certainly wrong. With `strict`, most are errors.
//!
//! The server log, `config check` and `status` all show [`NodeConfig::warnings`], followed by
//! [`KeyFiles::warnings`](super::KeyFiles::warnings). Only the second list needs to read files.
//!
//! A new warning may be an error only if the mistake opens access to strangers. Otherwise, an
//! upgrade would stop nodes that work. An unprotected port is never an error, because the node
//! cannot see a firewall, and released versions start with such a port.
//!
//! The search reads the typed configuration, so it also covers values that an application has set.

use std::fmt;
use std::path::Path;

use roomcast_platform::https::redacted;
use roomcast_platform::process;
use roomcast_types::units::{show_bytes, show_mebibytes};

use super::error::{ConfigError, ConfigErrors};
use super::listen::Port;
use super::reader::{Reader, known};
use super::variables::UnknownVariable;
use super::{ApiOpen, ApiTokens, Mode, NodeConfig, Permissions};
use crate::auth::policy::has_placeholder;
use crate::auth::tokens::is_safe_source;

const AUDIENCE: &str = "jwt-audience";

/// A probable mistake in one setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Warning {
    /// The setting's flag. An unknown variable has none, and its `problem` is a whole sentence.
    flag: Option<&'static str>,
    problem: String,
    expected: &'static str,
    /// Whether `strict` makes an error of the warning.
    is_strict_error: bool,
}

impl Warning {
    pub(super) fn new(flag: &'static str, problem: String, expected: &'static str) -> Self {
        Self {
            flag: Some(flag),
            problem,
            expected,
            is_strict_error: true,
        }
    }

    /// Creates a warning that never stops a node.
    pub(super) fn advice(flag: &'static str, problem: String, expected: &'static str) -> Self {
        Self {
            is_strict_error: false,
            ..Self::new(flag, problem, expected)
        }
    }

    pub(crate) fn is_strict_error(&self) -> bool {
        self.is_strict_error
    }

    /// Returns the warnings about a policy file.
    pub(crate) fn of_policy(policy: &Permissions) -> Vec<Self> {
        let near_misses = policy.near_misses().into_iter().map(|miss| Self {
            is_strict_error: miss.admits_strangers,
            ..Self::new("policy-file", miss.problem, miss.expected)
        });
        let all = policy.warnings().into_iter();
        all.map(|(problem, expected)| Self::new("policy-file", problem, expected))
            .chain(near_misses)
            .collect()
    }

    /// Warns if the holder of a limited token can learn of other namespaces by omitting it.
    pub(crate) fn of_api(tokens: &ApiTokens, open: ApiOpen) -> Option<Self> {
        let problem = "includes status, which names namespaces to every caller, although some API \
            tokens are limited to their own";
        (open.status && tokens.has_limited()).then(|| {
            Self::new(
                "api-open",
                problem.to_owned(),
                "none, or a list without status",
            )
        })
    }

    /// Warns that a starting node reads `name` in the working directory instead of `shadowed`.
    pub(super) fn of_shadowed_file(flag: &'static str, name: &str, shadowed: &Path) -> Self {
        let problem = format!(
            "is ambiguous: `{name}` in the working directory takes precedence over `{}`",
            shadowed.display()
        );
        Self::new(flag, problem, "an absolute path, or only one of the two")
    }

    /// Warns about a variable that nothing reads. Another program may need it, so it stops no node.
    pub(super) fn of_variable(UnknownVariable { name, near }: UnknownVariable) -> Self {
        let hint = near.map(|near| format!("; did you mean {near}?"));
        let hint = hint.unwrap_or_default();
        Self {
            flag: None,
            problem: format!("{name} is an unknown variable, and is ignored{hint}"),
            expected: "",
            is_strict_error: false,
        }
    }

    /// Writes the warning to the server log.
    pub(crate) fn log(&self) {
        let warning = self.to_string();
        tracing::warn!(warning, "a setting is probably a mistake");
    }

    /// The error that `strict` makes of the warning.
    pub(crate) fn to_error(&self) -> ConfigError {
        ConfigError {
            key: self.flag.map(|flag| known(flag).path()).unwrap_or_default(),
            origin: None,
            wrong: self.problem.clone(),
            right: format!("{} (strict is on)", self.expected),
        }
    }

    /// Records that error, if there is one.
    pub(super) fn reject(&self, reader: &mut Reader) {
        let Some(flag) = self.flag.filter(|_| self.is_strict_error) else {
            return;
        };
        let ConfigError { wrong, right, .. } = self.to_error();
        match flag {
            // An invalid audience, or issuers without one, already have an error.
            AUDIENCE => reader.reject_conflict(AUDIENCE, &["jwt-issuers"], (wrong, right)),
            flag => reader.reject(flag, (wrong, right)),
        }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(key) = self.flag.map(|flag| known(flag).path()) else {
            return f.write_str(&self.problem);
        };
        write!(f, "{key} {}; expected: {}", self.problem, self.expected)
    }
}

impl NodeConfig {
    /// Returns the warnings about this configuration and its policy.
    pub(crate) fn warnings(&self, policy: &Permissions) -> Vec<Warning> {
        let mut all = self.source_warnings.clone();
        if self.jwt.is_given() && self.jwt.audience.is_empty() {
            let problem = "is not set, so tokens that the same key has signed for another \
                application or purpose are accepted";
            let expected = "the `aud` claim of your clients' tokens";
            all.push(Warning::new(AUDIENCE, problem.to_owned(), expected));
        }
        for (flag, pattern) in self.patterns() {
            let (why, expected) = if flag == "retention-by-namespace" && pattern.contains('#') {
                (
                    "which is read as a namespace",
                    "rules for rooms in retention_by_room",
                )
            } else if has_placeholder(&pattern) {
                (
                    "whose braces are literal text",
                    "a name, or a prefix followed by *",
                )
            } else {
                continue;
            };
            all.push(Warning::new(
                flag,
                format!("has `{pattern}`, {why}"),
                expected,
            ));
        }
        if let Some(tokens) = &self.api.tokens {
            all.extend(Warning::of_api(tokens, self.api.open));
            all.extend(tokens.warnings());
        }
        all.extend(Warning::of_policy(policy));
        all.extend(self.size_warnings());
        // Reports show only the first warnings, and a policy can have any number.
        all.sort_by_key(|warning| !warning.is_strict_error);
        let mut first = self.port_warnings();
        first.extend(self.key_source_warnings());
        first.extend(self.admin_ui_warning());
        first.extend(self.data_dir_warning());
        [first, all].concat()
    }

    /// Finds the ports that strangers can reach and use.
    fn port_warnings(&self) -> Vec<Warning> {
        let mut all = Vec::new();
        if let Some(address) = self.listen.exposed(Port::Api)
            && self.api.tokens.is_none()
        {
            let action = match self.mode {
                Mode::Development => "use the whole API",
                Mode::Production => "drain the node, transfer leadership and start snapshots",
            };
            let problem =
                format!("is not set, so anyone who can reach the API port {address} can {action}");
            let expected = "a token file, a private api_addr, or api in firewalled_ports";
            all.push(Warning::advice("api-token-file", problem, expected));
        }
        if let Some(address) = self.listen.exposed(Port::Client)
            && self.mode == Mode::Development
        {
            let problem = format!(
                "is development, so anyone who can reach the client port {address} can join and \
                 publish to any room"
            );
            let expected = "production, a private client_addr, or client in firewalled_ports";
            all.push(Warning::advice("mode", problem, expected));
        }
        all
    }

    /// Finds the key sets that are fetched without TLS.
    fn key_source_warnings(&self) -> impl Iterator<Item = Warning> {
        let issuers = self.jwt.issuers.iter();
        let urls = issuers.filter_map(|issuer| self.jwt.jwks_url(issuer));
        urls.filter(|url| !is_safe_source(url)).map(|url| {
            let problem = format!(
                "has `{}`, which is fetched without TLS: an attacker on that network can forge \
                 tokens",
                redacted(url)
            );
            Warning::advice("jwt-jwks-urls", problem, "an https URL")
        })
    }

    fn admin_ui_warning(&self) -> Option<Warning> {
        let is_locked = self.mode == Mode::Production && self.api.tokens.is_none();
        (self.observing.admin_ui.is_some() && is_locked).then(|| {
            let problem = "rejects all logins without API tokens".to_owned();
            Warning::advice("admin-ui", problem, "api_token_file as well")
        })
    }

    fn data_dir_warning(&self) -> Option<Warning> {
        let problem = format!(
            "is relative, which means creating an empty data directory in the working directory \
             at startup, not beside the configuration file: `{}`",
            self.new_data_dir.as_ref()?.display()
        );
        Some(Warning::advice("data-dir", problem, "an absolute path"))
    }

    /// Finds sizes whose unit is probably wrong.
    fn size_warnings(&self) -> Vec<Warning> {
        let mut all = Vec::new();
        if self.cluster.retention_bytes < u64::from(self.cluster.event_bytes_max) {
            let size = show_bytes(self.cluster.retention_bytes);
            let problem = format!("is {size}, so one event can evict a namespace's whole history");
            let expected = "a size above event_bytes_max, for example 256MiB";
            all.push(Warning::advice("retention-bytes", problem, expected));
        }
        if let Some(limit) = self.memory_limit
            && let available = process::memory_max_bytes()
            && limit > available
        {
            let (limit, available) = (show_bytes(limit), show_mebibytes(available));
            let problem = format!("is {limit}, but this machine or container has only {available}");
            let expected = "at most the available memory, or no value";
            all.push(Warning::advice("memory-limit", problem, expected));
        }
        all
    }

    /// Fails if `strict` is on and rejects a warning.
    pub(crate) fn enforce_strict(&self, policy: &Permissions) -> Result<(), ConfigErrors> {
        let errors: Vec<_> = self
            .warnings(policy)
            .iter()
            .filter(|warning| warning.is_strict_error)
            .map(Warning::to_error)
            .collect();
        match self.is_strict && !errors.is_empty() {
            true => Err(ConfigErrors(errors)),
            false => Ok(()),
        }
    }

    /// Every pattern for namespaces or rooms outside the policy, after the flag that holds it.
    fn patterns(&self) -> Vec<(&'static str, String)> {
        let mut all = Vec::new();
        for rule in self.cluster.retention_by_namespace.to_proto().overrides {
            all.push(("retention-by-namespace", rule.namespaces));
        }
        for rule in &self.cluster.retention_by_room {
            all.push((
                "retention-by-room",
                format!("{}#{}", rule.namespaces, rule.rooms),
            ));
        }
        for hook in &self.webhooks.hooks {
            all.push(("webhooks", hook.namespaces.as_str().to_owned()));
        }
        for (namespaces, _) in &self.backends.policies {
            all.push(("backend-policies", namespaces.as_str().to_owned()));
        }
        all
    }
}
