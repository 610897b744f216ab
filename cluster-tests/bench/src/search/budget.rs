//! Shrinks a plan until one machine can generate it in seconds. These estimates only choose the
//! load. They take no part in judging a node's memory or CPU time.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use super::client::Transport;
use super::operations::{Operation, Reach};
use super::plan::{Entry, Followed, Plan};
use super::shapes::Shape;
use super::sizes::Dimension as D;

/// The bytes of one step, in and out. They exceed the largest memory limit.
const BYTES_MAX: u64 = 800_000_000;
/// The bytes that one step sends, which every member may write to its disk.
const SENT_BYTES_MAX: u64 = 200_000_000;
/// The deliveries and room names of one step.
const ITEMS_MAX: u64 = 300_000;
/// The requests that one caller completes within a phase.
const SEQUENTIAL_MAX: u64 = 500;
/// Signing takes about a millisecond per token, and longer for large claims.
const TOKENS_MAX: u64 = 2_500;
const TOKEN_BYTES_MAX: u64 = 4_000_000;
/// HAProxy spends many times a node's CPU time on the two TLS handshakes of a connection.
const PROXIED_CONNECTIONS_MAX: u64 = 600;
/// The API rejects a body above 8 MiB.
const BODY_BYTES_MAX: u64 = 7_000_000;
/// The size of a page of history, without its last event.
const PAGE_BYTES: u64 = 256 * 1024;
/// The size of a member in a list, without its data and status.
const MEMBER_BYTES: u64 = 120;
/// What a presence subscription and its member take of the connections' memory.
const WATCH_BYTES: u64 = 1_200;
/// With more customers, their fair shares together leave almost nothing free.
const FEW_CUSTOMERS: u64 = 3;

/// The estimated traffic of one request.
struct Weight {
    sent: u64,
    received: u64,
    items: u64,
}

/// The events in a batch, which must fit into a body.
pub(super) fn batch_size(batch: u64, event_bytes: u64) -> u64 {
    batch.min(BODY_BYTES_MAX / event_bytes).max(1)
}

fn weigh(plan: &Plan, operation: &Operation) -> Weight {
    let sizes = &plan.sizes;
    let sum = |dimensions: &[D]| -> u64 {
        let used = dimensions.iter().filter(|one| operation.uses.contains(one));
        used.map(|dimension| sizes[*dimension]).sum()
    };
    let names = sum(&[
        D::EventRooms,
        D::ExceptRooms,
        D::JoinedRooms,
        D::WatchedRooms,
    ]);
    let payload = sum(&[D::EventBytes, D::StatusBytes, D::OptionBytes]);
    let own = 200 + payload + sum(&[D::AuthBytes, D::ClaimBytes]) + names * sizes[D::NameBytes];
    let events = batch_size(sum(&[D::Batch]), own);
    let streams = match plan.habits.followed {
        Followed::IdleRooms => 0,
        _ => sizes[D::Streams].div_ceil(sizes.connected_customers()),
    };
    let customer = sizes[D::Connections].div_ceil(sizes.connected_customers());
    let delivery = 200 + payload + sum(&[D::AckBytes]);
    let (deliveries, bytes) = match operation.reach {
        Reach::Caller => (1, 200),
        Reach::Page => (
            1,
            PAGE_BYTES.min(sizes[D::Page] * 200) + sizes[D::EventBytes],
        ),
        Reach::Watchers if sizes[D::WatchedRooms] == 0 => (1, 200),
        Reach::Watchers => (sizes.recipients() / 10 + 1, 10 * delivery),
        Reach::Room => (sizes.recipients() + streams, delivery),
        Reach::Namespace => (customer.max(sizes.recipients()) + streams, delivery),
        Reach::Memberships => (sizes.recipients() * names.max(1), 0),
    };
    Weight {
        sent: events * own,
        received: events * deliveries * bytes,
        items: events * (deliveries + names + 5),
    }
}

/// How often a plan can afford an operation, or zero.
fn affordable(plan: &Plan, operation: &Operation) -> u64 {
    let weight = weigh(plan, operation);
    let by_bytes = (BYTES_MAX / (weight.sent + weight.received)).min(SENT_BYTES_MAX / weight.sent);
    by_bytes.min(ITEMS_MAX / weight.items)
}

pub(super) fn requests_max(plan: &Plan, operation: &Operation) -> u64 {
    let in_time = SEQUENTIAL_MAX * plan.sizes[D::Concurrency];
    affordable(plan, operation).min(operation.most).min(in_time)
}

fn token_bytes(plan: &Plan) -> u64 {
    500 + plan.sizes[D::ClaimBytes] + 12 * plan.sizes[D::ClaimedRooms]
}

/// Whether the connections take at most half of what docs/guides/sizing.md allows, if each needs
/// `further_bytes` too.
fn connections_fit(plan: &Plan, further_bytes: u64) -> bool {
    let (sizes, habits) = (&plan.sizes, &plan.habits);
    let polling = match habits.transport {
        Transport::Polling => 64_000 * habits.polling / 100,
        _ => 0,
    };
    let each = 17_000 + polling + sizes[D::AuthBytes].min(16_384) + 2 * token_bytes(plan);
    let nodes = match plan.entry {
        Entry::AllNodes | Entry::Haproxy => 4,
        Entry::Member | Entry::Gateway => 1,
    };
    // Without stickiness, an upgrade moves a connection from the gateway to a member.
    let stays_at_gateway =
        plan.entry == Entry::Gateway && (habits.is_sticky || habits.polling == 0);
    let percent = if stays_at_gateway { 59 } else { 23 };
    let bytes = (each + further_bytes) * sizes[D::Connections] / nodes;
    2 * bytes <= (plan.memory_mib << 20) * percent / 100
}

/// Whether many customers exceed the nodes' capacity together. No node can then keep a place for a
/// bystander.
pub(super) fn is_crowded(plan: &Plan) -> bool {
    plan.sizes.connected_customers() > FEW_CUSTOMERS && !connections_fit(plan, 0)
}

/// Whether the manual promises a further user of a loaded customer a connection and a session.
/// It does not after the customer's own connections, presence or sessions have used their share.
pub(super) fn has_room_for_neighbour(plan: &Plan) -> bool {
    let sizes = &plan.sizes;
    let rooms = sizes[D::JoinedRooms] + sizes[D::ClaimedRooms];
    let session = 4_000 + token_bytes(plan) + rooms * (400 + sizes[D::NameBytes]);
    let sessions_fit = sizes[D::Connections] * session <= (plan.memory_mib << 20) / 20;
    let grows = plan.steps().any(|step| step.operation.grows_sessions);
    let presence = sizes[D::WatchedRooms] * WATCH_BYTES;
    connections_fit(plan, presence) && sessions_fit && !grows
}

/// The dimensions of which one must shrink, or `None` if the plan fits.
fn excess(plan: &Plan) -> Option<Vec<D>> {
    let sizes = &plan.sizes;
    let connections = sizes[D::Connections];
    let rooms = connections * (sizes[D::JoinedRooms] + sizes[D::ClaimedRooms]);
    let watches = connections * sizes[D::WatchedRooms].min(sizes[D::JoinedRooms]);
    let member = MEMBER_BYTES + sizes[D::ClaimBytes].min(4_096);
    let limits: [(bool, &[D]); 6] = [
        (
            plan.entry == Entry::Haproxy && connections > PROXIED_CONNECTIONS_MAX,
            &[],
        ),
        (rooms > ITEMS_MAX / 3, &[D::JoinedRooms, D::ClaimedRooms]),
        (
            connections * (sizes[D::AuthBytes] + token_bytes(plan)) > SENT_BYTES_MAX,
            &[D::AuthBytes, D::ClaimBytes],
        ),
        (watches > 10_000, &[D::WatchedRooms]),
        (
            watches * sizes.recipients() * member > BYTES_MAX / 8,
            &[D::WatchedRooms, D::RoomSize],
        ),
        (
            is_crowded(plan),
            &[D::Customers, D::AuthBytes, D::ClaimBytes],
        ),
    ];
    if let Some((_, dimensions)) = limits.iter().find(|(is_exceeded, _)| *is_exceeded) {
        return Some([*dimensions, &[D::Connections]].concat());
    }
    let mut operations = plan.steps().map(|step| step.operation);
    let heavy = operations.find(|operation| affordable(plan, operation) == 0)?;
    Some([heavy.uses, &[D::Connections, D::Streams]].concat())
}

/// Keeps sizes within the product's limits, because a load that is rejected tests little.
fn respect_limits(plan: &mut Plan) {
    // A token has 16 KiB in Base64, and a member's data 4,096 bytes.
    let claim = 11_500 - 12 * plan.sizes[D::ClaimedRooms];
    let data = if plan.habits.claim == "data" {
        4_000
    } else {
        claim
    };
    // `auth` may take 4 MiB after parsing.
    let auth = match plan.shapes.auth {
        Shape::Objects | Shape::Deep => 32_000,
        Shape::Numbers => 90_000,
        Shape::Keys => 230_000,
        Shape::Text | Shape::Escapes | Shape::Binary => u64::MAX,
    };
    // A target has 1,000 names, and an event 1 MB.
    let except = plan.sizes[D::ExceptRooms].min(1_000 - plan.sizes[D::EventRooms]);
    let names = (plan.sizes[D::EventRooms] + except) * (plan.sizes[D::NameBytes] + 10);
    for (dimension, limit) in [
        (D::ClaimBytes, claim.min(data)),
        (D::AuthBytes, auth),
        (D::ExceptRooms, except),
        (D::EventBytes, 990_000 - names),
    ] {
        plan.sizes[dimension] = plan.sizes[dimension].min(limit);
    }
}

/// Halves ordinary sizes, and extreme ones only if that is not enough.
pub(super) fn fit(plan: &mut Plan, rng: &mut StdRng) {
    respect_limits(plan);
    while let Some(mut dimensions) = excess(plan) {
        let sizes = &mut plan.sizes;
        dimensions.retain(|dimension| sizes[*dimension] > dimension.least());
        let mut ordinary = dimensions.clone();
        ordinary.retain(|dimension| !plan.extremes.contains(dimension));
        // An extreme room size needs its connections.
        let needed = sizes[D::RoomSize] * u64::from(plan.extremes.contains(&D::RoomSize));
        ordinary.retain(|dimension| *dimension != D::Connections || sizes[*dimension] > 2 * needed);
        let dimension = ordinary.choose(rng).or_else(|| dimensions.choose(rng));
        let dimension = *dimension.expect("the least sizes fit the budget");
        sizes[dimension] = (sizes[dimension] / 2).max(dimension.least());
    }
    let tokens = TOKENS_MAX.min(TOKEN_BYTES_MAX / token_bytes(plan));
    let sizes = &mut plan.sizes;
    let connections = sizes[D::Connections];
    sizes[D::Tabs] = sizes[D::Tabs].clamp(connections.div_ceil(tokens), connections);
    sizes[D::RoomSize] = sizes.recipients();
    sizes[D::WatchedRooms] = sizes[D::WatchedRooms].min(sizes[D::JoinedRooms]);
}
