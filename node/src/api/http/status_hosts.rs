//! Adds host names to a status response. [`NodeReport`] is released, so it cannot gain fields.

use roomcast_cluster::SettingInForce;
use roomcast_types::ids::NodeId;
use serde::Serialize;

use super::status::{GatewayReport, GroupReport, NodeReport, PeerReport};
use crate::api::messages::BackendReport;
use crate::diagnostics::NodeHost;

/// Serializes like a [`NodeReport`], with `host` in each member and gateway whose host is known.
#[derive(Serialize)]
pub(super) struct ReportWithHosts {
    node_id: NodeId,
    cluster_id: String,
    version: String,
    zone: Option<String>,
    ready: bool,
    reason: Option<String>,
    nodes: Vec<WithHost<PeerReport>>,
    gateways: Vec<WithHost<GatewayReport>>,
    groups: Vec<GroupReport>,
    backends: Vec<BackendReport>,
    settings: Vec<SettingInForce>,
}

#[derive(Serialize)]
struct WithHost<T> {
    #[serde(flatten)]
    entry: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<String>,
}

impl<T> WithHost<T> {
    fn new(id: NodeId, entry: T, hosts: &[NodeHost]) -> Self {
        let known = hosts.iter().find(|it| it.node == id);
        let host = known.map(|it| it.host.clone());
        Self { entry, host }
    }
}

impl ReportWithHosts {
    pub(super) fn new(report: NodeReport, hosts: &[NodeHost]) -> Self {
        let (nodes, gateways) = (report.nodes.into_iter(), report.gateways.into_iter());
        Self {
            node_id: report.node_id,
            cluster_id: report.cluster_id,
            version: report.version,
            zone: report.zone,
            ready: report.ready,
            reason: report.reason,
            nodes: nodes.map(|it| WithHost::new(it.id, it, hosts)).collect(),
            gateways: gateways.map(|it| WithHost::new(it.id, it, hosts)).collect(),
            groups: report.groups,
            backends: report.backends,
            settings: report.settings,
        }
    }
}

/// Adds `host` to the schema of a member or gateway.
#[cfg(test)]
pub(super) fn describe_host(schema: &mut schemars::Schema) {
    schema.get_mut("properties").unwrap()["host"] = serde_json::json!({
        "type": "string",
        "description": "The node's host name, if the responding node knows it.",
    });
}
