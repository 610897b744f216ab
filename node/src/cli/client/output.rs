//! Prints events to standard output, and gaps and the connection state to standard error.

use std::io::{self, ErrorKind, Write};
use std::process::ExitCode;

use roomcast_client::{ConnectionState, Message, Subscription, SubscriptionError};
use roomcast_platform::printable;
use roomcast_proto::engineio::base64;
use roomcast_proto::socketio::plain;
use roomcast_types::json_object::JsonObject;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use crate::cli::Failure;
use crate::cli::text::push;

/// The exit code if events of the rooms may be missing from the output.
const EXIT_GAP: u8 = 3;

/// Tells [`print_events`] when to return.
#[derive(Default)]
pub(super) struct Ending {
    /// Return after the present event.
    pub(super) stop: CancellationToken,
    /// Return after the events that have arrived.
    pub(super) drain: CancellationToken,
}

/// Prints one line for each event, until `ending` says otherwise or standard output is closed.
pub(super) async fn print_events(
    mut events: Subscription,
    is_json: bool,
    ending: &Ending,
) -> Result<ExitCode, Failure> {
    let (mut code, mut remaining) = (ExitCode::SUCCESS, None);
    while remaining != Some(0) {
        let item = tokio::select! { biased;
            () = ending.stop.cancelled() => break,
            () = ending.drain.cancelled(), if remaining.is_none() => {
                remaining = Some(events.buffered());
                continue;
            }
            item = events.recv() => item,
        };
        let Some(item) = item else { break };
        remaining = remaining.map(|count| count - 1);
        let line = match item {
            Ok(message) if is_json => json_line(&message),
            Ok(message) => text_line(&message),
            Err(SubscriptionError::Gap(gap)) => {
                report(&format!("WARNING: {gap}"));
                if !gap.rooms_complete {
                    code = ExitCode::from(EXIT_GAP);
                }
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        let line = printable::line(&line) + "\n";
        match spawn_blocking(move || io::stdout().write_all(line.as_bytes())).await? {
            // The reader has exited, as `head` does. This event is not saved as printed.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(code),
            written => written?,
        }
    }
    events.commit().await?;
    Ok(code)
}

/// Formats `[rooms] <sender> name arguments`.
fn text_line(message: &Message) -> String {
    let mut line = String::new();
    if let Some(meta) = &message.meta {
        let sender = meta.sender.as_ref();
        let sender = sender.map_or(&meta.origin, |sender| {
            sender.identity.as_ref().unwrap_or(&sender.id)
        });
        push(
            &mut line,
            format_args!("[{}] <{sender}> ", meta.rooms.join(",")),
        );
    }
    line.push_str(&message.name);
    for value in exact_parts(message).0 {
        push(&mut line, format_args!(" {value}"));
    }
    for bytes in &message.attachments {
        push(&mut line, format_args!(" ({} bytes)", bytes.len()));
    }
    line
}

/// The fields of [`roomcast_client::Meta`], with the sender's data as it arrived.
#[derive(Serialize, Deserialize)]
struct ExactMeta {
    #[serde(skip_serializing_if = "Option::is_none")]
    at: Option<u64>,
    offset: Option<String>,
    origin: String,
    rooms: Vec<String>,
    sender: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stored: Option<bool>,
}

/// Returns the arguments and the metadata, with every digit of their numbers.
fn exact_parts(message: &Message) -> (Vec<Box<RawValue>>, Option<ExactMeta>) {
    // The metadata can make an event too deep to be compacted.
    let compact = plain::compact(message.raw_json().as_bytes());
    let array = compact.as_deref().map_or(message.raw_json(), RawValue::get);
    let parts: Vec<Box<RawValue>> = serde_json::from_str(array).unwrap_or_default();
    let mut parts = parts.into_iter().skip(1);
    let args = parts.by_ref().take(message.args.len()).collect();
    let meta = message.meta.as_ref().and(parts.next());
    (
        args,
        meta.and_then(|meta| serde_json::from_str(meta.get()).ok()),
    )
}

fn json_line(message: &Message) -> String {
    let (args, meta) = exact_parts(message);
    let mut object = JsonObject::default()
        .with("event", &message.name)
        .with("args", args)
        .with("meta", meta);
    if !message.attachments.is_empty() {
        let attachments = message
            .attachments
            .iter()
            .map(|bytes| base64::encode(bytes));
        object.insert("attachments", Vec::from_iter(attachments));
    }
    object.to_string()
}

/// Reports connects and failed attempts. A final state becomes the command's error instead.
pub(super) async fn report_states(mut watch: watch::Receiver<ConnectionState>) {
    let mut last = ConnectionState::Connecting { error: None };
    while let Ok(state) = watch
        .wait_for(|state| *state != last)
        .await
        .map(|state| state.clone())
    {
        if matches!(
            state,
            ConnectionState::Connecting { .. } | ConnectionState::Connected(_)
        ) {
            report(&state.to_string());
        }
        last = state;
    }
}

pub(super) fn report(text: &str) {
    // A closed standard error must not stop the events.
    writeln!(io::stderr(), "* {}", printable::line(text)).ok();
}
