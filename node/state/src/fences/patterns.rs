//! The names and prefixes that one change of the fences selects.

use crate::settings::is_namespace_pattern;

/// The most patterns of one change. Part of the format.
pub const FENCE_PATTERNS_MAX: usize = 10_000;

/// A namespace's name, or a prefix of names. A prefix sorts before everything that it covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pattern<'a> {
    /// The name, or the prefix without its `*`.
    pub(super) text: &'a str,
    pub(super) is_name: bool,
}

impl<'a> Pattern<'a> {
    pub(super) const ALL: Self = Self {
        text: "/",
        is_name: false,
    };

    pub(super) fn new(written: &'a str) -> Self {
        let prefix = written.strip_suffix('*');
        Self {
            text: prefix.unwrap_or(written),
            is_name: prefix.is_none(),
        }
    }

    pub(super) fn covers(self, name: &str) -> bool {
        name == self.text || !self.is_name && name.starts_with(self.text)
    }

    pub(super) fn written(self) -> String {
        format!("{}{}", self.text, if self.is_name { "" } else { "*" })
    }
}

/// Sorted patterns that do not overlap, so that a change visits each rule once.
#[derive(Debug)]
pub(crate) struct Patterns<'a>(pub(super) Vec<Pattern<'a>>);

impl<'a> Patterns<'a> {
    /// Returns `None` if a pattern is malformed or there are too many.
    pub(crate) fn parse(written: &'a [String]) -> Option<Self> {
        let is_valid = written.iter().all(|it| is_namespace_pattern(it));
        (is_valid && written.len() <= FENCE_PATTERNS_MAX).then_some(())?;
        let mut all: Vec<Pattern<'a>> = written.iter().map(|it| Pattern::new(it)).collect();
        all.sort_unstable();
        all.dedup_by(|later, earlier| earlier.covers(later.text));
        Some(Self(all))
    }

    pub(crate) fn all() -> Self {
        Self(vec![Pattern::ALL])
    }

    pub(crate) fn cover(&self, name: &str) -> bool {
        let before = &self.0[..self.0.partition_point(|it| it.text <= name)];
        before.last().is_some_and(|it| it.covers(name))
    }
}
