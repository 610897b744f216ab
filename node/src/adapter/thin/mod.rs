//! Serves thin gateways, and reads the state for them (docs/internals/design.md, "Gateways").
//!
//! - `updates`: a replica's recent updates, and the feeds that wait for them.
//! - `feed`: the stream of one group's updates to one gateway.
//! - `queries`: runs a query on this node, or sends it to a replica.
//! - `changed_rooms`: which rooms a gateway's presence must query.

pub(super) mod changed_rooms;
pub(super) mod feed;
pub(super) mod queries;
pub(super) mod updates;

use bytes::Bytes;
use roomcast_proto::peer::Piece;
use roomcast_types::limits;

/// Splits a page or a query result into messages.
fn pieces(mut rest: Bytes) -> impl Iterator<Item = Piece> {
    std::iter::from_fn(move || {
        let data = rest.split_to(rest.len().min(limits::GATEWAY_MESSAGE_BYTES_MAX));
        let more = !rest.is_empty();
        (!data.is_empty()).then_some(Piece { data, more })
    })
}
