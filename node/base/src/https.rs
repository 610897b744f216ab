//! Outgoing HTTP and HTTPS connections to external servers.

use std::io;
use std::time::Duration;

use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;

/// Builds a connector. Root certificates are loaded only if `uses_tls` is true; otherwise no
/// HTTPS server is trusted.
///
/// # Errors
/// This machine has no root certificates.
pub fn connector(
    uses_tls: bool,
    connect_timeout: Duration,
) -> io::Result<HttpsConnector<HttpConnector>> {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(connect_timeout));
    let builder = HttpsConnectorBuilder::new();
    let provider = rustls::crypto::ring::default_provider();
    let builder = if uses_tls {
        builder.with_provider_and_native_roots(provider)?
    } else {
        let roots = rustls::RootCertStore::empty();
        let provided = rustls::ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?;
        builder.with_tls_config(provided.with_root_certificates(roots).with_no_client_auth())
    };
    Ok(builder
        .https_or_http()
        .enable_http1()
        .wrap_connector(connector))
}
