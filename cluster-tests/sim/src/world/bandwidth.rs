//! The bandwidth between nodes. The busy connections of a link get equal shares, as with TCP.
//!
//! The receiver is throttled, so a message waits for the earlier bytes of its own connection.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::task::{Context, Poll, Waker};

use super::network::Direction;
use super::{heap, plan};
use crate::cluster::{CLIENTS, OPERATOR};

/// One direction between two nodes.
#[derive(Default)]
struct Link {
    total_bytes: usize,
    /// What each connection has carried in this tick.
    carried: BTreeMap<Direction, usize>,
    /// The connections that have used up their share of this tick.
    waiting: BTreeMap<Direction, Waker>,
    /// Their number in the previous tick.
    busy_count: usize,
}

thread_local! {
    static LINKS: RefCell<BTreeMap<(IpAddr, IpAddr), Link>> = RefCell::default();
}

/// Passes a limited link and its bytes per tick to `work`.
fn with_link<T>((from, to): Direction, work: impl FnOnce(&mut Link, usize) -> T) -> Option<T> {
    let (setup, hosts) = (&plan().setup, [from.ip(), to.ip()]);
    let bytes = (setup.scarcity.as_ref()?.link_bytes_per_second * setup.tick_ms / 1_000) as usize;
    let run = || LINKS.with_borrow_mut(|links| work(links.entry(hosts.into()).or_default(), bytes));
    (!hosts.contains(&CLIENTS) && !hosts.contains(&OPERATOR)).then(|| heap::uncounted(run))
}

/// Waits until a connection may carry bytes, and returns how many.
pub(super) fn poll_share(cx: &Context<'_>, direction: Direction) -> Poll<usize> {
    let share = with_link(direction, |link, bytes| {
        let left = bytes / link.busy_count.max(1) - link.carried.get(&direction).unwrap_or(&0);
        if left > 0 {
            return Poll::Ready(left);
        }
        link.waiting.insert(direction, cx.waker().clone());
        Poll::Pending
    });
    share.unwrap_or(Poll::Ready(usize::MAX))
}

pub(super) fn carried(direction: Direction, bytes: usize) {
    with_link(direction, |link, _| {
        link.total_bytes += bytes;
        *link.carried.entry(direction).or_default() += bytes;
    });
}

/// All bytes that a node has received from other nodes.
pub(crate) fn received_bytes(host: IpAddr) -> usize {
    LINKS.with_borrow(|links| {
        let incoming = links.iter().filter(|((_, to), _)| *to == host);
        incoming.map(|(_, link)| link.total_bytes).sum()
    })
}

pub(super) fn after_tick() {
    LINKS.with_borrow_mut(|links| {
        for link in links.values_mut() {
            link.carried.clear();
            link.busy_count = link.waiting.len();
            std::mem::take(&mut link.waiting)
                .into_values()
                .for_each(Waker::wake);
        }
    });
}
