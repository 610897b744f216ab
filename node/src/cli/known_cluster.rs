//! The cluster that a node's configuration describes, so that commands need no flag for its
//! addresses, its CA or a token.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use roomcast_platform::tls::DerivedAuthorities;

use crate::config::{ConfigErrors, OperatorSettings, reachable};

/// The default ports of a node.
pub(super) const CLIENT_PORT: u16 = 3000;
pub(super) const API_PORT: u16 = 4000;
pub(super) const PEER_PORT: u16 = 5000;
/// How long a command waits for one node before it tries the next. It allows a lost SYN packet.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

// The flag that names the configuration.
#[derive(Debug, Clone, Default, clap::Args)]
pub(super) struct ConfigFlag {
    /// A node's configuration file, which has the cluster's addresses and its secret [default:
    /// ROOMCAST_CONFIG, ./node.toml or /etc/roomcast/node.toml]
    #[arg(id = "config", long = "config", value_name = "FILE")]
    pub(super) path: Option<PathBuf>,
}

/// The configuration cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{errors}{}", if *.needs_root { "\nrun this command with sudo" } else { "" })]
pub(crate) struct LookupError {
    errors: ConfigErrors,
    needs_root: bool,
}

impl ConfigFlag {
    /// Whether the user has chosen the configuration or the secret, so that it was not just found.
    pub(super) fn is_named(&self) -> bool {
        self.path.is_some() || is_set("ROOMCAST_CONFIG") || is_set("ROOMCAST_SECRET")
    }

    /// Returns `None` if there is neither a configuration file nor a secret.
    pub(super) fn find(&self) -> Result<Option<KnownCluster>, LookupError> {
        let found = OperatorSettings::find(self.path.as_deref(), None);
        let settings = found.map_err(|errors| LookupError {
            needs_root: !self.is_named() && is_installed_file_closed(),
            errors,
        })?;
        let is_found = settings.file.is_some() || settings.secret.is_some();
        Ok(is_found.then_some(KnownCluster(settings)))
    }

    /// Like [`Self::find`], for a command that has an address. A file that the user has not named
    /// may have nothing to do with that address, so its errors are ignored.
    pub(super) fn find_optional(&self) -> Result<Option<KnownCluster>, LookupError> {
        match self.find() {
            Err(_) if !self.is_named() => Ok(None),
            found => found,
        }
    }
}

/// An empty variable counts as unset.
pub(super) fn is_set(variable: &str) -> bool {
    std::env::var_os(variable).is_some_and(|text| !text.is_empty())
}

fn is_installed_file_closed() -> bool {
    let opened = std::fs::File::open(super::install::CONFIG);
    let is_closed = opened.is_err_and(|error| error.kind() == std::io::ErrorKind::PermissionDenied);
    is_closed && !Path::new(super::init::NODE_FILE).exists()
}

/// A cluster whose configuration was found.
#[derive(Debug)]
pub(super) struct KnownCluster(pub(super) OperatorSettings);

impl KnownCluster {
    pub(super) fn authorities(&self) -> Option<DerivedAuthorities> {
        self.0.secret.as_ref().map(DerivedAuthorities::new)
    }

    /// Whether the configuration is that of one node. The file of `roomcast init` fits all nodes,
    /// because it has seeds but no listen address.
    pub(super) fn is_of_one_node(&self) -> bool {
        let listen = &self.0.listen;
        let defaults = [API_PORT, PEER_PORT].map(|port| (Ipv4Addr::LOCALHOST, port).into());
        self.0.seeds.is_empty() || [listen.api, listen.peer] != defaults
    }

    /// The addresses of one port on all known nodes, in the order in which to try them. `own` is
    /// the port's listen address.
    pub(super) fn addresses(&self, own: SocketAddr) -> Vec<String> {
        let mut all = Vec::new();
        if self.is_of_one_node() {
            all.push(reachable(own).to_string());
            // The other nodes then listen on loopback too, or on other ports of this machine.
            if own.ip().is_loopback() {
                return all;
            }
        }
        for (host, _) in self.0.seeds.iter().filter_map(|seed| seed.rsplit_once(':')) {
            let address = format!("{host}:{}", own.port());
            if !all.contains(&address) {
                all.push(address);
            }
        }
        all
    }
}

#[cfg(test)]
impl KnownCluster {
    /// The cluster of a configuration file with this text.
    pub(super) fn of(text: &str) -> Self {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        Self(OperatorSettings::find(Some(file.path()), None).unwrap())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_tries_its_own_node_and_then_the_seeds() {
        let seeds = "seeds = ['10.0.0.1:5000', '[fd00::2]:5000']";
        for (more, expected) in [
            ("", "10.0.0.1:4000 [fd00::2]:4000"),
            (
                "api_addr = '[fd00::2]:4000'",
                "[fd00::2]:4000 10.0.0.1:4000",
            ),
            (
                "api_addr = '0.0.0.0:81'",
                "127.0.0.1:81 10.0.0.1:81 [fd00::2]:81",
            ),
            ("peer_addr = '10.0.0.1:5000'", "127.0.0.1:4000"),
        ] {
            let cluster = KnownCluster::of(&format!("{seeds}\n{more}"));
            assert_eq!(cluster.addresses(cluster.0.listen.api).join(" "), expected);
        }
    }

    #[test]
    fn the_ports_are_the_defaults_of_a_node() {
        let listen = KnownCluster::of("").0.listen;
        let ports = [listen.client, listen.api, listen.peer].map(|address| address.port());
        assert_eq!(ports, [CLIENT_PORT, API_PORT, PEER_PORT]);
    }
}
