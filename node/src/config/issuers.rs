//! Parses `jwt_issuers` and `jwt_jwks_urls`.

use http::Uri;
use roomcast_platform::https::is_http;

use super::error::Invalid;
use super::keys::JwtKeys;
use super::pairs;
use super::reader::Reader;
use crate::auth::tokens::{JwksUrl, is_safe_source};

const ISSUERS_FORM: &str = "URLs separated by commas, each exactly equal to the `iss` claim of \
    its tokens (a trailing slash matters), for example https://acme.eu.auth0.com/; an issuer that \
    is not an HTTPS URL needs jwt_jwks_urls";
const JWKS_FORM: &str = "the URL of the key set if jwt_issuers has one issuer, or ISSUER=URL \
    pairs separated by commas";

/// Reads the issuers and their key set URLs, which are validated together.
pub(super) fn read(reader: &mut Reader, keys: &JwtKeys) -> (Vec<String>, Vec<JwksUrl>) {
    let (listed, urls) = (keys.issuers.as_deref(), keys.jwks_urls.as_deref());
    let names: Vec<&str> = pairs::items(listed.unwrap_or_default()).collect();
    let urls = reader.accept("jwt-jwks-urls", urls.map(|text| jwks_urls(text, &names)));
    let urls = urls.unwrap_or_default();
    let issuers = reader.accept("jwt-issuers", listed.map(|text| issuers(text, &urls)));
    (issuers.unwrap_or_default(), urls)
}

pub(super) fn issuers(text: &str, jwks_urls: &[JwksUrl]) -> Result<Vec<String>, Invalid> {
    let mut issuers: Vec<String> = Vec::new();
    for issuer in pairs::items(text) {
        let reject = |problem: String| Err((problem, ISSUERS_FORM.to_owned()));
        match issuer.parse::<Uri>() {
            // Without discovery, the issuer is only a name.
            _ if jwks_urls.iter().any(|it| it.issuer == issuer) => {}
            Ok(url) if !issuer.contains(['?', '#', '@']) && is_safe_source(&url) => {}
            Ok(url) if url.scheme_str() == Some("http") => {
                return reject(format!("has `{issuer}`, which does not use HTTPS"));
            }
            _ => return reject(format!("has `{issuer}`, which is not a valid issuer URL")),
        }
        if issuers.iter().any(|known| known == issuer) {
            return reject(format!("lists `{issuer}` twice"));
        }
        issuers.push(issuer.to_owned());
    }
    match issuers.is_empty() {
        true => Err(("is empty".to_owned(), ISSUERS_FORM.to_owned())),
        false => Ok(issuers),
    }
}

fn jwks_urls(text: &str, issuers: &[&str]) -> Result<Vec<JwksUrl>, Invalid> {
    let reject = |problem: String| Err((problem, JWKS_FORM.to_owned()));
    let mut all: Vec<JwksUrl> = Vec::new();
    for item in pairs::items(text) {
        // A URL's query may contain `=` too.
        let pair = item
            .split_once('=')
            .filter(|(name, _)| !name.contains('?') && !name.contains('@'));
        let pair = pair.filter(|(name, url)| url.contains("://") || issuers.contains(&name.trim()));
        let (issuer, url) = match (pair, issuers) {
            (Some((issuer, url)), _) => (issuer.trim(), url.trim()),
            (None, [only]) => (*only, item),
            (None, _) => return reject(format!("has `{item}` without an issuer")),
        };
        if !issuers.contains(&issuer) {
            return reject(format!("has `{issuer}`, which is not in jwt_issuers"));
        }
        if all.iter().any(|known| known.issuer == issuer) {
            return reject(format!("has two URLs for `{issuer}`"));
        }
        let Some(url) = url.parse().ok().filter(is_http) else {
            return reject(format!("has `{url}`, which is not an HTTP or HTTPS URL"));
        };
        let issuer = issuer.to_owned();
        all.push(JwksUrl { issuer, url });
    }
    Ok(all)
}
