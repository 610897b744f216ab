//! Loads client authentication and the permission policy, and reloads them when their files change.

use std::io;
use std::path::Path;
use std::sync::Arc;

use roomcast_platform::files::Watched;
use roomcast_platform::shutdown::Tasks;

use super::ConfigReport;
use crate::auth::Authenticator;
use crate::auth::tokens::{KeyStore, TokenVerifier};
use crate::config::{Mode, Permissions, ServeConfig};
use crate::pubsub::Authorizer;
use crate::socketio::Namespaces;

/// The token verifier and permission policy for Socket.IO clients.
pub(super) struct ClientAccess {
    /// The permission policy, if a policy file is configured.
    pub(super) permits: Option<Authorizer>,
    pub(super) tokens: Option<Arc<TokenVerifier>>,
    is_development: bool,
    /// The namespace of the Socket.IO Admin UI, which has its own password.
    admin_ui: Option<String>,
}

impl ClientAccess {
    /// Reads the files. It blocks, but runs only once, before the node serves.
    pub(super) fn open(config: &ServeConfig) -> io::Result<Self> {
        let is_development = config.mode == Mode::Development;
        let open = |path: &std::path::PathBuf| {
            let read = {
                let (path, config) = (path.clone(), config.clone());
                move || read_policy(&path, &config)
            };
            let file = Watched::open("policy-file", vec![path.clone()], read);
            let file = file.map_err(|wrong| other("policy-file", &wrong))?;
            Ok::<_, io::Error>(Authorizer::new(file, is_development))
        };
        let tokens = match config.jwt.is_given() {
            true => Some(
                TokenVerifier::open(&config.jwt, config.tls.outgoing_ca_file.as_deref())
                    .map_err(|wrong| other("jwt", &wrong))?,
            ),
            false => None,
        };
        Ok(Self {
            permits: config.policy_file.as_ref().map(open).transpose()?,
            tokens,
            is_development,
            admin_ui: config.observing.admin_ui.clone(),
        })
    }

    /// Starts watching the files and refreshing the issuers' keys.
    pub(super) fn start(
        &self,
        store: impl KeyStore + 'static,
        report: &Arc<ConfigReport>,
        tasks: &Tasks,
    ) {
        if let Some(permits) = self.permits.clone() {
            let report = Arc::clone(report);
            let changed = move |policy: &Arc<Permissions>| report.policy_reloaded(policy);
            tasks.spawn(permits.watch(tasks.token(), changed));
        }
        if let Some(tokens) = &self.tokens {
            tokens.start(Arc::new(store), tasks);
        }
    }

    /// Returns the current permission policy, which is empty without a policy file.
    pub(super) fn permissions(&self) -> Arc<Permissions> {
        let permits = self.permits.as_ref();
        permits.map(Authorizer::permissions).unwrap_or_default()
    }

    /// Returns a predicate for the namespaces that the policy file lists.
    pub(super) fn listed(&self) -> Arc<dyn Fn(&str) -> bool + Send + Sync> {
        match self.permits.clone() {
            Some(permits) => Arc::new(move |namespace| permits.lists(namespace)),
            None => Arc::new(|_| false),
        }
    }

    /// Checks tokens and the policy's restrictions on connecting before any handler runs.
    pub(super) fn protect(&self, namespaces: Namespaces) -> Namespaces {
        let mut namespaces = namespaces.with_authenticator(self.guard());
        namespaces.requires_subscriber_identity = !self.is_development;
        match &self.permits {
            Some(permits) => permits.restrict(namespaces, self.admin_ui.clone()),
            None => namespaces,
        }
    }

    /// Returns the client authenticator, or `None` if tokens are not verified.
    fn guard(&self) -> Option<Authenticator> {
        let tokens = Arc::clone(self.tokens.as_ref()?);
        let (permits, is_development) = (self.permits.clone(), self.is_development);
        // In development, namespaces that the policy file does not list allow guests.
        let takes_guests = move |namespace: &str| match &permits {
            Some(permits) if permits.lists(namespace) => permits.takes_guests(namespace),
            _ => is_development,
        };
        let guard = Authenticator::new(tokens, takes_guests);
        Some(guard.exempting(self.admin_ui.clone()))
    }
}

fn read_policy(path: &Path, config: &ServeConfig) -> Result<Permissions, String> {
    let policy = Permissions::read(path)?;
    match config.check_policy(&policy) {
        Ok(()) => Ok(policy),
        Err((problem, expected)) => Err(format!("the policy {problem}; expected: {expected}")),
    }
}

fn other(key: &str, wrong: &str) -> io::Error {
    io::Error::other(format!("{key}: {wrong}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reload_rejects_a_mistake() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut config = ServeConfig::defaults();
        config.jwt.secret_file = Some("secret".into());
        for (line, is_accepted) in [
            ("", true),
            ("connect = { allow = 'join', when.a = 1 }", false),
        ] {
            std::fs::write(&file, format!("['/']\na = 'join'\n{line}")).unwrap();
            assert_eq!(read_policy(file.path(), &config).is_ok(), is_accepted);
        }
    }

    #[test]
    fn a_reload_rejects_a_policy_that_admits_no_client() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "['/']\nlobby = 'join'").unwrap();
        let mut config = ServeConfig::defaults();
        let error = read_policy(file.path(), &config).err().unwrap();
        assert!(error.contains("no client could connect"), "{error}");
        config.jwt.secret_file = Some("secret".into());
        assert_eq!(read_policy(file.path(), &config).err(), None);
    }
}
