//! Where a client has its token: in `auth`, in a header, or in a cookie. Never in the URL, which
//! ends up in logs.

use http::Uri;
use http::header::{AUTHORIZATION, COOKIE, HOST, ORIGIN};
use serde_json::Value;

use super::Unverified;
use crate::auth::jwt::Refused;
use crate::config::TokenCookie;
use roomcast_engine::Handshake;

/// The code of a cookie that another origin's page has sent.
const ORIGIN_FORBIDDEN: &str = "origin_forbidden";
/// What tokens are called in URLs.
const PARAMETERS: [&str; 3] = ["token", "access_token", "jwt"];

/// The token of a connect, if it brings one. The first place that has one counts.
pub(super) fn find(
    auth: &Value,
    handshake: &Handshake,
    cookie: Option<&TokenCookie>,
) -> Result<Option<String>, Unverified> {
    match &auth["token"] {
        // Pages that nobody is logged in to send these.
        Value::Null => {}
        Value::String(token) if token.is_empty() => {}
        Value::String(token) => return Ok(Some(bearer(token).unwrap_or(token).to_owned())),
        _ => return Err(Refused::invalid("`auth.token` is no text").into()),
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
                "it came in the URL (`{name}`), which ends up in logs: give it as `auth`, \
                 auth: cb => getToken().then(token => cb({{ token }}))"
            );
            Err(Refused::invalid(why).into())
        }
    }
}

/// What stands behind `Bearer`, in whatever case (RFC 9110, 11.1).
fn bearer(text: &str) -> Option<&str> {
    let (scheme, token) = text.trim().split_once(' ')?;
    let token = token.trim_start();
    (scheme.eq_ignore_ascii_case("bearer") && !token.is_empty()).then_some(token)
}

/// The value of a cookie. HTTP/2 may bring each in a header of its own (RFC 9113, 8.2.3).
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

/// Whether the page that opened the session may use its user's cookie: browsers send it for any
/// page, and let every page open a WebSocket. A request without `Origin` is none of another page:
/// browsers leave it out only where a page asks its own server.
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

/// Whether the page is from this server's own address, as the browser wrote it in `Host`. A proxy
/// in front may say by which scheme.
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
    // Some write what a WebSocket is called.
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
