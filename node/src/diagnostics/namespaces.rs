//! Reports the usage of each namespace in the cluster.

use std::cmp::Reverse;

use roomcast_cluster::{Cluster, Group, ReadFailure};
use roomcast_state::queries::NamespaceUsage;
use roomcast_state::{Fence, NamespaceCounts};
use roomcast_types::ids::{GroupId, NodeId};
use serde::Serialize;

use crate::config::covers;
use crate::socketio::{Code, OperationError, Refusal};
use crate::spelling;

/// The usage of one namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct NamespaceStats {
    pub(crate) name: String,
    group: GroupId,
    /// The group's leader, when one is known.
    leader: Option<NodeId>,
    pub(crate) connected: usize,
    away: usize,
    /// Excludes each socket's own room.
    rooms: usize,
    /// Events that can be replayed.
    events: usize,
    /// The size of those events, as counted by retention.
    event_bytes: u64,
    /// What the namespace counts against each member's memory limit.
    memory_bytes: u64,
    /// Durable subscribers.
    subscribers: usize,
    /// `closed`, `leaving`, `arriving` or `elsewhere`. Null if the namespace accepts operations.
    fence: Option<&'static str>,
}

/// One page of namespaces.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct NamespaceList {
    pub(super) namespaces: Vec<NamespaceStats>,
    next: Option<String>,
    /// The number of matching namespaces on all pages.
    total: usize,
}

/// The parameters of `GET /v1/namespaces`, for `Diagnostics::namespaces`, which validates them.
#[derive(Debug, Default)]
pub(crate) struct NamespaceQuery {
    /// A name, or a prefix followed by `*`.
    pub(crate) namespace: Option<String>,
    /// A part of the name, in any case.
    pub(crate) search: Option<String>,
    /// A key of [`ORDERS`]. The default is `name`.
    pub(crate) sort: Option<String>,
    /// The `next` of the previous page.
    pub(crate) after: Option<String>,
    pub(crate) limit: usize,
    /// The name of the caller's token, if it is limited.
    pub(crate) token: Option<String>,
}

type Measure = fn(&NamespaceStats) -> u64;

const BY_NAME: &str = "name";
/// The values of `sort`. The largest namespace comes first, and equal ones are ordered by name.
const ORDERS: [(&str, Measure); 8] = [
    (BY_NAME, |_| 0),
    ("connected", |it| it.connected as u64),
    ("away", |it| it.away as u64),
    ("rooms", |it| it.rooms as u64),
    ("events", |it| it.events as u64),
    ("event_bytes", |it| it.event_bytes),
    ("memory_bytes", |it| it.memory_bytes),
    ("subscribers", |it| it.subscribers as u64),
];

impl NamespaceQuery {
    fn order(&self) -> Result<(&'static str, Measure), Refusal> {
        let sort = given(self.sort.as_deref()).unwrap_or(BY_NAME);
        ORDERS.into_iter().find(|it| it.0 == sort).ok_or_else(|| {
            let expected = ORDERS.map(|it| it.0).join(", ");
            Refusal::invalid(format!("sort is not valid; expected one of: {expected}"))
        })
    }

    /// The size and the name of the previous page's last namespace.
    fn cursor(&self, sort: &str) -> Result<Option<(Reverse<u64>, &str)>, Refusal> {
        let Some(after) = given(self.after.as_deref()) else {
            return Ok(None);
        };
        if sort == BY_NAME {
            return Ok(Some((Reverse(0), after)));
        }
        let invalid = || Refusal::invalid("after must be the `next` of a page with the same sort");
        let (size, name) = after.split_once(':').ok_or_else(invalid)?;
        Ok(Some((Reverse(size.parse().map_err(|_| invalid())?), name)))
    }

    fn filter(&self, all: &mut Vec<NamespaceStats>) {
        if let Some(pattern) = given(self.namespace.as_deref()) {
            let pattern = spelling::namespace(pattern);
            all.retain(|it| covers(&pattern, &it.name));
        }
        if let Some(search) = given(self.search.as_deref()).map(str::to_lowercase) {
            all.retain(|it| it.name.to_lowercase().contains(&search));
        }
    }

    fn page(&self, mut namespaces: Vec<NamespaceStats>) -> Result<NamespaceList, Refusal> {
        let (sort, size) = self.order()?;
        self.filter(&mut namespaces);
        let total = namespaces.len();
        if let Some(cursor) = self.cursor(sort)? {
            namespaces.retain(|it| (Reverse(size(it)), it.name.as_str()) > cursor);
        }
        namespaces.sort_by(|a, b| size(b).cmp(&size(a)).then_with(|| a.name.cmp(&b.name)));
        let has_more = namespaces.len() > self.limit;
        namespaces.truncate(self.limit);
        let last = namespaces.last().filter(|_| has_more);
        let next = last.map(|it| match sort {
            BY_NAME => it.name.clone(),
            _ => format!("{}:{}", size(it), it.name),
        });
        Ok(NamespaceList {
            namespaces,
            next,
            total,
        })
    }
}

fn given(parameter: Option<&str>) -> Option<&str> {
    parameter.filter(|text| !text.is_empty())
}

/// The page that `query` selects. A node without a cluster has no namespaces.
pub(super) async fn list(
    cluster: Option<&Cluster>,
    query: &NamespaceQuery,
) -> Result<NamespaceList, Refusal> {
    let Some(cluster) = cluster else {
        return query.page(Vec::new());
    };
    let turn = cluster.listing_turn(query.token.as_deref()).await;
    let _turn = turn.map_err(OperationError::from)?;
    let mut all = Vec::new();
    for group in cluster.groups() {
        let found = of_group(group, cluster.consensus().leader(group.id)).await;
        all.extend(found.map_err(|it| Refusal::new(Code::Unavailable, it.to_string()))?);
    }
    let mut page = query.page(all)?;
    for stats in &mut page.namespaces {
        let group = cluster.group_of(&stats.name);
        let fence = group.fence(&stats.name);
        stats.fence = fence.map(|fence| match fence {
            Fence::Closed => "closed",
            Fence::Leaving => "leaving",
            Fence::Arriving => "arriving",
            Fence::Elsewhere => "elsewhere",
        });
    }
    Ok(page)
}

async fn of_group(
    group: &Group,
    leader: Option<NodeId>,
) -> Result<Vec<NamespaceStats>, ReadFailure> {
    let stats = |(of, memory_bytes, subscribers): (NamespaceCounts, _, _)| NamespaceStats {
        name: of.name.to_string(),
        group: group.id,
        leader,
        connected: of.connected,
        away: of.away,
        rooms: of.rooms,
        events: of.events,
        event_bytes: of.event_bytes,
        memory_bytes,
        subscribers,
        fence: None,
    };
    let (_, usage) = group.query(NamespaceUsage).await?;
    Ok(usage.into_iter().map(stats).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn customers(count: usize) -> Vec<NamespaceStats> {
        let customer = |number: usize| NamespaceStats {
            name: format!("/org:{number}"),
            events: number % 7,
            ..NamespaceStats::default()
        };
        (0..count).map(customer).collect()
    }

    #[test]
    fn sorted_pages_list_each_namespace_once_with_the_largest_first() {
        let mut all = customers(10_000);
        let mut query = NamespaceQuery {
            sort: Some("events".to_owned()),
            limit: 1000,
            ..NamespaceQuery::default()
        };
        let mut listed = Vec::new();
        for _ in 0..10 {
            let page = query.page(all.clone()).unwrap();
            assert_eq!(page.total, 10_000);
            listed.extend(page.namespaces);
            query.after = page.next;
        }
        assert_eq!(query.after, None);
        all.sort_by_key(|it| (Reverse(it.events), it.name.clone()));
        assert_eq!(listed, all);
    }

    #[test]
    fn a_pattern_is_a_name_or_a_prefix() {
        for (pattern, total) in [("/org:1", 1), ("org:1*", 11), ("*", 30), ("/org", 0)] {
            let query = NamespaceQuery {
                namespace: Some(pattern.to_owned()),
                limit: 1,
                ..NamespaceQuery::default()
            };
            assert_eq!(query.page(customers(30)).unwrap().total, total, "{pattern}");
        }
    }

    #[test]
    fn an_unknown_order_and_the_cursor_of_another_order_are_rejected() {
        for (sort, after) in [("size", ""), ("events", "/org:1"), ("events", "/chat")] {
            let query = NamespaceQuery {
                sort: Some(sort.to_owned()),
                after: Some(after.to_owned()),
                ..NamespaceQuery::default()
            };
            assert!(query.page(Vec::new()).is_err(), "{sort} {after}");
        }
    }
}
