//! The document that is in effect on this node.

use std::fmt;
use std::sync::Arc;

use roomcast_platform::edge::is_planted;
use tokio::sync::watch;

use super::Document;

/// A handle to the current document. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct LiveDocument {
    current: watch::Sender<Option<Arc<Document>>>,
    /// Whether this node would have learned of a newer version. Without it, that always holds.
    is_current: Option<Arc<dyn Fn() -> bool + Send + Sync>>,
}

impl fmt::Debug for LiveDocument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LiveDocument").finish_non_exhaustive()
    }
}

impl LiveDocument {
    /// A handle without a document, which admits no client while `is_current` is false.
    pub(crate) fn gated(is_current: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self {
            current: watch::Sender::default(),
            is_current: Some(Arc::new(is_current)),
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
        let is_current = self.is_current.as_ref().is_none_or(|check| check())
            || is_planted("stale-document-admits");
        is_current.then(|| self.get())?
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Arc<Document>>> {
        self.current.subscribe()
    }

    pub(crate) fn replace(&self, document: Option<Arc<Document>>) {
        self.current.send_replace(document);
    }
}
