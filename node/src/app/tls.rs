//! Loads the certificates and keys of a node's ports before any port listens.

use std::io;

use roomcast_platform::shutdown::Tasks;
use roomcast_platform::tls::{
    API_PROTOCOLS, CLIENT_PROTOCOLS, DerivedAuthorities, MemberTls, TlsPort,
};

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
        let secret = tls.secret.as_ref().filter(|_| tls.is_derived);
        let authorities = secret.map(DerivedAuthorities::new);
        let port = |name, key: &'static str, files: &Option<_>, protocols| {
            let opened = match (files.clone(), &authorities) {
                (Some(files), _) => {
                    TlsPort::open(name, key, files, protocols).map_err(invalid_setting(key))
                }
                (None, Some(authorities)) => {
                    TlsPort::derived(name, authorities, &hosts(config), protocols)
                        .map_err(invalid_setting("derived-tls"))
                }
                (None, None) => return Ok(None),
            };
            opened.map(Some)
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

/// The IP addresses and the DNS name at which a client can reach this node.
fn hosts(config: &ServeConfig) -> Vec<String> {
    let listen = &config.listen;
    let ips = [listen.client, listen.api, listen.peer].map(|address| address.ip());
    let ips = ips.into_iter().filter(|ip| !ip.is_unspecified());
    let advertised = config.identity.address.rsplit_once(':');
    let advertised = advertised.map(|(host, _)| host.trim_matches(['[', ']']).to_owned());
    ips.map(|ip| ip.to_string()).chain(advertised).collect()
}

fn invalid_setting(key: &'static str) -> impl Fn(String) -> io::Error {
    move |wrong| io::Error::new(io::ErrorKind::InvalidData, format!("{key}: {wrong}"))
}
