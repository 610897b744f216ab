//! The default check: a WebSocket client and a long-polling client exchange one event each.

use std::time::{Duration, Instant};

use roomcast_client::{Notice, Transports};
use roomcast_platform::https::redacted;
use serde_json::Value;

use super::EVENT;
use super::target::{CheckClient, CheckError, CheckFailure, Target, random_name};

/// The time allowed from the acknowledgement of a publish to the delivery of its event.
const EVENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects one client by long-polling and one by WebSocket. Each joins the room, publishes an
/// event and waits for the other's event. Returns the text to print.
///
/// # Errors
/// Returns the first problem found.
pub(crate) async fn round_trip(target: &Target) -> Result<String, CheckFailure> {
    let started = Instant::now();
    let mut polling = target.connect(Transports::Polling).await?;
    let mut websocket = target.connect(Transports::WebSocket).await?;
    let outcome = exchange(target, &mut polling, &mut websocket).await;
    // After any other error, the server may not respond to a request to close.
    if outcome
        .as_ref()
        .err()
        .is_none_or(|error| error.denial.is_some())
    {
        websocket.client.close().await;
        polling.client.close().await;
    }
    outcome?;
    Ok(format!(
        "{} is healthy: joined, published and received over long-polling and WebSocket in {} ms",
        redacted(&target.url),
        started.elapsed().as_millis()
    ))
}

async fn exchange(
    target: &Target,
    polling: &mut CheckClient,
    websocket: &mut CheckClient,
) -> Result<(), CheckFailure> {
    let room = target.room.as_str();
    for client in [&*polling, &*websocket] {
        let joined = client.socket.pubsub().join(room).await;
        joined.map_err(|error| client.failed(error))?;
    }
    deliver(
        room,
        websocket,
        polling,
        "the event from the WebSocket client",
    )
    .await?;
    deliver(
        room,
        polling,
        websocket,
        "the event from the long-polling client",
    )
    .await
}

/// The event carries a random text, which distinguishes it from other events in the room.
async fn deliver(
    room: &str,
    from: &CheckClient,
    to: &mut CheckClient,
    what: &'static str,
) -> Result<(), CheckFailure> {
    let text = Value::from(random_name());
    let published = from
        .socket
        .pubsub()
        .publish(room, EVENT, text.clone())
        .await;
    published.map_err(|error| from.failed(error))?;
    let received = async {
        loop {
            match to.inbox.recv().await {
                Some(Notice::Event(event)) if event.args.first() == Some(&text) => return Ok(()),
                Some(Notice::Disconnected { reason }) => return Err(to.broken(reason)),
                Some(_) => {}
                None => return Err(to.broken("the client stopped unexpectedly")),
            }
        }
    };
    let within = EVENT_TIMEOUT;
    let timed_out = |_| CheckError::Late { what, within };
    let received = tokio::time::timeout(within, received).await;
    Ok(received.map_err(timed_out)??)
}
