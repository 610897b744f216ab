//! Loads the certificates and keys of a node's ports before any port listens.

use std::io;

use roomcast_platform::shutdown::Tasks;
use roomcast_platform::tls::{API_PROTOCOLS, CLIENT_PROTOCOLS, MemberTls, TlsPort};

use crate::config::ServeConfig;

/// The TLS configuration of each port. `None` means plaintext.
#[derive(Debug, Clone)]
pub(super) struct PortTls {
    pub(super) client_port: Option<TlsPort>,
    pub(super) api_port: Option<TlsPort>,
    pub(super) members: MemberTls,
}

impl PortTls {
    /// Reads all files. The configuration was validated, but the files may have changed since.
    ///
    /// # Errors
    /// A file is unusable, or the secret is missing. The error names its configuration key.
    pub(super) fn open(config: &ServeConfig) -> io::Result<Self> {
        let tls = &config.tls;
        let port = |name, key: &'static str, files: &Option<_>, protocols| {
            let files = files.clone();
            let opened = files.map(|files| TlsPort::open(name, key, files, protocols));
            opened.transpose().map_err(invalid_setting(key))
        };
        let (client, api) = ("client-tls-cert-file", "api-tls-cert-file");
        config.require_secret().map_err(io::Error::other)?;
        Ok(Self {
            client_port: port("client", client, &tls.client_port, CLIENT_PROTOCOLS)?,
            api_port: port("api", api, &tls.api_port, API_PROTOCOLS)?,
            members: MemberTls::new(tls.secret.as_ref()),
        })
    }

    /// Returns an error for each certificate with which handshakes would fail.
    pub(super) fn verify(config: &ServeConfig) -> Vec<io::Error> {
        let tls = &config.tls;
        let outcomes = [
            (
                "client-tls-cert-file",
                tls.client_port.as_ref().map(TlsPort::verify),
            ),
            (
                "api-tls-cert-file",
                tls.api_port.as_ref().map(TlsPort::verify),
            ),
        ];
        outcomes
            .into_iter()
            .filter_map(|(key, outcome)| outcome?.err().map(invalid_setting(key)))
            .collect()
    }

    /// Reloads changed certificates until the node stops.
    pub(super) fn watch(&self, tasks: &Tasks) {
        for port in [&self.client_port, &self.api_port].into_iter().flatten() {
            tasks.spawn(port.clone().watch(tasks.token()));
        }
    }
}

fn invalid_setting(key: &'static str) -> impl Fn(String) -> io::Error {
    move |wrong| io::Error::new(io::ErrorKind::InvalidData, format!("{key}: {wrong}"))
}
