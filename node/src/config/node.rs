//! [`ServeConfig`]: the configuration of a node, and the rules that span several keys.

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use roomcast_engine::wire::WireOptions;
use roomcast_types::limits;

use super::engine::wire_options;
use super::error::{ConfigErrors, Invalid};
use super::identity::NodeIdentity;
use super::key::Section;
use super::keys::{
    ApiSection, BackendsSection, ClusterSection, EngineSection, HttpSection, ListenSection,
    NodeKeys, ObservingSection, RaftSection, RatesSection, WebhooksSection,
};
use super::mode::Mode;
use super::proxies::TrustedProxies;
use super::reader::Reader;
use super::role::Role;
use super::sources::Sources;
use super::tls::TlsSection;
use crate::auth::policy::Permissions;
use crate::auth::tokens::JwtSettings;

/// The validated configuration of one node.
///
/// [`serve_config`](crate::serve_config) reads it from flags, variables and a file. Code gives a
/// setting by the name and the syntax that `docs/reference/configuration.md` lists, without a
/// section: `retention` and `1h`, for example.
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
    /// The room permissions of the built-in handler. The file is reloaded when it changes.
    pub(crate) policy_file: Option<PathBuf>,
    pub(crate) identity: NodeIdentity,
    pub(crate) listen: ListenSection,
    pub(crate) raft: RaftSection,
    pub(crate) cluster: ClusterSection,
    /// The flags of the `[cluster]` keys that were set explicitly. Defaults are not proposed.
    pub(crate) cluster_given: Vec<&'static str>,
    pub(crate) engine: EngineSection,
    pub(crate) wire: WireOptions,
    pub(crate) http: HttpSection,
    pub(crate) trusted_proxies: TrustedProxies,
    pub(crate) rates: RatesSection,
    pub(crate) tls: TlsSection,
    pub(crate) jwt: JwtSettings,
    pub(crate) api: ApiSection,
    pub(crate) backends: BackendsSection,
    pub(crate) webhooks: WebhooksSection,
    pub(crate) observing: ObservingSection,
    /// The texts that were read. [`Self::with`] reads them again.
    pub(super) sources: Sources,
    /// The data directory, if it was missing and the configuration file is in another directory.
    pub(crate) new_data_dir: Option<PathBuf>,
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
    ///     .with([("client_addr", "127.0.0.1:3000"), ("retention", "1h")])?;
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
        Ok(new)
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

    /// Whether `new` changes anything other than cluster settings, which need no restart.
    pub(crate) fn needs_restart_for(&self, new: &Self) -> bool {
        let mut present = Self {
            cluster: new.cluster.clone(),
            cluster_given: new.cluster_given.clone(),
            sources: new.sources.clone(),
            new_data_dir: new.new_data_dir.clone(),
            ..self.clone()
        };
        // This file is reloaded automatically.
        let file = |config: &Self| config.api.tokens.as_ref()?.file().map(str::to_owned);
        if file(self) == file(new) && file(self).is_some() {
            present.api.tokens.clone_from(&new.api.tokens);
        }
        present != *new
    }

    /// The default of every setting. The node is a gateway, which needs no directory.
    #[cfg(test)]
    pub(crate) fn defaults() -> Self {
        Self::from_settings([("role", "gateway"), ("seeds", "127.0.0.1:5000")]).unwrap()
    }

    fn read(reader: &mut Reader) -> Self {
        let node = NodeKeys::read(reader);
        let (policy_file, permissions) = node.policy.unzip();
        let listen = ListenSection::read(reader);
        let engine = EngineSection::read(reader);
        let mut config = Self {
            mode: node.mode,
            role: node.role,
            zone: node.zone,
            memory_limit: node.memory_limit,
            backup_max_age: node.backup_max_age,
            policy_file,
            identity: NodeIdentity::read(reader, node.role, listen.peer),
            listen,
            raft: RaftSection::read(reader),
            cluster: ClusterSection::read(reader),
            cluster_given: reader.given_keys(Section::Cluster),
            wire: wire_options(reader, engine.parser),
            engine,
            jwt: JwtSettings::read(reader),
            http: HttpSection::read(reader),
            trusted_proxies: TrustedProxies::read(reader),
            rates: RatesSection::read(reader),
            tls: TlsSection::read(reader),
            api: ApiSection::read(reader),
            backends: BackendsSection::read(reader),
            webhooks: WebhooksSection::read(reader),
            observing: ObservingSection::read(reader),
            sources: reader.sources.clone(),
            new_data_dir: reader.sources.new_data_dir_in_working_directory(),
        };
        config.extend_default_lease();
        config.listen.reject_equal_ports(reader);
        config.api.reject_locked_endpoints(reader);
        config.webhooks.reject_unsigned(reader, config.mode);
        if let Some(permissions) = &permissions
            && let Err(invalid) = config.check_policy(permissions)
        {
            let others = ["mode", "jwt-issuers", "jwt-secret-file", "jwt-key-file"];
            reader.reject_conflict("policy-file", &others, invalid);
        }
        config.reject_mistakes(reader);
        config
    }

    /// The lease must outlast a failover, which takes about ten round trips longer between distant
    /// nodes. It is proposed like a given setting, because a node and the leader that detaches it
    /// must use the same length. A gateway's distance does not lengthen failovers.
    fn extend_default_lease(&mut self) {
        let excess = self
            .raft
            .peer_round_trip
            .saturating_sub(limits::REGIONAL_ROUND_TRIP);
        let is_given = self.cluster_given.contains(&"lease");
        if !excess.is_zero() && !is_given && self.role != Role::Gateway {
            self.cluster.lease += excess * 10;
            self.cluster_given.push("lease");
        }
    }

    /// Rejects a policy that admits no client. Without token verification, all clients are guests.
    pub(crate) fn check_policy(&self, permissions: &Permissions) -> Result<(), Invalid> {
        let is_for_tokens = self.jwt.is_given() || self.mode == Mode::Development;
        let mut namespaces = permissions.namespaces();
        if is_for_tokens || namespaces.any(|name| permissions.takes_guests(name)) {
            return Ok(());
        }
        let problem = "allows no guests and token verification is not configured, so no client \
            could connect";
        let expected =
            "jwt-issuers, jwt-secret-file or jwt-key-file, or a guests table in the policy";
        Err((problem.to_owned(), expected.to_owned()))
    }
}

/// Reads the policy file only to validate it. The node reads it again when it starts.
pub(super) fn policy_file(text: &str) -> Result<(PathBuf, Permissions), Invalid> {
    let path = PathBuf::from(text);
    match Permissions::read(&path) {
        Ok(permissions) => Ok((path, permissions)),
        Err(problem) => {
            let expected = "a file with a table per namespace, such as [\"/\"], and a line per \
                room, such as \"lobby\" = \"join publish history\"";
            Err((format!("`{text}` {problem}"), expected.to_owned()))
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
