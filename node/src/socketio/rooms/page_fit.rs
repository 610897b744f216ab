//! Fits a page of history to what a socket's client can receive.
//!
//! A client repeats a request whose response has broken its connection. A page therefore ends
//! before it would exceed a known limit. A page with a big event is a trial of that event. After
//! a failure, the event gets a page of its own, and it is omitted after its last trial
//! (see `node/state/src/sessions/failures.rs`).

use roomcast_cluster::{Place, Treatment, Trial, is_large, is_too_deep, payload_bytes};
use roomcast_proto::socketio::{Parser, binary};
use roomcast_state::Event;

use super::history::HistoryEntries;
use crate::socketio::socket::Socket;

/// The trials of an event. One broken connection says little about the event.
const ATTEMPTS_MAX: u32 = 3;
/// The same for a large event that is alone from the start. Its size explains the failures.
const LARGE_ATTEMPTS_MAX: u32 = 2;
/// Proxies limit a frame to 32 KiB at the least. A trial costs two operations, so smaller events
/// get none.
const SUSPECT_BYTES: usize = 16 * 1024;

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
                // On a last page, the gap would look like the expiry of older events.
                page.more |= page.is_backward;
            }
            !is_skipped
        });
        let events = page.entries.iter().map(|(_, event)| event);
        let event = events.max_by_key(|event| payload_bytes(event))?;
        let attempts_max = match page.entries.len() == 1 {
            true if is_large(event) => LARGE_ATTEMPTS_MAX,
            _ if payload_bytes(event) > SUSPECT_BYTES => ATTEMPTS_MAX,
            true => 0,
            false => return None,
        };
        match treat(event, attempts_max) {
            Treatment::Try(operation) => Some(self.group.begin_trial(&self.local, operation)),
            _ => None,
        }
    }

    /// Shortens a page to the attachments that the client accepts in one packet, and so that an
    /// event on trial is alone.
    ///
    /// Some events cannot share a packet with the attachments of others: a text event that imitates
    /// a placeholder, and an event that the JavaScript parser would then find too deep.
    pub(super) fn cut_page(&self, room: &str, page: &mut HistoryEntries) {
        let (mut count, mut has_trial) = (0, false);
        page.keep_while(|event| {
            count += 1;
            has_trial |= self.local.is_on_trial(event);
            count == 1 || !has_trial
        });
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
