//! Fits a page of history to what a socket's client can receive.
//!
//! A client repeats a request whose response has broken its connection. A page therefore ends
//! before it would exceed a known limit. An event that may be too much even alone is sent on trial,
//! and is omitted after that has failed (see `node/state/src/sessions/failures.rs`).

use roomcast_cluster::{Place, Treatment, Trial, is_large, is_too_deep};
use roomcast_proto::socketio::{Parser, binary};
use roomcast_state::{Event, Feature};

use super::history::HistoryEntries;
use crate::socketio::socket::Socket;

/// The trials of a large event. One broken connection says little about the event.
const ATTEMPTS_MAX: u32 = 2;

impl Socket {
    /// Omits the undeliverable events of a room's page. If a trial is returned, the caller must
    /// finish it after it has sent the page.
    pub(crate) fn fit_page(&self, room: &str, page: &mut HistoryEntries) -> Option<Trial> {
        let treat = |event: &Event, attempts_max| {
            // The sender matters only in a packet with attachments.
            let shows_sender = !event.attachments.is_empty() && self.shows_sender(room, event);
            (self.local).treatment(event, Place::History, shows_sender, attempts_max)
        };
        page.entries.retain(|(offset, event)| {
            let is_skipped = treat(event, 0) == Treatment::Skip;
            if is_skipped {
                self.local.report_undeliverable(*offset);
                page.complete = false;
            }
            !is_skipped
        });
        let [(_, event)] = &page.entries[..] else {
            return None;
        };
        match treat(event, if is_large(event) { ATTEMPTS_MAX } else { 0 }) {
            Treatment::Try(operation) if self.group.features().has(Feature::Trials) => {
                Some(self.group.begin_trial(&self.local, operation))
            }
            _ => None,
        }
    }

    /// Shortens a page to the attachments that the client accepts in one packet.
    ///
    /// Some events cannot share a packet with the attachments of others: a text event that imitates
    /// a placeholder, and an event that the JavaScript parser would then find too deep.
    pub(super) fn cut_page(&self, room: &str, page: &mut HistoryEntries) {
        if page.entries.iter().all(|(_, it)| it.attachments.is_empty()) {
            return;
        }
        let attachments_max = match self.local.parser {
            Parser::Json => self.local.session.client().attachments_max(),
            Parser::Msgpack => usize::MAX,
        };
        let (mut count, mut needs_text) = (0, false);
        page.keep_while(|event| {
            count += event.attachments.len();
            needs_text |= event.attachments.is_empty()
                && binary::has_false_placeholder(&event.event, 0)
                || self.local.may_have_parser_limits()
                    && is_too_deep(event, Place::History, self.shows_sender(room, event));
            count <= attachments_max && !(needs_text && count > 0)
        });
    }

    fn shows_sender(&self, room: &str, event: &Event) -> bool {
        let view = self.history_view(room, event);
        view.is_some_and(|view| view.shows_sender())
    }
}
