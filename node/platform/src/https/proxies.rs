//! Selects the proxy for a URL from `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.

use http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

use super::url::is_loopback;

/// The forward proxies for outgoing requests.
#[derive(Debug)]
pub struct Proxies {
    matcher: Matcher,
    /// `NO_PROXY` is set but empty, which asks for no exceptions.
    includes_loopback: bool,
}

impl Proxies {
    /// Connects directly to every server.
    pub fn none() -> Self {
        Self::from_variables(|_| None)
    }

    /// Reads this process's environment.
    pub fn from_env() -> Self {
        Self::from_variables(|name| std::env::var(name).ok())
    }

    pub(super) fn from_variables(get: impl Fn(&str) -> Option<String>) -> Self {
        // The upper-case name wins, unless its value is empty.
        let read = |name: &str| {
            let values = [get(name), get(&name.to_lowercase())].into_iter().flatten();
            let values = values.map(|value| value.trim().to_owned());
            values.min_by_key(String::is_empty)
        };
        let proxy = |variable: &str| {
            let value = read(variable).unwrap_or_default();
            if value.is_empty() || is_http_proxy(&value) {
                return value;
            }
            tracing::warn!(
                variable,
                "ignoring an invalid proxy; expected: http://HOST:PORT or https://HOST:PORT"
            );
            String::new()
        };
        let exceptions = read("NO_PROXY");
        let includes_loopback = exceptions.as_deref() == Some("");
        let mut exceptions = exceptions.unwrap_or_default();
        // The matcher applies `*` only to host names.
        if exceptions.split(',').any(|entry| entry.trim() == "*") {
            exceptions += ",0.0.0.0/0,::/0";
        }
        let matcher = Matcher::builder()
            .http(proxy("HTTP_PROXY"))
            .https(proxy("HTTPS_PROXY"))
            .no(exceptions)
            .build();
        Self {
            matcher,
            includes_loopback,
        }
    }

    /// Returns the proxy for `url`. A proxy on another machine never gets requests for loopback,
    /// because it would send them to its own machine.
    pub(super) fn select(&self, url: &Uri) -> Option<Intercept> {
        let proxy = self.matcher.intercept(url)?;
        let takes_loopback = self.includes_loopback && is_loopback(proxy.uri());
        (takes_loopback || !is_loopback(url)).then_some(proxy)
    }
}

fn is_http_proxy(value: &str) -> bool {
    value.parse().is_ok_and(|url: Uri| {
        url.host().is_some() && matches!(url.scheme_str(), None | Some("http" | "https"))
    })
}
