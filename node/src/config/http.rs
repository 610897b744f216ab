//! Parses the HTTP settings of the client port.

use std::path::PathBuf;

use super::error::Invalid;
use super::pairs;

/// The browser bundles in the `dist` directory of the npm package `socket.io-client`. The Node.js
/// Socket.IO server serves the same files.
pub(crate) const CLIENT_BUNDLE_FILES: [&str; 8] = [
    "socket.io.js",
    "socket.io.js.map",
    "socket.io.min.js",
    "socket.io.min.js.map",
    "socket.io.esm.min.js",
    "socket.io.esm.min.js.map",
    "socket.io.msgpack.min.js",
    "socket.io.msgpack.min.js.map",
];

/// The origins that may make cross-origin requests to the client port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CorsOrigins {
    /// No origin.
    Off,
    /// Any origin, without credentials.
    Any,
    /// The listed origins, with credentials. Each is written as browsers send it.
    Listed(Vec<String>),
}

pub(super) fn path(text: &str) -> Result<String, Invalid> {
    let fits = |b: u8| b.is_ascii_alphanumeric() || b"/-._~%!$&'()*+,;=:@".contains(&b);
    if text.starts_with('/') && text.bytes().all(fits) {
        return Ok(text.to_owned());
    }
    let expected = "a path that starts with a slash, for example /socket.io/";
    Err((format!("`{text}` is not a valid path"), expected.to_owned()))
}

pub(super) fn origins(text: &str) -> Result<CorsOrigins, Invalid> {
    match text {
        "off" => return Ok(CorsOrigins::Off),
        "*" => return Ok(CorsOrigins::Any),
        _ => {}
    }
    let expected = "off, *, or origins as browsers send them, for example https://a.example:8443";
    if let Some(problem) = pairs::items(text).find(|text| !is_origin(text)) {
        return Err((
            format!("`{problem}` is not a valid origin"),
            expected.to_owned(),
        ));
    }
    let listed: Vec<_> = pairs::items(text).map(without_default_port).collect();
    if listed.is_empty() {
        return Err(("is empty".to_owned(), expected.to_owned()));
    }
    Ok(CorsOrigins::Listed(listed))
}

/// Removes the scheme's default port, which browsers omit.
fn without_default_port(origin: &str) -> String {
    let port = match origin.split_once("://") {
        Some(("https", _)) => ":443",
        Some(("http", _)) => ":80",
        _ => "",
    };
    origin.strip_suffix(port).unwrap_or(origin).to_owned()
}

/// Whether `text` is a lowercase scheme, host and optional port. Browsers send origins in this
/// form, and origins are compared as text.
fn is_origin(text: &str) -> bool {
    let fits = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"-._:[]".contains(&b);
    let scheme = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"+-.".contains(&b);
    text.split_once("://").is_some_and(|(name, host)| {
        let whole = !name.is_empty() && !host.is_empty();
        whole && name.bytes().all(scheme) && host.bytes().all(fits)
    })
}

pub(super) fn cookie(text: &str) -> Result<String, Invalid> {
    let token = |b: u8| b.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&b);
    if !text.is_empty() && text.bytes().all(token) {
        return Ok(text.to_owned());
    }
    let expected = "a name of letters, digits and -_., for example io".to_owned();
    Err((format!("`{text}` is not a valid cookie name"), expected))
}

pub(super) fn bundle_directory(text: &str) -> Result<PathBuf, Invalid> {
    let path = PathBuf::from(text);
    let expected = || "the directory `dist` of the npm package socket.io-client".to_owned();
    if !path.is_dir() {
        return Err((format!("`{text}` is not a directory"), expected()));
    }
    let missing = CLIENT_BUNDLE_FILES
        .iter()
        .find(|name| !path.join(name).is_file());
    match missing {
        Some(name) => Err((format!("`{text}` does not contain {name}"), expected())),
        None => Ok(path),
    }
}
