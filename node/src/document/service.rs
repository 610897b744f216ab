//! A node's part in `roomcast apply`: validates, previews and commits a document.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use roomcast_cluster::{ApiRequestHandler, Cluster, CommitError, NewDocument};
use roomcast_platform::edge::{self, is_planted};
use roomcast_proto::command::Settings;
use roomcast_proto::peer::AskResponse;
use roomcast_state::Removals;
use roomcast_types::units::show_duration;
use serde::Serialize;
use tokio::sync::watch;
use tokio::time::timeout;

use super::documents::{Documents, Loaded};
use super::limits::{self, PendingLimit};
use super::messages::{Caller, Current, DocumentError, InEffect, PATH, Preview, Request, Settled};
use super::propagation::{self, SETTLED_WAIT};
use crate::config::{Bundle, Document, Losses};

/// The parts of a node that hold rights which a document can withdraw.
#[async_trait]
pub(crate) trait Enforcer: Send + Sync + 'static {
    /// Fails if this node could not use the document. It may block.
    fn check(&self, document: &Document) -> Result<(), String>;

    /// Counts what this node's sessions and streams would lose.
    async fn preview(&self, document: &Document) -> Losses;

    /// Returns when all of them obey the live document.
    async fn settle(&self);
}

/// Handles the requests of `roomcast apply`, and of the member that serves it.
pub(crate) struct Service {
    pub(super) cluster: Arc<Cluster>,
    documents: Arc<Documents>,
    enforcer: Arc<dyn Enforcer>,
    settled: watch::Sender<Settled>,
}

/// A valid document, compared with the cluster's.
struct Plan {
    before: Loaded,
    document: Document,
    secret_index: usize,
    /// The settings in effect, those that the document asks for, and those that would take effect.
    present: Settings,
    wanted: Settings,
    settings: Settings,
    pending: Vec<PendingLimit>,
    is_initial: bool,
    is_unchanged: bool,
}

impl Service {
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        documents: Arc<Documents>,
        enforcer: impl Enforcer,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster,
            documents,
            enforcer: Arc::new(enforcer),
            settled: watch::Sender::default(),
        })
    }

    /// Enforces each version that this node loads, until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut loaded = self.documents.loaded.subscribe();
        loop {
            let Loaded { stored, opened } = loaded.borrow_and_update().clone();
            self.enforcer.settle().await;
            let (version, problem) = (stored.version, opened.err());
            self.settled.send_replace(Settled { version, problem });
            loaded
                .changed()
                .await
                .expect("this service holds the sender");
        }
    }

    async fn respond(&self, body: &[u8]) -> Vec<u8> {
        fn encode(outcome: Result<impl Serialize, DocumentError>) -> Vec<u8> {
            serde_json::to_vec(&outcome).expect("a response is JSON")
        }
        match serde_json::from_slice(body) {
            Ok(Request::Current(caller)) => encode(self.current(&caller)),
            Ok(Request::Preview(caller, bundle)) => encode(self.preview(&caller, bundle).await),
            Ok(Request::Commit {
                caller,
                bundle,
                replaces,
                confirms,
            }) => encode(self.commit(&caller, bundle, replaces, confirms).await),
            Ok(Request::Losses(bundle)) => encode(self.losses(bundle).await),
            Ok(Request::Settled(version)) => encode(Ok(self.settled(version).await)),
            Err(_) => {
                let reason = "this node does not know the request; it may be of an older release";
                encode(Err::<(), _>(DocumentError::Unavailable(reason.to_owned())))
            }
        }
    }

    fn current(&self, caller: &Caller) -> Result<Current, DocumentError> {
        if self.cluster.consensus().is_gateway() {
            return Err(DocumentError::Unavailable("it is a gateway".to_owned()));
        }
        if !self.cluster.groups()[0].holds_lease() {
            let reason = self.cluster.serves().err().unwrap_or_default();
            return Err(DocumentError::Unavailable(reason));
        }
        let Loaded { stored, opened } = self.documents.loaded.borrow().clone();
        let (opened, index) = (opened.ok(), self.secret_index(caller));
        Ok(Current {
            version: stored.version,
            has_callers_secret: opened.as_ref().is_some_and(|it| it.secret_index == index),
            digest: opened.map(|it| it.digest.clone()),
            is_development: self.documents.is_development(),
        })
    }

    fn secret_index(&self, Caller(token): &Caller) -> usize {
        let mut tokens = self.documents.secret.operator_tokens().into_iter();
        let index = tokens.position(|own| Some(&own) == token.as_ref());
        index.unwrap_or_default()
    }

    async fn validate(&self, bundle: Bundle) -> Result<Document, DocumentError> {
        (self.documents.check_mode(&bundle)).map_err(DocumentError::Invalid)?;
        let enforcer = Arc::clone(&self.enforcer);
        let checked = edge::spawn_blocking(move || {
            let document = bundle.check_size().and_then(|()| Document::check(&bundle));
            let document = document.map_err(|errors| errors.to_string())?;
            enforcer.check(&document).map(|()| document)
        });
        let stopping = |_| DocumentError::Unavailable("this node is stopping".to_owned());
        (checked.await.map_err(stopping)?).map_err(DocumentError::Invalid)
    }

    pub(super) async fn losses(&self, bundle: Bundle) -> Result<Losses, DocumentError> {
        let document = self.validate(bundle).await?;
        Ok(self.enforcer.preview(&document).await)
    }

    pub(super) async fn settled(&self, version: u64) -> Settled {
        let mut settled = self.settled.subscribe();
        drop(timeout(SETTLED_WAIT, settled.wait_for(|it| it.version >= version)).await);
        self.settled.borrow().clone()
    }

    async fn plan(
        &self,
        caller: &Caller,
        bundle: &Bundle,
        confirms: bool,
    ) -> Result<Plan, DocumentError> {
        let document = self.validate(bundle.clone()).await?;
        let log = self.cluster.document();
        log.catch_up().await.map_err(DocumentError::Unavailable)?;
        let before = self.documents.loaded.borrow().clone();
        let (stored, present) = log.current();
        if stored.id != before.stored.id {
            return Err(DocumentError::Conflict(stored.version));
        }
        let opened = before.opened.as_ref().ok();
        let empty = Bundle::empty().digest();
        let is_initial = (stored.version == 0 || opened.is_some_and(|it| it.digest == empty))
            && log
                .has_no_events()
                .await
                .map_err(DocumentError::Unavailable)?;
        let wanted = self.documents.settings_of(&document, &present);
        let (settings, pending) = match confirms || is_initial || is_planted("lower-limit-not-held")
        {
            true => (wanted.clone(), Vec::new()),
            false => limits::hold(&wanted, &present),
        };
        let secret_index = self.secret_index(caller);
        Ok(Plan {
            is_unchanged: limits::changes(&present, &settings).is_empty()
                && opened.is_some_and(|it| {
                    it.digest == bundle.digest() && it.secret_index == secret_index
                }),
            before,
            document,
            secret_index,
            present,
            wanted,
            settings,
            pending,
            is_initial,
        })
    }

    async fn preview(&self, caller: &Caller, bundle: Bundle) -> Result<Preview, DocumentError> {
        let plan = self.plan(caller, &bundle, false).await?;
        let mut changes = limits::changes(&plan.present, &plan.settings);
        let removals = self.removals(&plan.present, &plan.settings).await?;
        let mut losses = removal_lines(&removals);
        if removals.restored > 0 {
            changes.push(format!("hidden events that return: {}", removals.restored));
        }
        if let Ok(opened) = &plan.before.opened {
            changes.extend(opened.document.changes(&plan.document));
            if opened.secret_index != plan.secret_index {
                changes.push("the document is encrypted with another secret".to_owned());
            }
            if opened.digest != bundle.digest() {
                let (counted, uncounted) = propagation::losses(self, bundle).await;
                losses.extend(counted.lines());
                // Such a node may have sessions that lose something, so the operator must agree.
                losses.extend(uncounted);
            }
        } else {
            changes.extend(plan.document.contents());
        }
        let evicted = match plan.pending.is_empty() {
            true => 0,
            false => self.removals(&plan.present, &plan.wanted).await?.evicted,
        };
        Ok(Preview {
            version: plan.before.stored.version,
            has_document: plan.before.opened.is_ok(),
            is_unchanged: plan.is_unchanged,
            changes,
            losses,
            pending: plan.pending,
            evicted,
        })
    }

    /// Scans the events only if the settings differ.
    async fn removals(
        &self,
        present: &Settings,
        new: &Settings,
    ) -> Result<Removals, DocumentError> {
        let mut total = Removals::default();
        if limits::changes(present, new).is_empty() {
            return Ok(total);
        }
        let groups = self.cluster.preview_settings(new.clone()).await;
        for group in groups.map_err(DocumentError::Unavailable)? {
            total.expired += group.expired;
            total.evicted += group.evicted;
            total.restored += group.restored;
            total.grace_ms = group.grace_ms;
        }
        Ok(total)
    }

    async fn commit(
        &self,
        caller: &Caller,
        bundle: Bundle,
        replaces: u64,
        confirms: bool,
    ) -> Result<InEffect, DocumentError> {
        let plan = self.plan(caller, &bundle, confirms).await?;
        let (log, mut version) = (self.cluster.document(), plan.before.stored.version);
        let lease = Duration::from_millis(plan.present.lease_ms.max(plan.settings.lease_ms));
        // A repeated request finds its own document, and only waits for it.
        if !plan.is_unchanged {
            if version != replaces && !is_planted("apply-ignores-version") {
                return Err(DocumentError::Conflict(version));
            }
            let (entropy, secret) = (self.cluster.entropy(), &self.documents.secret);
            let sealed = secret.seal(bundle.encode(), plan.secret_index, entropy.bits128());
            let new = NewDocument {
                replaces: version,
                id: entropy.bits64(),
                sealed: sealed.into(),
                settings: plan.settings,
                is_initial: plan.is_initial,
            };
            version = log.commit(new).await.map_err(|error| match error {
                CommitError::Conflict(version) => DocumentError::Conflict(version),
                CommitError::UnknownOutcome(reason) => DocumentError::Unavailable(reason),
            })?;
        }
        let (members, gateways) = propagation::await_effect(self, version, lease).await?;
        Ok(InEffect {
            version,
            members,
            gateways,
            pending: plan.pending,
        })
    }
}

fn removal_lines(removals: &Removals) -> Vec<String> {
    let grace = show_duration(Duration::from_millis(removals.grace_ms));
    let expired = match removals.grace_ms {
        0 => "events that are deleted permanently".to_owned(),
        _ => format!("events that are hidden, and return if this is undone within {grace}"),
    };
    let evicted = "events that are evicted permanently".to_owned();
    let all = [(expired, removals.expired), (evicted, removals.evicted)].into_iter();
    let lost = all.filter(|(_, count)| *count > 0);
    lost.map(|(what, count)| format!("{what}: {count}"))
        .collect()
}

/// Serves the requests about the document, and passes all others to `next`.
pub(crate) struct Responder<H> {
    pub(crate) service: Arc<Service>,
    pub(crate) next: H,
}

#[async_trait]
impl<H: ApiRequestHandler> ApiRequestHandler for Responder<H> {
    async fn respond(&self, path: String, body: Option<Bytes>) -> AskResponse {
        if path != PATH {
            return self.next.respond(path, body).await;
        }
        AskResponse {
            status: 200,
            content_type: "application/json".to_owned(),
            body: self.service.respond(&body.unwrap_or_default()).await.into(),
        }
    }
}
