//! The server that the official Engine.IO v4 and Socket.IO v5 test suites expect. It runs a single
//! node with its data in a temporary directory.
//!
//! ```text
//! cargo run --example conformance -- --port 3000                                  # Socket.IO v5
//! cargo run --example conformance -- --port 3000 --echo --path /engine.io/        # Engine.IO v4
//! ```

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use clap::Parser;
use roomcast::internal::{
    ClientPort, ClientPortParts, Clients, Cors, Door, HttpSettings, Readiness, listener,
};
use roomcast::socketio::{
    Ack, Admission, ConnectRequest, Decision, Event, Handler, Known, Namespaces, Recovery, Socket,
    Unadmitted,
};
use roomcast_cluster::{Cluster, Startup};
use roomcast_engine::wire::WireOptions;
use roomcast_engine::{
    Acceptor, CloseReason, Engine, EngineConfig, Frames, Handler as SessionHandler, Handshake,
    Message, Refused, SessionHandle,
};
use roomcast_platform::shutdown::Tasks;
use roomcast_types::ids::Entropy;

/// The limit for both sessions and HTTP connections.
const CONNECTIONS_MAX: usize = 1000;

/// A server for the official protocol test suites. The defaults are the timings they expect.
#[derive(Debug, Parser)]
pub(crate) struct Flags {
    /// Port on 127.0.0.1.
    #[arg(long, default_value_t = 3000)]
    port: u16,
    /// The Engine.IO path, with leading and trailing slashes.
    #[arg(long, default_value = "/socket.io/")]
    path: String,
    /// Milliseconds from a pong to the next ping.
    #[arg(long, default_value_t = 300)]
    ping_interval_ms: u64,
    /// Milliseconds that a pong may take.
    #[arg(long, default_value_t = 200)]
    ping_timeout_ms: u64,
    /// Milliseconds that a client may take to join a namespace.
    #[arg(long, default_value_t = 1000)]
    connect_timeout_ms: u64,
    /// Largest message of a client, in bytes.
    #[arg(long, default_value_t = 1_000_000)]
    max_payload: usize,
    /// Compress WebSocket messages of at least this many bytes.
    #[arg(long)]
    websocket_compression: Option<u32>,
    /// Serve plain Engine.IO without Socket.IO, and echo every message.
    #[arg(long)]
    echo: bool,
}

impl Flags {
    fn engine(&self) -> EngineConfig {
        let mut config = EngineConfig::standard();
        config.ping_interval = Duration::from_millis(self.ping_interval_ms);
        config.ping_timeout = Duration::from_millis(self.ping_timeout_ms);
        config.connect_timeout = Duration::from_millis(self.connect_timeout_ms);
        config.max_payload = self.max_payload;
        config
    }
}

/// The running server and its temporary data directory.
pub(crate) struct Server {
    pub(crate) port: ClientPort,
    _data_dir: tempfile::TempDir,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let flags = Flags::parse();
    let server = start(&flags).await?;
    println!("ready on {}{}", server.port.local_addr(), flags.path);
    tokio::signal::ctrl_c().await?;
    Ok(())
}

/// Starts a server with these flags.
pub(crate) async fn start(flags: &Flags) -> Result<Server, Box<dyn Error>> {
    let data_dir = tempfile::tempdir()?;
    let acceptor: Arc<dyn Acceptor> = if flags.echo {
        Arc::new(EchoDoor)
    } else {
        let adapter = adapter(data_dir.path()).await?;
        let namespaces = Namespaces::closed().open("/", Suite).open("/custom", Suite);
        let door = Door::default();
        door.unlock(Clients::new(adapter, namespaces));
        Arc::new(door)
    };
    let engine =
        Engine::new(1, flags.engine(), Entropy::from_os(), acceptor).with_wire(WireOptions {
            compression_bytes_min: flags.websocket_compression,
            ..WireOptions::default()
        });
    let parts = ClientPortParts {
        engine: Arc::new(engine),
        readiness: Arc::new(AlwaysReady),
        owners: None,
        http: HttpSettings {
            path: flags.path.clone(),
            origins: Cors::AnyOrigin.into(),
            ..HttpSettings::standard()
        },
        extra: None,
        sessions_max: CONNECTIONS_MAX,
        http_connections_max: CONNECTIONS_MAX,
    };
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, flags.port));
    let port = ClientPort::start(listener::bind(address)?, parts, Tasks::new())?;
    Ok(Server {
        port,
        _data_dir: data_dir,
    })
}

/// Starts a single-node cluster and waits until it accepts sockets.
async fn adapter(data_dir: &Path) -> Result<Arc<Cluster>, Box<dyn Error>> {
    let peer = listener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
    let mut start = Startup::single_node(data_dir, peer);
    start.consensus.on_fatal = roomcast_raft::exit_process();
    let adapter = Cluster::join(start).await?;
    while !adapter.has_lease() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(adapter)
}

struct AlwaysReady;

impl Readiness for AlwaysReady {
    fn ready(&self) -> Result<(), String> {
        Ok(())
    }
}

/// The handler that the Socket.IO suite expects on `/` and `/custom`.
struct Suite;

#[async_trait]
impl Handler for Suite {
    async fn decide_with(
        &self,
        request: &ConnectRequest<'_>,
        _: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        Ok(Decision::from(Admission {
            // The suite expects its auth payload back, so store it as the socket's identity.
            identity: Some(request.auth.to_string()),
            recovery: Recovery::Off,
            ..Admission::default()
        }))
    }

    async fn on_connect(&self, socket: &Socket) {
        let auth = socket.identity().unwrap_or("{}").to_owned();
        emit(socket, "auth", &[auth.into()], Vec::new()).await;
    }

    async fn on_event(&self, socket: &Socket, event: Event, ack: Option<Ack>) {
        match (event.name.as_str(), ack) {
            ("message", _) => emit(socket, "message-back", &event.args, event.attachments).await,
            ("message-with-ack", Some(ack)) => {
                ack.send_raw(&array(&event.args), event.attachments);
            }
            _ => {}
        }
    }

    async fn on_disconnect(&self, _socket: &Socket, _reason: &str) {}
}

async fn emit(socket: &Socket, name: &str, args: &[Bytes], attachments: Vec<Bytes>) {
    let mut event = vec![Bytes::from(format!("\"{name}\""))];
    event.extend(args.iter().cloned());
    let emitted = socket.own().emit_raw(array(&event), attachments);
    if let Err(error) = emitted.await {
        eprintln!("{name} was not sent: {error}");
    }
}

fn array(args: &[Bytes]) -> Vec<u8> {
    let texts: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
    [b"[", &*texts.join(&b","[..]), b"]"].concat()
}

/// Gives every session an [`Echo`].
struct EchoDoor;

impl Acceptor for EchoDoor {
    fn admit(&self) -> Result<(), Refused> {
        Ok(())
    }

    fn open(&self, _: Handshake, session: SessionHandle) -> Box<dyn SessionHandler> {
        // There are no namespaces to connect to.
        session.mark_in_namespace();
        Box::new(Echo(session))
    }
}

/// Sends every message back.
struct Echo(SessionHandle);

#[async_trait]
impl SessionHandler for Echo {
    async fn on_message(&mut self, message: Message) -> Result<(), CloseReason> {
        let frames = match message {
            Message::Text(text) => Frames::text([b"4", &text[..]].concat().into()),
            Message::Binary(bytes) => Frames::binary(bytes),
        };
        let pushed = self.0.try_push(&frames);
        pushed.map_err(|_| CloseReason::SlowConsumer)
    }

    async fn on_close(&mut self, _: CloseReason) {}
}
