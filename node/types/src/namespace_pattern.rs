//! Patterns that select namespaces.

use crate::limits;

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

    /// Whether this is a plain name, without a wildcard.
    #[must_use]
    pub fn is_name(&self) -> bool {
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
}
