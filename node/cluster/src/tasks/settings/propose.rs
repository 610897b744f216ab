//! Applies settings to every group.
//!
//! A proposal names only the keys that it changes, so concurrent proposals for different keys both
//! succeed. For the same key, the first group decides, and the other groups copy its value.

use std::time::Duration;

use roomcast_proto::command::{Configure, Settings, command::Body};

use crate::group::Group;
use crate::local::LocalGroups;
use crate::propose::encode;
use crate::settings::Setting;

/// How often to check a group that has no leader yet.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The initial wait before a proposal is repeated. Proposals get no response.
const PAUSE_MIN: Duration = Duration::from_millis(700);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The time after which a concurrent proposal from another node has arrived too.
const SETTLE: Duration = Duration::from_secs(2);

/// Proposes `keys` of `own` until every group has them, or has the values that another node set
/// meanwhile.
pub(super) async fn propose(local: &LocalGroups, own: &Settings, keys: &[&'static Setting]) {
    let (first, others) = local
        .groups
        .split_first()
        .expect("a node has at least one group");
    wait_for_lease(first).await;
    let before = in_force(first);
    let is_open = |key: &&'static Setting| {
        let present = key.text(&in_force(first));
        present == key.text(&before) && present != key.text(own)
    };
    let node = local.consensus.node_id();
    propose_until_applied(first, node, || {
        let open = keys.iter().copied().filter(is_open);
        partial(open, own)
    })
    .await;
    for pass in 0..2 {
        if pass > 0 {
            tokio::time::sleep(SETTLE).await;
        }
        for group in others {
            wait_for_lease(group).await;
            propose_until_applied(group, node, || {
                let (wanted, present) = (in_force(first), in_force(group));
                let is_other = |key: &&'static Setting| key.text(&wanted) != key.text(&present);
                partial(keys.iter().copied().filter(is_other), &wanted)
            })
            .await;
        }
    }
}

/// Whether every group can have a key's value of `own` at its feature level. Otherwise a proposal
/// would never end, and would hold up all other changes.
pub(super) fn is_supported(local: &LocalGroups, key: &Setting, own: &Settings) -> bool {
    local.groups.iter().all(|group| {
        key.feature()
            .is_none_or(|feature| group.features().has(feature))
            || key.text(&in_force(group)) == key.text(own)
    })
}

/// Whether every group already has these settings of `own`, for example from bootstrap.
pub(super) async fn is_in_force(
    local: &LocalGroups,
    own: &Settings,
    keys: &[&'static Setting],
) -> bool {
    for group in &local.groups {
        wait_for_lease(group).await;
        let present = in_force(group);
        if keys.iter().any(|key| key.text(&present) != key.text(own)) {
            return false;
        }
    }
    true
}

/// Proposes the settings that `missing` returns, until it returns `None`.
async fn propose_until_applied(
    group: &Group,
    node_id: u64,
    missing: impl Fn() -> Option<Settings>,
) {
    let mut pause = PAUSE_MIN;
    while let Some(settings) = missing() {
        let body = Body::Configure(Configure {
            settings: Some(settings),
            node_id,
            end_grace_through: 0,
        });
        group.propose_command(encode(body));
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

/// A settings message with only these keys; `None` if there are no keys.
fn partial(keys: impl Iterator<Item = &'static Setting>, from: &Settings) -> Option<Settings> {
    let mut keys = keys.peekable();
    keys.peek()?;
    let mut settings = Settings::default();
    keys.for_each(|key| key.copy(&mut settings, from));
    Some(settings)
}

pub(super) fn in_force(group: &Group) -> Settings {
    group.with_settings(|settings| settings.to_command())
}

/// Waits until the group is bootstrapped and this node holds its lease there.
pub(super) async fn wait_for_lease(group: &Group) {
    while group.epoch() == 0 || !group.holds_lease() {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
