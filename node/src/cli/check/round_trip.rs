//! The default check: a WebSocket client and a long-polling client exchange one event each.

use std::time::{Duration, Instant};

use roomcast_base::https::redacted;
use roomcast_client::{Inbox, Notice};
use serde_json::{Value, json};

use super::EVENT;
use super::polling::Polling;
use super::target::{CheckError, Target, WebSocketClient, random_name};

/// The time allowed from the acknowledgement of a publish to the delivery of its event.
const EVENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects one client by long-polling and one by WebSocket. Each joins the room, publishes an
/// event and waits for the other's event. Returns the text to print.
///
/// # Errors
/// Returns the first problem found.
pub async fn round_trip(target: &Target) -> Result<String, CheckError> {
    let started = Instant::now();
    let mut polling = Polling::connect(target).await?;
    let mut websocket = target.connect_websocket().await?;
    let outcome = exchange(target, &mut polling, &mut websocket).await;
    // After any other error, the server may not respond to a request to close.
    if outcome
        .as_ref()
        .err()
        .is_none_or(|error| error.denial().is_some())
    {
        websocket.client.close().await;
        polling.close().await?;
    }
    outcome?;
    Ok(format!(
        "{} is healthy: joined, published and received over long-polling and WebSocket in {} ms",
        redacted(&target.url),
        started.elapsed().as_millis()
    ))
}

/// Each event carries a random text, which distinguishes it from other events in the room.
async fn exchange(
    target: &Target,
    polling: &mut Polling,
    websocket: &mut WebSocketClient,
) -> Result<(), CheckError> {
    let pubsub = websocket.socket.pubsub();
    let room = target.room.as_str();

    polling.emit_with_ack("join", &json!([room])).await?;
    pubsub.join(room).await.map_err(CheckError::websocket)?;

    let from_websocket = Value::from(random_name());
    let published = pubsub.publish(room, EVENT, from_websocket.clone()).await;
    published.map_err(CheckError::websocket)?;
    let received = async {
        while polling.event(EVENT).await?.first() != Some(&from_websocket) {}
        Ok(())
    };
    with_timeout("the event from the WebSocket client", received).await?;

    let from_polling = Value::from(random_name());
    polling
        .emit_with_ack("publish", &json!([room, EVENT, from_polling]))
        .await?;
    let received = receive(&mut websocket.inbox, &from_polling);
    with_timeout("the event from the long-polling client", received).await
}

async fn receive(inbox: &mut Inbox, expected: &Value) -> Result<(), CheckError> {
    while let Some(notice) = inbox.recv().await {
        if matches!(notice, Notice::Event(event) if event.args.first() == Some(expected)) {
            return Ok(());
        }
    }
    Err(CheckError::websocket("the client stopped unexpectedly"))
}

async fn with_timeout(
    what: &'static str,
    received: impl Future<Output = Result<(), CheckError>>,
) -> Result<(), CheckError> {
    let within = EVENT_TIMEOUT;
    let timed_out = |_| CheckError::Late { what, within };
    tokio::time::timeout(within, received)
        .await
        .map_err(timed_out)?
}
