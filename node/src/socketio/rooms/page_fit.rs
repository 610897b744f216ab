//! Fits a page of history to what a socket's client can receive.
//!
//! A client repeats a request whose response has broken its connection. A page therefore ends
//! before it would exceed a known limit. A page with a big event is a trial of that event. After
//! a failure, pages take turns, and the event gets a page of its own. It is omitted after its last
//! attempt (see `node/cluster/src/propose/trial.rs`).

use std::sync::Arc;

use roomcast_cluster::{Place, Suspect, Treatment, is_too_deep, payload_bytes};
use roomcast_engine::TestTurn;
use roomcast_platform::edge;
use roomcast_proto::socketio::{Parser, binary};
use roomcast_state::Event;

use super::history::HistoryEntries;
use crate::socketio::socket::Socket;

/// Proxies limit a frame to 32 KiB at the least. A trial costs two operations, so smaller events
/// get none.
const SUSPECT_BYTES: usize = 16 * 1024;

impl Socket {
    /// Waits until no other trial is running, if an earlier connection has ended in one.
    pub(crate) async fn turn_for_page(&self) -> Option<TestTurn> {
        let slot = (self.slot.upgrade()).filter(|_| self.local.has_failed_trials())?;
        tokio::select! {
            biased;
            turn = TestTurn::take(&self.local.session) => turn,
            // The PONG that ends the other trial cannot be read.
            () = slot.until_full() => None,
        }
    }

    /// Begins the trial of a page that has been sent.
    pub(crate) fn try_page(&self, suspect: Suspect, turn: Option<TestTurn>) {
        let turn = turn.or_else(|| TestTurn::try_take(&self.local.session));
        let trial = self.group.begin_trial(&self.local, suspect, turn);
        let socket = Arc::clone(&self.local);
        edge::spawn(async move {
            socket.acks_sent().await;
            trial.finish().await
        });
    }

    /// Omits the undeliverable events of a room's page. Returns its suspect event, for
    /// [`Self::try_page`].
    pub(crate) fn fit_page(&self, room: &str, page: &mut HistoryEntries) -> Option<Suspect> {
        let treat = |event: &Event, is_suspect| {
            // The sender matters only in a packet with attachments.
            let shows_sender = !event.attachments.is_empty() && self.shows_sender(room, event);
            (self.local).treatment(event, Place::History, shows_sender, is_suspect)
        };
        page.entries.retain(|(offset, event)| {
            let is_skipped = treat(event, false) == Treatment::Skip;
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
        match treat(event, payload_bytes(event) > SUSPECT_BYTES) {
            Treatment::Try(suspect) => Some(suspect),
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
