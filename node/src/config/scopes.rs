//! The scopes of API tokens, and the namespaces to which a token is limited.

use super::NamespacePattern;

/// A group of API operations that a token can be allowed to use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Publishing events to clients and to the applications on other nodes.
    Publish,
    /// Reading the cluster status, sockets, rooms, members and history, and following a namespace.
    Read,
    /// Changing the rooms and data of sockets, and disconnecting them.
    Sockets,
    /// Serving namespaces over a stream.
    Backend,
    /// Operator commands.
    Operate,
}

impl Scope {
    /// All scopes, in the order in which messages list them.
    pub(crate) const ALL: [Self; 5] = [
        Self::Publish,
        Self::Read,
        Self::Sockets,
        Self::Backend,
        Self::Operate,
    ];

    /// The scope's name in token files, errors and metrics.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Publish => "publish",
            Self::Read => "read",
            Self::Sockets => "sockets",
            Self::Backend => "backend",
            Self::Operate => "operate",
        }
    }

    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// A set of scopes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Scopes(u8);

impl Scopes {
    /// All scopes, including those that later versions add.
    pub(crate) const ALL: Self = Self(u8::MAX);

    /// Parses a comma-separated list of scope names, or `all`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        if text == "all" {
            return Some(Self::ALL);
        }
        let mut scopes = Self(0);
        for name in text.split(',') {
            let scope = Scope::ALL.into_iter().find(|scope| scope.name() == name)?;
            scopes.0 |= scope.bit();
        }
        Some(scopes)
    }

    pub(crate) const fn has(self, scope: Scope) -> bool {
        self.0 & scope.bit() != 0
    }
}

/// The namespaces of a limited token: at least one name, or prefix followed by `*`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TokenNamespaces(Vec<String>);

impl TokenNamespaces {
    pub(super) fn parse(patterns: &[&str]) -> Option<Self> {
        let is_valid = |text: &&str| {
            let stem = text.strip_suffix('*').unwrap_or(text);
            NamespacePattern::parse(text).is_ok() && !stem.contains(['*', '{', '}'])
        };
        let are_valid = !patterns.is_empty() && patterns.iter().all(is_valid);
        are_valid.then(|| Self(patterns.iter().map(|it| (*it).to_owned()).collect()))
    }

    pub(crate) fn patterns(&self) -> &[String] {
        &self.0
    }

    /// Whether the token may use a namespace, or every namespace that a pattern matches.
    pub(crate) fn cover(&self, name: &str) -> bool {
        self.0.iter().any(|pattern| covers(pattern, name))
    }
}

/// Whether `outer` matches every namespace that `inner` matches. `outer` may end with `*`.
pub(crate) fn covers(outer: &str, inner: &str) -> bool {
    match outer.strip_suffix('*') {
        Some(prefix) => inner.starts_with(prefix),
        None => outer == inner,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_is_covered_only_if_all_its_namespaces_are() {
        let own = TokenNamespaces::parse(&["/acme", "/shop-*"]).unwrap();
        for name in ["/acme", "/shop-", "/shop-1", "/shop-*", "/shop-*/x"] {
            assert!(own.cover(name), "{name}");
        }
        for name in [
            "", "/", "*", "/acme2", "/acme*", "/Acme", "/shop*", "*/shop-",
        ] {
            assert!(!own.cover(name), "{name}");
        }
    }

    #[test]
    fn a_scope_list_grants_exactly_the_named_scopes() {
        let some = Scopes::parse("read,publish").unwrap();
        let has = Scope::ALL.map(|scope| some.has(scope));
        assert_eq!(has, [true, true, false, false, false]);
        let all = Scopes::parse("all").unwrap();
        assert!(Scope::ALL.into_iter().all(|scope| all.has(scope)));
        for problem in ["", "read,", "Read", "read;publish", "read,all", "write"] {
            assert_eq!(Scopes::parse(problem), None, "{problem}");
        }
    }
}
