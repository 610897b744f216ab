//! Checks the nodes' statuses and disks against what the operators have applied.

use std::time::Duration;

use futures_util::future::join_all;
use roomcast::internal::NodeReport;
use tokio::time::{sleep, timeout};

use super::contents::{Contents, MISTAKEN_COUNT, NAMESPACE, ROOM, SECRETS, VISITOR_TOKEN};
use super::edits::HOLDS_LIMITS;
use super::{APPLIES, IN_EFFECT, is_recorded};
use crate::api;
use crate::cluster::Node;
use crate::run::Run;
use crate::world::{fail, pick, reached};

/// Several times as long as a bootstrap takes.
const CREATION_WAIT: Duration = Duration::from_secs(3);

fn setting(status: &NodeReport, key: &str) -> Option<u64> {
    let found = status.settings.iter().find(|it| it.key == key);
    found?.value.parse().ok()
}

fn version(status: &NodeReport) -> u64 {
    status.document.as_ref().map_or(0, |it| it.version)
}

/// Checks a status that was requested while version `since` was in effect.
pub(crate) fn check_status(run: &Run, node: &Node, since: u64, status: &NodeReport) {
    if !is_recorded(run) || !status.ready || node.is_hidden.get() {
        return;
    }
    let (name, version) = (&node.name, version(status));
    let mut served = run.documents.served.borrow_mut();
    let earlier = served.insert(name.clone(), version).unwrap_or(0).max(since);
    if version < earlier {
        let detail = format!("{name} is ready with version {version} after version {earlier}");
        fail(IN_EFFECT, detail);
    }
    let number = |key| setting(status, key).expect("a ready node reports its settings");
    let mut history = run.documents.history.borrow_mut();
    // While a node loads a version, it already reports its settings.
    if status.groups[0].document_version == version
        && let Err(error) = history.observe(version, number("subscribers-max"))
    {
        fail("only apply changes settings", format!("at {name}, {error}"));
    }
    let (count, records) = (number("retention-count"), number("lifecycle-records"));
    if count == MISTAKEN_COUNT || records < history.confirmed_records {
        let limits = format!("retention_count = {count} and lifecycle_records = {records}");
        fail(HOLDS_LIMITS, format!("{name} has the unconfirmed {limits}"));
    }
}

/// Whether every group on every node has the same version, and `contents` if they are given.
pub(super) async fn have_converged(run: &Run, contents: Option<Contents>) -> Result<(), String> {
    let mut first = None;
    for node in run.cluster.nodes() {
        let name = &node.name;
        let status = api::status(&node).await;
        let status = status.ok_or_else(|| format!("{name} does not respond"))?;
        let versions = Vec::from_iter(status.groups.iter().map(|it| it.document_version));
        let expected = *first.get_or_insert(version(&status));
        if version(&status) != expected || versions.iter().any(|it| *it != expected) {
            let own = &status.document;
            return Err(format!(
                "{name} has {own:?} and groups with {versions:?}; expected: version {expected}"
            ));
        }
        let found = ["subscribers-max", "lifecycle-records"].map(|key| setting(&status, key));
        let wanted = contents.map(|it| [it.subscribers_max(), it.lifecycle_records()].map(Some));
        if wanted.is_some_and(|wanted| wanted != found) {
            return Err(format!("{name} has {found:?}; expected: {wanted:?}"));
        }
    }
    Ok(())
}

/// Empty disks create no cluster by themselves.
pub(super) async fn check_wait_for_creation(run: &Run) {
    sleep(CREATION_WAIT).await;
    for member in run.cluster.members() {
        let status = api::status(&member).await;
        if status.is_some_and(|it| !it.cluster_id.is_empty()) {
            let detail = format!("{} has a cluster that nobody has created", member.name);
            fail("one cluster", detail);
        }
    }
    reached("empty nodes waited for their creation");
}

/// Returns after a member has a leader, but no document. No member may admit anybody until then.
pub(super) async fn check_closed(run: &Run) {
    let is_cleared = async || {
        let members = run.cluster.members();
        let member = pick(&members).ok_or("there is no member")?;
        let status = api::status(&member).await.ok_or("a member has no status")?;
        join_all(members.iter().map(|it| check_admits_nobody(it))).await;
        let has_leader = status.groups.first().is_some_and(|it| it.leader.is_some());
        match has_leader && status.document.iter().any(|it| it.problem.is_some()) {
            true => Ok(()),
            false => Err(format!("{} has {:?}", member.name, status.document)),
        }
    };
    run.until(APPLIES, is_cleared).await;
    // The members get their leases meanwhile.
    sleep(Duration::from_secs(1)).await;
    let members = run.cluster.members();
    join_all(members.iter().map(|it| check_admits_nobody(it))).await;
    reached("cluster without a document admitted nobody");
}

async fn check_admits_nobody(node: &Node) {
    let history = format!("/v1/history?namespace={NAMESPACE}&room={ROOM}");
    let requests = [
        (None, 3000, "/readyz"),
        (None, 3000, "/socket.io/?EIO=4&transport=polling"),
        (None, api::API_PORT, &history),
        (Some(VISITOR_TOKEN), api::API_PORT, &history),
    ];
    let check = async |(token, port, path)| {
        let request = api::request_as(token, (node.host.get(), port), path, None);
        if let Ok(Ok(_)) = timeout(api::STATUS_TIMEOUT, request).await {
            let detail = format!("{} serves {path} before the next apply", node.name);
            fail("no admission without a document", detail);
        }
    };
    join_all(requests.map(check)).await;
}

/// `place` says where these bytes are stored.
pub(crate) fn check_no_secret(place: &str, bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    if let Some(secret) = SECRETS.iter().find(|it| text.contains(**it)) {
        fail("no secret in clear text", format!("{place} has `{secret}`"));
    }
}

pub(super) fn check_disks(run: &Run) {
    for disk in run.cluster.members().iter().filter_map(|it| it.disk()) {
        for file in disk.files() {
            check_no_secret(&file.path, &file.bytes);
        }
    }
}
