//! A map from namespace names and patterns. A lookup scans only the patterns.

use std::collections::BTreeMap;

use crate::config::{Fit, NamespacePattern};

/// Values by name or pattern.
#[derive(Debug)]
pub(super) struct PatternMap<T> {
    entries: BTreeMap<String, (NamespacePattern, T)>,
    /// The keys with a wildcard, in order of insertion.
    wildcards: Vec<NamespacePattern>,
}

impl<T> Default for PatternMap<T> {
    fn default() -> Self {
        Self {
            entries: BTreeMap::new(),
            wildcards: Vec::new(),
        }
    }
}

impl<T> PatternMap<T> {
    pub(super) fn insert(&mut self, pattern: NamespacePattern, value: T) {
        let key = pattern.as_str().to_owned();
        if key.contains('*') && !self.entries.contains_key(&key) {
            self.wildcards.push(pattern.clone());
        }
        self.entries.insert(key, (pattern, value));
    }

    pub(super) fn remove(&mut self, pattern: &NamespacePattern) {
        self.entries.remove(pattern.as_str());
        self.wildcards.retain(|other| other != pattern);
    }

    pub(super) fn get(&self, pattern: &NamespacePattern) -> Option<&T> {
        self.entries.get(pattern.as_str()).map(|(_, value)| value)
    }

    pub(super) fn get_mut(&mut self, pattern: &NamespacePattern) -> Option<&mut T> {
        self.entries
            .get_mut(pattern.as_str())
            .map(|(_, value)| value)
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &(NamespacePattern, T)> {
        self.entries.values()
    }

    /// Returns the values whose key matches `namespace`, with the key's specificity.
    pub(super) fn matching<'a>(&'a self, namespace: &'a str) -> impl Iterator<Item = (Fit, &'a T)> {
        let exact = self.entries.get(namespace);
        let exact = exact.map(|(name, value)| (name.closeness(), value));
        let wildcards = self.wildcards.iter();
        let wildcards =
            wildcards.filter_map(|pattern| Some((pattern.fit(namespace)?, self.get(pattern)?)));
        exact.into_iter().chain(wildcards)
    }
}
