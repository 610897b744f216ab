//! Passes each version of the document to the higher layers, before the node goes on.
//!
//! A lease counts only when the node has applied as much as its leader. The document is loaded
//! within that step, so a node never renews or gains the first group's lease with an older one.

use std::fmt::Debug;
use std::sync::Arc;

use parking_lot::Mutex;
use roomcast_platform::{edge, metrics};
use roomcast_state::{Settings, StoredDocument};

use super::Replica;
use crate::settings::SETTINGS;

/// Puts documents into effect on this node. Implemented by a higher layer.
pub trait DocumentLoader: Debug + Send + Sync + 'static {
    /// Is called for one document at a time, in the order of the log. It may block.
    fn load(&self, document: &StoredDocument);
}

/// The first group's loader, and what it has last seen.
#[derive(Debug)]
pub(super) struct DocumentFollower {
    loader: Arc<dyn DocumentLoader>,
    loaded: Mutex<StoredDocument>,
    reported: Mutex<Option<Settings>>,
}

impl Replica {
    /// Makes this the replica that passes the document on.
    pub(crate) fn loading_with(self, loader: Option<Arc<dyn DocumentLoader>>) -> Self {
        let follower = loader.map(|loader| DocumentFollower {
            loader,
            loaded: Mutex::default(),
            reported: Mutex::default(),
        });
        Self { follower, ..self }
    }

    /// Must be awaited after the header was copied, and before the applied index is announced.
    pub(super) async fn load_document(&self) {
        let Some(follower) = &self.follower else {
            return;
        };
        let document = {
            let header = self.header();
            follower.report(&header.settings);
            header.document.clone()
        };
        let key = |it: &StoredDocument| (it.id, it.sealed.is_empty());
        if key(&follower.loaded.lock()) == key(&document) {
            return;
        }
        *follower.loaded.lock() = document.clone();
        let loader = Arc::clone(&follower.loader);
        let loaded = edge::spawn_blocking(move || loader.load(&document)).await;
        assert!(
            !loaded.is_err_and(|error| error.is_panic()),
            "the node must not go on with an older document"
        );
    }
}

impl DocumentFollower {
    fn report(&self, settings: &Settings) {
        let mut reported = self.reported.lock();
        if reported.as_ref() == Some(settings) {
            return;
        }
        let values = reported.insert(settings.clone()).to_command();
        for key in SETTINGS {
            metrics::setting(key.flag).set(key.number(&values) as f64);
        }
    }
}
