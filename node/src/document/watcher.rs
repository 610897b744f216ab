//! Keeps a cluster's document equal to a file.
//!
//! A watcher applies at its start, after each change of its files, and whenever the cluster has no
//! document. It yields to another writer, so an old watcher cannot undo its successor, and a manual
//! repair stays. That also holds after a restore, when its files may still have a removed token.

use std::time::Duration;

use roomcast_platform::{edge, metrics};
use tokio::sync::watch;
use tokio::time::sleep;

use super::messages::DocumentError;
use super::operator::{Operator, RETRY_PAUSE};
use crate::config::{Bundle, Document, DocumentSource, Mode};

/// How often the files and the cluster's version are read.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long changed files must stay the same. An editor or `cp` writes 4 MiB much faster.
const WRITE_PAUSE: Duration = Duration::from_millis(500);
/// The most attempts with an unknown outcome that a watcher recognizes as its own.
const ATTEMPTS_MAX: usize = 16;

/// The task behind `roomcast apply --watch`.
#[derive(Debug)]
pub(crate) struct Watcher {
    source: DocumentSource,
    mode: Mode,
    operator: Operator,
    /// It ends when the watcher has seen a cluster, so that lost disks create no second one.
    creates: bool,
    confirms: bool,
    /// The last version that is known to be in effect.
    confirmed: Option<u64>,
    /// The digests of that version, and of the later attempts.
    own: Vec<Vec<u8>>,
    /// The version of another writer, if that was the last one that this watcher has seen.
    foreign: Option<u64>,
    state: watch::Sender<Result<u64, String>>,
}

impl Watcher {
    pub(crate) fn new(
        source: DocumentSource,
        mode: Mode,
        operator: Operator,
        creates: bool,
        confirms: bool,
    ) -> Self {
        Self {
            source,
            mode,
            operator,
            creates,
            confirms,
            confirmed: None,
            own: Vec::new(),
            foreign: None,
            state: watch::Sender::new(Err("the document is being applied".to_owned())),
        }
    }

    /// The version that has the file's contents and is in effect, or why there is none.
    pub(crate) fn state(&self) -> watch::Receiver<Result<u64, String>> {
        self.state.subscribe()
    }

    /// Runs until it is dropped. It logs each change of its state.
    pub(crate) async fn run(mut self) {
        loop {
            let outcome = self.step().await;
            let is_waiting = matches!(outcome, Err(DocumentError::Unavailable(_)));
            // A single node has no other way to tell its operator that a removed token still works.
            let is_rejected = matches!(outcome, Err(DocumentError::Invalid(_)));
            metrics::file_refused("document").set(f64::from(is_rejected));
            let state = outcome.map_err(|error| error.to_string());
            if *self.state.borrow() != state {
                match &state {
                    Ok(version) => tracing::info!(version, "the document is in effect"),
                    Err(reason) if is_waiting => tracing::info!(reason, "waiting for the cluster"),
                    Err(reason) => tracing::warn!(reason, "the document is not in effect"),
                }
                self.state.send_modify(|it| *it = state);
            }
            sleep(if is_waiting { RETRY_PAUSE } else { INTERVAL }).await;
        }
    }

    async fn step(&mut self) -> Result<u64, DocumentError> {
        let bundle = self.read().await?;
        let current = self.operator.current(self.creates).await?;
        self.creates = false;
        let digest = bundle.digest();
        if let (Some(theirs), Some(version)) = (&current.digest, self.confirmed) {
            let is_own = *theirs == digest || self.own.contains(theirs);
            self.foreign = (!is_own).then_some(current.version);
            if *theirs == digest && version == current.version && current.has_callers_secret {
                return Ok(version);
            }
        }
        if let Some(version) = self.foreign {
            return Err(DocumentError::Invalid(format!(
                "another writer has applied version {version}; restart this one to replace it"
            )));
        }
        if !self.own.contains(&digest) {
            if current.digest.is_some_and(|theirs| theirs != digest) {
                self.announce(&bundle).await?;
            }
            self.own.truncate(ATTEMPTS_MAX);
            self.own.push(digest.clone());
        }
        let applied = self
            .operator
            .commit(&bundle, current.version, self.confirms);
        let applied = applied.await?;
        for limit in &applied.pending {
            let (key, wanted) = (&limit.key, &limit.wanted);
            tracing::warn!(key, wanted, "a limit waits for `roomcast config confirm`");
        }
        (self.confirmed, self.own) = (Some(applied.version), vec![digest]);
        Ok(applied.version)
    }

    /// Logs what a replacement changes. Fails if its files are still being written, because the
    /// first half of a document is often valid.
    async fn announce(&self, bundle: &Bundle) -> Result<(), DocumentError> {
        let preview = self.operator.preview(bundle).await?;
        // At a start, the stored document should serve no longer than necessary.
        if self.confirmed.is_some() {
            sleep(WRITE_PAUSE).await;
        }
        if self.read().await?.digest() != bundle.digest() {
            let reason = "the document's files are still changing";
            return Err(DocumentError::Unavailable(reason.to_owned()));
        }
        for change in preview.changes {
            tracing::info!(change, "applying a change");
        }
        for loss in preview.losses {
            tracing::warn!(loss, "applying a change that withdraws something");
        }
        Ok(())
    }

    /// A document that is new is validated here, so that its errors name the file.
    async fn read(&self) -> Result<Bundle, DocumentError> {
        let (source, mode, known) = (self.source.clone(), self.mode, self.own.clone());
        let read = edge::spawn_blocking(move || {
            let bundle = source.read(mode)?;
            match known.contains(&bundle.digest()) {
                true => Ok(bundle),
                false => Document::check(&bundle).map(|_| bundle),
            }
        });
        let stopping = |_| DocumentError::Unavailable("the process is stopping".to_owned());
        (read.await.map_err(stopping)?).map_err(|errors| DocumentError::Invalid(errors.to_string()))
    }
}
