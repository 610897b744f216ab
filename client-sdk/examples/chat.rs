//! A terminal chat: sends typed lines to a room and prints the room's lines and members.
//!
//! `cargo run -p roomcast-client --example chat -- <room> <name> ws://host:port [ws://host:port]`
//!
//! Start two, kill the node that one of them is connected to, and keep typing.

use std::env;
use std::error::Error;

use roomcast_client::{Client, SubscriptionError};
use serde_json::json;
use tokio::sync::mpsc;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = env::args().skip(1);
    let (Some(room), Some(name)) = (arguments.next(), arguments.next()) else {
        return Err("usage: chat <room> <name> ws://host:port ...".into());
    };
    let client = Client::builder(arguments).build()?;
    let chat = client.subscribe("/").auth(json!({ "identity": name }));
    let (socket, mut events) = chat.rooms([&room]).open().await?;
    events.ready().await?;
    let pubsub = socket.pubsub();
    let mut presence = pubsub.presence(&room).await?;
    let mut state = socket.state();
    let mut typed = typed_lines();
    loop {
        tokio::select! {
            line = typed.recv() => {
                let Some(line) = line else { break };
                let args = [json!(name), json!(line)];
                if let Err(error) = pubsub.publish_with_retry(&room, "line", args).await {
                    println!("* not confirmed: {error}");
                }
            }
            Ok(()) = state.changed() => println!("* {}", *state.borrow()),
            Ok(()) = presence.changed() => {
                let members = presence.members().into_iter();
                let names: Vec<_> = members.filter_map(|member| member.identity).collect();
                println!("* members: {names:?}");
            }
            item = events.recv() => match item {
                Some(Ok(message)) => {
                    if let Ok((name, line)) = message.decode::<(&str, &str)>() {
                        println!("{}: {}", name.escape_debug(), line.escape_debug());
                    }
                }
                Some(Err(SubscriptionError::Gap(gap))) => println!("* {gap}"),
                Some(Err(error)) => return Err(error.into()),
                None => break,
            },
        }
    }
    client.close().await;
    Ok(())
}

/// Reads lines from the terminal on a separate thread, because reading blocks.
fn typed_lines() -> mpsc::Receiver<String> {
    let (lines, typed) = mpsc::channel(16);
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            if lines.blocking_send(line).is_err() {
                break;
            }
        }
    });
    typed
}
