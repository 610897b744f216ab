//! HTTP settings of the client port.

use std::path::PathBuf;
use std::time::Duration;

use roomcast_engine::wire::WireOptions;
use roomcast_proto::socketio::Parser;

use super::error::Invalid;
use super::reader::{Reader, duration};
use super::{pairs, parse};

/// The browser bundles in the `dist` directory of the npm package `socket.io-client`. The Node.js
/// Socket.IO server serves the same files.
pub const CLIENT_BUNDLE_FILES: [&str; 8] = [
    "socket.io.js",
    "socket.io.js.map",
    "socket.io.min.js",
    "socket.io.min.js.map",
    "socket.io.esm.min.js",
    "socket.io.esm.min.js.map",
    "socket.io.msgpack.min.js",
    "socket.io.msgpack.min.js.map",
];

/// The highest allowed compression threshold. No payload is this large.
const COMPRESSION_BYTES_MIN_MAX: u64 = 1 << 30;
/// With a shorter timeout, polling clients would open a connection for each request.
const IDLE_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// A longer interval would delay events visibly, and save few further writes.
const WRITE_INTERVAL_MAX: Duration = Duration::from_millis(250);
const DAY: Duration = Duration::from_secs(86_400);

/// HTTP settings of the client port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HttpSection {
    /// The path prefix of Engine.IO requests. It ends with a slash unless `path-slash` is
    /// `optional`.
    pub(crate) path: String,
    /// The allowed CORS origins. With `None`, the mode decides.
    pub(crate) cors_origins: Option<CorsOrigins>,
    /// How long a browser may cache a preflight response. `None` omits the header.
    pub(crate) cors_max_age: Option<Duration>,
    /// The name of a cookie that carries the session ID in the polling handshake response.
    pub(crate) cookie: Option<String>,
    /// The size from which responses to polling GETs are compressed. `None` disables compression.
    pub(crate) compression_bytes_min: Option<usize>,
    /// The directory of the browser bundles. With `None`, they are not served.
    pub(crate) client_bundle_dir: Option<PathBuf>,
    /// The minimum time for which an idle connection is kept open between requests.
    pub(crate) idle_timeout: Duration,
    /// Whether every client gets offsets unless it opts out, whichever library it uses.
    pub(crate) offsets_to_all: bool,
    /// The directory with the demo page's npm packages; development mode only.
    pub(crate) page_dir: Option<PathBuf>,
}

/// The origins that may make cross-origin requests to the client port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CorsOrigins {
    /// No origin.
    Off,
    /// Any origin, without credentials.
    Any,
    /// The listed origins, with credentials. Each is written as browsers send it.
    Listed(Vec<String>),
}

impl HttpSection {
    pub(crate) fn read(reader: &mut Reader) -> Self {
        let max_age = |text: &str| duration(text, &(Duration::ZERO..=DAY));
        Self {
            path: reader.value("path", path) + reader.value("path-slash", slash),
            cors_origins: reader.optional("cors-origins", origins),
            cors_max_age: reader.optional("cors-max-age", max_age),
            cookie: reader.optional("cookie", cookie),
            compression_bytes_min: reader.value("http-compression", compression),
            client_bundle_dir: reader.optional("client-bundle-dir", bundle_directory),
            idle_timeout: reader.duration("http-idle-timeout", IDLE_TIMEOUT_MIN..=DAY),
            offsets_to_all: reader.value("offsets", offsets_to_all),
            page_dir: reader.directory("page-dir"),
        }
    }
}

/// Reads the optional wire formats.
pub(super) fn wire_options(reader: &mut Reader, parser: Parser) -> WireOptions {
    let allow_eio3 = reader.value("allow-eio3", switch);
    if allow_eio3 && parser != Parser::Json {
        let problem = "requires the JSON parser".to_owned();
        let expected = "off, or --parser json".to_owned();
        reader.reject_conflict("allow-eio3", &["parser"], (problem, expected));
    }
    let bytes_min = reader.value("websocket-compression", compression);
    WireOptions {
        allow_eio3,
        compression_bytes_min: bytes_min.map(|bytes| bytes as u32),
        write_interval: reader.duration("write-interval", Duration::ZERO..=WRITE_INTERVAL_MAX),
    }
}

/// Also accepts booleans, which YAML makes of an unquoted `on` or `off`.
pub(super) fn switch(text: &str) -> Result<bool, Invalid> {
    match text {
        "on" | "true" => Ok(true),
        "off" | "false" => Ok(false),
        _ => Err((
            format!("`{text}` is not a valid value"),
            "on or off".to_owned(),
        )),
    }
}

/// Parses `path` and removes its trailing slash, as the Node.js Socket.IO server does.
fn path(text: &str) -> Result<String, Invalid> {
    let fits = |b: u8| b.is_ascii_alphanumeric() || b"/-._~%!$&'()*+,;=:@".contains(&b);
    if text.starts_with('/') && text.bytes().all(fits) {
        return Ok(text.strip_suffix('/').unwrap_or(text).to_owned());
    }
    let expected = "a path that starts with a slash, for example /socket.io/";
    Err((format!("`{text}` is not a valid path"), expected.to_owned()))
}

/// Parses `path-slash` into the suffix that is appended to the path.
fn slash(text: &str) -> Result<&'static str, Invalid> {
    match text {
        "required" => Ok("/"),
        "optional" => Ok(""),
        _ => Err((
            format!("`{text}` is not a valid value"),
            "required or optional".to_owned(),
        )),
    }
}

fn origins(text: &str) -> Result<CorsOrigins, Invalid> {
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

fn compression(text: &str) -> Result<Option<usize>, Invalid> {
    if text == "off" {
        return Ok(None);
    }
    match parse::bytes(text).filter(|bytes| *bytes <= COMPRESSION_BYTES_MIN_MAX) {
        Some(bytes) => Ok(Some(
            usize::try_from(bytes).expect("the threshold is at most 1 GiB"),
        )),
        None => {
            let expected = format!("off, or a size: {}", parse::BYTES_FORM);
            Err((format!("`{text}` is not a valid size"), expected))
        }
    }
}

fn offsets_to_all(text: &str) -> Result<bool, Invalid> {
    match text {
        "known" => Ok(false),
        "all" => Ok(true),
        _ => Err((
            format!("`{text}` is not a valid value"),
            "known or all".to_owned(),
        )),
    }
}

fn bundle_directory(text: &str) -> Result<PathBuf, Invalid> {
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
