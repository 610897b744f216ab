//! Sends and hides the credentials in a URL, and classifies its destination.

use std::fmt::Display;
use std::net::IpAddr;

use http::{HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use roomcast_proto::engineio::base64;

/// Whether the scheme is `https`.
pub fn uses_tls(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

/// Whether `url` is an HTTP or HTTPS URL with a host.
pub fn is_http(url: &Uri) -> bool {
    matches!(url.scheme_str(), Some("http" | "https"))
        && url.host().is_some_and(|it| !it.is_empty())
}

/// Whether the host is `localhost` or a loopback address.
pub fn is_loopback(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()) || host.eq_ignore_ascii_case("localhost")
}

/// Hides the user, password, query and fragment of a URL. The URL may be malformed, because errors
/// quote such URLs.
pub fn redacted(url: &(impl Display + ?Sized)) -> String {
    let url = url.to_string();
    let (url, query) = match url.find(['?', '#']) {
        Some(at) => (&url[..at], format!("{}***", &url[at..=at])),
        None => (&*url, String::new()),
    };
    let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + 3));
    if let Some((_, rest)) = rest.rsplit_once('@') {
        return format!("{scheme}***@{rest}{query}");
    }
    // An unescaped character can end the URL inside a password, which then looks like a port.
    let authority = rest.split('/').next().unwrap_or_default();
    match authority.split_once(':') {
        Some((host, port)) if !host.starts_with('[') && port.parse::<u32>().is_err() => {
            format!("{scheme}{host}:***")
        }
        _ => format!("{url}{query}"),
    }
}

/// Splits a URL that has a user into the bare URL and an `Authorization` value (RFC 7617).
pub(super) fn split_credentials(url: &Uri) -> Option<(Uri, HeaderValue)> {
    let (credentials, host) = url.authority()?.as_str().rsplit_once('@')?;
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let pair: Vec<u8> = percent_decode_str(&format!("{user}:{password}")).collect();
    let mut value = HeaderValue::try_from(format!("Basic {}", base64::encode(&pair))).ok()?;
    value.set_sensitive(true);
    let mut parts = url.clone().into_parts();
    parts.authority = Some(host.parse().ok()?);
    Some((Uri::from_parts(parts).ok()?, value))
}
