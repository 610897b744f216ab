//! The default limits of the JavaScript client's parser, `socket.io-parser` 4.2.8.
//!
//! The parser closes the connection at a packet that exceeds them. They apply to the finished
//! packet, with its offset, its metadata, or the history page around it. Only the server can
//! publish such an event. An application can raise the limits, so a logged one is only suspect (see
//! `trials`). An unlogged one is dropped, because nothing would remember its failure.
//!
//! The library buffers the events that precede a rejected packet in the same read, without
//! advancing its offset. After a resume, it would handle them twice. A suspect event therefore
//! waits until the client has confirmed the earlier ones.

use std::sync::atomic::Ordering;

use roomcast_proto::socketio::libraries::{
    BINARY_DEPTH_MAX, ELEMENTS_MAX, LEVELS_AROUND_DATA, LEVELS_AROUND_EVENT,
};
use roomcast_proto::socketio::{Limits, Parser, shape};
use roomcast_state::Event;
use roomcast_types::ids::Position;

use super::LocalSocket;

/// How an event reaches a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// At its own position in the socket's stream.
    InOrder,
    /// In the replay of the join at this position.
    Join(Position),
    /// In a page of history.
    History,
}

/// Whether an event is too deep for a packet with attachments.
#[must_use]
pub fn is_too_deep(event: &Event, place: Place, shows_sender: bool) -> bool {
    // The levels around the event's array, and around the sender's data.
    let (around_event, around_data) = match place {
        Place::InOrder | Place::Join(_) => (0, 3),
        Place::History => (LEVELS_AROUND_EVENT, LEVELS_AROUND_DATA),
    };
    shape::is_deeper(&event.event, BINARY_DEPTH_MAX - around_event)
        || shows_sender
            && event.source.sender().is_some_and(|sender| {
                shape::is_deeper(sender.data.as_bytes(), BINARY_DEPTH_MAX - around_data)
            })
}

/// `added` is the number of elements that the node appends to the event.
fn exceeds(event: &Event, place: Place, shows_sender: bool, added: usize) -> bool {
    let attachments = event.attachments.len();
    attachments > Limits::SERVER.attachments_max
        || place != Place::History && shape::is_longer(&event.event, ELEMENTS_MAX - added)
        || attachments > 0 && is_too_deep(event, place, shows_sender)
}

/// Whether the live event exceeds the limits for a client with offsets, metadata and senders.
#[must_use]
pub fn may_exceed_parser(event: &Event) -> bool {
    exceeds(event, Place::InOrder, true, 2)
}

impl LocalSocket {
    /// Whether the client may use this parser.
    #[must_use]
    pub fn may_have_parser_limits(&self) -> bool {
        self.parser == Parser::Json && self.session.client().is_javascript()
    }

    /// Whether a suspect event may break this connection, and be followed by a resume.
    pub(crate) fn may_reject_suspect(&self) -> bool {
        self.resumable && self.may_be_strict()
    }

    /// Whether an unlogged event may break this connection.
    pub(crate) fn may_reject_unlogged(&self, event: &Event) -> bool {
        self.may_be_strict() && self.exceeds_parser(event, Place::InOrder, self.meta.is_some())
    }

    fn may_be_strict(&self) -> bool {
        self.may_have_parser_limits()
            && !self.session.sid().is_eio3()
            && !self.has_lenient_parser.load(Ordering::Relaxed)
    }

    /// Records that the client has confirmed a suspect event.
    pub(crate) fn note_lenient_parser(&self) {
        self.has_lenient_parser.store(true, Ordering::Relaxed);
    }

    pub(super) fn exceeds_parser(&self, event: &Event, place: Place, shows_sender: bool) -> bool {
        let added = usize::from(self.recoverable) + usize::from(self.meta.is_some());
        self.may_have_parser_limits() && exceeds(event, place, shows_sender, added)
    }
}
