//! Decrypts each version of the document, and makes it this node's current one.

use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use roomcast_cluster::{Cluster, CommandError, CommitError, DocumentLoader, NewDocument};
use roomcast_platform::metrics;
use roomcast_platform::tls::ClusterSecret;
use roomcast_proto::command::Settings;
use roomcast_state::StoredDocument;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::limits::{self, PendingLimit};
use crate::config::{Bundle, Document, LiveDocument, Mode, ServeConfig};

const NO_DOCUMENT: &str = "the cluster has no document, so it admits no client; run \
    `roomcast apply`";

/// Prepares the node's parts for a document, or for none.
type Switch = Box<dyn Fn(Option<&Arc<Document>>) -> Result<(), String> + Send + Sync>;

/// The document of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DocumentStatus {
    /// The last version that the node has received; 0 if none.
    pub version: u64,
    /// When that version was committed, in Unix milliseconds.
    pub applied_ms: u64,
    /// Why no document is in effect on the node.
    pub problem: Option<String>,
    /// The lowered limits that wait for a confirmation.
    pub pending: Vec<PendingLimit>,
    /// Whether the document is encrypted with a secret that is not the node's first one.
    pub has_old_secret: bool,
}

/// A stored version, and what this node has made of it.
#[derive(Debug, Clone)]
pub(super) struct Loaded {
    pub(super) stored: StoredDocument,
    pub(super) opened: Result<Arc<Opened>, String>,
}

#[derive(Debug)]
pub(super) struct Opened {
    pub(super) document: Arc<Document>,
    pub(super) digest: Vec<u8>,
    /// The position of the secret that has encrypted it.
    pub(super) secret_index: usize,
}

/// This node's view of the cluster's document.
pub(crate) struct Documents {
    pub(super) mode: Mode,
    pub(super) secret: ClusterSecret,
    /// Whether the secret exists only in this process, so that a stored document is unreadable.
    has_own_secret: bool,
    round_trip: Duration,
    live: LiveDocument,
    switch: OnceLock<Switch>,
    /// It is weak because the cluster holds this as its loader.
    cluster: Arc<OnceLock<Weak<Cluster>>>,
    pub(super) loaded: watch::Sender<Loaded>,
}

impl fmt::Debug for Documents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Documents").finish_non_exhaustive()
    }
}

impl Documents {
    /// A node without a secret gets a random one, and applies its own document at each start.
    pub(crate) fn new(config: &ServeConfig) -> Arc<Self> {
        let cluster = Arc::new(OnceLock::<Weak<Cluster>>::new());
        let joined = Arc::clone(&cluster);
        let has_lease = move || match joined.get().and_then(Weak::upgrade) {
            Some(cluster) if cluster.groups()[0].holds_lease() => Ok(()),
            cluster => Err((cluster.and_then(|it| it.ready().err()))
                .unwrap_or_else(|| "this node has no lease".to_owned())),
        };
        let secret = config.tls.secret.clone();
        Arc::new(Self {
            mode: config.mode,
            has_own_secret: secret.is_none(),
            secret: secret.unwrap_or_else(ClusterSecret::random),
            round_trip: config.raft.peer_round_trip,
            live: LiveDocument::gated(has_lease),
            switch: OnceLock::new(),
            cluster,
            loaded: watch::Sender::new(Loaded {
                stored: StoredDocument::default(),
                opened: Err(NO_DOCUMENT.to_owned()),
            }),
        })
    }

    /// Sets the function that runs before a document becomes the live one. Its error rejects it.
    pub(crate) fn before_each(
        &self,
        switch: impl Fn(Option<&Arc<Document>>) -> Result<(), String> + Send + Sync + 'static,
    ) {
        let is_first = self.switch.set(Box::new(switch)).is_ok();
        assert!(is_first, "a node has one such function");
    }

    /// Starts to follow this cluster's lease and settings.
    pub(crate) fn joined(&self, cluster: &Arc<Cluster>) {
        self.cluster.get_or_init(|| Arc::downgrade(cluster));
    }

    pub(crate) fn live(&self) -> &LiveDocument {
        &self.live
    }

    /// Fails while no document is in effect.
    pub(crate) fn ready(&self) -> Result<(), String> {
        let loaded = self.loaded.borrow();
        loaded.opened.as_ref().map(drop).map_err(String::clone)
    }

    pub(crate) fn status(&self) -> DocumentStatus {
        let Loaded { stored, opened } = self.loaded.borrow().clone();
        let pending = || {
            let (current, present) = self.cluster()?.document().current();
            let wanted = self.settings_of(&opened.as_ref().ok()?.document, &present);
            (current.id == stored.id).then(|| limits::hold(&wanted, &present).1)
        };
        DocumentStatus {
            version: stored.version,
            applied_ms: stored.applied_ms,
            pending: pending().unwrap_or_default(),
            has_old_secret: opened.as_ref().is_ok_and(|it| it.secret_index > 0),
            problem: opened.err(),
        }
    }

    /// Puts the pending limits into effect as a new version, and returns them.
    ///
    /// # Errors
    /// If this node has no majority, or another version was faster.
    pub(crate) async fn confirm(&self) -> Result<Vec<PendingLimit>, CommandError> {
        let unavailable = CommandError::Unavailable;
        let cluster =
            (self.cluster()).ok_or_else(|| unavailable("this node is starting".into()))?;
        let log = cluster.document();
        log.catch_up().await.map_err(unavailable)?;
        // If these are of different versions, the commit is a conflict.
        let Loaded { stored, opened } = self.loaded.borrow().clone();
        let (_, present) = log.current();
        let Ok(opened) = opened else {
            return Ok(Vec::new());
        };
        let wanted = self.settings_of(&opened.document, &present);
        let (_, pending) = limits::hold(&wanted, &present);
        if pending.is_empty() {
            return Ok(pending);
        }
        let new = NewDocument {
            replaces: stored.version,
            id: cluster.entropy().bits64(),
            sealed: stored.sealed,
            settings: wanted,
            is_initial: false,
        };
        log.commit(new).await.map_err(|error| match error {
            CommitError::Conflict(it) => unavailable(format!("version {it} was applied meanwhile")),
            CommitError::UnknownOutcome(reason) => CommandError::UnknownOutcome(reason),
        })?;
        // The first group's leader finishes a copy that takes longer.
        drop(tokio::time::timeout(super::propagation::SLACK, log.spread()).await);
        Ok(pending)
    }

    /// The settings that a document asks for. A cluster keeps its limit on room names.
    pub(super) fn settings_of(&self, document: &Document, present: &Settings) -> Settings {
        Settings {
            room_name_bytes_max: present.room_name_bytes_max,
            ..document.settings(self.round_trip)
        }
    }

    fn cluster(&self) -> Option<Arc<Cluster>> {
        self.cluster.get()?.upgrade()
    }

    /// A node of another mode would admit other clients than its peers.
    pub(super) fn check_mode(&self, bundle: &Bundle) -> Result<(), String> {
        let [own, other] = [self.mode, bundle.mode()].map(Mode::name);
        match own == other {
            true => Ok(()),
            false => Err(format!(
                "the document is for {other} mode, but this node is in {own} mode; give the nodes \
                 and `roomcast apply` the same `mode`"
            )),
        }
    }

    pub(super) fn is_development(&self) -> bool {
        self.mode == Mode::Development
    }

    fn open(&self, stored: &StoredDocument) -> Result<Arc<Opened>, String> {
        if stored.sealed.is_empty() {
            return Err(NO_DOCUMENT.to_owned());
        }
        let failed = |why: String| {
            format!(
                "this node cannot load version {} of the document: {why}",
                stored.version
            )
        };
        let (plain, secret_index) = self.secret.open(&stored.sealed).ok_or_else(|| {
            let why = "it is encrypted with a secret that this node lacks; run `roomcast apply`";
            failed(why.to_owned())
        })?;
        let bundle: Bundle = serde_json::from_slice(&plain).map_err(|it| failed(it.to_string()))?;
        self.check_mode(&bundle).map_err(failed)?;
        let document = Document::read(&bundle).map_err(|errors| failed(errors.0[0].to_string()))?;
        let document = Arc::new(document);
        self.switch(Some(&document)).map_err(failed)?;
        Ok(Arc::new(Opened {
            document,
            digest: bundle.digest(),
            secret_index,
        }))
    }

    fn switch(&self, document: Option<&Arc<Document>>) -> Result<(), String> {
        self.switch.get().map_or(Ok(()), |switch| switch(document))
    }
}

impl DocumentLoader for Documents {
    fn load(&self, stored: &StoredDocument) {
        let (opened, version) = (self.open(stored), stored.version);
        match &opened {
            Ok(_) => tracing::info!(version, "loaded the cluster's document"),
            Err(problem) => {
                self.switch(None)
                    .expect("a node can always admit no client");
                // The log's later entries, or the node's own document, usually end this.
                if !self.has_own_secret {
                    tracing::warn!(version, problem, "no document is in effect");
                }
            }
        }
        let document = opened.as_ref().ok().map(|it| Arc::clone(&it.document));
        self.live.replace(document);
        metrics::document_bytes().set(stored.sealed.len() as f64);
        let stored = stored.clone();
        self.loaded.send_replace(Loaded { stored, opened });
    }
}
