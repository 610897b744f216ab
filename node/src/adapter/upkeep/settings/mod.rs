//! Cluster settings: a node proposes what has changed in its own configuration since it last did,
//! and says what is in force, by which node and since when. Apply reads the log alone.
//!
//! In reading order: the two together (here), what a node remembers, how it proposes, who has
//! changed what.

mod memory;
mod propose;

mod changes;

pub(crate) use changes::Changes;
pub use memory::SettingsMemory;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use roomcast_proto::command::Settings;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::adapter::adapter::Adapter;
use crate::config::{SETTINGS, Setting};
use memory::{Content, InForce};
use roomcast_base::metrics;
use roomcast_core::ids::NodeId;

/// What this node's configuration says of the cluster's settings.
#[derive(Debug, Clone)]
pub struct OwnSettings {
    /// All of them.
    pub settings: Settings,
    /// Flags of those that somebody gave; the others are defaults.
    pub given: Vec<&'static str>,
}

/// One setting in force.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingInForce {
    /// Its flag, without dashes.
    pub key: String,
    /// As people write it.
    pub value: String,
    /// Whose configuration it was; `None`: the founding one's, or not known.
    pub node: Option<NodeId>,
    /// Unix milliseconds; `None`: not known.
    pub since_ms: Option<u64>,
    /// What this node's own configuration says instead.
    pub here: Option<String>,
}

/// Keeps this node's memory of settings.
#[derive(Debug)]
pub(in crate::adapter) struct Keeper {
    own: watch::Sender<OwnSettings>,
    memory: Mutex<SettingsMemory>,
    /// Held while the memory is written: the last one wins.
    storing: tokio::sync::Mutex<()>,
    /// Keys that were said to differ here; `None` until this node has proposed what it has to.
    differing: Mutex<Option<BTreeSet<String>>>,
}

/// Brings all of these into force, whatever is.
pub(in crate::adapter) async fn propose_all(adapter: &Adapter, settings: &Settings) {
    let keys: Vec<_> = SETTINGS.iter().collect();
    propose::propose(adapter, settings, &keys).await;
}

impl OwnSettings {
    /// Texts of what somebody gave, by flag.
    fn texts(&self) -> BTreeMap<String, String> {
        let given = SETTINGS.iter().filter(|key| self.given.contains(&key.flag));
        given
            .map(|key| (key.flag.to_owned(), key.text(&self.settings)))
            .collect()
    }

    /// What differs from what was proposed; a key that is gone means its default.
    fn changed(&self, proposed: &BTreeMap<String, String>) -> Vec<&'static Setting> {
        let texts = self.texts();
        let is_changed = |key: &&Setting| match (texts.get(key.flag), proposed.get(key.flag)) {
            (Some(now), before) => before != Some(now),
            (None, Some(before)) => *before != key.text(&self.settings),
            (None, None) => false,
        };
        SETTINGS.iter().filter(is_changed).collect()
    }
}

impl Keeper {
    pub(in crate::adapter) fn new(own: OwnSettings, memory: SettingsMemory) -> Self {
        Self {
            own: watch::Sender::new(own),
            memory: Mutex::new(memory),
            storing: tokio::sync::Mutex::default(),
            differing: Mutex::default(),
        }
    }

    /// This node's configuration was read anew.
    pub(in crate::adapter) fn change(&self, own: OwnSettings) {
        self.own.send_replace(own);
    }

    /// Proposes what changed here, and follows what changes anywhere, as long as the node runs.
    pub(in crate::adapter) async fn run(self: Arc<Self>, adapter: Arc<Adapter>) {
        let first = &adapter.groups()[0];
        let mut changes = first.setting_changes().subscribe();
        propose::leader_of(first).await;
        if !adapter.consensus().is_founder() {
            self.join().await;
        }
        self.look(&adapter).await;
        let follow = async {
            while changes.changed().await.is_ok() {
                self.look(&adapter).await;
            }
        };
        let mut own = self.own.subscribe();
        let propose = async {
            self.propose(&adapter).await;
            while own.changed().await.is_ok() {
                self.propose(&adapter).await;
            }
        };
        tokio::join!(propose, follow);
    }

    /// A cluster that this node has come to has its settings already, and the file of one whose
    /// disk was replaced may be an old one: what it says at first counts as proposed.
    async fn join(&self) {
        self.update(|content| {
            if content.in_force.is_empty() {
                content.proposed = None;
            }
        })
        .await;
    }

    async fn propose(&self, adapter: &Adapter) {
        let own = self.own.borrow().clone();
        let proposed = self.memory.lock().content.proposed.clone();
        let changed = proposed.map_or_else(Vec::new, |proposed| own.changed(&proposed));
        if !changed.is_empty() && !propose::is_in_force(adapter, &own.settings, &changed).await {
            let keys: Vec<_> = changed.iter().map(|key| key.flag).collect();
            tracing::info!(?keys, "this node's configuration has changed: proposing it");
            propose::propose(adapter, &own.settings, &changed).await;
        }
        let texts = own.texts();
        self.update(|content| content.proposed = Some(texts)).await;
        self.warn(adapter);
    }

    /// Takes note of what is in force, and says what has changed.
    async fn look(&self, adapter: &Adapter) {
        let present = propose::in_force(&adapter.groups()[0]);
        let changes = adapter.groups()[0].setting_changes();
        self.update(|content| {
            for key in SETTINGS {
                let now = InForce::new(key.text(&present), changes.last(key.flag));
                remember(content, key.flag, now);
            }
        })
        .await;
        for (key, now) in SETTINGS.iter().zip(self.in_force(adapter)) {
            metrics::setting(key.flag).set(key.number(&present) as f64);
            metrics::setting_node(key.flag).set(now.node.unwrap_or_default() as f64);
            let seconds = now.since_ms.unwrap_or_default() as f64 / 1000.0;
            metrics::setting_changed(key.flag).set(seconds);
        }
        if self.differing.lock().is_some() {
            self.warn(adapter);
        }
    }

    /// Names each key, once, of which this node's configuration says something else than is in
    /// force: it would mislead whoever reads it.
    fn warn(&self, adapter: &Adapter) {
        let all = self.in_force(adapter);
        let other = all.iter().filter(|setting| setting.here.is_some());
        let mut differing = self.differing.lock();
        let said = differing.take().unwrap_or_default();
        for setting in other.clone().filter(|setting| !said.contains(&setting.key)) {
            tracing::warn!(
                key = setting.key,
                here = setting.here,
                in_force = setting.value,
                node = setting.node,
                "this node's configuration differs from what is in force"
            );
        }
        let keys: BTreeSet<_> = other.map(|setting| setting.key.clone()).collect();
        metrics::settings_differing().set(keys.len() as f64);
        *differing = Some(keys);
    }

    /// What is in force, in the order of the keys.
    pub(in crate::adapter) fn in_force(&self, adapter: &Adapter) -> Vec<SettingInForce> {
        let present = propose::in_force(&adapter.groups()[0]);
        let known = self.memory.lock().content.in_force.clone();
        let own = self.own.borrow().clone();
        let one = |key: &Setting| {
            let value = key.text(&present);
            let known = known.get(key.flag).filter(|known| known.value == value);
            let here = key.text(&own.settings);
            let differs = own.given.contains(&key.flag) && here != value;
            SettingInForce {
                key: key.flag.to_owned(),
                node: known.and_then(|known| known.node),
                since_ms: known.and_then(|known| known.since_ms),
                here: differs.then_some(here),
                value,
            }
        };
        SETTINGS.iter().map(one).collect()
    }

    /// Changes the memory, and stores it if that made a difference.
    async fn update(&self, change: impl FnOnce(&mut Content)) {
        let is_other = {
            let mut memory = self.memory.lock();
            let before = memory.content.clone();
            change(&mut memory.content);
            memory.content != before
        };
        if is_other {
            let _in_turn = self.storing.lock().await;
            let memory = self.memory.lock().clone();
            let stored = tokio::task::spawn_blocking(move || memory.store());
            if stored.await.is_err() {
                tracing::debug!("the node ends: its memory of settings is as it was");
            }
        }
    }
}

/// A value that came with a snapshot keeps what was known of it, if it is the same.
fn remember(content: &mut Content, flag: &'static str, now: InForce) {
    match content.in_force.get(flag) {
        Some(known) if known.value == now.value && now.since_ms.is_none() => return,
        Some(known) if known.value != now.value => {
            let (old, new) = (&known.value, &now.value);
            tracing::info!(
                key = flag,
                old,
                new,
                node = now.node,
                "a cluster setting has changed"
            );
        }
        _ => {}
    }
    content.in_force.insert(flag.to_owned(), now);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(settings: Settings, given: &[&'static str]) -> OwnSettings {
        OwnSettings {
            settings,
            given: given.to_vec(),
        }
    }

    fn changed(own: &OwnSettings, proposed: &OwnSettings) -> Vec<&'static str> {
        let changed = own.changed(&proposed.texts());
        changed.iter().map(|key| key.flag).collect()
    }

    #[test]
    fn only_what_changed_in_the_own_configuration_is_proposed() {
        let defaults = roomcast_state::Settings::DEFAULT.to_command();
        let half_an_hour = Settings {
            retention_ms: 1_800_000,
            ..defaults.clone()
        };
        let nothing = own(defaults.clone(), &[]);
        let old = own(half_an_hour.clone(), &["retention"]);
        assert_eq!(
            changed(&old, &nothing),
            ["retention"],
            "given for the first time"
        );
        assert_eq!(
            changed(&old, &old),
            [] as [&str; 0],
            "an old file changes nothing"
        );
        assert_eq!(
            changed(&nothing, &old),
            ["retention"],
            "gone: its default is back"
        );
        let spelled_out = own(defaults.clone(), &["retention"]);
        assert_eq!(
            changed(&spelled_out, &nothing),
            ["retention"],
            "said on purpose"
        );
        assert_eq!(changed(&nothing, &spelled_out), [] as [&str; 0]);
        let both = Settings {
            keys_max: 5,
            ..half_an_hour
        };
        let both = own(both, &["retention", "keys-max"]);
        assert_eq!(changed(&both, &old), ["keys-max"]);
    }
}
