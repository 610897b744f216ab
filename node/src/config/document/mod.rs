//! The cluster's document: everything that must be equal on all nodes.
//!
//! - `bundle`: its text and the files that it names, as they are sent and stored.
//! - `lines`: collects the text and the line of each key.
//! - `mistakes`: the errors that span several keys.
//! - `changes`: describes what a new version changes, and who loses what.
//! - `live`: the document that is in effect on this node.
//!
//! A bundle is stored data, so [`Document::read`] must accept whatever a release has accepted.

mod bundle;
mod changes;
mod lines;
mod live;
mod mistakes;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

pub use bundle::Bundle;
pub(crate) use bundle::DocumentSource;
pub(crate) use changes::Losses;
pub(crate) use live::LiveDocument;
use roomcast_proto::command::Settings;

use super::error::{ConfigError, ConfigErrors};
use super::keys::{AccessKeys, ClusterSection};
use super::reader::Reader;
use super::sources::Sources;
use super::{ApiTokens, BackendOwners, CorsOrigins, Mode, Webhook, WebhookSecret};
use super::{cluster, room_rules, tokens, webhooks};
use crate::auth::policy::Permissions;
use crate::auth::tokens::JwtSettings;

/// A valid document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Document {
    /// The mode of the nodes that it was applied for.
    pub(crate) mode: Mode,
    pub(crate) policy: Arc<Permissions>,
    pub(crate) jwt: JwtSettings,
    pub(crate) api_tokens: Option<ApiTokens>,
    pub(crate) cors_origins: Option<CorsOrigins>,
    /// In matching order.
    pub(crate) webhooks: Vec<Webhook>,
    pub(crate) webhook_secrets: Vec<WebhookSecret>,
    pub(crate) backends: BackendOwners,
    pub(crate) cluster: ClusterSection,
    has_default_lease: bool,
}

impl Document {
    /// Reads a stored document.
    ///
    /// # Errors
    /// Returns all errors at once.
    pub(crate) fn read(bundle: &Bundle) -> Result<Self, ConfigErrors> {
        Reader::check(lines::collect(bundle), |it| Self::read_keys(it, bundle))
    }

    /// Reads a document that is to be applied, and also rejects its mistakes.
    ///
    /// # Errors
    /// Returns all errors at once.
    pub(crate) fn check(bundle: &Bundle) -> Result<Self, ConfigErrors> {
        Reader::check(lines::collect(bundle), |reader| {
            let document = Self::read_keys(reader, bundle);
            document.reject_mistakes(reader);
            let is_valid = reader.sources.errors.is_empty();
            let checked = Permissions::clone(&document.policy).checked();
            let problem = checked.err().or_else(|| {
                let problem = "allows no guests, and the document has no jwt_key_file, \
                    jwt_secret_file or jwt_issuers, so no client could connect";
                (is_valid && document.admits_no_client()).then(|| problem.to_owned())
            });
            let error = problem.map(|problem| lines::policy_error(bundle, problem));
            let error = error.or_else(|| lines::emptiness_error(bundle));
            reader.sources.errors.extend(error);
            document
        })
    }

    /// A document from a text and its files.
    #[cfg(test)]
    pub(crate) fn of(mode: Mode, text: &str, files: &[(&str, &str)]) -> Self {
        Self::check_unless_empty(&tests::bundle(mode, text, files)).unwrap()
    }

    /// Tests of the defaults need the empty document, which `apply` rejects in production.
    #[cfg(test)]
    pub(super) fn check_unless_empty(bundle: &Bundle) -> Result<Self, ConfigErrors> {
        match lines::emptiness_error(bundle) {
            Some(_) => Self::read(bundle),
            None => Self::check(bundle),
        }
    }

    /// The settings of a new cluster, until its first document.
    pub(crate) fn default_settings(round_trip: Duration) -> Settings {
        let defaults = Reader::check(Sources::default(), ClusterSection::read);
        let mut defaults = defaults.expect("the defaults are valid");
        defaults.lease += cluster::lease_extension(round_trip);
        defaults.to_proto()
    }

    /// The settings of the state machine, for nodes with this round trip between them.
    pub(crate) fn settings(&self, round_trip: Duration) -> Settings {
        let mut settings = self.cluster.clone();
        if self.has_default_lease {
            settings.lease += cluster::lease_extension(round_trip);
        }
        settings.to_proto()
    }

    fn read_keys(reader: &mut Reader, bundle: &Bundle) -> Self {
        let keys = AccessKeys::read(reader);
        let policy = Permissions::of_document(&bundle.text).unwrap_or_else(|problem| {
            let error = lines::policy_error(bundle, problem);
            reader.sources.errors.push(error);
            Permissions::default()
        });
        let mut cluster = ClusterSection::read(reader);
        for retained in policy.retentions() {
            let added = room_rules::add(&mut cluster.retention_by_room, &retained);
            reader
                .sources
                .errors
                .extend(added.err().map(|it| ConfigError {
                    key: "retain".to_owned(),
                    origin: Some(bundle.origin(retained.line)),
                    wrong: it.0,
                    right: it.1,
                }));
        }
        let api_tokens = ("api-token-file", keys.api_token_file);
        let secrets = ("webhook-secret-file", keys.webhook_secret_file);
        let secrets = bundle.parse(reader, secrets, webhooks::SECRET_FORM, webhooks::secrets);
        Self {
            mode: bundle.mode(),
            policy: Arc::new(policy),
            jwt: JwtSettings::read(reader, bundle),
            api_tokens: bundle.parse(reader, api_tokens, tokens::FORM, ApiTokens::parse),
            cors_origins: keys.cors_origins,
            webhooks: keys.webhooks,
            webhook_secrets: secrets.unwrap_or_default(),
            backends: keys.backends,
            cluster,
            has_default_lease: !reader.is_given("lease"),
        }
    }

    /// Without token verification, all clients are guests.
    fn admits_no_client(&self) -> bool {
        let policy = &self.policy;
        self.mode == Mode::Production
            && !self.jwt.is_given()
            && policy.namespaces().next().is_some()
            && !policy.namespaces().any(|name| policy.takes_guests(name))
    }
}
