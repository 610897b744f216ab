//! Overrides of the retention settings for some namespaces.

use std::ops::RangeInclusive;
use std::sync::Arc;

use roomcast_proto::command;
use roomcast_types::limits;

pub(crate) const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The valid range of a retention time, in milliseconds.
pub(crate) const RETENTION_MS: RangeInclusive<u64> = 1..=366 * DAY_MS;

/// Retention overrides, sorted by pattern. There are none by default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionOverrides {
    namespaces: Option<Arc<[RetentionOverride]>>,
}

/// The retention of the namespaces that match a pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionOverride {
    /// A namespace name, or a prefix followed by `*`.
    pub namespaces: Arc<str>,
    /// The retention, in milliseconds of log time.
    pub retention_ms: u64,
    /// The retention of events that every session has acknowledged; 0 uses the group's setting.
    pub retention_min_ms: u64,
}

impl RetentionOverrides {
    /// No overrides.
    pub const NONE: Self = Self { namespaces: None };

    /// Converts the overrides of a command. Returns `None` if one is invalid, if two have the same
    /// pattern, or if there are too many.
    pub(crate) fn of_command(proposed: &command::RetentionOverrides) -> Option<Self> {
        let overrides = proposed.overrides.iter().map(|proposed| RetentionOverride {
            namespaces: proposed.namespaces.as_str().into(),
            retention_ms: proposed.retention_ms,
            retention_min_ms: proposed.retention_min_ms,
        });
        Self::of(overrides.collect())
    }

    /// Sorts and validates overrides, as [`Self::of_command`] does.
    pub(crate) fn of(mut overrides: Vec<RetentionOverride>) -> Option<Self> {
        overrides.sort_by(|one, other| one.namespaces.cmp(&other.namespaces));
        let twice = |pair: &[RetentionOverride]| pair[0].namespaces == pair[1].namespaces;
        if overrides.len() > limits::RETENTION_OVERRIDES_MAX
            || !overrides.iter().all(RetentionOverride::is_valid)
            || overrides.windows(2).any(twice)
        {
            return None;
        }
        Some(Self {
            namespaces: (!overrides.is_empty()).then(|| overrides.into()),
        })
    }

    /// Converts the overrides for a command.
    pub(crate) fn to_command(&self) -> command::RetentionOverrides {
        let overrides = self.iter().map(|one| command::RetentionOverride {
            namespaces: one.namespaces.to_string(),
            retention_ms: one.retention_ms,
            retention_min_ms: one.retention_min_ms,
        });
        command::RetentionOverrides {
            overrides: overrides.collect(),
        }
    }

    /// Iterates over the overrides, sorted by pattern.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &RetentionOverride> {
        self.namespaces.as_deref().unwrap_or_default().iter()
    }

    /// Returns the most specific override that matches a namespace.
    pub(crate) fn of_namespace(&self, namespace: &str) -> Option<&RetentionOverride> {
        let matching = self
            .iter()
            .filter_map(|one| Some((specificity(&one.namespaces, namespace)?, one)));
        matching
            .max_by_key(|(specificity, _)| *specificity)
            .map(|(_, one)| one)
    }
}

impl RetentionOverride {
    fn is_valid(&self) -> bool {
        is_namespace_pattern(&self.namespaces)
            && RETENTION_MS.contains(&self.retention_ms)
            && (self.retention_min_ms == 0 || RETENTION_MS.contains(&self.retention_min_ms))
    }
}

/// Whether a text is a namespace, or a prefix of namespaces followed by `*`.
#[must_use]
pub fn is_namespace_pattern(pattern: &str) -> bool {
    let name = pattern.strip_suffix('*').unwrap_or(pattern);
    name.starts_with('/') && !name.contains('*') && name.len() <= limits::NAMESPACE_NAME_BYTES_MAX
}

/// Returns how specifically a pattern matches a name, or `None` if it does not match.
pub(super) fn specificity(pattern: &str, name: &str) -> Option<usize> {
    match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix).then_some(prefix.len()),
        None => (pattern == name).then_some(usize::MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proposed(all: &[(&str, u64)]) -> command::RetentionOverrides {
        let one = |(namespaces, retention_ms): &(&str, u64)| command::RetentionOverride {
            namespaces: (*namespaces).to_owned(),
            retention_ms: *retention_ms,
            retention_min_ms: 0,
        };
        command::RetentionOverrides {
            overrides: all.iter().map(one).collect(),
        }
    }

    #[test]
    fn an_exact_name_wins_over_prefixes_and_a_longer_prefix_over_a_shorter_one() {
        let all = proposed(&[("/chat*", 3), ("/*", 1), ("/chat", 4), ("/ch*", 2)]);
        let overrides = RetentionOverrides::of_command(&all).unwrap();
        for (namespace, ms) in [
            ("/chat", 4),
            ("/chat/1", 3),
            ("/chats", 3),
            ("/chess", 2),
            ("/", 1),
            ("/a", 1),
        ] {
            let found = overrides.of_namespace(namespace).unwrap();
            assert_eq!(found.retention_ms, ms, "{namespace}");
        }
        let exact = RetentionOverrides::of_command(&proposed(&[("/a", 5)])).unwrap();
        assert_eq!(exact.of_namespace("/a").unwrap().retention_ms, 5);
        assert_eq!(exact.of_namespace("/a/b"), None);
        assert_eq!(RetentionOverrides::NONE.of_namespace("/a"), None);
    }

    #[test]
    fn overrides_have_a_canonical_order_in_their_command() {
        let all = proposed(&[("/b*", 2), ("/a", 1)]);
        let overrides = RetentionOverrides::of_command(&all).unwrap();
        assert_eq!(overrides.to_command(), proposed(&[("/a", 1), ("/b*", 2)]));
        let none = RetentionOverrides::of_command(&proposed(&[]));
        assert_eq!(none, Some(RetentionOverrides::NONE));
    }

    #[test]
    fn invalid_overrides_are_rejected() {
        let long = format!("/{}", "a".repeat(limits::NAMESPACE_NAME_BYTES_MAX));
        for absurd in [
            &[("/a", 0)][..],
            &[("/a", u64::MAX)],
            &[("a", 1)],
            &[("", 1)],
            &[("*", 1)],
            &[("/*a", 1)],
            &[("/a**", 1)],
            &[(&long, 1)],
            &[("/a", 1), ("/b", 1), ("/a", 2)],
        ] {
            let taken = RetentionOverrides::of_command(&proposed(absurd));
            assert_eq!(taken, None, "{absurd:?}");
        }
        let names = (0..=limits::RETENTION_OVERRIDES_MAX).map(|number| format!("/{number}"));
        let names: Vec<String> = names.collect();
        let all: Vec<_> = names.iter().map(|name| (name.as_str(), 1)).collect();
        assert_eq!(RetentionOverrides::of_command(&proposed(&all)), None);
        assert!(RetentionOverrides::of_command(&proposed(&all[1..])).is_some());
    }
}
