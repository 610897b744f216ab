//! A section's header that contains claims, such as `/org-{org}`.
//!
//! The values are read from the namespace's name, without a look at any token. Each namespace thus
//! has one owner, whichever values customers choose.

use std::ops::Range;

use roomcast_types::limits;

use super::mistakes::has_placeholder;
use super::ownership::splits_uuid;
use super::pattern::{Part, Pattern, expand};
use crate::auth::jwt::Claims;

/// With `/`, a value would name a namespace below that of another value. With `*`, its namespace
/// would be a pattern for other namespaces in API tokens and commands.
const RESERVED: [char; 2] = ['/', '*'];

/// Fixed texts that alternate with claims. The first part is a text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Binding {
    pub(super) parts: Vec<Part>,
    /// Whether the header ends with `*`.
    pub(super) is_prefix: bool,
}

/// What matches one byte of a name. A later variant is more specific.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Match {
    Star,
    Value,
    Text,
}

impl Binding {
    /// Returns `None` for a header without claims.
    pub(super) fn parse(header: &str) -> Result<Option<Self>, String> {
        if !has_placeholder(&header.replace("{{", "")) {
            return Ok(None);
        }
        let Pattern::Rooms { parts, is_prefix } = Pattern::parse(header)? else {
            return Ok(None);
        };
        let is_claim = |part: &Part| matches!(part, Part::Claim(_));
        if parts.windows(2).any(|pair| pair.iter().all(is_claim))
            || is_prefix && parts.last().is_some_and(is_claim)
        {
            return Err("needs a separator after each claim, as in /org-{org}/*".to_owned());
        }
        Ok(Some(Self { parts, is_prefix }))
    }

    /// Whether two headers differ only in the names of their claims.
    pub(super) fn has_shape_of(&self, other: &Self) -> bool {
        let mut pairs = self.parts.iter().zip(&other.parts);
        (self.parts.len(), self.is_prefix) == (other.parts.len(), other.is_prefix)
            && pairs.all(|(a, b)| a == b || matches!((a, b), (Part::Claim(_), Part::Claim(_))))
    }

    pub(super) fn matches(&self, name: &str) -> bool {
        self.read(name, |_, _| {}).is_some()
    }

    /// Ranks a match. At the first difference, text wins over a value, as it does for rooms.
    pub(super) fn rank(&self, name: &str) -> Option<Vec<Match>> {
        let mut rank = vec![Match::Text; name.len() + 1];
        let end = self.read(name, |_, value| rank[value].fill(Match::Value))?;
        if self.is_prefix {
            rank[end..].fill(Match::Star);
        }
        Some(rank)
    }

    /// Returns the header's first claim, and its value in a name.
    pub(super) fn first_value<'a>(&'a self, name: &'a str) -> Option<(&'a str, &'a str)> {
        let mut first = None;
        self.read(name, |claim, value| {
            first = first.or(Some((claim, &name[value])))
        })?;
        first
    }

    /// Says why a token does not own a namespace that the header matches.
    pub(super) fn problem(&self, name: &str, claims: &Claims) -> Option<String> {
        let mut values = Vec::new();
        self.read(name, |claim, value| values.push((claim, &name[value])));
        values.into_iter().find_map(|(claim, value)| {
            let own = claims.texts(claim);
            if own.is_empty() {
                Some(format!("the token has no claim `{claim}`"))
            } else if value.contains(RESERVED) {
                Some(format!("the value {value:?} for `{claim}` contains / or *"))
            } else {
                let lacks = own.iter().all(|text| text != value);
                lacks.then(|| format!("the claim `{claim}` must be {value:?}"))
            }
        })
    }

    /// Substitutes a token's values into the header, for display.
    pub(super) fn names(&self, claims: &Claims) -> Vec<String> {
        let all = expand(&self.parts, claims, limits::GRANTED_ROOMS_MAX).unwrap_or_default();
        let star = if self.is_prefix { "*" } else { "" };
        all.into_iter().map(|one| one.name + star).collect()
    }

    /// Reports the place of each value in a name, and returns where the last part ends. A value
    /// ends as early as it can, but not inside a UUID.
    fn read<'a>(
        &'a self,
        name: &str,
        mut found: impl FnMut(&'a str, Range<usize>),
    ) -> Option<usize> {
        let has = |at: usize, text: &str| name.get(at..).is_some_and(|it| it.starts_with(text));
        let mut at = 0;
        for (index, part) in self.parts.iter().enumerate() {
            let end = match (part, &self.parts[index + 1..]) {
                (Part::Text(text), _) => has(at, text).then_some(at + text.len()),
                (_, [Part::Text(last)]) if !self.is_prefix => {
                    name.strip_suffix(last.as_str()).map(str::len)
                }
                (_, [Part::Text(next), ..]) => {
                    (at + 1..name.len()).find(|end| has(*end, next) && !splits_uuid(name, *end))
                }
                _ => Some(name.len()),
            };
            let end = end.filter(|end| *end > at)?;
            if let Part::Claim(claim) = part {
                found(claim, at..end);
            }
            at = end;
        }
        Some(at)
    }
}
