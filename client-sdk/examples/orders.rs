//! Handles typed events, and continues after a restart where it had stopped.

use roomcast_client::{Client, FileStore, Handlers};

#[derive(serde::Deserialize)]
struct Order {
    item: String,
    count: u32,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::builder(["ws://127.0.0.1:3000"]).build()?;
    let store = FileStore::open("orders.position")?;
    let orders = client.subscribe("/").rooms(["orders"]).store(store);
    let (_socket, events) = orders.open().await?;

    let handlers = Handlers::new(|gap| async move {
        match gap.rooms_complete {
            true => Ok(()),
            false => Err(gap.into()), // or reload the orders from your database
        }
    });
    let handlers = handlers.on("placed", |(order,): (Order,), _message| async move {
        println!("{} x {}", order.count, order.item);
        Ok(())
    });
    Ok(handlers.run(events).await?)
}
