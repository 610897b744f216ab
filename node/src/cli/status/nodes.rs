//! The tables of members and of gateways.

use roomcast_types::ids::NodeId;

use super::usage::{UNKNOWN, Usage, Usages};
use crate::api::http::{GatewayReport, NodeReport};
use crate::cli::text::{Align, aligned, push};
use crate::diagnostics::NodeHost;

pub(super) fn members(text: &mut String, node: &NodeReport, hosts: &[NodeHost], usages: &Usages) {
    let columns = [
        ("node", Align::Right),
        ("role", Align::Left),
        ("uptime", Align::Right),
        ("memory", Align::Right),
        ("disk free", Align::Right),
        ("last contact", Align::Left),
        ("address", Align::Left),
        ("host", Align::Left),
    ];
    let rows = node.nodes.iter().map(|peer| {
        let contact = match peer.last_contact_ms {
            _ if peer.id == node.node_id => "this node".to_owned(),
            Some(ms) => format!("{}.{} s ago", ms / 1000, ms % 1000 / 100),
            None => "never".to_owned(),
        };
        [
            peer.id.to_string(),
            if peer.votes { "voter" } else { "learner" }.to_owned(),
            cell(usages, peer.id, Usage::uptime),
            cell(usages, peer.id, Usage::memory),
            cell(usages, peer.id, Usage::disk_free),
            contact,
            peer.address.clone(),
            host(hosts, peer.id, &peer.address),
        ]
    });
    table(text, columns, &Vec::from_iter(rows));
    for peer in &node.nodes {
        if let Some(error) = &peer.error {
            push(
                text,
                format_args!("\nnode {} is unreachable: {error}", peer.id),
            );
        }
    }
}

pub(super) fn gateways(
    text: &mut String,
    gateways: &[GatewayReport],
    hosts: &[NodeHost],
    usages: &Usages,
) {
    let columns = [
        ("gateway", Align::Left),
        ("uptime", Align::Right),
        ("memory", Align::Right),
        ("connected", Align::Right),
        ("address", Align::Left),
        ("host", Align::Left),
    ];
    let rows = gateways.iter().map(|gateway| {
        [
            gateway.id.to_string(),
            cell(usages, gateway.id, Usage::uptime),
            cell(usages, gateway.id, Usage::memory),
            gateway.connected.to_string(),
            gateway.address.clone(),
            host(hosts, gateway.id, &gateway.address),
        ]
    });
    table(text, columns, &Vec::from_iter(rows));
}

fn cell(usages: &Usages, id: NodeId, value: fn(&Usage) -> Option<String>) -> String {
    let known = usages.get(&id).and_then(value);
    known.unwrap_or_else(|| UNKNOWN.to_owned())
}

/// Empty if the address already names the host, as the address of a StatefulSet's pod does.
fn host(hosts: &[NodeHost], id: NodeId, address: &str) -> String {
    let is_in_address = |host: &str| {
        let rest = address.strip_prefix(host);
        rest.is_some_and(|rest| rest.starts_with(['.', ':']))
    };
    let known = hosts.iter().find(|it| it.node == id);
    let known = known.filter(|it| !is_in_address(&it.host));
    known.map_or_else(String::new, |it| it.host.clone())
}

/// Omits a table without rows, and the title of a column whose cells are all empty.
fn table<const N: usize>(text: &mut String, mut columns: [(&str, Align); N], rows: &[[String; N]]) {
    if rows.is_empty() {
        return;
    }
    for (index, (title, _)) in columns.iter_mut().enumerate() {
        if rows.iter().all(|row| row[index].is_empty()) {
            *title = "";
        }
    }
    push(
        text,
        format_args!("\n{}", aligned(columns, rows).join("\n")),
    );
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_ids_and_names_of_a_kubernetes_cluster_fit_their_columns() {
        const GATEWAY: u64 = (1 << 53) - 1;
        let pod =
            |number: u64| format!("chat-{number}.chat-peers.production.svc.cluster.local:5000");
        let report: NodeReport = from_value(json!({
            "node_id": 1, "cluster_id": "c", "version": "0.3.0", "ready": true, "groups": [],
            "backends": [], "settings": [],
            "nodes": [
                { "id": 1, "address": pod(0), "up": true, "votes": true },
                { "id": 2, "address": pod(1), "up": true, "last_contact_ms": 99, "votes": false },
            ],
            "gateways": [
                { "id": 7, "address": "10.0.0.7:5000", "connected": 0 },
                { "id": GATEWAY, "address": "10.244.13.207:5000", "connected": 12_000 },
            ],
        }))
        .unwrap();
        let hosts: Vec<NodeHost> = from_value(json!([
            { "node": 1, "host": "chat-0", "gateway": false },
            { "node": GATEWAY, "host": "chat-gateway-7d9f8b6c5d-x2k9p", "gateway": true },
        ]))
        .unwrap();
        let usage = |uptime_s: f64, max: u64| -> Usage {
            let now = json!({
                "memory_bytes": 412 << 20, "memory_max_bytes": max, "disk_free_bytes": 9_u64 << 30,
            });
            from_value(json!({ "now": now, "totals": { "uptime_s": uptime_s } })).unwrap()
        };
        let usages = Usages::from([
            (1, usage(1e6, 1 << 30)),
            (2, usage(41.5, u64::MAX)),
            (GATEWAY, usage(600.0, 1 << 29)),
        ]);
        let mut text = String::new();
        members(&mut text, &report, &hosts, &usages);
        gateways(&mut text, &report.gateways, &hosts, &usages);
        assert_eq!(
            text,
            "\nnode  role      uptime        memory  disk free  last contact  address\n   \
                  1  voter    11 days  412MiB (40%)     9.0GiB  this node     \
             chat-0.chat-peers.production.svc.cluster.local:5000\n   \
                  2  learner     41 s        412MiB     9.0GiB  0.0 s ago     \
             chat-1.chat-peers.production.svc.cluster.local:5000\n\
             gateway           uptime        memory  connected  address             host\n\
             7                      -             -          0  10.0.0.7:5000\n\
             9007199254740991  10 min  412MiB (80%)      12000  10.244.13.207:5000  \
             chat-gateway-7d9f8b6c5d-x2k9p"
        );
        assert!(text.lines().all(|line| line.len() <= 120));
    }
}
