//! Where a client has its token: in `auth`, in a header, or in a cookie. Never in the URL, which
//! ends up in logs.

use http::Uri;
use http::header::{AUTHORIZATION, COOKIE, HOST, ORIGIN};
use serde_json::Value;

use super::Unverified;
use crate::auth::jwt::Refused;
use crate::config::TokenCookie;
use roomcast_engine::Handshake;

/// The error code for a cookie that was sent by a page of another origin.
const ORIGIN_FORBIDDEN: &str = "origin_forbidden";
/// Query parameters in which clients commonly put a token.
const PARAMETERS: [&str; 3] = ["token", "access_token", "jwt"];

/// Returns the token of a connect request, if it has one.
///
/// The first of `auth.token`, the `Authorization` header and the cookie wins. A token in the URL is
/// rejected, because URLs end up in logs.
pub(super) fn find(
    auth: &Value,
    handshake: &Handshake,
    cookie: Option<&TokenCookie>,
) -> Result<Option<String>, Unverified> {
    match &auth["token"] {
        // Pages send these values when no user is logged in.
        Value::Null => {}
        Value::String(token) if token.is_empty() => {}
        Value::String(token) => return Ok(Some(bearer(token).unwrap_or(token).to_owned())),
        _ => return Err(Refused::invalid("`auth.token` is not a string").into()),
    }
    let header = handshake.header(AUTHORIZATION.as_str());
    if let Some(token) = header.and_then(bearer) {
        return Ok(Some(token.to_owned()));
    }
    if let Some(cookie) = cookie
        && let Some(token) = value(handshake, &cookie.name)
    {
        return match may_use(handshake, cookie) {
            true => Ok(Some(token.to_owned())),
            false => Err(forbidden()),
        };
    }
    let is_in_url = |name: &&&str| handshake.query(name).is_some_and(|value| !value.is_empty());
    match PARAMETERS.iter().find(is_in_url) {
        None => Ok(None),
        Some(name) => {
            let why = format!(
                "it was sent in the URL (`{name}`), which ends up in logs; pass it in `auth` \
                 instead: auth: cb => getToken().then(token => cb({{ token }}))"
            );
            Err(Refused::invalid(why).into())
        }
    }
}

/// Returns the text after the case-insensitive scheme `Bearer` (RFC 9110, 11.1).
fn bearer(text: &str) -> Option<&str> {
    let (scheme, token) = text.trim().split_once(' ')?;
    let token = token.trim_start();
    (scheme.eq_ignore_ascii_case("bearer") && !token.is_empty()).then_some(token)
}

/// Returns the value of a cookie. HTTP/2 may send each cookie in a separate header (RFC 9113,
/// 8.2.3).
fn value<'a>(handshake: &'a Handshake, name: &str) -> Option<&'a str> {
    let headers = handshake.headers.get_all(COOKIE).into_iter();
    let texts = headers.filter_map(|header| std::str::from_utf8(header.as_bytes()).ok());
    let mut pairs = texts
        .flat_map(|text| text.split(';'))
        .filter_map(|pair| pair.trim().split_once('='));
    let (_, value) = pairs.find(|(own, _)| *own == name)?;
    let value = value.trim_matches('"');
    (!value.is_empty()).then_some(value)
}

/// Whether the page that opened the connection may authenticate with its user's cookie.
///
/// Browsers let any page open a WebSocket and attach the cookie to it. A request without `Origin`
/// is not cross-origin: browsers omit the header only on same-origin requests.
fn may_use(handshake: &Handshake, cookie: &TokenCookie) -> bool {
    let Some(listed) = &cookie.origins else {
        return true;
    };
    if !handshake.headers.contains_key(ORIGIN) {
        return true;
    }
    let Some(origin) = handshake.header(ORIGIN.as_str()) else {
        return false;
    };
    listed.iter().any(|own| own == origin) || is_own(handshake, origin)
}

/// Whether `origin` matches the `Host` header. If a proxy sets `X-Forwarded-Proto`, the scheme must
/// match too.
fn is_own(handshake: &Handshake, origin: &str) -> bool {
    let (Ok(origin), Some(host)) = (origin.parse::<Uri>(), handshake.header(HOST.as_str())) else {
        return false;
    };
    let (scheme, port) = match origin.scheme_str() {
        Some("https") => ("https", ":443"),
        Some("http") => ("http", ":80"),
        _ => return false,
    };
    let told = handshake.header("x-forwarded-proto").unwrap_or(scheme);
    let told = told.split(',').next().unwrap_or_default().trim();
    // Some proxies report `ws` or `wss`.
    let is_told = told == scheme || told == scheme.replace("http", "ws");
    let authority = origin
        .authority()
        .map_or("", |authority| authority.as_str());
    let host = host.strip_suffix(port).unwrap_or(host);
    is_told && authority.eq_ignore_ascii_case(host)
}

fn forbidden() -> Unverified {
    Unverified::Refused {
        code: ORIGIN_FORBIDDEN,
        message: "a page of another origin may not use this cookie: list the origin in the \
            server's cors-origins, or give the token as `auth`"
            .to_owned(),
    }
}

#[cfg(test)]
mod tests;
