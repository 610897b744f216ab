//! Prints the events of the room `lobby` of a development cluster (`make run`).

use roomcast_client::{Client, ClientOptions, Notice, SocketOptions};
use serde_json::json;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let nodes = [
        "ws://127.0.0.1:3001",
        "ws://127.0.0.1:3002",
        "ws://127.0.0.1:3003",
    ];
    let client = Client::new(nodes, ClientOptions::default())?;
    let options = SocketOptions {
        auth: json!({"identity": "ada"}),
        ..SocketOptions::default()
    };
    let (socket, mut inbox) = client.socket("/", options)?;

    socket.pubsub().join("lobby").await?;
    // Returns after a majority of the nodes has the event on disk.
    socket.pubsub().publish("lobby", "chat", "hello").await?;
    while let Some(notice) = inbox.recv().await {
        match notice {
            Notice::Event(event) => println!("{} {:?}", event.name, event.args),
            Notice::Connected(now) if !now.recovered => {
                socket.pubsub().join("lobby").await?;
            }
            other => println!("{other:?}"),
        }
    }
    Ok(())
}
