//! Backend settings: timeouts, and the fallback for a namespace that has no backend connected.

use std::time::Duration;

use roomcast_types::limits;

use super::pairs;
use super::reader::{Invalid, Reader};

const POLICIES_FORM: &str = "NAMESPACE=POLICY pairs separated by commas, for example \
     /chat=wait,/game-*=refuse,/lab=builtin";

/// A namespace name, or a pattern in which `*` matches any characters.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct NamespacePattern(String);

/// How specific a match is. An exact name ranks above patterns, and a longer pattern above a
/// shorter one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fit {
    is_name: bool,
    length: usize,
}

impl NamespacePattern {
    /// Parses a name or a pattern.
    ///
    /// # Errors
    /// The text starts with neither `/` nor `*`, is too long, or has characters that are not
    /// allowed in a namespace.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        if !text.starts_with(['/', '*']) {
            return Err("does not start with a slash");
        }
        if text.len() > limits::NAMESPACE_NAME_BYTES_MAX {
            return Err("is too long");
        }
        if text.contains([',', '?']) || text.contains(char::is_control) {
            return Err("contains a comma, a question mark or a control character");
        }
        Ok(Self(text.to_owned()))
    }

    /// The pattern as it was written.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the rank of the match if the pattern matches `name`.
    #[must_use]
    pub fn fit(&self, name: &str) -> Option<Fit> {
        let fits = match self.is_name() {
            true => self.0 == name,
            false => matches(&self.0, name),
        };
        fits.then(|| self.closeness())
    }

    /// The rank of this pattern, which is the same for every name that it matches.
    #[must_use]
    pub fn closeness(&self) -> Fit {
        Fit {
            is_name: self.is_name(),
            length: self.0.len(),
        }
    }

    fn is_name(&self) -> bool {
        !self.0.contains('*')
    }
}

/// Matches a pattern with `*` wildcards. The earliest occurrence of each literal part is as good as
/// any later one, so no backtracking is needed.
fn matches(pattern: &str, name: &str) -> bool {
    let (first, rest) = pattern.split_once('*').unwrap_or((pattern, ""));
    let Some(mut name) = name.strip_prefix(first) else {
        return false;
    };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    for part in middle.split('*') {
        match name.split_once(part) {
            Some((_, after)) => name = after,
            None => return false,
        }
    }
    name.ends_with(last)
}

/// The fallback for a namespace's clients while no backend serves it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// Clients wait for a limited time. After that, a connect is deferred and an event fails with
    /// `unavailable`.
    Wait,
    /// A connect is rejected, and an event fails with `unavailable`.
    Refuse,
    /// The built-in handler serves the clients.
    Builtin,
}

/// How this node treats backends, which serve namespaces over a gRPC stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackendConfig {
    /// The configured fallbacks, in the order given.
    pub policies: Vec<(NamespacePattern, Policy)>,
    /// How long clients wait for a backend.
    pub wait: Duration,
    /// How long a backend may take for one call.
    pub call_timeout: Duration,
}

impl BackendConfig {
    pub(crate) fn read(reader: &mut Reader) -> Self {
        let second = Duration::from_secs(1);
        let policies = reader.optional("backend-policies", policies);
        Self {
            policies: policies.unwrap_or_default(),
            wait: reader.duration("backend-wait", Duration::ZERO..=300 * second),
            call_timeout: reader.duration("backend-call-timeout", second..=600 * second),
        }
    }

    /// Returns the configured fallback of the most specific pattern that matches `namespace`.
    #[must_use]
    pub fn policy(&self, namespace: &str) -> Option<Policy> {
        let fitting = self.policies.iter().filter_map(|(pattern, policy)| {
            let fit = pattern.fit(namespace)?;
            Some((fit, *policy))
        });
        fitting
            .max_by_key(|(fit, _)| *fit)
            .map(|(_, policy)| policy)
    }
}

fn policies(text: &str) -> Result<Vec<(NamespacePattern, Policy)>, Invalid> {
    let mut policies: Vec<(NamespacePattern, Policy)> = Vec::new();
    for (name, value) in pairs::split(text, "a policy", POLICIES_FORM)? {
        let reject = |problem: String| (problem, POLICIES_FORM.to_owned());
        let pattern = NamespacePattern::parse(name)
            .map_err(|problem| reject(format!("has `{name}`, which {problem}")))?;
        let policy = match value {
            "wait" => Policy::Wait,
            "refuse" => Policy::Refuse,
            "builtin" => Policy::Builtin,
            _ => {
                return Err(reject(format!(
                    "has `{value}`, which is not a valid policy"
                )));
            }
        };
        if policies.iter().any(|(known, _)| *known == pattern) {
            return Err(reject(format!("lists `{name}` twice")));
        }
        policies.push((pattern, policy));
    }
    Ok(policies)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_characters_and_nothing_else_does() {
        for (pattern, name, fits) in [
            ("/chat", "/chat", true),
            ("/chat", "/chat2", false),
            ("/game-*", "/game-", true),
            ("/game-*", "/game-7/x", true),
            ("/game-*", "/gam", false),
            ("*", "/", true),
            ("/*/end", "/a/b/end", true),
            ("/*/end", "/end", false),
            ("/a*b*c", "/axbxbxc", true),
            ("/a*b*c", "/acb", false),
            ("/ab*ba", "/aba", false),
            ("/a**b", "/ab", true),
        ] {
            let pattern = NamespacePattern::parse(pattern).unwrap();
            assert_eq!(pattern.fit(name).is_some(), fits, "{pattern:?} {name}");
        }
    }

    #[test]
    fn a_name_wins_over_patterns_and_the_longest_pattern_over_shorter_ones() {
        let config = BackendConfig {
            policies: policies("/*=wait,/game-*=refuse,/game-1=builtin").unwrap(),
            wait: Duration::ZERO,
            call_timeout: Duration::ZERO,
        };
        assert_eq!(config.policy("/game-1"), Some(Policy::Builtin));
        assert_eq!(config.policy("/game-2"), Some(Policy::Refuse));
        assert_eq!(config.policy("/x"), Some(Policy::Wait));
    }
}
