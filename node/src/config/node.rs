//! The configuration of `roomcast serve`, and the rules that span several keys.

use std::path::PathBuf;
use std::time::Duration;

use roomcast_engine::wire::WireOptions;
use roomcast_types::limits;

use super::api::ApiSection;
use super::backends::BackendsSection;
use super::cluster::ClusterSection;
use super::engine::EngineSection;
use super::error::{ConfigErrors, Invalid};
use super::http::{HttpSection, wire_options};
use super::identity::NodeIdentity;
use super::keys::Section;
use super::listen::ListenSection;
use super::mode::{Mode, mode};
use super::observing::ObservingSection;
use super::proxies::TrustedProxies;
use super::raft::RaftSection;
use super::rates::RatesSection;
use super::reader::{Reader, bytes, duration};
use super::role::{self, Role};
use super::sources::Sources;
use super::tls::TlsSection;
use super::warnings::Warning;
use super::webhooks::WebhooksSection;
use crate::auth::policy::Permissions;
use crate::auth::tokens::JwtSettings;

/// The validated configuration of one node, with a section per subject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeConfig {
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
    /// The warnings about unknown variables.
    pub(crate) source_warnings: Vec<Warning>,
    /// The data directory, if it was missing and the configuration file is in another directory.
    pub(crate) new_data_dir: Option<PathBuf>,
}

impl NodeConfig {
    /// Validates the configuration without opening any port or data directory.
    ///
    /// # Errors
    /// Returns all configuration errors at once.
    pub(crate) fn check(sources: Sources) -> Result<Self, ConfigErrors> {
        Reader::check(sources, Self::read)
    }

    /// Whether the message size limit follows the cluster's current `event-bytes-max`. It does
    /// unless `max-payload` was set to another value.
    pub(crate) fn messages_follow_events(&self) -> bool {
        let event_bytes_max = self.cluster.event_bytes_max as usize;
        self.engine.max_payload == event_bytes_max + limits::MESSAGE_FRAMING_BYTES
    }

    /// Whether `new` changes anything other than cluster settings, which need no restart.
    pub(crate) fn needs_restart_for(&self, new: &Self) -> bool {
        let mut present = Self {
            cluster: new.cluster.clone(),
            cluster_given: new.cluster_given.clone(),
            source_warnings: new.source_warnings.clone(),
            new_data_dir: new.new_data_dir.clone(),
            ..self.clone()
        };
        if self.messages_follow_events() && new.messages_follow_events() {
            present.engine.max_payload = new.engine.max_payload;
        }
        // These files are reloaded automatically.
        let file = |config: &Self| config.api.tokens.as_ref()?.file().map(str::to_owned);
        if file(self) == file(new) && file(self).is_some() {
            present.api.tokens.clone_from(&new.api.tokens);
        }
        if self.webhooks.secret_file == new.webhooks.secret_file {
            present.webhooks.secrets.clone_from(&new.webhooks.secrets);
        }
        present != *new
    }

    /// The default of every setting. The node is a gateway, which needs no directory.
    pub(crate) fn defaults() -> Self {
        let flags = [("role", "gateway"), ("seeds", "127.0.0.1:5000")];
        let flags = flags.map(|(flag, text)| (flag, text.to_owned()));
        Self::check(Sources::collect(&flags, &|_| None)).expect("the defaults are valid")
    }

    fn read(reader: &mut Reader) -> Self {
        let role = reader.value("role", role::role);
        let mode = reader.value("mode", mode);
        let listen = ListenSection::read(reader);
        let cluster = ClusterSection::read(reader);
        let engine = EngineSection::read(reader, cluster.event_bytes_max);
        let http = HttpSection::read(reader);
        let (policy_file, permissions) = reader.optional("policy-file", policy_file).unzip();
        let mut config = Self {
            mode,
            role,
            zone: reader.optional("zone", zone),
            memory_limit: reader.optional("memory-limit", memory_limit),
            backup_max_age: reader.optional("backup-max-age", backup_max_age),
            policy_file,
            identity: NodeIdentity::read(reader, role, listen.peer),
            listen,
            raft: RaftSection::read(reader),
            cluster,
            cluster_given: reader.explicit_keys(Section::Cluster),
            wire: wire_options(reader, engine.parser),
            engine,
            jwt: JwtSettings::read(reader),
            http,
            trusted_proxies: TrustedProxies::read(reader),
            rates: RatesSection::read(reader, mode),
            tls: TlsSection::read(reader),
            api: ApiSection::read(reader),
            backends: BackendsSection::read(reader),
            webhooks: WebhooksSection::read(reader, mode),
            observing: ObservingSection::read(reader),
            source_warnings: reader.source_warnings(),
            new_data_dir: reader.new_data_dir_in_working_directory(),
        };
        config.extend_default_lease();
        config.listen.reject_equal_ports(reader);
        if let Some(permissions) = &permissions
            && let Err(invalid) = config.check_policy(permissions)
        {
            let others = ["mode", "jwt-issuers", "jwt-secret-file", "jwt-key-file"];
            reader.reject_conflict("policy-file", &others, invalid);
        }
        config.reject_mistakes(reader);
        if config.http.page_dir.is_some() && mode != Mode::Development {
            let problem = "is only allowed in development mode".to_owned();
            let expected = "page-dir unset, or --mode development".to_owned();
            reader.reject_conflict("page-dir", &["mode"], (problem, expected));
        }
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
fn policy_file(text: &str) -> Result<(PathBuf, Permissions), Invalid> {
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

fn backup_max_age(text: &str) -> Result<Duration, Invalid> {
    let year = Duration::from_secs(366 * 24 * 60 * 60);
    duration(text, &(Duration::from_secs(1)..=year))
}

fn memory_limit(text: &str) -> Result<u64, Invalid> {
    bytes(text, &(limits::MEMORY_LIMIT_MIN..=1 << 50))
}

fn zone(text: &str) -> Result<String, Invalid> {
    let fits = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
    if (1..=63).contains(&text.len()) && text.bytes().all(fits) {
        return Ok(text.to_owned());
    }
    let expected = "1 to 63 letters, digits, dots, dashes or underscores, for example eu-west-1a";
    Err((format!("`{text}` is not a valid zone"), expected.to_owned()))
}
