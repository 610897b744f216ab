//! The limits that apply before a request is parsed, and to the errors that quote it.

/// Items in all lists of an API request, a backend's message or a webhook response. With more, it
/// is `invalid`. A full batch of publishes with 200 rooms each fits, and so does the largest
/// `Hello`. The parsed lists take about as much memory as the largest request.
pub const REQUEST_ITEMS_MAX: usize = 250_000;
/// The same for an argument of a client's request. It is ten times the rooms that a request may
/// name, so that a smaller excess gets the error of its own list.
pub const CLIENT_REQUEST_ITEMS_MAX: usize = 10_000;
/// The memory of one parsed item: a `String` and its smallest allocation.
pub const REQUEST_ITEM_BYTES: usize = 32;
/// The items that an object in a list counts as. A parsed publish or operation has up to 512 bytes.
pub const OBJECT_ITEMS: usize = 16;
/// Bytes of a key, text or number in a request's JSON, outside its payloads. With a longer one, it
/// is `invalid`. A parser's error would quote it, which takes six times its size. It is far above
/// every name's own limit, whose error is more precise.
pub const REQUEST_TEXT_BYTES_MAX: usize = 256 * 1024;
/// Bytes of a name that has no lower limit: an event's name, a token's ID or a search text. A
/// longer one is rejected. It equals the longest room name that a cluster can have.
pub const NAME_BYTES_MAX: usize = 1024;
/// Bytes of an error's message. A longer one loses its middle. Even in percent-encoding, it fits
/// into the 8 KiB of metadata that gRPC libraries accept.
pub const ERROR_MESSAGE_BYTES_MAX: usize = 2048;
/// Bytes of a log line's message and fields. The rest is omitted. Container runtimes split lines
/// above 16 KiB.
pub const LOG_LINE_BYTES_MAX: usize = 8 * 1024;
