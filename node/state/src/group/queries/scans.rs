//! Recognizes the lists that visit far more than one page, because they skip most items.

use super::Query;
use super::rooms::{RoomNames, RoomSizes};
use super::sessions::Sockets;
use crate::format::Wire;
use crate::group::StateView;

/// A list that may take more steps than this needs a thread of its own.
const INLINE_STEPS_MAX: usize = 8_192;

/// Whether a kind of query can be a long scan.
#[must_use]
pub const fn may_scan<Q: Query>() -> bool {
    Q::TAG == RoomNames::TAG || Q::TAG == RoomSizes::TAG || Q::TAG == Sockets::TAG
}

/// Whether an encoded query may visit a large part of a large namespace.
#[must_use]
pub fn is_long_scan(state: &StateView, request: &[u8]) -> bool {
    let room_count = |page: RoomNames| {
        let namespace = state.namespaces.get(&page.namespace);
        namespace.map_or(0, |it| it.rooms.len())
    };
    let steps = match request.split_first() {
        Some((&RoomNames::TAG, query)) => RoomNames::from_bytes(query).map(room_count),
        Some((&RoomSizes::TAG, query)) => {
            RoomSizes::from_bytes(query).map(|it| room_count(it.page))
        }
        Some((&Sockets::TAG, query)) => Sockets::from_bytes(query).map(|it| {
            let named = it.rooms.iter().map(|room| Some(room.as_str()));
            let rooms = named.chain(it.rooms.is_empty().then_some(None));
            let members = rooms.filter_map(|room| state.member_ids(&it.namespace, room));
            let count: usize = members.map(|ids| ids.len()).sum();
            count.saturating_mul(1 + it.except.len())
        }),
        _ => return false,
    };
    steps.is_ok_and(|steps| steps > INLINE_STEPS_MAX)
}
