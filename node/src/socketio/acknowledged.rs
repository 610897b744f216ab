//! The event `ack`: how far a client has handled what it got. Only the log knows cursors, so the
//! node answers it, unless the application has an `ack` of its own.

use roomcast_proto::offset::Offset;

use super::ack::Ack;
use super::handler::Event;
use super::operation::Place;
use super::refusal::Refusal;
use super::socket::Socket;
use crate::adapter::Answer;

/// Its name.
const ACK: &str = "ack";

impl Socket {
    /// Whether an event asks to move this socket's cursor: of a namespace whose application has not
    /// said that `ack` is its own.
    pub(crate) fn may_acknowledge(&self, event: &Event) -> bool {
        event.name == ACK && self.local.recoverable
    }

    /// The same where the application takes every event: only an offset of this log cannot be meant
    /// for it.
    pub(crate) fn acknowledges(&self, event: &Event) -> bool {
        self.may_acknowledge(event) && handled(event).is_ok_and(|offset| self.log_has(offset))
    }

    fn log_has(&self, offset: Offset) -> bool {
        self.group
            .look(|state| state.has_offset(offset.epoch, offset.index))
    }

    /// Moves the cursor, and answers at the operation's position.
    pub(crate) fn take_acknowledgement(&self, event: &Event, ack: Option<Ack>) {
        let of_this_log = |offset: Offset| match self.log_has(offset) {
            true => Ok(offset),
            false => Err(Refusal::invalid(format!(
                "the offset {offset} is of another log: of a cluster that was founded anew, or of \
                 another namespace"
            ))),
        };
        match handled(event).and_then(of_this_log) {
            Ok(offset) => {
                self.acknowledge(offset)
                    .answer(ack, Place::InOrder, |result| match result {
                        Ok((offset, _)) => format!(r#"[{{"ok":true,"offset":"{offset}"}}]"#),
                        Err(refusal) => {
                            let Answer { data, .. } = refusal.to_answer();
                            String::from_utf8_lossy(&data).into_owned()
                        }
                    })
            }
            Err(refusal) => match ack {
                Some(ack) => ack.refuse(&refusal),
                None => refusal.count(),
            },
        }
    }
}

/// The offset up to which the client has handled everything.
fn handled(event: &Event) -> Result<Offset, Refusal> {
    let missing = || Refusal::invalid("the offset is missing");
    let given = event.args.first().ok_or_else(missing)?;
    let text = serde_json::from_slice::<Option<String>>(given)
        .map_err(|error| Refusal::invalid(format!("the offset: {error}")))?;
    let text = text.ok_or_else(missing)?;
    text.parse()
        .map_err(|error| Refusal::invalid(format!("the offset {text:?}: {error}")))
}
