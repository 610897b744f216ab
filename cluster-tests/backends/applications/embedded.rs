//! The contract's application, embedded in a node. It takes the flags of `roomcast serve`.

#![allow(clippy::disallowed_types, reason = "this is an application")]

use roomcast::{Admission, Connect, ConnectNext, Namespace, Refusal, Rejection, Reply};
use roomcast::{Server, Socket, from_fn};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

type Error = Box<dyn std::error::Error + Send + Sync>;

async fn query(step: &str) -> Result<bool, Error> {
    let port: u16 = std::env::var("DATABASE_PORT")?.parse()?;
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    stream.write_all(format!("{step}\n").as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    match response.as_str() {
        "ok" => Ok(true),
        "refuse" => Ok(false),
        _ => Err(response.into()),
    }
}

async fn admit(connect: Connect, next: ConnectNext) -> Result<Admission, Rejection> {
    let name = connect.auth["name"].as_str().unwrap_or_default();
    if !query(&format!("admit {name}")).await? {
        return Err(Rejection::new("not welcome"));
    }
    next.run(connect).await
}

async fn work(socket: Socket, id: String) -> Result<Reply<String>, Refusal> {
    query(&format!("work {id}")).await?;
    query(&format!("finish {id}")).await?;
    socket.broadcast().emit("done", &id).await?;
    Ok(Reply(id))
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    query("start").await?;
    let mut server = Server::builder(roomcast::serve_config()?);
    for name in ["/", "/quiet"] {
        let namespace = Namespace::new()
            .connect_layer(from_fn(admit))
            .on_connect(|_: Socket| async { query("connect").await.map(drop) })
            .on("work", work);
        server = server.namespace(name, namespace);
    }
    Ok(server.run().await?)
}
