//! Who among the clients is let in, and may do what: their tokens and the permission file, both
//! read again when they change.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::auth::tokens::Tokens;
use crate::config::{Mode, Permissions, ServeConfig};
use crate::pubsub::Permits;
use crate::socketio::Guard;
use roomcast_base::files::Watched;
use roomcast_base::shutdown::Tasks;

/// See the module's text.
pub(super) struct ClientAccess {
    /// What the permission file says, if there is one.
    pub(super) permits: Option<Permits>,
    tokens: Option<Arc<Tokens>>,
    recheck: Option<Duration>,
    is_development: bool,
    /// The namespace of Socket.IO's Admin UI, which asks for a password of its own.
    admin_ui: Option<String>,
}

impl ClientAccess {
    /// Reads the files. Blocks, once and before anything serves.
    pub(super) fn open(config: &ServeConfig) -> io::Result<Self> {
        let is_development = config.mode == Mode::Development;
        let open = |path: &std::path::PathBuf| {
            let read = {
                let path = path.clone();
                move || Permissions::read(&path)
            };
            let file = Watched::open("policy-file", vec![path.clone()], read);
            let file = file.map_err(|wrong| other("policy-file", &wrong))?;
            Ok::<_, io::Error>(Permits::new(file, is_development))
        };
        let tokens = match config.jwt.is_given() {
            true => Some(Tokens::open(&config.jwt).map_err(|wrong| other("jwt", &wrong))?),
            false => None,
        };
        Ok(Self {
            permits: config.policy_file.as_ref().map(open).transpose()?,
            tokens,
            recheck: config.jwt.recheck,
            is_development,
            admin_ui: config.observing.admin_ui.clone(),
        })
    }

    /// Begins to look after the files and the issuers' keys.
    pub(super) fn start(&self, tasks: &Tasks) {
        if let Some(permits) = self.permits.clone() {
            tasks.spawn(permits.watch(tasks.token()));
        }
        if let Some(tokens) = &self.tokens {
            tokens.start(tasks);
        }
    }

    /// What the permission file says: without one, nothing.
    pub(super) fn permissions(&self) -> Arc<Permissions> {
        let permits = self.permits.as_ref();
        permits.map(Permits::permissions).unwrap_or_default()
    }

    /// Whether the permission file has a namespace.
    pub(super) fn listed(&self) -> Arc<dyn Fn(&str) -> bool + Send + Sync> {
        match self.permits.clone() {
            Some(permits) => Arc::new(move |namespace| permits.lists(namespace)),
            None => Arc::new(|_| false),
        }
    }

    /// Asks clients for their tokens, where tokens are checked at all.
    pub(super) fn guard(&self) -> Option<Guard> {
        let tokens = Arc::clone(self.tokens.as_ref()?);
        let (permits, is_development) = (self.permits.clone(), self.is_development);
        // In development whatever the file does not list is open to everybody.
        let takes_guests = move |namespace: &str| match &permits {
            Some(permits) if permits.lists(namespace) => permits.takes_guests(namespace),
            _ => is_development,
        };
        let guard = Guard::new(tokens, self.recheck, takes_guests);
        Some(guard.leaving_alone(self.admin_ui.clone()))
    }
}

fn other(key: &str, wrong: &str) -> io::Error {
    io::Error::other(format!("{key}: {wrong}"))
}
