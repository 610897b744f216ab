//! A shared pointer that hides its contents from the compiler's `Send` and `Sync` proofs.
//!
//! To prove that a future is `Send`, the compiler visits every type that the future can reach. It
//! repeats that work for each `async_trait` method. Most futures of the node reach the cluster, and
//! through it all of openraft. A trait object ends the search, at the cost of one indirect call
//! per access.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// Like `Arc<T>`, but proven to be `Send` and `Sync` once, where it is created.
pub struct Opaque<T>(Arc<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync + 'static> Opaque<T> {
    /// Moves the value behind the pointer.
    pub fn new(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}

impl<T> Clone for Opaque<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: fmt::Debug> fmt::Debug for Opaque<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}
