//! Keeps web pages away from the ports that need no credentials.
//!
//! Any page can make its browser call a loopback address. The request then has the page's `Origin`,
//! or, if the page's own name resolves to that address (DNS rebinding), the page's `Host`.

use std::net::IpAddr;

use http::Request;
use http::header::{HOST, ORIGIN};

use super::{CorsOrigins, Mode, ServeConfig};

/// The origins and hosts that a node in development mode serves, in addition to loopback.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Sites {
    origins: Vec<String>,
    hosts: Vec<String>,
}

impl ServeConfig {
    /// Returns the sites to which the node is restricted while no origin is listed, or `None` if it
    /// serves all. An operator who binds a port to one address has listed that address.
    pub(crate) fn bound_sites(&self) -> Option<Sites> {
        let bound = [self.listen.client.ip(), self.listen.api.ip()].into_iter();
        let bound = bound.filter(|ip| !ip.is_unspecified());
        (self.mode == Mode::Development).then(|| Sites {
            origins: Vec::new(),
            hosts: bound.map(|ip| ip.to_string()).collect(),
        })
    }
}

impl Sites {
    /// Adds a document's `cors_origins`. Returns `None` if they allow all sites.
    pub(crate) fn and(&self, listed: Option<&CorsOrigins>) -> Option<Self> {
        let origins = match listed {
            Some(CorsOrigins::Any) => return None,
            Some(CorsOrigins::Listed(origins)) => &origins[..],
            Some(CorsOrigins::Off) | None => &[],
        };
        let mut sites = self.clone();
        for origin in origins {
            sites.hosts.push(host_of(origin).to_owned());
            sites.origins.push(origin.clone());
        }
        Some(sites)
    }

    /// Checks the `Host` and the `Origin` of a request.
    ///
    /// # Errors
    /// The message for the caller. It quotes neither header.
    pub(crate) fn check<B>(&self, request: &Request<B>) -> Result<(), &'static str> {
        let is_listed = |host: &str| self.hosts.iter().any(|it| it.eq_ignore_ascii_case(host));
        let host = authority(request).map(host_of);
        if !host.is_none_or(|host| is_loopback(host) || is_listed(host)) {
            return Err(
                "in development mode, the Host of a request must be loopback; to use \
                another name or address, list its URL in the document's cors_origins",
            );
        }
        let is_served = |origin: &str| {
            is_loopback(host_of(origin)) || self.origins.iter().any(|it| it == origin)
        };
        match origin(request).is_none_or(is_served) {
            true => Ok(()),
            false => Err(
                "in development mode, the Origin of a request must be loopback; to use \
                another origin, list it in the document's cors_origins",
            ),
        }
    }
}

/// Whether a request names a loopback host, and comes from no page other than the port's own.
pub(crate) fn names_loopback<B>(request: &Request<B>) -> bool {
    let authority = authority(request);
    let is_own = |origin: &str| {
        let rest = origin.split_once("://");
        rest.is_some_and(|(_, rest)| Some(rest) == authority)
    };
    authority.map(host_of).is_none_or(is_loopback) && origin(request).is_none_or(is_own)
}

/// The host and port that a request names. Browsers always name them. HTTP/2 has them in the URI.
fn authority<B>(request: &Request<B>) -> Option<&str> {
    match request.headers().get(HOST) {
        Some(host) => Some(host.to_str().unwrap_or_default()),
        None => request.uri().authority().map(|it| it.as_str()),
    }
}

fn origin<B>(request: &Request<B>) -> Option<&str> {
    let origin = request.headers().get(ORIGIN)?;
    Some(origin.to_str().unwrap_or_default())
}

/// Removes the scheme, the port and the brackets from an origin or an authority.
fn host_of(text: &str) -> &str {
    let text = text.split_once("://").map_or(text, |(_, rest)| rest);
    match text.strip_prefix('[') {
        Some(rest) => rest.split_once(']').map_or(text, |(ip, _)| ip),
        None => text.split_once(':').map_or(text, |(host, _)| host),
    }
}

/// Browsers resolve all names below `localhost` to loopback (RFC 6761).
fn is_loopback(host: &str) -> bool {
    match host.parse::<IpAddr>() {
        Ok(ip) => ip.to_canonical().is_loopback(),
        Err(_) => {
            let last = host.rsplit('.').next();
            last.is_some_and(|label| label.eq_ignore_ascii_case("localhost"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(host: &str, origin: &str) -> Request<()> {
        let mut request = Request::builder().header(HOST, host);
        if !origin.is_empty() {
            request = request.header(ORIGIN, origin);
        }
        request.body(()).unwrap()
    }

    #[test]
    fn development_mode_serves_only_loopback_and_what_is_listed() {
        let mut config = ServeConfig::defaults();
        assert_eq!(config.bound_sites(), None, "production");
        config.mode = Mode::Development;
        config.listen.api = "192.0.2.4:4000".parse().unwrap();
        config.listen.client = "0.0.0.0:3000".parse().unwrap();
        let listed = vec!["http://192.0.2.7:8080".to_owned()];
        let bound = config.bound_sites().unwrap();
        let sites = bound.and(Some(&CorsOrigins::Listed(listed))).unwrap();
        for (host, origin, is_served) in [
            ("127.0.0.1:3000", "", true),
            ("[::1]:3000", "http://localhost:5173", true),
            ("App.Localhost", "capacitor://localhost", true),
            ("192.0.2.7:3000", "http://192.0.2.7:8080", true),
            ("192.0.2.4:4000", "", true),
            ("0.0.0.0:3000", "", false),
            ("a.example:3000", "", false),
            ("localhost.a.example", "", false),
            ("127.0.0.1.a.example", "", false),
            ("localhost", "https://a.example", false),
            ("localhost", "http://192.0.2.7:9090", false),
            ("localhost", "null", false),
        ] {
            let outcome = sites.check(&request(host, origin));
            assert_eq!(outcome.is_ok(), is_served, "{host} {origin}");
        }
        let http2 = Request::get("http://a.example/").body(()).unwrap();
        assert!(sites.check(&http2).is_err());
        assert_eq!(bound.and(Some(&CorsOrigins::Any)), None);
    }

    #[test]
    fn only_the_own_page_of_a_port_names_loopback() {
        for (host, origin, expected) in [
            ("localhost:4000", "", true),
            ("localhost:4000", "http://localhost:4000", true),
            ("localhost:4000", "http://localhost:8080", false),
            ("a.example:4000", "http://a.example:4000", false),
        ] {
            assert_eq!(names_loopback(&request(host, origin)), expected, "{origin}");
        }
    }
}
