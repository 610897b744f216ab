//! Proposes changes in this node's configuration as cluster settings, and reports those in effect.
//!
//! - `memory`: the record in the data directory.
//! - `propose`: applies settings to every group.
//!
//! The state machine reads settings only from the Raft log, never from the local configuration.
//!
//! An entry contains only the keys that it changes. A node proposes only the keys that have changed
//! in its own configuration since its last proposal, which it records in its data directory. A
//! restart with an old file therefore changes nothing, and two nodes that change different keys
//! both succeed. For each key, the last entry in the first group's log wins, and the other groups
//! follow. A node records when it has noticed a change, at its start or at a reload. A change that
//! could not be committed yields to any change that another node has committed after that time.

mod memory;
mod propose;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use memory::SettingsMemory;
use memory::{Content, InForce, PendingChange};
use parking_lot::Mutex;
pub(crate) use propose::align;
use roomcast_platform::clock::unix_ms;
use roomcast_platform::metrics;
use roomcast_proto::command::Settings;
use roomcast_types::ids::NodeId;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::group::Group;
use crate::local::LocalGroups;
use crate::settings::{SETTINGS, Setting};

/// Recorded while a key is being proposed. It equals no value, so a node that restarts meanwhile
/// proposes the key again, also if its configuration was rolled back.
const UNFINISHED: &str = "?";

/// No configuration has this setting. Only a bootstrap proposes it, so a stored value stays.
const NOT_CONFIGURABLE: &str = "room-name-bytes-max";

/// The cluster settings as given in this node's configuration.
#[derive(Debug, Clone)]
pub struct OwnSettings {
    /// The values of all settings.
    pub settings: Settings,
    /// The flags that were set explicitly. The other values are defaults.
    pub given: Vec<&'static str>,
}

/// One cluster setting in effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingInForce {
    /// The flag's name, without leading dashes.
    pub key: String,
    /// The value, in configuration syntax.
    pub value: String,
    /// The node whose configuration supplied the value; `None` if it is unknown or from bootstrap.
    pub node: Option<NodeId>,
    /// When the value took effect, in Unix milliseconds; `None` if unknown.
    pub since_ms: Option<u64>,
    /// This node's configured value, if it differs.
    pub here: Option<String>,
}

/// Proposes this node's settings, and maintains its record of them.
#[derive(Debug)]
pub(crate) struct SettingsTracker {
    own: watch::Sender<OwnSettings>,
    memory: Mutex<SettingsMemory>,
    /// Held while the record is written, so that the latest version wins.
    storing: tokio::sync::Mutex<()>,
    /// The differing keys that were already logged; `None` until the first proposal has finished.
    differing: Mutex<Option<BTreeSet<String>>>,
}

impl OwnSettings {
    /// The explicitly set values, by flag.
    fn texts(&self) -> BTreeMap<String, String> {
        let given = SETTINGS.iter().filter(|key| self.given.contains(&key.flag));
        given
            .map(|key| (key.flag.to_owned(), key.text(&self.settings)))
            .collect()
    }

    /// The settings that differ from what was last proposed. A removed key means its default.
    fn changed(&self, proposed: &BTreeMap<String, String>) -> Vec<&'static Setting> {
        let texts = self.texts();
        let is_changed = |key: &&Setting| match (texts.get(key.flag), proposed.get(key.flag)) {
            (Some(now), before) => before != Some(now),
            (None, Some(before)) => *before != key.text(&self.settings),
            (None, None) => false,
        };
        let configurable = SETTINGS.iter().filter(|key| key.flag != NOT_CONFIGURABLE);
        configurable.filter(is_changed).collect()
    }

    /// Makes the record's pending changes match these settings. A recorded change keeps its time.
    fn notice(&self, content: &mut Content) {
        let mut earlier = std::mem::take(&mut content.pending);
        let proposed = content.proposed.iter();
        for key in proposed.flat_map(|proposed| self.changed(proposed)) {
            let to = key.text(&self.settings);
            let recorded = earlier.remove(key.flag).filter(|change| change.to == to);
            let change = recorded.unwrap_or_else(|| PendingChange {
                known: content.in_force.get(key.flag).cloned(),
                to,
                noticed_ms: unix_ms(),
            });
            content.pending.insert(key.flag.to_owned(), change);
        }
    }

    /// Describes a setting in effect. The recorded value may be older than `now`.
    fn report(&self, key: &Setting, now: InForce, recorded: Option<&InForce>) -> SettingInForce {
        let now = now.or_origin_of(recorded);
        let here = key.text(&self.settings);
        let differs = self.given.contains(&key.flag) && here != now.value;
        SettingInForce {
            key: key.flag.to_owned(),
            value: now.value,
            node: now.node,
            since_ms: now.since_ms,
            here: differs.then_some(here),
        }
    }
}

impl SettingsTracker {
    pub(crate) fn new(own: OwnSettings, memory: SettingsMemory) -> Self {
        Self {
            own: watch::Sender::new(own),
            memory: Mutex::new(memory),
            storing: tokio::sync::Mutex::default(),
            differing: Mutex::default(),
        }
    }

    /// The keys that this node's configuration sets. Removing one of them proposes its default.
    pub(crate) fn given(&self) -> Vec<&'static str> {
        let own = self.own.borrow();
        let flags = SETTINGS.iter().map(|key| key.flag);
        flags.filter(|flag| own.given.contains(flag)).collect()
    }

    /// Passes on this node's reloaded configuration.
    pub(crate) fn change(&self, own: OwnSettings) {
        self.own.send_replace(own);
    }

    /// Proposes local changes and tracks cluster-wide changes until the node stops.
    pub(crate) async fn run(self: Arc<Self>, local: Arc<LocalGroups>) {
        tokio::join!(self.notice_changes(&local), self.synchronize(&local));
    }

    /// Records each change of this node's configuration at once, even without a quorum.
    async fn notice_changes(&self, local: &LocalGroups) {
        let mut own = self.own.subscribe();
        loop {
            self.update(local, |content| self.own.borrow().notice(content))
                .await;
            if own.changed().await.is_err() {
                return;
            }
        }
    }

    async fn synchronize(&self, local: &LocalGroups) {
        let first = &local.groups[0];
        let mut changes = first.setting_changes().subscribe();
        propose::wait_for_lease(first).await;
        if !local.consensus.is_founder() {
            self.join(local).await;
        }
        self.refresh(local).await;
        let follow = async {
            while changes.changed().await.is_ok() {
                self.refresh(local).await;
            }
        };
        let mut own = self.own.subscribe();
        let propose = async {
            loop {
                self.propose(local).await;
                if own.changed().await.is_err() {
                    return;
                }
            }
        };
        tokio::join!(propose, follow);
    }

    /// Treats the initial configuration of a joining node as already proposed. The cluster has its
    /// settings, and a node whose disk was replaced may have an outdated configuration file.
    async fn join(&self, local: &LocalGroups) {
        self.update(local, |content| {
            if content.in_force.is_empty() {
                content.proposed = None;
            }
        })
        .await;
    }

    /// Proposes the keys that have changed since the last proposal.
    async fn propose(&self, local: &LocalGroups) {
        // With a lease, this node knows the changes of the others.
        propose::wait_for_lease(&local.groups[0]).await;
        let own = self.own.borrow().clone();
        self.update(local, |content| own.notice(content)).await;
        let proposed = self.memory.lock().content.proposed.clone();
        let changed = proposed.as_ref().map(|proposed| own.changed(proposed));
        let is_superseded = |key: &Setting| self.is_superseded(local, key);
        let (superseded, changed): (Vec<_>, Vec<_>) = changed
            .into_iter()
            .flatten()
            .partition(|key| is_superseded(key));
        let present = propose::in_force(&local.groups[0]);
        for key in superseded {
            if key.text(&present) != key.text(&own.settings) {
                tracing::warn!(
                    key = key.flag,
                    "this node's change is dropped, because another node has changed the setting \
                     meanwhile"
                );
            }
        }
        if !changed.is_empty() && !propose::is_in_force(local, &own.settings, &changed).await {
            let keys: Vec<_> = changed.iter().map(|key| key.flag).collect();
            tracing::info!(?keys, "this node's configuration has changed: proposing it");
            let marks = keys
                .iter()
                .map(|key| (key.to_string(), UNFINISHED.to_owned()));
            self.update(local, |it| {
                it.proposed.get_or_insert_default().extend(marks)
            })
            .await;
            propose::propose(local, &own.settings, &changed, is_superseded).await;
        }
        self.update(local, |content| {
            content.proposed = Some(own.texts());
            self.own.borrow().notice(content);
        })
        .await;
        self.warn(local);
    }

    /// Whether another node has changed a key after this node noticed its own change.
    fn is_superseded(&self, local: &LocalGroups, key: &Setting) -> bool {
        let pending = self.memory.lock().content.pending.get(key.flag).cloned();
        let mut applied = applied(&local.groups[0]).into_iter();
        let now = applied.find(|(other, _)| other.flag == key.flag);
        pending.zip(now).is_some_and(|(change, (_, now))| {
            change.is_superseded_by(now, local.consensus.node_id())
        })
    }

    /// Records the settings in effect, and logs those that changed.
    async fn refresh(&self, local: &LocalGroups) {
        self.update(local, |content| {
            for (key, now) in applied(&local.groups[0]) {
                remember(content, key.flag, now);
            }
        })
        .await;
        let present = propose::in_force(&local.groups[0]);
        for (key, now) in SETTINGS.iter().zip(self.in_force(local)) {
            metrics::setting(key.flag).set(key.number(&present) as f64);
            metrics::setting_node(key.flag).set(now.node.unwrap_or_default() as f64);
            let seconds = now.since_ms.unwrap_or_default() as f64 / 1000.0;
            metrics::setting_changed(key.flag).set(seconds);
        }
        if self.differing.lock().is_some() {
            self.warn(local);
        }
    }

    /// Warns once about each key whose configured value differs from the value in effect, because
    /// the configuration would mislead its reader.
    fn warn(&self, local: &LocalGroups) {
        let all = self.in_force(local);
        let other = all.iter().filter(|setting| setting.here.is_some());
        let mut differing = self.differing.lock();
        let logged = differing.take().unwrap_or_default();
        for setting in other
            .clone()
            .filter(|setting| !logged.contains(&setting.key))
        {
            tracing::warn!(
                key = setting.key,
                here = setting.here,
                in_force = setting.value,
                node = setting.node,
                "this node's configuration differs from the value in effect"
            );
        }
        let keys: BTreeSet<_> = other.map(|setting| setting.key.clone()).collect();
        metrics::settings_differing().set(keys.len() as f64);
        *differing = Some(keys);
    }

    /// The settings in effect, in the order of their keys.
    pub(crate) fn in_force(&self, local: &LocalGroups) -> Vec<SettingInForce> {
        let known = self.memory.lock().content.in_force.clone();
        let own = self.own.borrow().clone();
        let applied = applied(&local.groups[0]).into_iter();
        applied
            .map(|(key, now)| own.report(key, now, known.get(key.flag)))
            .collect()
    }

    /// Modifies the record, and stores it if it changed.
    async fn update(&self, local: &LocalGroups, change: impl FnOnce(&mut Content)) {
        let is_other = {
            let mut memory = self.memory.lock();
            let before = memory.content.clone();
            change(&mut memory.content);
            memory.content != before
        };
        if is_other
            && let Some(writes) = local.consensus.directory_writes()
            && let Some(files) = local.consensus.small_files()
        {
            let _guard = self.storing.lock().await;
            let memory = self.memory.lock().clone();
            let stored = writes.run(move || {
                memory.store(&files);
                Ok(())
            });
            if stored.await.is_err() {
                tracing::debug!("the settings record was not stored: the node is stopping");
            }
        }
    }
}

/// Each setting's value and origin. Both change under the state's lock, so they match.
fn applied(group: &Group) -> Vec<(&'static Setting, InForce)> {
    let changes = group.setting_changes();
    group.with_state(|state| {
        let values = state.settings().to_command();
        let now = |key: &Setting| InForce::new(key.text(&values), changes.last(key.flag));
        SETTINGS.iter().map(|key| (key, now(key))).collect()
    })
}

/// Records a value, and logs it if it has changed.
fn remember(content: &mut Content, flag: &'static str, now: InForce) {
    let known = content.in_force.get(flag);
    if let Some(known) = known.filter(|known| known.value != now.value) {
        tracing::info!(
            key = flag,
            old = known.value,
            new = now.value,
            node = now.node,
            "a cluster setting has changed"
        );
    }
    let now = now.or_origin_of(known);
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
    fn a_new_value_is_reported_with_its_origin_before_it_is_recorded() {
        let own = own(roomcast_state::Settings::DEFAULT.to_command(), &[]);
        let set = |value: &str, node: Option<NodeId>| InForce {
            value: value.to_owned(),
            node,
            since_ms: node.map(|node| 1000 + node),
        };
        let origin = |now| {
            let report = own.report(&SETTINGS[0], now, Some(&set("30m", Some(2))));
            report.node.zip(report.since_ms)
        };
        assert_eq!(origin(set("1h", Some(1))), Some((1, 1001)));
        // A value from a snapshot has no origin.
        assert_eq!(origin(set("30m", None)), Some((2, 1002)));
        assert_eq!(origin(set("1h", None)), None);
    }

    #[test]
    fn a_stored_value_stays_in_force_if_it_cannot_be_configured() {
        let now = own(Settings::default(), &[]);
        let record = [("room-name-bytes-max".to_owned(), "512".to_owned())];
        assert!(now.changed(&record.into()).is_empty());
    }

    #[test]
    fn only_settings_that_changed_in_the_local_configuration_are_proposed() {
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
