//! The `ack` event, with which a client reports the offset that it has processed.
//!
//! Cursors live in the replicated state, so the node handles this event unless the application has
//! its own handler for `ack`.

use roomcast_proto::offset::ResumeOffset;

use crate::socketio::Answer;
use crate::socketio::handler::Event;
use crate::socketio::operation::AckTiming;
use crate::socketio::refusal::Refusal;
use crate::socketio::socket::Socket;
use crate::socketio::socket::ack::Ack;

const ACK: &str = "ack";

/// How many responses to `ack` events are assumed to be on their way.
const RESPONSES_PENDING_MAX: u64 = 1_024;

/// Exempts a connection's `ack` events from its rate limit, one per message that it was sent.
#[derive(Debug, Default)]
pub(crate) struct AckAllowance {
    used: u64,
    responses: u64,
    /// Whether the last message was exempt.
    pub(crate) is_exempt: bool,
}

impl AckAllowance {
    /// Examines an event. `sent` counts the messages to the client.
    pub(crate) fn examine(
        &mut self,
        event: &Event,
        wants_response: bool,
        sent: impl FnOnce() -> u64,
    ) {
        if event.name != ACK {
            return;
        }
        self.is_exempt = self.used < sent() && acknowledged_offset(event).is_ok();
        // A response is a message too, which must not pay for another `ack`. It is deducted with a
        // delay, because it is sent only after its commit.
        self.responses += u64::from(wants_response);
        let is_deducted = wants_response && self.responses > RESPONSES_PENDING_MAX;
        self.used += u64::from(self.is_exempt) + u64::from(is_deducted);
    }
}

impl Socket {
    /// Whether an event asks to advance this socket's cursor. For namespaces that have no handler
    /// for `ack`.
    pub(crate) fn may_acknowledge(&self, event: &Event) -> bool {
        event.name == ACK && self.local.resumable
    }

    /// Like `may_acknowledge`, for applications that receive every event. The node takes only an
    /// `ack` with an offset of this log, which cannot be meant for the application.
    pub(crate) fn acknowledges(&self, event: &Event) -> bool {
        self.may_acknowledge(event)
            && acknowledged_offset(event).is_ok_and(|offset| self.log_has(offset))
    }

    fn log_has(&self, ResumeOffset { offset, .. }: ResumeOffset) -> bool {
        self.group
            .with_state(|state| state.position_of(offset).is_some())
    }

    /// Advances the cursor, and responds without waiting for a replay to end.
    pub(crate) fn take_acknowledgement(&self, event: &Event, ack: Option<Ack>) {
        let of_this_log = |offset: ResumeOffset| match self.log_has(offset) {
            true => Ok(offset),
            false => Err(Refusal::invalid(format!(
                "the offset {offset} belongs to another log: to another namespace, or to a \
                 cluster that has since been bootstrapped again"
            ))),
        };
        match acknowledged_offset(event).and_then(of_this_log) {
            Ok(offset) => {
                self.acknowledge_through(offset)
                    .send_ack(ack, AckTiming::Immediate, |result| match result {
                        Ok(done) => format!(r#"[{{"ok":true,"offset":"{}"}}]"#, done.offset),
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

/// Reads the offset up to which the client has processed all events.
fn acknowledged_offset(event: &Event) -> Result<ResumeOffset, Refusal> {
    let missing = || Refusal::invalid("the offset is missing");
    let given = event.args.first().ok_or_else(missing)?;
    let text = serde_json::from_slice::<Option<String>>(given)
        .map_err(|error| Refusal::invalid(format!("the offset: {error}")))?;
    let text = text.ok_or_else(missing)?;
    text.parse()
        .map_err(|error| Refusal::invalid(format!("the offset {text:?}: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acks_are_exempt_only_in_proportion_to_the_events_sent() {
        for (name, argument, wants_response, expected) in [
            (ACK, r#""z.1.0""#, false, 100),
            (ACK, r#""z.2.0.1.0""#, true, 1_124),
            (ACK, r#""text""#, false, 0),
            ("publish", r#""z.1.0""#, false, 0),
        ] {
            let event = Event {
                name: name.into(),
                args: vec![argument.into()],
                attachments: Vec::new(),
            };
            let mut allowance = AckAllowance::default();
            let exempt = (0..10_000).take_while(|responses| {
                allowance.examine(&event, wants_response, || {
                    100 + responses * u64::from(wants_response)
                });
                allowance.is_exempt
            });
            assert_eq!(exempt.count(), expected, "{event:?}");
        }
    }
}
