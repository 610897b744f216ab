//! The owners of the namespaces that backends serve.

use roomcast_types::namespace_pattern::NamespacePattern;

use super::error::Invalid;
use super::pairs;

const FORM: &str = "a table of namespaces, each with the names of its API tokens, for example \
    { \"/chat\" = \"chat\", \"/game-*\" = \"games lobby\" }";

/// The names of the API tokens that may serve each namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct BackendOwners(Vec<(NamespacePattern, Vec<String>)>);

impl BackendOwners {
    /// The owner that stands for an embedded application. No token can have this name.
    pub(crate) const EMBEDDED: &str = "embedded";

    pub(super) fn parse(text: &str) -> Result<Self, Invalid> {
        let mut all: Vec<(NamespacePattern, Vec<String>)> = Vec::new();
        for (name, owners) in pairs::split(text, "an owner", FORM)? {
            let reject = |problem: String| (problem, FORM.to_owned());
            let pattern = NamespacePattern::parse(name)
                .map_err(|problem| reject(format!("has `{name}`, which {problem}")))?;
            if owners.is_empty() {
                return Err(reject(format!("has `{name}` without an owner")));
            }
            if all.iter().any(|(known, _)| *known == pattern) {
                return Err(reject(format!("lists `{name}` twice")));
            }
            let owners = owners.split_whitespace().map(str::to_owned);
            all.push((pattern, owners.collect()));
        }
        Ok(Self(all))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NamespacePattern, &[String])> {
        self.0.iter().map(|(it, owners)| (it, owners.as_slice()))
    }
}
