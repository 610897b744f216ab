//! Makes client authentication and the permission policy follow the document.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use roomcast_platform::shutdown::Tasks;
use tokio::sync::Notify;

use crate::auth::tokens::{KeyCopy, KeyStore, TokenVerifier};
use crate::auth::{AccessRules, Authenticator};
use crate::config::{Document, LiveDocument, Losses, Mode, ServeConfig};
use crate::pubsub::Authorizer;
use crate::socketio::Namespaces;

/// The token verifier and permission policy for Socket.IO clients.
pub(crate) struct ClientAccess {
    authenticator: Authenticator,
    authorizer: Authorizer,
    live: LiveDocument,
    is_development: bool,
    ca_file: Option<PathBuf>,
    memory_limit: AtomicU64,
    /// Notified after a switch, which may have added providers.
    switched: Arc<Notify>,
    /// Whether the node has had its providers' keys. A provider that a later document adds must not
    /// make all nodes unready at once, so only its own tokens wait for it.
    was_ready: AtomicBool,
}

impl ClientAccess {
    /// Creates an access that admits no client before its first [`Self::switch`].
    pub(crate) fn new(config: &ServeConfig, live: LiveDocument, memory_limit: u64) -> Arc<Self> {
        // The Socket.IO Admin UI has its own password.
        let authenticator = Authenticator::new(config.observing.admin_ui.clone());
        Arc::new(Self {
            authorizer: Authorizer::new(authenticator.clone()),
            authenticator,
            live,
            is_development: config.mode == Mode::Development,
            ca_file: config.tls.outgoing_ca_file.clone(),
            memory_limit: AtomicU64::new(memory_limit),
            switched: Arc::default(),
            was_ready: AtomicBool::new(false),
        })
    }

    /// Checks that this node could use a document. May block, to read the root certificates.
    pub(crate) fn check(&self, document: &Document) -> Result<(), String> {
        self.verifier_for(document).map(drop)
    }

    /// Makes all further decisions by a document. New clients are admitted as soon as the live
    /// document is the same `Arc`. Without a document, or after an error, no client is admitted.
    ///
    /// Calls must not overlap, and [`Self::settle`] must follow. May block like [`Self::check`].
    pub(crate) fn switch(&self, document: Option<&Arc<Document>>) -> Result<(), String> {
        let previous = self.authenticator.tokens();
        let (rules, outcome) = match document.map(|it| self.rules_for(it)).transpose() {
            Ok(rules) => (rules, Ok(())),
            Err(problem) => (None, Err(problem)),
        };
        if rules.is_none() {
            self.was_ready.store(false, Ordering::Relaxed);
        }
        self.authenticator.switch(rules);
        if let Some(previous) = previous {
            previous.retire(self.authenticator.tokens().as_deref());
        }
        self.fit_cache_to(self.memory_limit.load(Ordering::Relaxed));
        self.switched.notify_one();
        outcome
    }

    fn rules_for(&self, document: &Arc<Document>) -> Result<AccessRules, String> {
        // Sockets keep their cached grants for as long as the policy is the same `Arc`.
        let previous = self.authenticator.rules().map(|it| Arc::clone(&it.policy));
        let policy = previous.filter(|policy| *policy == document.policy);
        let (live, own) = (self.live.clone(), Arc::downgrade(document));
        let is_own = move |latest: Arc<Document>| Arc::as_ptr(&latest) == own.as_ptr();
        Ok(AccessRules {
            policy: policy.unwrap_or_else(|| Arc::clone(&document.policy)),
            tokens: self.verifier_for(document)?,
            allows_unlisted: self.is_development,
            is_latest: Box::new(move || live.for_admission().is_some_and(&is_own)),
        })
    }

    /// Returns the current verifier with its cache if the document has the same settings.
    fn verifier_for(&self, document: &Document) -> Result<Option<Arc<TokenVerifier>>, String> {
        let settings = &document.jwt;
        match self.authenticator.tokens() {
            _ if !settings.is_given() => Ok(None),
            Some(current) if **current.settings() == *settings => Ok(Some(current)),
            current => TokenVerifier::new(settings, self.ca_file.as_deref(), current.as_deref())
                .map(|verifier| Some(Arc::new(verifier))),
        }
    }

    /// Starts fetching the keys of the current and all later providers.
    pub(crate) fn start(&self, store: impl KeyStore + 'static, tasks: &Tasks) {
        let store: Arc<dyn KeyStore> = Arc::new(store);
        let (authenticator, switched) = (self.authenticator.clone(), Arc::clone(&self.switched));
        let spawner = tasks.clone();
        tasks.spawn(tasks.token().run_until_cancelled_owned(async move {
            loop {
                if let Some(tokens) = authenticator.tokens() {
                    tokens.start(&store, &spawner);
                }
                switched.notified().await;
            }
        }));
    }

    /// Checks tokens and the policy's restrictions on connecting before any handler runs.
    pub(crate) fn protect(&self, mut namespaces: Namespaces) -> Namespaces {
        namespaces.requires_subscriber_identity = !self.is_development;
        self.authorizer.restrict(namespaces)
    }

    pub(crate) fn authorizer(&self) -> Authorizer {
        self.authorizer.clone()
    }

    /// Fails while a starting node is still searching for the first keys of a provider.
    pub(crate) fn ready(&self) -> Result<(), String> {
        if !self.was_ready.load(Ordering::Relaxed)
            && let Some(rules) = self.authenticator.rules()
        {
            rules.tokens.as_ref().map_or(Ok(()), |it| it.ready())?;
            // A node that still replays its log has an earlier document.
            (self.was_ready).store((rules.is_latest)(), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Fits the cache of the current and all later verifiers to the node's memory.
    pub(crate) fn fit_cache_to(&self, memory_limit: u64) {
        self.memory_limit.store(memory_limit, Ordering::Relaxed);
        if let Some(tokens) = self.authenticator.tokens() {
            tokens.fit_cache_to(memory_limit);
        }
    }

    /// Returns the providers' latest known responses, for other nodes.
    pub(super) fn key_copies(&self) -> Vec<KeyCopy> {
        let tokens = self.authenticator.tokens();
        tokens.map_or_else(Vec::new, |tokens| tokens.key_copies())
    }

    /// See [`Authorizer::settle`].
    pub(crate) async fn settle(&self) {
        self.authorizer.settle().await;
    }

    /// Adds what the clients of this node would lose through a document.
    pub(crate) async fn preview(&self, document: &Document, losses: &mut Losses) {
        let counts = self.authorizer.preview(&document.policy, &document.jwt);
        for (what, count) in counts.await {
            losses.add(what, "connected session", count);
        }
    }
}

#[cfg(test)]
mod tests;
