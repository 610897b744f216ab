//! Parses endpoints and chooses the one for each connection attempt.
//!
//! Nodes do not need sticky sessions, so any order is correct. The order only spreads the load.

use std::fmt;
use std::str::FromStr;

use crate::error::ClientError;

/// The Engine.IO path, unless the endpoint specifies one.
const DEFAULT_PATH: &str = "/socket.io/";

/// The address of one node or of a load balancer, `ws://host:port[/path/]` or `wss://`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// Whether the endpoint uses TLS.
    is_secure: bool,
    /// The name or address, IPv6 in brackets.
    host: String,
    /// `host:port`.
    authority: String,
    /// The path of the server's Engine.IO handler, with its trailing slash.
    path: String,
}

impl Endpoint {
    /// `host:port`, as needed for a TCP connection.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    /// The host whose certificate is expected; `None` without TLS. IPv6 without brackets.
    pub(crate) fn secure_host(&self) -> Option<&str> {
        let host = self.host.trim_start_matches('[').trim_end_matches(']');
        self.is_secure.then_some(host)
    }

    /// The URL of a WebSocket request.
    pub(crate) fn websocket_url(&self, sid: Option<&str>, extra: &[(String, String)]) -> String {
        format!("{self}?{}", query("websocket", sid, extra))
    }

    /// The path and query of a long-polling request.
    pub(crate) fn polling_target(&self, sid: Option<&str>, extra: &[(String, String)]) -> String {
        format!("{}?{}", self.path, query("polling", sid, extra))
    }
}

/// Builds the query of a request. `roomcast=1` opts in to offsets and to Roomcast's close codes.
fn query(transport: &str, sid: Option<&str>, extra: &[(String, String)]) -> String {
    let mut query = format!("EIO=4&transport={transport}&roomcast=1");
    let extra = extra.iter().map(|(key, value)| (&**key, &**value));
    for (key, value) in extra.chain(sid.map(|sid| ("sid", sid))) {
        query.push('&');
        percent_encode(key, &mut query);
        query.push('=');
        percent_encode(value, &mut query);
    }
    query
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_secure { "wss" } else { "ws" };
        write!(f, "{scheme}://{}{}", self.authority, self.path)
    }
}

impl FromStr for Endpoint {
    type Err = ClientError;

    fn from_str(text: &str) -> Result<Self, ClientError> {
        let refuse = |reason: &'static str| ClientError::Endpoint {
            endpoint: text.to_owned(),
            reason,
        };
        let uri: http::Uri = text
            .trim()
            .parse()
            .map_err(|_| refuse("is not a valid URL"))?;
        let is_secure = match uri.scheme_str() {
            Some("ws" | "http") => false,
            Some("wss" | "https") => true,
            _ => {
                return Err(refuse(
                    "does not begin with ws://, wss://, http:// or https://",
                ));
            }
        };
        if uri.query().is_some() {
            return Err(refuse(
                "must not have a query; use ClientOptions::query, which applies to all endpoints",
            ));
        }
        let host = uri.host().ok_or_else(|| refuse("has no host"))?;
        // The library reports an invalid port as an absent one.
        let port = match uri.port_u16() {
            Some(port) => port,
            None if !uri
                .authority()
                .is_some_and(|it| it.as_str().ends_with(host)) =>
            {
                return Err(refuse(
                    "has an invalid port; expected: a number up to 65535",
                ));
            }
            None if is_secure => 443,
            None => 80,
        };
        let path = match uri.path() {
            "" | "/" => DEFAULT_PATH.to_owned(),
            path if path.ends_with('/') => path.to_owned(),
            path => format!("{path}/"),
        };
        Ok(Self {
            is_secure,
            host: host.to_owned(),
            authority: format!("{host}:{port}"),
            path,
        })
    }
}

/// The order in which a client tries its endpoints.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum EndpointOrder {
    /// One after the other, from the first.
    #[default]
    RoundRobin,
    /// A random endpoint each time, avoiding the previous one if there are others.
    Random,
}

/// A client's endpoints and its position among them.
#[derive(Debug)]
pub(crate) struct EndpointList {
    /// Never empty: checked at construction.
    endpoints: Vec<Endpoint>,
    order: EndpointOrder,
    /// The index tried last.
    last: Option<usize>,
}

impl EndpointList {
    /// Fails if the list is empty.
    pub(crate) fn new(endpoints: Vec<Endpoint>, order: EndpointOrder) -> Result<Self, ClientError> {
        if endpoints.is_empty() {
            return Err(ClientError::NoEndpoint);
        }
        Ok(Self {
            endpoints,
            order,
            last: None,
        })
    }

    /// The endpoint of the next attempt. `random` is uniform in `[0, 1)`.
    pub(crate) fn next_endpoint(&mut self, random: f64) -> Endpoint {
        let count = self.endpoints.len();
        let index = match (self.order, self.last) {
            (EndpointOrder::RoundRobin, None) => 0,
            (EndpointOrder::RoundRobin, Some(last)) => (last + 1) % count,
            (EndpointOrder::Random, Some(last)) if count > 1 => {
                (last + 1 + scaled(random, count - 1)) % count
            }
            (EndpointOrder::Random, _) => scaled(random, count),
        };
        self.last = Some(index);
        self.endpoints[index].clone()
    }
}

/// `random` in `[0, 1)` as an index below `count`.
fn scaled(random: f64, count: usize) -> usize {
    ((random * count as f64) as usize).min(count - 1)
}

/// Appends `text` with everything but RFC 3986's unreserved characters escaped.
fn percent_encode(text: &str, out: &mut String) {
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            out.push(char::from(byte));
        } else {
            out.push_str(&format!("%{byte:02X}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(order: EndpointOrder, count: u16) -> EndpointList {
        let endpoints = (0..count)
            .map(|i| format!("ws://n{i}:{}", 9000 + i).parse().unwrap())
            .collect();
        EndpointList::new(endpoints, order).unwrap()
    }

    #[test]
    fn endpoints_parse_with_default_port_and_path() {
        for (text, url) in [
            ("ws://a:1", "ws://a:1/socket.io/"),
            ("http://a", "ws://a:80/socket.io/"),
            ("ws://[::1]:9/rt", "ws://[::1]:9/rt/"),
            ("wss://a", "wss://a:443/socket.io/"),
            ("https://a:8443/rt", "wss://a:8443/rt/"),
        ] {
            assert_eq!(text.parse::<Endpoint>().unwrap().to_string(), url);
        }
    }

    #[test]
    fn the_tls_server_name_is_the_host_without_the_port() {
        for (text, host) in [
            ("wss://a:1", Some("a")),
            ("https://[::1]:9", Some("::1")),
            ("ws://a:1", None),
        ] {
            assert_eq!(text.parse::<Endpoint>().unwrap().secure_host(), host);
        }
    }

    #[test]
    fn unusable_endpoints_are_rejected_with_the_reason() {
        for (text, reason) in [
            ("ftp://a", "does not begin"),
            ("a:1", "does not begin"),
            ("ws://a/?x=1", "query"),
            ("ws://a b", "not a valid URL"),
            ("ws://a:300000", "invalid port"),
            ("ws://a:PORT", "invalid port"),
        ] {
            let error = text.parse::<Endpoint>().unwrap_err().to_string();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn query_is_escaped() {
        let endpoint: Endpoint = " ws://a:1\n".parse().unwrap();
        let query = [("re covery".to_owned(), "0&1".to_owned())];
        assert_eq!(
            endpoint.websocket_url(None, &query),
            "ws://a:1/socket.io/?EIO=4&transport=websocket&roomcast=1&re%20covery=0%261"
        );
    }

    #[test]
    fn round_robin_visits_all() {
        let mut list = list(EndpointOrder::RoundRobin, 3);
        let mut port = || list.next_endpoint(0.9).authority().to_owned();
        assert_eq!(
            [port(), port(), port(), port()],
            ["n0:9000", "n1:9001", "n2:9002", "n0:9000"]
        );
    }

    #[test]
    fn random_never_repeats_the_last_one_when_there_are_others() {
        let mut list = list(EndpointOrder::Random, 3);
        let mut last = list.next_endpoint(0.4);
        for step in 0..200 {
            let next = list.next_endpoint(f64::from(step % 10) / 10.0);
            assert_ne!(next, last);
            last = next;
        }
    }
}
