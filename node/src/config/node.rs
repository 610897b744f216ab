//! [`ServeConfig`]: the configuration of a node, and the rules that span several keys.

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use roomcast_engine::wire::WireOptions;

use super::document::{Document, DocumentSource};
use super::engine::wire_options;
use super::error::{ConfigErrors, Invalid};
use super::identity::NodeIdentity;
use super::keys::{
    ApiSection, BackendsSection, EngineSection, HttpSection, ListenSection, NodeKeys,
    ObservingSection, RaftSection, RatesSection, WebhooksSection,
};
use super::mode::Mode;
use super::proxies::TrustedProxies;
use super::reader::Reader;
use super::role::Role;
use super::sources::Sources;
use super::tls::TlsSection;

/// The validated configuration of one node.
///
/// [`serve_config`](crate::serve_config) reads it from flags, variables and a file. Code gives a
/// setting by the name and the syntax that `docs/reference/configuration.md` lists, without a
/// section: `sessions_max` and `5000`, for example. What all nodes share is in the cluster's
/// document instead; see [`ServeConfig::with_document`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServeConfig {
    pub(crate) mode: Mode,
    pub(crate) role: Role,
    /// The availability zone, which is shown in the status.
    pub(crate) zone: Option<String>,
    /// In bytes. `None` means the limit of the container or machine.
    pub(crate) memory_limit: Option<u64>,
    /// The age at which the last good backup is overdue.
    pub(crate) backup_max_age: Option<Duration>,
    /// The document that a single node applies itself.
    pub(crate) document: Option<DocumentSource>,
    /// Whether `create` is set. See [`Self::may_create`].
    pub(crate) creates: bool,
    pub(crate) identity: NodeIdentity,
    pub(crate) listen: ListenSection,
    pub(crate) raft: RaftSection,
    pub(crate) engine: EngineSection,
    pub(crate) wire: WireOptions,
    pub(crate) http: HttpSection,
    pub(crate) trusted_proxies: TrustedProxies,
    pub(crate) rates: RatesSection,
    pub(crate) tls: TlsSection,
    pub(crate) api: ApiSection,
    pub(crate) backends: BackendsSection,
    pub(crate) webhooks: WebhooksSection,
    pub(crate) observing: ObservingSection,
    /// The texts that were read. [`Self::with`] reads them again.
    pub(super) sources: Sources,
}

impl ServeConfig {
    /// Configures a single-node cluster for tests and first steps. It uses free loopback ports,
    /// development mode, and the default of every other setting.
    #[must_use]
    pub fn single_node(data_dir: impl Into<PathBuf>) -> Self {
        let free = "127.0.0.1:0";
        let config = Self::from_settings([
            ("node_id", "1"),
            ("data_dir", "."),
            ("client_addr", free),
            ("api_addr", free),
            ("peer_addr", free),
            // A placeholder for the port that the system will choose.
            ("initial_cluster", "1=127.0.0.1:1"),
            ("mode", "development"),
        ]);
        let mut config = config.expect("these settings and the defaults are valid");
        config.identity.data_dir = data_dir.into();
        config
    }

    /// Configures a node with these settings alone. It reads no flag and no variable.
    ///
    /// # Errors
    /// Returns all configuration errors at once.
    pub fn from_settings<'a>(
        settings: impl IntoIterator<Item = (&'a str, impl Display)>,
    ) -> Result<Self, ConfigErrors> {
        Self::check_with(Sources::default(), settings)
    }

    /// Replaces some settings, and validates the whole configuration again. Give settings that
    /// depend on each other in one call.
    ///
    /// ```
    /// let config = roomcast::ServeConfig::single_node("chat-data")
    ///     .with([("client_addr", "127.0.0.1:3000"), ("sessions_max", "5000")])?;
    /// # Ok::<(), roomcast::config::ConfigErrors>(())
    /// ```
    ///
    /// # Errors
    /// Returns all configuration errors at once.
    pub fn with<'a>(
        self,
        settings: impl IntoIterator<Item = (&'a str, impl Display)>,
    ) -> Result<Self, ConfigErrors> {
        let mut new = Self::check_with(self.sources.clone(), settings)?;
        // The path of `single_node` need not be text.
        if new.sources.get("data-dir") == self.sources.get("data-dir") {
            new.identity.data_dir = self.identity.data_dir;
        }
        if let (None, Some(DocumentSource::Text(text))) = (&new.document, self.document) {
            return new.with_document(text);
        }
        Ok(new)
    }

    /// Gives a single node the text of its document, which it applies at its start. Paths in it are
    /// relative to the working directory. A cluster of several nodes needs `roomcast apply`.
    ///
    /// ```
    /// let config = roomcast::ServeConfig::single_node("chat-data")
    ///     .with_document("retention = '1h'")?;
    /// # Ok::<(), roomcast::config::ConfigErrors>(())
    /// ```
    ///
    /// # Errors
    /// Returns all errors of the document at once.
    pub fn with_document(mut self, text: impl Into<String>) -> Result<Self, ConfigErrors> {
        Reader::check(self.sources.clone(), |reader| {
            self.reject_unless_alone(reader, "document");
        })?;
        let source = DocumentSource::Text(text.into());
        Document::check(&source.read(self.mode)?)?;
        self.document = Some(source);
        Ok(self)
    }

    fn check_with<'a>(
        mut sources: Sources,
        settings: impl IntoIterator<Item = (&'a str, impl Display)>,
    ) -> Result<Self, ConfigErrors> {
        for (name, value) in settings {
            sources.set(name, value.to_string());
        }
        Self::check(sources)
    }

    /// Validates the configuration without opening any port or data directory.
    ///
    /// # Errors
    /// Returns all configuration errors at once.
    pub(crate) fn check(sources: Sources) -> Result<Self, ConfigErrors> {
        Reader::check(sources, Self::read)
    }

    /// Whether the configuration names no other node.
    pub(crate) fn is_alone(&self) -> bool {
        self.role != Role::Gateway && self.identity.is_alone()
    }

    /// Whether this node creates a cluster on an empty disk without `roomcast apply --create`.
    pub(crate) fn may_create(&self) -> bool {
        self.creates || (self.mode == Mode::Development && self.is_alone())
    }

    /// The keys that a restart would change, because the configuration file has changed. Blocks.
    ///
    /// # Errors
    /// The errors that would prevent that restart.
    pub(crate) fn changed_on_disk(&self) -> Result<Vec<String>, ConfigErrors> {
        let Some((sources, changed)) = self.sources.read_again() else {
            return Ok(Vec::new());
        };
        Self::check(sources)?;
        Ok(changed.iter().map(|key| key.path()).collect())
    }

    /// The default of every setting. The node is a gateway, which needs no directory.
    #[cfg(test)]
    pub(crate) fn defaults() -> Self {
        Self::from_settings([("role", "gateway"), ("seeds", "127.0.0.1:5000")]).unwrap()
    }

    fn read(reader: &mut Reader) -> Self {
        let node = NodeKeys::read(reader);
        let listen = ListenSection::read(reader);
        let engine = EngineSection::read(reader);
        let config = Self {
            mode: node.mode,
            role: node.role,
            zone: node.zone,
            memory_limit: node.memory_limit,
            backup_max_age: node.backup_max_age,
            document: node.document.map(DocumentSource::File),
            creates: node.creates,
            identity: NodeIdentity::read(reader, node.role, listen.peer),
            listen,
            raft: RaftSection::read(reader),
            wire: wire_options(reader, engine.parser),
            engine,
            http: HttpSection::read(reader),
            trusted_proxies: TrustedProxies::read(reader),
            rates: RatesSection::read(reader),
            tls: TlsSection::read(reader),
            api: ApiSection::read(reader),
            backends: BackendsSection::read(reader),
            webhooks: WebhooksSection::read(reader),
            observing: ObservingSection::read(reader),
            sources: reader.sources.clone(),
        };
        config.listen.reject_equal_ports(reader);
        if config.document.is_some() {
            config.reject_unless_alone(reader, "document");
        }
        if config.creates {
            config.reject_unless_alone(reader, "create");
        }
        config
    }

    /// With several nodes, each restart would impose that node's file on the cluster.
    fn reject_unless_alone(&self, reader: &mut Reader, flag: &'static str) {
        if !self.is_alone() {
            let problem = "is only for a single node".to_owned();
            let expected = "no value, and `roomcast apply --create` once the nodes run".to_owned();
            reader.reject_conflict(flag, &["seeds", "initial-cluster"], (problem, expected));
        }
    }
}

pub(super) fn zone(text: &str) -> Result<String, Invalid> {
    let fits = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
    if (1..=63).contains(&text.len()) && text.bytes().all(fits) {
        return Ok(text.to_owned());
    }
    let expected = "1 to 63 letters, digits, dots, dashes or underscores, for example eu-west-1a";
    Err((format!("`{text}` is not a valid zone"), expected.to_owned()))
}
