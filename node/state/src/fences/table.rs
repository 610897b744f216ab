//! Assigns a status to every possible namespace name, with one rule per name or prefix.

use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;

use super::NamespaceStatus;
use super::patterns::Pattern;
use crate::format::{Decoded, SnapshotError, ValueReader, ValueWriter, Wire};
use crate::settings::is_namespace_pattern;

/// The memory of a rule without its text. Part of the format.
const RULE_BYTES: u64 = 80;

type Rules = OrdMap<Arc<str>, NamespaceStatus>;

/// The most specific rule applies. No rule repeats the status that it would inherit.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Table {
    names: Rules,
    prefixes: Rules,
    pub(super) bytes: u64,
}

impl Table {
    /// Returns the status of a name, or of the names with a prefix that have no rule of their own.
    pub(super) fn get(&self, pattern: Pattern<'_>) -> NamespaceStatus {
        let own = self.names.get(pattern.text).filter(|_| pattern.is_name);
        own.copied().unwrap_or_else(|| self.inherited(pattern.text))
    }

    /// Returns the status of the longest prefix of a text.
    fn inherited(&self, mut text: &str) -> NamespaceStatus {
        while let Some((prefix, status)) = self.prefixes.get_prev(text) {
            if text.starts_with(&**prefix) {
                return *status;
            }
            let shared = text.chars().zip(prefix.chars()).take_while(|(a, b)| a == b);
            text = &text[..shared.map(|(it, _)| it.len_utf8()).sum()];
        }
        NamespaceStatus::default()
    }

    /// Iterates over the rules that a pattern covers. A rule follows those that it inherits from.
    pub(super) fn within<'a>(
        &'a self,
        outer: Pattern<'a>,
    ) -> impl Iterator<Item = (Pattern<'a>, NamespaceStatus)> {
        let lists = [(&self.prefixes, false), (&self.names, true)];
        let lists = lists.into_iter().skip(usize::from(outer.is_name));
        lists.flat_map(move |(rules, is_name)| {
            rules
                .range::<_, str>((Bound::Included(outer.text), Bound::Unbounded))
                .take_while(move |(text, _)| outer.covers(text))
                .map(move |(text, status)| (Pattern { text, is_name }, *status))
        })
    }

    /// Changes the status of every name that a pattern covers. Returns the number of rules visited.
    pub(super) fn update(
        &mut self,
        outer: Pattern<'_>,
        change: impl Fn(NamespaceStatus) -> NamespaceStatus,
    ) -> usize {
        let before = self.clone();
        let mut visited = 1;
        self.set(outer, change(before.get(outer)));
        for (pattern, status) in before.within(outer) {
            self.set(pattern, change(status));
            visited += 1;
        }
        visited
    }

    /// Like [`Self::update`], but a more specific pattern that was closed or opened in its own
    /// right stays so. An open one lasts only while a prefix around it is closed.
    pub(super) fn close_or_open(
        &mut self,
        outer: Pattern<'_>,
        change: impl Fn(NamespaceStatus) -> NamespaceStatus,
    ) -> usize {
        let before = self.clone();
        let mut visited = 1;
        self.set(outer, change(before.get(outer)), true);
        for (pattern, rule) in before.rules(outer).filter(|(it, _)| *it != outer) {
            let was_closed = rule.status.is_closed;
            let is_own = rule.is_suspended || was_closed != before.parent(pattern).is_closed;
            let mut status = change(rule.status);
            status.is_closed = match is_own {
                true => was_closed,
                false => self.parent(pattern).is_closed,
            };
            self.set(pattern, status, is_own);
            visited += 1;
        }
        visited
    }

    /// With `is_own`, a closed status is a suspension.
    fn set(&mut self, pattern: Pattern<'_>, status: NamespaceStatus, is_own: bool) {
        let bytes = RULE_BYTES + pattern.text.len() as u64;
        if self.rules_mut(pattern).remove(pattern.text).is_some() {
            self.bytes -= bytes;
        }
        if self.inherited(pattern.text) != status {
            self.rules_mut(pattern).insert(pattern.text.into(), status);
            self.bytes += bytes;
        }
    }

    fn rules_mut(&mut self, pattern: Pattern<'_>) -> &mut Rules {
        match pattern.is_name {
            true => &mut self.names,
            false => &mut self.prefixes,
        }
    }
}

impl Wire for Table {
    fn put(&self, out: &mut ValueWriter) {
        out.count(self.names.len() + self.prefixes.len());
        for (pattern, status) in self.within(Pattern::ALL) {
            (pattern.written(), status).put(out);
        }
    }

    fn get(from: &mut ValueReader<'_>) -> Decoded<Self> {
        let rules = Vec::<(Arc<str>, NamespaceStatus)>::get(from)?;
        let (mut table, mut last) = (Self::default(), None);
        for (written, status) in &rules {
            let pattern = Pattern::new(written);
            let order = Some((pattern.is_name, pattern.text));
            if !is_namespace_pattern(written) || std::mem::replace(&mut last, order) >= order {
                return Err(SnapshotError::Invalid("fence"));
            }
            table.set(pattern, *status);
        }
        Ok(table)
    }
}
