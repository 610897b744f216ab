//! The socketioxide server that `make bench PEERS=1` measures beside Roomcast. It answers what the
//! built-in handler answers: `join`, `publish`, and `members` for an echo.
//!
//! `socketioxide-peer ADDRESS [pubsub REDIS]`: with Redis's address it is one of several nodes.

use std::net::SocketAddr;

use axum::Router;
use serde_json::{Value, json};
use socketioxide::SocketIo;
use socketioxide::adapter::Adapter;
use socketioxide::extract::{AckSender, Data, SocketRef};
use socketioxide_redis::{RedisAdapter, RedisAdapterCtr};
use tokio::net::TcpListener;

type Failure = Box<dyn std::error::Error>;

async fn on_connect<A: Adapter>(socket: SocketRef<A>, Data(auth): Data<Value>) {
    if let Some(room) = auth["roomcast:join"].as_str() {
        socket.join(room.to_owned());
    }
    socket.on("join", join::<A>);
    socket.on("publish", publish::<A>);
    socket.on("members", async |ack: AckSender<A>| answer(ack));
}

async fn join<A: Adapter>(socket: SocketRef<A>, Data(room): Data<String>, ack: AckSender<A>) {
    socket.join(room);
    answer(ack);
}

async fn publish<A: Adapter>(
    socket: SocketRef<A>,
    Data((room, event, number, text)): Data<(String, String, u64, String)>,
    ack: AckSender<A>,
) {
    if let Err(error) = socket.within(room).emit(event, &(number, text)).await {
        eprintln!("{error}");
    }
    answer(ack);
}

fn answer<A: Adapter>(ack: AckSender<A>) {
    let ok: Value = json!({"ok": true});
    if let Err(error) = ack.send(&ok) {
        eprintln!("{error}");
    }
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let mut args = std::env::args().skip(1);
    let address: SocketAddr = args.next().ok_or("an address, please")?.parse()?;
    let app = match args.nth(1) {
        None => {
            let (layer, io) = SocketIo::new_layer();
            io.ns("/", on_connect);
            Router::new().layer(layer)
        }
        Some(redis) => {
            let client = redis::Client::open(format!("redis://{redis}?protocol=resp3"))?;
            let adapter = RedisAdapterCtr::new_with_redis(&client).await?;
            let builder = SocketIo::builder().with_adapter::<RedisAdapter<_>>(adapter);
            let (layer, io) = builder.build_layer();
            io.ns("/", on_connect).await?;
            Router::new().layer(layer)
        }
    };
    axum::serve(TcpListener::bind(address).await?, app).await?;
    Ok(())
}
