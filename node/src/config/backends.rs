//! The fallback for a namespace that has no backend connected.

use roomcast_types::namespace_pattern::NamespacePattern;

use super::error::Invalid;
use super::keys::BackendsSection;
use super::pairs;

const POLICIES_FORM: &str = "NAMESPACE=POLICY pairs separated by commas, for example \
     /chat=wait,/game-*=refuse,/lab=builtin";

/// The fallback for a namespace's clients while no backend serves it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Policy {
    /// Clients wait for a limited time. After that, a connect is deferred and an event fails with
    /// `unavailable`.
    Wait,
    /// A connect is rejected, and an event fails with `unavailable`.
    Refuse,
    /// The built-in handler serves the clients.
    Builtin,
}

impl BackendsSection {
    /// Whether `namespace` has a fallback under its own name, and not only through a pattern.
    pub(crate) fn names(&self, namespace: &str) -> bool {
        let mut policies = self.policies.iter();
        policies.any(|(pattern, _)| pattern.is_name() && pattern.fit(namespace).is_some())
    }

    /// Returns the configured fallback of the most specific pattern that matches `namespace`.
    pub(crate) fn policy(&self, namespace: &str) -> Option<Policy> {
        let fitting = self.policies.iter().filter_map(|(pattern, policy)| {
            let fit = pattern.fit(namespace)?;
            Some((fit, *policy))
        });
        fitting
            .max_by_key(|(fit, _)| *fit)
            .map(|(_, policy)| policy)
    }
}

pub(super) fn policies(text: &str) -> Result<Vec<(NamespacePattern, Policy)>, Invalid> {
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
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_name_wins_over_patterns_and_the_longest_pattern_over_shorter_ones() {
        let config = BackendsSection {
            policies: policies("/*=wait,/game-*=refuse,/game-1=builtin").unwrap(),
            wait: Duration::ZERO,
            call_timeout: Duration::ZERO,
        };
        assert_eq!(config.policy("/game-1"), Some(Policy::Builtin));
        assert_eq!(config.policy("/game-2"), Some(Policy::Refuse));
        assert_eq!(config.policy("/x"), Some(Policy::Wait));
    }
}
