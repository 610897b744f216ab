//! Applies settings to every group.
//!
//! A proposal names only the keys that it changes, so concurrent proposals for different keys both
//! succeed. For the same key, the first group decides, and the other groups copy its value. The
//! proposing node copies the value at once. If that node stops, the first group's leader finishes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_proto::command::{Configure, Settings, command::Body};
use tokio::time::timeout;

use crate::group::Group;
use crate::local::LocalGroups;
use crate::propose::encode;
use crate::settings::{SETTINGS, Setting};
use crate::tasks::pinned::pass_barrier;

/// How often to check a group that has no leader yet.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The initial wait before a proposal is repeated. Proposals get no response.
const PAUSE_MIN: Duration = Duration::from_millis(700);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// How often the first group's leader compares the groups. This bounds how long a change stays
/// half applied after its node has stopped.
const ALIGN_INTERVAL: Duration = Duration::from_secs(2);

/// Proposes `keys` of `own` until every group has them, or has the values that another node set
/// meanwhile. `is_superseded` also detects a change that has left a key's value as it was.
pub(super) async fn propose(
    local: &LocalGroups,
    own: &Settings,
    keys: &[&'static Setting],
    is_superseded: impl Fn(&Setting) -> bool,
) {
    let (first, others) = local
        .groups
        .split_first()
        .expect("a node has at least one group");
    wait_for_lease(first).await;
    let before = in_force(first);
    let is_open = |key: &&'static Setting| {
        let present = key.text(&in_force(first));
        present == key.text(&before) && present != key.text(own) && !is_superseded(key)
    };
    let node = local.consensus.node_id();
    propose_until_applied(first, node, || {
        let open = keys.iter().copied().filter(is_open);
        partial(open, own)
    })
    .await;
    join_all(others.iter().map(|group| async move {
        wait_for_lease(group).await;
        let missing = || difference(first, group, keys.iter().copied());
        propose_until_applied(group, node, missing).await;
    }))
    .await;
}

/// Copies the first group's settings to every group that has others, while this node leads the
/// first group. Runs until the node stops.
pub(crate) async fn align(local: Arc<LocalGroups>) {
    let first = &local.groups[0];
    let missing = |group: &Group| difference(first, group, SETTINGS.iter());
    loop {
        local.consensus.cadence().sleep(ALIGN_INTERVAL).await;
        let mut others = local.groups.iter().skip(1);
        if !local.consensus.status(first.id).leading || others.all(|it| missing(it).is_none()) {
            continue;
        }
        // A leader that was replaced without knowing it would copy outdated values.
        if timeout(ALIGN_INTERVAL, pass_barrier(first)).await.is_err() {
            continue;
        }
        for group in local.groups.iter().skip(1) {
            if let Some(settings) = missing(group) {
                send(group, local.consensus.node_id(), settings);
            }
        }
    }
}

/// The values of `keys` that `group` must take over from the first group.
fn difference(
    first: &Group,
    group: &Group,
    keys: impl Iterator<Item = &'static Setting>,
) -> Option<Settings> {
    let (wanted, present) = (
        first.with_settings(Clone::clone),
        group.with_settings(Clone::clone),
    );
    if wanted == present || group.epoch() == 0 {
        return None;
    }
    let (wanted, values) = (wanted.to_command(), present.to_command());
    let differs = |key: &&Setting| key.text(&wanted) != key.text(&values);
    // An absent value changes nothing, so its proposal would never end.
    partial(keys.filter(differs), &wanted).filter(|change| present.clone().with(change) != present)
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
    let (mut pause, mut changes) = (PAUSE_MIN, group.setting_changes().subscribe());
    while let Some(settings) = missing() {
        send(group, node_id, settings);
        if timeout(pause, changes.changed()).await.is_err() {
            pause = (pause * 2).min(PAUSE_MAX);
            // This node may have missed a later change, which a repetition would undo.
            pass_barrier(group).await;
        }
    }
}

fn send(group: &Group, node_id: u64, settings: Settings) {
    group.propose_command(encode(Body::Configure(Configure {
        settings: Some(settings),
        node_id,
        end_grace_through: 0,
    })));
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
