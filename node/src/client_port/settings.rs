//! The configurable HTTP behaviour of the client port.

use std::time::Duration;

use axum::body::Body;
use http::{HeaderMap, HeaderValue, Request, Response};
use roomcast_engine::Sid;
use roomcast_platform::tls::TlsPort;
use roomcast_types::limits;

use super::addresses::Addresses;
use super::bundle::{BundleError, ClientBundle};
use super::compression::Compression;
use super::cors::Cors;
use super::origins::Origins;
use crate::config::{LiveDocument, ServeConfig, TrustedProxies};

/// The default Engine.IO path. It includes the trailing slash, as in the Node.js server.
const ENGINE_PATH: &str = "/socket.io/";

/// Settings of the Engine.IO path.
#[derive(Debug, Clone)]
pub struct HttpSettings {
    /// The path prefix of Engine.IO requests, by default `/socket.io/`. If it does not end with a
    /// slash, the trailing slash is optional in requests.
    pub path: String,
    /// The CORS policy, and the origins and hosts that are served.
    pub origins: Origins,
    /// The name of a cookie that carries the sid in the response to a polling handshake.
    pub cookie: Option<String>,
    /// The official client's files, served below the path.
    pub bundle: Option<ClientBundle>,
    /// Which responses to polling GETs are compressed.
    pub compression: Compression,
    /// The minimum time for which an idle connection is kept open.
    pub idle_timeout: Duration,
    /// Send offsets to every client that does not opt out, regardless of the detected library.
    pub offsets_to_all: bool,
    /// The port's certificate, or `None` for plain HTTP.
    pub tls: Option<TlsPort>,
    /// The proxies that may report a client's address.
    pub trusted_proxies: TrustedProxies,
    /// Per-IP limits.
    pub addresses: Addresses,
}

impl HttpSettings {
    /// The defaults of the Node.js server.
    #[must_use]
    pub fn standard() -> Self {
        Self {
            path: ENGINE_PATH.to_owned(),
            origins: Cors::Off.into(),
            cookie: None,
            bundle: None,
            compression: Compression::From(limits::COMPRESSION_BYTES_MIN),
            idle_timeout: limits::HTTP_IDLE_TIMEOUT,
            offsets_to_all: false,
            tls: None,
            trusted_proxies: TrustedProxies::default(),
            addresses: Addresses::default(),
        }
    }

    /// Builds the settings from a node's HTTP configuration and loads the client bundle. The
    /// origins follow the document. TLS and trusted proxies are not set.
    ///
    /// # Errors
    /// A file of the bundle cannot be loaded.
    pub(crate) fn from_config(
        config: &ServeConfig,
        live: LiveDocument,
    ) -> Result<Self, BundleError> {
        let (origins, config) = (Origins::following(config, live), &config.http);
        let bundle = config.client_bundle_dir.as_deref();
        Ok(Self {
            path: config.path.clone(),
            origins,
            cookie: config.cookie.clone(),
            bundle: bundle.map(ClientBundle::load).transpose()?,
            compression: match config.compression_bytes_min {
                Some(bytes_min) => Compression::From(bytes_min),
                None => Compression::Off,
            },
            idle_timeout: config.idle_timeout,
            offsets_to_all: config.offsets_to_all,
            tls: None,
            trusted_proxies: TrustedProxies::default(),
            addresses: Addresses::default(),
        })
    }

    /// Returns the response to a preflight request, or `None` if CORS is off or this is not one.
    pub(super) fn preflight<B>(&self, request: &Request<B>) -> Option<Response<Body>> {
        self.origins.current().cors.preflight(request)
    }

    /// Adds the headers that let a page from `origin` read the response.
    pub(super) fn allow(&self, origin: Option<HeaderValue>, headers: &mut HeaderMap) {
        self.origins.current().cors.allow(origin, headers);
    }

    /// Strips the Engine.IO prefix from a request path. Returns `None` unless the prefix matches
    /// whole segments, so that `/chat` leaves `/chatrooms` to the application.
    pub(super) fn rest<'a>(&self, path: &'a str) -> Option<&'a str> {
        let rest = path.strip_prefix(&self.path)?;
        (self.path.ends_with('/') || rest.is_empty() || rest.starts_with('/')).then_some(rest)
    }

    /// Builds the sid cookie, if one is configured. The server never reads it.
    pub(super) fn cookie(&self, sid: &Sid) -> Option<HeaderValue> {
        let name = self.cookie.as_ref()?;
        let text = format!("{name}={}; Path=/; HttpOnly; SameSite=Lax", sid.reveal());
        let mut value = HeaderValue::try_from(text)
            .expect("the cookie name is validated when the configuration is loaded");
        value.set_sensitive(true);
        Some(value)
    }
}
