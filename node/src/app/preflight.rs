//! The part of the startup that needs neither a port nor the data directory.
//!
//! `roomcast config check` runs it too, so every such reason not to start belongs here.

use std::io;
use std::sync::Arc;

use roomcast_platform::https::{self, Proxies};
use roomcast_platform::tls::MemberTls;
use roomcast_platform::traces::TraceExporter;

use super::{ClientAccess, PortTls, ServeError, cors};
use crate::client_port::HttpSettings;
use crate::config::{KeyFiles, Permissions, ServeConfig, Warning};

/// The contents of the files that a configuration names.
pub(crate) struct Preflight {
    pub(super) clients: ClientAccess,
    pub(super) tls: PortTls,
    pub(super) http: HttpSettings,
}

impl Preflight {
    /// Reads the files, and contacts nothing. Blocks.
    ///
    /// # Errors
    /// All errors, of which there is at least one.
    pub(crate) fn run(config: &ServeConfig) -> Result<Self, Vec<ServeError>> {
        let mut errors = Vec::new();
        let clients = record(ClientAccess::open(config), &mut errors);
        let tls = record(PortTls::open(config), &mut errors);
        let http = record(
            HttpSettings::from_config(&config.http, cors(config)),
            &mut errors,
        );
        if config
            .webhooks
            .hooks
            .iter()
            .any(|it| https::uses_tls(&it.url))
        {
            errors.extend(outgoing_tls(config).err().map(ServeError::Webhooks));
        }
        let ca_file = config.tls.outgoing_ca_file.as_deref();
        let traces = TraceExporter::from_env(ca_file, config.identity.node_id);
        record(traces, &mut errors);
        match (clients, tls, http) {
            (Some(clients), Some(tls), Some(http)) if errors.is_empty() => {
                Ok(Self { clients, tls, http })
            }
            _ => Self::fail(config, errors),
        }
    }

    /// Like [`Self::run`], but also rejects certificates with which every handshake fails. A node
    /// starts with those, because it can reload them.
    pub(crate) fn check(config: &ServeConfig) -> Result<Self, Vec<ServeError>> {
        let loaded = Self::run(config)?;
        let errors = PortTls::verify(config);
        match errors.is_empty() {
            true => Ok(loaded),
            false => Self::fail(config, errors.into_iter().map(ServeError::Io).collect()),
        }
    }

    /// Logs the warnings about the key files, because an ignored certificate can be the cause.
    fn fail(config: &ServeConfig, errors: Vec<ServeError>) -> Result<Self, Vec<ServeError>> {
        KeyFiles::of(config)
            .warnings()
            .iter()
            .for_each(Warning::log);
        Err(errors)
    }

    /// Returns the TLS configuration for connections to peer ports.
    pub(crate) fn peer_tls(&self) -> &MemberTls {
        &self.tls.members
    }

    /// Returns the permission policy, which is empty without a policy file.
    pub(crate) fn policy(&self) -> Arc<Permissions> {
        self.clients.permissions()
    }
}

fn record<T>(outcome: Result<T, impl Into<ServeError>>, errors: &mut Vec<ServeError>) -> Option<T> {
    outcome.map_err(|error| errors.push(error.into())).ok()
}

/// Fails if this machine has no root certificates.
fn outgoing_tls(config: &ServeConfig) -> io::Result<()> {
    let ca_file = config.tls.outgoing_ca_file.as_deref();
    https::Client::new(
        true,
        ca_file,
        Proxies::from_env(),
        config.webhooks.timeout(),
    )
    .map(drop)
}
