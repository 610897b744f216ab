//! The contract's application with the Rust client. Its argument names the method that it uses.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "this is an application"
)]

use std::collections::HashMap;

use roomcast_client::{Client, Pubsub};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

async fn publish_in_order(pubsub: Pubsub, mut events: UnboundedReceiver<(String, String)>) {
    let retries = std::env::args().any(|each| each == "publish_with_retry");
    while let Some((name, text)) = events.recv().await {
        let result = match retries {
            true => pubsub.publish_with_retry("listeners", &name, &*text).await,
            false => pubsub.publish("listeners", &name, &*text).await,
        };
        match result {
            Ok(_) => println!("returned {name}"),
            Err(error) => println!("raised {name} {}", error.code),
        }
    }
}

#[tokio::main(worker_threads = 1)]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt()
        .with_env_filter("warn")
        .with_writer(std::io::stderr)
        .init();
    let client = Client::builder(std::env::var("CLIENT_URLS")?.split(',')).build()?;
    let mut queues = HashMap::new();
    for namespace in std::env::var("NAMESPACES")?.split(',') {
        let (socket, _) = client.subscribe(namespace).open().await?;
        socket.connected().await?;
        let (queue, events) = unbounded_channel();
        tokio::spawn(publish_in_order(socket.pubsub(), events));
        queues.insert(namespace.to_owned(), queue);
    }
    println!("ready");
    for line in std::io::stdin().lines() {
        match line?.split(' ').collect::<Vec<_>>()[..] {
            ["emit", namespace, name, text] => {
                queues[namespace].send((name.into(), text.into()))?
            }
            // The runtime's only worker responds.
            _ => drop(tokio::spawn(async { println!("pong") })),
        }
    }
    Ok(())
}
