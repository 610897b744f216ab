//! The `ack` event, with which a client reports the offset that it has processed.
//!
//! Cursors live in the replicated state, so the node handles this event unless the application has
//! its own handler for `ack`.

use roomcast_proto::offset::Offset;

use super::ack::Ack;
use super::handler::Event;
use super::operation::AckTiming;
use super::refusal::Refusal;
use super::socket::Socket;
use crate::adapter::Answer;

const ACK: &str = "ack";

impl Socket {
    /// Whether an event asks to advance this socket's cursor. For namespaces that have no handler
    /// for `ack`.
    pub(crate) fn may_acknowledge(&self, event: &Event) -> bool {
        event.name == ACK && self.local.recoverable
    }

    /// Like `may_acknowledge`, for applications that receive every event. The node takes only an
    /// `ack` with an offset of this log, which cannot be meant for the application.
    pub(crate) fn acknowledges(&self, event: &Event) -> bool {
        self.may_acknowledge(event)
            && acknowledged_offset(event).is_ok_and(|offset| self.log_has(offset))
    }

    fn log_has(&self, offset: Offset) -> bool {
        self.group
            .with_state(|state| state.has_offset(offset.epoch, offset.index))
    }

    /// Advances the cursor, and acknowledges at the operation's position.
    pub(crate) fn take_acknowledgement(&self, event: &Event, ack: Option<Ack>) {
        let of_this_log = |offset: Offset| match self.log_has(offset) {
            true => Ok(offset),
            false => Err(Refusal::invalid(format!(
                "the offset {offset} belongs to another log: to another namespace, or to a \
                 cluster that has since been bootstrapped again"
            ))),
        };
        match acknowledged_offset(event).and_then(of_this_log) {
            Ok(offset) => self
                .acknowledge(offset)
                .send_ack(ack, AckTiming::InOrder, |result| match result {
                    Ok((offset, _)) => format!(r#"[{{"ok":true,"offset":"{offset}"}}]"#),
                    Err(refusal) => {
                        let Answer { data, .. } = refusal.to_answer();
                        String::from_utf8_lossy(&data).into_owned()
                    }
                }),
            Err(refusal) => match ack {
                Some(ack) => ack.refuse(&refusal),
                None => refusal.count(),
            },
        }
    }
}

/// Reads the offset up to which the client has processed all events.
fn acknowledged_offset(event: &Event) -> Result<Offset, Refusal> {
    let missing = || Refusal::invalid("the offset is missing");
    let given = event.args.first().ok_or_else(missing)?;
    let text = serde_json::from_slice::<Option<String>>(given)
        .map_err(|error| Refusal::invalid(format!("the offset: {error}")))?;
    let text = text.ok_or_else(missing)?;
    text.parse()
        .map_err(|error| Refusal::invalid(format!("the offset {text:?}: {error}")))
}
