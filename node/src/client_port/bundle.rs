//! Serves the official browser client under the Engine.IO path, like Socket.IO's `serveClient`.
//!
//! The files are read once from a configured directory. A request only selects among fixed names
//! and never touches the disk.

use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use axum::body::Body;
use bytes::Bytes;
use http::header::{
    CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, ETAG, HeaderValue, IF_NONE_MATCH, VARY,
};
use http::{HeaderMap, Response, StatusCode};
use roomcast_types::limits;
use xxhash_rust::xxh3::xxh3_128;

use super::compression::{Coding, Encoder};
use crate::config::CLIENT_BUNDLE_FILES;

/// A file of the client bundle cannot be loaded.
#[derive(Debug, thiserror::Error)]
#[error("client-bundle-dir: {}: {source}", path.display())]
pub struct BundleError {
    path: PathBuf,
    source: io::Error,
}

/// The official browser client's files, held in memory.
#[derive(Clone)]
pub struct ClientBundle(Vec<File>);

#[derive(Clone)]
struct File {
    name: &'static str,
    /// A hash of the content.
    etag: HeaderValue,
    plain: Bytes,
    gzip: Bytes,
}

impl ClientBundle {
    /// Reads all files of [`CLIENT_BUNDLE_FILES`].
    ///
    /// # Errors
    /// The first file that is missing, too large or not readable.
    pub fn load(directory: &Path) -> Result<Self, BundleError> {
        let files = CLIENT_BUNDLE_FILES.iter().map(|name| {
            let path = directory.join(name);
            File::load(name, &path).map_err(|source| BundleError { path, source })
        });
        files.collect::<Result<_, _>>().map(Self)
    }

    /// Builds the response to a GET or HEAD for the named file.
    pub(super) fn serve(&self, name: &str, request: &HeaderMap) -> Option<Response<Body>> {
        let file = self.0.iter().find(|file| file.name == name)?;
        let mut response = Response::new(Body::empty());
        let headers = response.headers_mut();
        headers.insert(ETAG, file.etag.clone());
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("public, max-age=0"));
        headers.insert(VARY, HeaderValue::from_name(http::header::ACCEPT_ENCODING));
        if is_cached(request, &file.etag) {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            return Some(response);
        }
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type(name)));
        let gzip = Coding::accepted(request) == Some(Coding::Gzip);
        if gzip {
            headers.insert(
                CONTENT_ENCODING,
                HeaderValue::from_static(Coding::Gzip.name()),
            );
        }
        let bytes = if gzip { &file.gzip } else { &file.plain };
        *response.body_mut() = Body::from(bytes.clone());
        Some(response)
    }
}

/// Whether the client has this version of a file (RFC 9110, section 13.1.2).
fn is_cached(request: &HeaderMap, etag: &HeaderValue) -> bool {
    let values = request.get_all(IF_NONE_MATCH).iter();
    let mut tags = values
        .filter_map(|value| value.to_str().ok())
        .flat_map(|text| text.split(','))
        .map(str::trim);
    tags.any(|tag| tag == "*" || tag.strip_prefix("W/").unwrap_or(tag).as_bytes() == etag)
}

fn content_type(name: &str) -> &'static str {
    match name.ends_with(".map") {
        true => "application/json; charset=utf-8",
        false => "application/javascript; charset=utf-8",
    }
}

impl File {
    fn load(name: &'static str, path: &Path) -> io::Result<Self> {
        let bytes_max = limits::CLIENT_BUNDLE_FILE_BYTES_MAX;
        let mut plain = Vec::new();
        std::fs::File::open(path)?
            .take(bytes_max + 1)
            .read_to_end(&mut plain)?;
        if plain.len() as u64 > bytes_max {
            let message = format!("larger than {bytes_max} bytes");
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
        }
        let etag = format!("\"{:032x}\"", xxh3_128(&plain));
        let mut encoder = Encoder::new(Coding::Gzip);
        encoder.write(&plain);
        Ok(Self {
            name,
            etag: HeaderValue::try_from(etag)
                .expect("an ETag of hex digits is a valid header value"),
            plain: plain.into(),
            gzip: encoder.finish(),
        })
    }
}

impl fmt::Debug for ClientBundle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let files = self.0.iter().map(|file| (file.name, file.plain.len()));
        f.debug_map().entries(files).finish()
    }
}
