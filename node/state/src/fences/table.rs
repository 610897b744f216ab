//! Assigns a status to every possible namespace name, with one rule per name or prefix.

use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;

use super::patterns::Pattern;
use super::{Location, NamespaceStatus};
use crate::format::{Decoded, SnapshotError, ValueReader, ValueWriter, Wire};
use crate::settings::is_namespace_pattern;

/// The memory of a rule without its text. Part of the format.
const RULE_BYTES: u64 = 80;

type Rules = OrdMap<Arc<str>, Rule>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Rule {
    status: NamespaceStatus,
    /// The pattern was closed in its own right, so it stays closed if a wider prefix is opened.
    is_suspended: bool,
}

/// The most specific rule applies. Only a suspension repeats the status that it would inherit.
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
        own.map(|it| it.status)
            .unwrap_or_else(|| self.inherited(pattern.text))
    }

    /// Returns the status of the longest prefix of a text.
    fn inherited(&self, mut text: &str) -> NamespaceStatus {
        while let Some((prefix, rule)) = self.prefixes.get_prev(text) {
            if text.starts_with(&**prefix) {
                return rule.status;
            }
            let shared = text.chars().zip(prefix.chars()).take_while(|(a, b)| a == b);
            text = &text[..shared.map(|(it, _)| it.len_utf8()).sum()];
        }
        NamespaceStatus::default()
    }

    /// Returns the status that a pattern would have without a rule of its own.
    fn parent(&self, pattern: Pattern<'_>) -> NamespaceStatus {
        let mut text = pattern.text.chars();
        if !pattern.is_name {
            text.next_back();
        }
        self.inherited(text.as_str())
    }

    /// Iterates over the rules that a pattern covers. A rule follows those that it inherits from.
    pub(super) fn within<'a>(
        &'a self,
        outer: Pattern<'a>,
    ) -> impl Iterator<Item = (Pattern<'a>, NamespaceStatus)> {
        self.rules(outer)
            .map(|(pattern, rule)| (pattern, rule.status))
    }

    fn rules<'a>(&'a self, outer: Pattern<'a>) -> impl Iterator<Item = (Pattern<'a>, Rule)> {
        let lists = [(&self.prefixes, false), (&self.names, true)];
        let lists = lists.into_iter().skip(usize::from(outer.is_name));
        lists.flat_map(move |(rules, is_name)| {
            rules
                .range::<_, str>((Bound::Included(outer.text), Bound::Unbounded))
                .take_while(move |(text, _)| outer.covers(text))
                .map(move |(text, rule)| (Pattern { text, is_name }, *rule))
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
        self.set(outer, change(before.get(outer)), false);
        for (pattern, rule) in before.rules(outer) {
            self.set(pattern, change(rule.status), rule.is_suspended);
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
        let is_suspended = is_own && status.is_closed;
        if is_suspended || self.inherited(pattern.text) != status {
            let rule = Rule {
                status,
                is_suspended,
            };
            self.rules_mut(pattern).insert(pattern.text.into(), rule);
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

/// The first byte is 0 if open, 1 if closed, and 2 for a suspension.
impl Wire for Rule {
    fn put(&self, out: &mut ValueWriter) {
        out.byte(u8::from(self.status.is_closed) + u8::from(self.is_suspended));
        self.status.location.put(out);
    }

    fn get(from: &mut ValueReader<'_>) -> Decoded<Self> {
        let closure @ 0..=2 = from.byte()? else {
            return Err(SnapshotError::Invalid("fence"));
        };
        let (is_closed, location) = (closure > 0, Location::get(from)?);
        Ok(Self {
            status: NamespaceStatus {
                is_closed,
                location,
            },
            is_suspended: closure == 2,
        })
    }
}

impl Wire for Table {
    fn put(&self, out: &mut ValueWriter) {
        out.count(self.names.len() + self.prefixes.len());
        for (pattern, rule) in self.rules(Pattern::ALL) {
            (pattern.written(), rule).put(out);
        }
    }

    fn get(from: &mut ValueReader<'_>) -> Decoded<Self> {
        let rules = Vec::<(Arc<str>, Rule)>::get(from)?;
        let (mut table, mut last) = (Self::default(), None);
        for (written, rule) in &rules {
            let pattern = Pattern::new(written);
            let order = Some((pattern.is_name, pattern.text));
            if !is_namespace_pattern(written) || std::mem::replace(&mut last, order) >= order {
                return Err(SnapshotError::Invalid("fence"));
            }
            table.set(pattern, rule.status, rule.is_suspended);
        }
        Ok(table)
    }
}
