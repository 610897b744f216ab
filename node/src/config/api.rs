//! The endpoints of the API port that need no token.

use super::error::Invalid;
use super::pairs;

/// The API endpoints that need no token. Neither names a customer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ApiOpen {
    /// `/metrics`.
    pub(crate) metrics: bool,
    /// `/v1/openapi.json` and gRPC reflection, which are identical on all nodes of a version.
    pub(crate) openapi: bool,
}

impl ApiOpen {
    /// The default: both endpoints are open.
    #[cfg(test)]
    pub(crate) const ALL: Self = Self {
        metrics: true,
        openapi: true,
    };
    /// Every endpoint requires a token.
    pub(crate) const NONE: Self = Self {
        metrics: false,
        openapi: false,
    };

    pub(super) fn parse(text: &str) -> Result<Self, Invalid> {
        let mut open = Self::NONE;
        if text == "none" {
            return Ok(open);
        }
        let expected = || "none, or a list of metrics and openapi".to_owned();
        for item in pairs::items(text) {
            match item {
                "metrics" => open.metrics = true,
                "openapi" => open.openapi = true,
                _ => {
                    return Err((
                        format!("has `{item}`, which is not a valid value"),
                        expected(),
                    ));
                }
            }
        }
        match open {
            Self::NONE => Err(("is empty".to_owned(), expected())),
            _ => Ok(open),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn api_open_is_a_list_of_routes_or_none() {
        let metrics = ApiOpen {
            metrics: true,
            ..ApiOpen::NONE
        };
        for (text, open) in [
            ("none", ApiOpen::NONE),
            ("metrics", metrics),
            ("openapi, metrics", ApiOpen::ALL),
        ] {
            assert_eq!(ApiOpen::parse(text).unwrap(), open, "{text}");
        }
        for text in ["", "none,metrics", "status", "all"] {
            assert!(ApiOpen::parse(text).is_err(), "{text}");
        }
    }
}
