//! Bounds what a request can make its parser allocate, whichever path carries it.
//!
//! - `protobuf`: measures a gRPC message.
//!
//! An empty item takes two bytes in a request, and hundreds after parsing. A request is therefore
//! measured first, and has one budget for the items of all its lists. Each list's own limit is
//! checked after parsing.

mod protobuf;

pub(crate) use protobuf::MessageType;
use roomcast_platform::metrics;
use roomcast_proto::socketio::outline::Outline;
use roomcast_types::limits;

/// Checks a request's JSON, and returns the items of its lists.
pub(crate) fn check_json(json: &[u8], items_max: usize) -> Result<usize, String> {
    // Most requests are too short to exceed any limit.
    if json.len() <= items_max / limits::OBJECT_ITEMS {
        return Ok(0);
    }
    check(Outline::of_json(json), items_max)
}

fn check(outline: Outline, items_max: usize) -> Result<usize, String> {
    let items = outline.values + limits::OBJECT_ITEMS * outline.objects;
    if items > items_max {
        metrics::limits_reached("request_items").increment(1);
        return Err(format!(
            "the lists have {items} items together; expected: at most {items_max}, where an \
             object such as a publish counts as {}",
            limits::OBJECT_ITEMS
        ));
    }
    if outline.text_bytes > limits::REQUEST_TEXT_BYTES_MAX {
        metrics::limits_reached("request_text").increment(1);
        return Err(format!(
            "a name or an option has {} bytes; expected: long texts only in an event's arguments \
             and attachments",
            outline.text_bytes
        ));
    }
    Ok(items)
}

/// Checks the length of a name. The error does not quote it.
pub(crate) fn check_name(what: &str, name: &str, bytes_max: usize) -> Result<(), String> {
    match name.len() <= bytes_max {
        true => Ok(()),
        false => Err(format!("{what} must have at most {bytes_max} bytes")),
    }
}
