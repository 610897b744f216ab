//! Caches a value that is computed from the document in effect.

use std::fmt;
use std::sync::Arc;

use parking_lot::RwLock;

use super::{Document, LiveDocument};

type Compute<T> = dyn Fn(Option<&Arc<Document>>) -> T + Send + Sync;

/// A value that follows the document. No task updates it, so it is never older than the document
/// that [`LiveDocument::get`] returns. Clones share the cache.
pub(crate) struct Derived<T> {
    live: LiveDocument,
    compute: Arc<Compute<T>>,
    cached: Arc<RwLock<Option<Cached<T>>>>,
}

struct Cached<T> {
    source: Option<Arc<Document>>,
    value: Arc<T>,
}

impl<T> Derived<T> {
    /// `compute` runs at the first use of each document.
    pub(crate) fn new(
        live: LiveDocument,
        compute: impl Fn(Option<&Arc<Document>>) -> T + Send + Sync + 'static,
    ) -> Self {
        Self {
            live,
            compute: Arc::new(compute),
            cached: Arc::default(),
        }
    }

    /// Returns the value for the document in effect.
    pub(crate) fn get(&self) -> Arc<T> {
        let source = self.live.get();
        let address = |document: &Option<Arc<Document>>| document.as_ref().map(Arc::as_ptr);
        if let Some(cached) = &*self.cached.read()
            && address(&cached.source) == address(&source)
        {
            return Arc::clone(&cached.value);
        }
        let value = Arc::new((self.compute)(source.as_ref()));
        *self.cached.write() = Some(Cached {
            source,
            value: Arc::clone(&value),
        });
        value
    }
}

impl<T> Clone for Derived<T> {
    fn clone(&self) -> Self {
        Self {
            live: self.live.clone(),
            compute: Arc::clone(&self.compute),
            cached: Arc::clone(&self.cached),
        }
    }
}

impl<T> fmt::Debug for Derived<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Derived")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Mode;

    #[test]
    fn a_value_is_computed_once_for_each_document() {
        let live = LiveDocument::default();
        let derived = Derived::new(live.clone(), |document| document.is_some());
        assert!(!*derived.get());
        let document = || Some(Arc::new(Document::of(Mode::Production, "", &[])));
        live.replace(document());
        let first = derived.get();
        assert!(*first && Arc::ptr_eq(&first, &derived.clone().get()));
        live.replace(document());
        assert!(!Arc::ptr_eq(&first, &derived.get()));
    }
}
