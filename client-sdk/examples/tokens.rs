//! Connects over TLS with a token, and renews the token on the open connection.

use roomcast_client::{Auth, Client, Tls};

/// Stands in for a request to your server.
async fn fetch(name: String) -> std::io::Result<String> {
    let token = tokio::task::spawn_blocking(|| std::fs::read_to_string(name)).await??;
    Ok(token.trim().to_owned())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let tls = Tls::new().with_authorities(std::fs::read("authority.pem")?)?;
    let client = Client::builder(["wss://localhost:3443"]).tls(tls).build()?;

    // The client calls both functions again before their tokens expire.
    let login = Auth::fresh_token(|| fetch("token".to_owned()));
    let room_token = |room| async move { fetch(format!("{room}.token")).await.map(Some) };
    let chat = client.subscribe("/").auth(login).rooms(["lobby"]);
    let (_socket, mut events) = chat.token_rooms(["dm-7"], room_token).open().await?;
    Ok(events.ready().await?)
}
