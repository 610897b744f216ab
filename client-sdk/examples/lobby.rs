//! Prints the events of the room `lobby` of a development cluster (`make run`).

use roomcast_client::{Client, SubscriptionError};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let nodes = [3001, 3002, 3003].map(|port| format!("ws://127.0.0.1:{port}"));
    let client = Client::builder(nodes).build()?;
    let (socket, mut events) = client.subscribe("/").rooms(["lobby"]).open().await?;
    events.ready().await?;

    // Returns after a majority of the nodes has the event on disk.
    let pubsub = socket.pubsub();
    pubsub.publish_with_retry("lobby", "chat", "hello").await?;
    while let Some(item) = events.recv().await {
        match item {
            Ok(message) => println!("{} {:?}", message.name, message.args),
            Err(SubscriptionError::Gap(gap)) => println!("reload: {gap}"),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
