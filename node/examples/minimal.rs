//! The smallest application. It takes the flags of `roomcast serve` (docs/guides/rust.md).

use roomcast::{Namespace, Server, Socket};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let chat = Namespace::new()
        .on_connect(|socket: Socket| socket.join("lobby"))
        .on("line", |socket: Socket, (room, text): (String, String)| {
            socket.within(&room).emit("line", (socket.id(), text))
        });
    let server = Server::builder(roomcast::serve_config()?).namespace("/chat", chat);
    Ok(server.run().await?) // runs until SIGTERM, then drains
}
