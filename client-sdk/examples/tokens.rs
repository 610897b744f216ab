//! Connects over TLS with a token, and renews the token on the open connection.

use roomcast_client::{Auth, Client, ClientOptions, SocketOptions, Tls};

/// Stands in for a request to your login server.
async fn login() -> std::io::Result<String> {
    let token = tokio::task::spawn_blocking(|| std::fs::read_to_string("token")).await??;
    Ok(token.trim().to_owned())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let tls = Tls::new().with_authorities(std::fs::read("authority.pem")?)?;
    let client = Client::with_tls(["wss://localhost:3443"], ClientOptions::default(), tls)?;

    // The client calls `login` on every connect, so it always has a fresh token.
    let (socket, _inbox) =
        client.socket_as(Auth::fresh_token(login), "/", SocketOptions::default())?;

    // Renew the token before it expires. The connection stays open.
    socket.renew(login().await?).await?;
    Ok(())
}
