//! The scopes of API tokens.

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

#[cfg(test)]
mod tests {
    use super::*;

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
