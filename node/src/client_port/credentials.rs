//! Removes a user's ambient credentials from the handshake of a foreign page.
//!
//! A browser lets any page open a WebSocket, and attaches the user's cookies and HTTP credentials
//! to it. They are removed before the handshake reaches a token check, a handler, a backend or a
//! webhook. A token that the page has supplied itself stays.

use std::borrow::Cow;

use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_ORIGIN, AUTHORIZATION, COOKIE, HOST,
    HeaderValue, ORIGIN,
};
use http::{HeaderMap, Uri};
use roomcast_platform::logging::LogThrottle;

use super::cors::Cors;
use crate::auth::tokens::REMOVED_COOKIES;

/// The schemes of `Authorization` that browsers attach automatically.
const AMBIENT_SCHEMES: [&str; 4] = ["basic", "digest", "negotiate", "ntlm"];

/// Returns the headers of a handshake that applications may see. The header [`REMOVED_COOKIES`]
/// lists the names of the cookies that were removed.
pub(super) fn trusted_headers<'a>(cors: &Cors, headers: &'a HeaderMap) -> Cow<'a, HeaderMap> {
    static REMOVED: LogThrottle = LogThrottle::new();
    let has_ambient_scheme = headers.get_all(AUTHORIZATION).iter().any(is_ambient);
    if !has_ambient_scheme && !headers.contains_key(COOKIE) || !is_foreign(cors, headers) {
        return Cow::Borrowed(headers);
    }
    let origin = headers.get(ORIGIN).and_then(|it| it.to_str().ok());
    REMOVED.count(origin.unwrap_or_default(), |origin, count| {
        tracing::warn!(
            count,
            origin,
            "removed the cookies and HTTP credentials of a page on another origin; if the page \
             needs them, list its origin in the document's cors_origins, or let the proxy \
             preserve the Host header"
        );
    });
    let mut kept = headers.clone();
    kept.remove(COOKIE);
    if has_ambient_scheme {
        kept.remove(AUTHORIZATION);
    }
    if let Some(names) = cookie_names(headers) {
        kept.insert(REMOVED_COOKIES, names);
    }
    Cow::Owned(kept)
}

fn is_ambient(authorization: &HeaderValue) -> bool {
    let mut words = authorization.as_bytes().split(u8::is_ascii_whitespace);
    let scheme = words.next().unwrap_or_default();
    let mut schemes = AMBIENT_SCHEMES.iter();
    schemes.any(|ambient| scheme.eq_ignore_ascii_case(ambient.as_bytes()))
}

fn cookie_names(headers: &HeaderMap) -> Option<HeaderValue> {
    let values = headers.get_all(COOKIE).into_iter();
    let names: Vec<&str> = values
        .flat_map(|value| value.as_bytes().split(|byte| *byte == b';'))
        .filter_map(|pair| Some(str::from_utf8(pair).ok()?.split_once('=')?.0.trim()))
        .collect();
    let names = HeaderValue::try_from(names.join("; ")).ok();
    names.filter(|names| !names.is_empty())
}

/// Browsers omit `Origin` only on same-origin requests.
fn is_foreign(cors: &Cors, headers: &HeaderMap) -> bool {
    let origin = headers.get(ORIGIN);
    origin.is_some_and(|origin| !is_same_origin(headers, origin) && !is_listed(cors, origin))
}

/// Whether CORS lets a page use credentials on long-polling. The same then holds for a WebSocket.
fn is_listed(cors: &Cors, origin: &HeaderValue) -> bool {
    let mut granted = HeaderMap::new();
    cors.allow(Some(origin.clone()), &mut granted);
    granted.get(ACCESS_CONTROL_ALLOW_ORIGIN) == Some(origin)
        && granted.contains_key(ACCESS_CONTROL_ALLOW_CREDENTIALS)
}

/// Whether `origin` matches the `Host` header. If a proxy sets `X-Forwarded-Proto`, the scheme must
/// match too.
fn is_same_origin(headers: &HeaderMap, origin: &HeaderValue) -> bool {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    let (Ok(origin), Some(host)) = (Uri::try_from(origin.as_bytes()), text(HOST.as_str())) else {
        return false;
    };
    let (scheme, port) = match origin.scheme_str() {
        Some("https") => ("https", ":443"),
        Some("http") => ("http", ":80"),
        _ => return false,
    };
    let forwarded = text("x-forwarded-proto").unwrap_or(scheme);
    let forwarded = forwarded.split(',').next().unwrap_or_default().trim();
    // Some proxies report `ws` or `wss`.
    let is_same_scheme = forwarded == scheme || forwarded == scheme.replace("http", "ws");
    let authority = origin.authority().map_or("", |it| it.as_str());
    let [authority, host] = [authority, host].map(|it| it.strip_suffix(port).unwrap_or(it));
    is_same_scheme && authority.eq_ignore_ascii_case(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(cors: &Cors, headers: &[(&'static str, &'static str)]) -> HeaderMap {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, HeaderValue::from_static(value));
        }
        trusted_headers(cors, &map).into_owned()
    }

    #[tokio::test]
    async fn cookies_stay_only_for_the_same_origin_and_for_listed_origins() {
        let cors = Cors::Listed(vec![HeaderValue::from_static("https://app.example")]);
        for (host, origin, scheme, stays) in [
            ("chat.example", "https://chat.example", "https", true),
            ("chat.example", "http://chat.example", "http", true),
            ("chat.example", "https://app.example", "https", true),
            ("chat.example:443", "https://chat.example", "https", true),
            ("[::1]:3000", "http://[::1]:3000", "ws", true),
            ("chat.example", "https://chat.example", "wss", true),
            ("chat.example", "https://chat.example", "https, http", true),
            ("chat.example", "http://chat.example", "https", false),
            ("chat.example", "https://chat.example.net", "https", false),
            ("chat.example", "https://chat.example:8443", "https", false),
            ("chat.example", "https://sub.chat.example", "https", false),
            ("chat.example", "null", "https", false),
            ("chat.example", "", "https", false),
        ] {
            let headers = [
                ("host", host),
                ("origin", origin),
                ("x-forwarded-proto", scheme),
                ("cookie", "a=1; b=2"),
                ("cookie", "c=3"),
            ];
            let kept = kept(&cors, &headers);
            assert_eq!(kept.contains_key(COOKIE), stays, "{headers:?}");
            let names = kept.get(REMOVED_COOKIES).map(HeaderValue::as_bytes);
            assert_eq!(names, (!stays).then_some(&b"a; b; c"[..]));
        }
        assert!(kept(&cors, &[("cookie", "a=1")]).contains_key(COOKIE));
    }

    #[tokio::test]
    async fn a_foreign_page_keeps_only_the_credentials_that_it_has_supplied() {
        for cors in [Cors::Off, Cors::Anonymous] {
            for (value, stays) in [
                ("Basic YTpi", false),
                ("negotiate YTpi", false),
                ("Bearer a.b.c", true),
                ("a.b.c", true),
            ] {
                let headers = [("origin", "https://a.example"), ("authorization", value)];
                let kept = kept(&cors, &headers);
                assert_eq!(kept.contains_key(AUTHORIZATION), stays, "{value}");
            }
        }
    }
}
