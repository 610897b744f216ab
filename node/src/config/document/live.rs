//! The document that is in effect on this node.

use std::fmt;
use std::sync::Arc;

use roomcast_platform::edge::is_planted;
use tokio::sync::watch;

use super::Document;

/// Fails, with the reason, unless this node would have learned of a newer version.
type Gate = dyn Fn() -> Result<(), String> + Send + Sync;

/// A handle to the current document. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct LiveDocument {
    current: watch::Sender<Option<Arc<Document>>>,
    /// Without it, the document is always current.
    gate: Option<Arc<Gate>>,
}

impl fmt::Debug for LiveDocument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LiveDocument").finish_non_exhaustive()
    }
}

impl LiveDocument {
    /// A handle without a document, which admits no client while `gate` fails.
    pub(crate) fn gated(gate: impl Fn() -> Result<(), String> + Send + Sync + 'static) -> Self {
        Self {
            current: watch::Sender::default(),
            gate: Some(Arc::new(gate)),
        }
    }

    /// A handle that has this document.
    #[cfg(test)]
    pub(crate) fn fixed(document: Document) -> Self {
        let live = Self::default();
        live.replace(Some(Arc::new(document)));
        live
    }

    /// The last document that this node has loaded.
    pub(crate) fn get(&self) -> Option<Arc<Document>> {
        self.current.borrow().clone()
    }

    /// Like [`Self::get`], but `None` if a newer version may have withdrawn what this one allows.
    pub(crate) fn for_admission(&self) -> Option<Arc<Document>> {
        // In this order, because a node loads the document before it gains its lease.
        let is_current = self.why_outdated().is_none() || is_planted("stale-document-admits");
        is_current.then(|| self.get())?
    }

    /// Why this node may have missed a newer version, if it may.
    pub(crate) fn why_outdated(&self) -> Option<String> {
        self.gate.as_ref()?().err()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Arc<Document>>> {
        self.current.subscribe()
    }

    pub(crate) fn replace(&self, document: Option<Arc<Document>>) {
        self.current.send_replace(document);
    }
}
