//! Counts the accepted tokens of each key, so that an operator sees when an old key can be removed.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use roomcast_platform::metrics;

use super::JwtSettings;
use crate::auth::jwt::key_name;

/// The number of labels above which a provider's further keys share one. A provider can publish new
/// keys at any rate, whereas a key of the document takes an operator's command. Daily rotations
/// reach this number after most of a year.
const LABELS_MAX: usize = 256;
const OTHER: &str = "other";

/// The labels of the keys that this node has used, by fingerprint.
#[derive(Debug, Default)]
pub(super) struct KeyUses(Mutex<BTreeMap<u64, metrics::Label>>);

impl KeyUses {
    /// Shows the document's keys before their first use.
    pub(super) fn announce(settings: &JwtSettings) {
        let all = settings.secrets.iter().chain(&settings.public);
        for name in all.flat_map(|keys| keys.fingerprints()) {
            metrics::token_key_uses(name).increment(0);
        }
    }

    pub(super) fn count(&self, signer: u64, settings: &JwtSettings) {
        metrics::token_key_uses(self.label(signer, settings)).increment(1);
    }

    pub(super) fn label(&self, signer: u64, settings: &JwtSettings) -> metrics::Label {
        let mut labels = self.0.lock();
        if let Some(label) = labels.get(&signer) {
            return label.clone();
        }
        if labels.len() >= LABELS_MAX && settings.lacks_source(signer, None) {
            return OTHER.into();
        }
        let label = metrics::Label::from_shared(key_name(signer).into());
        labels.insert(signer, label.clone());
        label
    }
}
