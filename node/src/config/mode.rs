//! The `mode` setting.

/// What clients can access by default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Nothing is accessible unless it is explicitly allowed.
    Production,
    /// The `pubsub` handler serves every namespace to loopback pages, and the demo page is on.
    Development,
}

impl Mode {
    pub(super) const NAMES: [(&str, Self); 2] = [
        (Self::Production.name(), Self::Production),
        (Self::Development.name(), Self::Development),
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Production => "production",
            Self::Development => "development",
        }
    }
}
