//! How the client port speaks HTTP, as far as an operator decides it.

use std::time::Duration;

use axum::body::Body;
use http::{HeaderValue, Request, Response};

use super::addresses::Addresses;
use super::bundle::{BundleError, ClientBundle};
use super::compression::Compression;
use super::cors::Cors;
use super::port::ENGINE_PATH;
use crate::config::{HttpConfig, TrustedProxies};
use roomcast_base::tls::TlsPort;
use roomcast_core::limits;
use roomcast_engine::Sid;

/// Settings of the Engine.IO path.
#[derive(Debug, Clone)]
pub struct HttpSettings {
    /// What the path of an Engine.IO request begins with, as in the reference: [`ENGINE_PATH`] for
    /// stock clients. Without a slash at its end, that slash is optional.
    pub path: String,
    /// Which pages of other origins may talk to it.
    pub cors: Cors,
    /// How long a browser may keep the answer to a preflight request.
    pub cors_max_age: Option<Duration>,
    /// Name of a cookie with the session's id on the answer to a polling handshake.
    pub cookie: Option<String>,
    /// The official client's files, served below the path.
    pub bundle: Option<ClientBundle>,
    /// When answers to polling GETs are compressed.
    pub compression: Compression,
    /// Time for which a connection is kept at least between two requests.
    pub idle_timeout: Duration,
    /// All clients get offsets unless they decline, whatever their handshakes tell.
    pub offsets_to_all: bool,
    /// The port's certificate; `None`: it is plain.
    pub tls: Option<TlsPort>,
    /// Who is believed about a client's address.
    pub trusted_proxies: TrustedProxies,
    /// How much of the node one address may have.
    pub addresses: Addresses,
}

impl HttpSettings {
    /// The reference's defaults.
    #[must_use]
    pub fn standard() -> Self {
        Self {
            path: ENGINE_PATH.to_owned(),
            cors: Cors::Off,
            cors_max_age: None,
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

    /// What a node's configuration of HTTP says, with the files of the client bundle. The caller
    /// decides on `cors`: its default is not the same for every node. TLS and proxies are no part
    /// of it.
    ///
    /// # Errors
    /// When a file of the bundle cannot be used.
    pub fn load(config: &HttpConfig, cors: Cors) -> Result<Self, BundleError> {
        let bundle = config.client_bundle_dir.as_deref();
        Ok(Self {
            path: config.path.clone(),
            cors,
            cors_max_age: config.cors_max_age,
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

    /// The answer to a preflight request, when there is one to give.
    pub(super) fn preflight<B>(&self, request: &Request<B>) -> Option<Response<Body>> {
        self.cors.preflight(request, self.cors_max_age)
    }

    /// What stands behind the path in a request's path; `None` when it is not ours.
    pub(super) fn rest<'a>(&self, path: &'a str) -> Option<&'a str> {
        path.strip_prefix(&self.path)
    }

    /// What a browser is told to remember of a session; nothing depends on it.
    pub(super) fn cookie(&self, sid: &Sid) -> Option<HeaderValue> {
        let name = self.cookie.as_ref()?;
        let text = format!("{name}={}; Path=/; HttpOnly; SameSite=Lax", sid.reveal());
        let mut value = HeaderValue::try_from(text).expect("a name of the configuration");
        value.set_sensitive(true);
        Some(value)
    }
}
