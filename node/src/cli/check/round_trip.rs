//! One round trip: two clients, one on each transport, tell each other something.

use std::time::{Duration, Instant};

use roomcast_client::{Inbox, Notice};
use serde_json::{Value, json};

use super::EVENT;
use super::polling::Polling;
use super::visit::{CheckError, Visit, random_name};

/// From a publish that was acknowledged to its event.
const EVENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects by long-polling and by WebSocket, joins, publishes from each, and waits for each event
/// at the other. Answers what to print.
///
/// # Errors
/// The first thing that is not as it should be.
pub async fn round_trip(visit: &Visit) -> Result<String, CheckError> {
    let started = Instant::now();
    let mut polling = Polling::connect(visit).await?;
    let mut guest = visit.guest().await?;
    let pubsub = guest.socket.pubsub();
    let room = visit.room.as_str();

    polling.ask("join", &json!([room])).await?;
    pubsub.join(room).await.map_err(CheckError::websocket)?;

    let from_websocket = Value::from(random_name());
    let published = pubsub.publish(room, EVENT, from_websocket.clone()).await;
    published.map_err(CheckError::websocket)?;
    let heard = async {
        while polling.event(EVENT).await?.first() != Some(&from_websocket) {}
        Ok(())
    };
    in_time("the WebSocket's event", heard).await?;

    let from_polling = Value::from(random_name());
    polling
        .ask("publish", &json!([room, EVENT, from_polling]))
        .await?;
    let heard = hear(&mut guest.inbox, &from_polling);
    in_time("long-polling's event", heard).await?;

    guest.client.close().await;
    polling.close().await?;
    Ok(format!(
        "{} is well: joined, published and received by long-polling and WebSocket in {} ms",
        visit.url,
        started.elapsed().as_millis()
    ))
}

async fn hear(inbox: &mut Inbox, word: &Value) -> Result<(), CheckError> {
    while let Some(notice) = inbox.recv().await {
        if matches!(notice, Notice::Event(event) if event.args.first() == Some(word)) {
            return Ok(());
        }
    }
    Err(CheckError::websocket("the client ended"))
}

async fn in_time(
    what: &'static str,
    heard: impl Future<Output = Result<(), CheckError>>,
) -> Result<(), CheckError> {
    let within = EVENT_TIMEOUT;
    let late = |_| CheckError::Late { what, within };
    tokio::time::timeout(within, heard).await.map_err(late)?
}
