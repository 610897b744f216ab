//! The port's open streams, which a new document can end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use super::access::{Credential, Withdrawal};
use super::scopes::Rule;
use crate::config::{Document, LiveDocument, Losses};

/// How long an `apply` waits for streams to end. A stream ends when it is next polled, which takes
/// longer only if its caller does not read. Such a stream carries nothing more in either direction.
const END_TIMEOUT: Duration = Duration::from_secs(2);

/// The callers of the open streams.
#[derive(Debug, Default)]
pub(super) struct OpenStreams {
    open: watch::Sender<BTreeMap<u64, (Credential, Rule)>>,
    next_id: AtomicU64,
}

/// Counts a stream as open until it is dropped.
pub(super) struct ListedStream(Arc<OpenStreams>, u64);

impl Drop for ListedStream {
    fn drop(&mut self) {
        self.0.open.send_modify(|open| drop(open.remove(&self.1)));
    }
}

impl OpenStreams {
    pub(super) fn add(self: &Arc<Self>, credential: Credential, rule: Rule) -> ListedStream {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        (self.open).send_modify(|open| drop(open.insert(id, (credential, rule))));
        ListedStream(Arc::clone(self), id)
    }

    /// Waits until the streams that the document in effect does not allow have ended.
    pub(super) async fn settle(&self, live: &LiveDocument) {
        let mut open = self.open.subscribe();
        let ended = open.wait_for(|open| {
            let document = live.get();
            let mut streams = open.values();
            streams.all(|(by, rule)| by.withdrawal(*rule, document.as_deref()).is_none())
        });
        if timeout(END_TIMEOUT, ended).await.is_err() {
            tracing::info!("a stream has lost its access, and waits for its caller to read");
        }
    }

    /// Counts the streams that `document` would end.
    pub(super) fn preview(&self, document: &Document, losses: &mut Losses) {
        let mut ended = BTreeMap::new();
        for (credential, rule) in self.open.borrow().values() {
            let token = match credential {
                Credential::Token(it, _) => (it.name.clone(), it.fingerprint.clone()),
                Credential::Operator | Credential::Anonymous => Default::default(),
            };
            if let Some(why) = credential.withdrawal(*rule, Some(document)) {
                *ended.entry((token, why)).or_default() += 1;
            }
        }
        for (((name, fingerprint), why), count) in ended {
            let mut remaining = document.api_tokens.iter().flat_map(|it| it.principals());
            let what = match why {
                Withdrawal::Removed if remaining.any(|it| it.name == name) => {
                    format!("API token {name:?} with the fingerprint {fingerprint} is removed")
                }
                Withdrawal::Removed => format!("API token {name:?} is removed"),
                Withdrawal::Narrowed => format!("API token {name:?} loses a scope or a namespace"),
                Withdrawal::NeedsToken | Withdrawal::NoDocument => {
                    "callers without an API token lose their access".to_owned()
                }
            };
            losses.add(what, "open stream", count);
        }
    }
}
