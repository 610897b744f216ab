//! The part of the startup that needs neither a port nor the data directory.
//!
//! `roomcast config check` runs it too, so every such reason not to start belongs here.

use std::sync::Arc;

use roomcast_platform::tls::MemberTls;
use roomcast_platform::traces::TraceExporter;

use super::{PortTls, ServeError};
use crate::client_port::HttpSettings;
use crate::config::{ConfigError, ConfigErrors, Document, KeyFiles, Mode, ServeConfig, Warning};
use crate::document::Documents;

/// The contents of the files that a configuration names.
pub(crate) struct Preflight {
    pub(super) documents: Arc<Documents>,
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
        record(check_own_document(config), &mut errors);
        let documents = Documents::new(config);
        let tls = record(PortTls::open(config), &mut errors);
        let http = HttpSettings::from_config(config, documents.live().clone());
        let http = record(http, &mut errors);
        let ca_file = config.tls.outgoing_ca_file.as_deref();
        let traces = TraceExporter::from_env(ca_file, config.identity.node_id);
        record(traces, &mut errors);
        match (tls, http) {
            (Some(tls), Some(http)) if errors.is_empty() => Ok(Self {
                documents,
                tls,
                http,
            }),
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
}

fn record<T>(outcome: Result<T, impl Into<ServeError>>, errors: &mut Vec<ServeError>) -> Option<T> {
    outcome.map_err(|error| errors.push(error.into())).ok()
}

fn check_own_document(config: &ServeConfig) -> Result<(), ConfigErrors> {
    let is_unreachable = config.tls.secret.is_none() && config.is_alone();
    match &config.document {
        Some(source) => Document::check(&source.read(config.mode)?).map(drop),
        None if is_unreachable && config.mode == Mode::Production => {
            Err(ConfigErrors(vec![ConfigError {
                key: "document".to_owned(),
                origin: None,
                wrong: "is missing, so this node would admit no client".to_owned(),
                right: "--document cluster.toml, or a secret for `roomcast apply`".to_owned(),
            }]))
        }
        None => Ok(()),
    }
}
