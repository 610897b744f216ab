//! A TCP proxy that cuts each connection at a random byte, in either direction.

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

#[derive(Default)]
pub(super) struct Faults {
    /// Bytes count towards a cut only while this is set.
    pub(super) is_cutting: bool,
    /// Closes every connection that requests a WebSocket.
    pub(super) blocks_websocket: bool,
    /// The number of connections that were cut or blocked.
    pub(super) count: usize,
}

pub(super) struct Cutter {
    pub(super) addr: SocketAddr,
    pub(super) faults: Arc<Mutex<Faults>>,
    _task: JoinSet<()>,
}

impl Cutter {
    /// Each connection goes to a random upstream.
    pub(super) async fn start(upstreams: Vec<SocketAddr>, seed: u64) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let faults = Arc::<Mutex<Faults>>::default();
        let (shared, mut task) = (faults.clone(), JoinSet::new());
        task.spawn(async move {
            let (mut rng, mut connections) = (StdRng::seed_from_u64(seed), JoinSet::new());
            while let Ok((client, _)) = listener.accept().await {
                let upstream = upstreams[rng.random_range(0..upstreams.len())];
                // From within the handshake to beyond the largest replay.
                let budgets = [(); 2].map(|()| rng.random_range(7.5..14.0_f64).exp2() as usize);
                connections.spawn(carry(client, upstream, budgets, shared.clone()));
            }
        });
        Self {
            addr,
            faults,
            _task: task,
        }
    }
}

async fn carry(
    mut client: TcpStream,
    upstream: SocketAddr,
    budgets: [usize; 2],
    faults: Arc<Mutex<Faults>>,
) -> std::io::Result<()> {
    let mut server = TcpStream::connect(upstream).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (client, server) = (client.split(), server.split());
    tokio::select! {
        ended = copy(client.0, server.1, budgets[0], &faults) => ended,
        ended = copy(server.0, client.1, budgets[1], &faults) => ended,
    }
}

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut budget: usize,
    faults: &Mutex<Faults>,
) -> std::io::Result<()> {
    let mut buffer = [0; 4096];
    while budget > 0 {
        let mut length = from.read(&mut buffer).await?;
        if length == 0 {
            return Ok(());
        }
        if faults.lock().blocks_websocket
            && String::from_utf8_lossy(&buffer[..length]).contains("transport=websocket")
        {
            break;
        }
        if faults.lock().is_cutting {
            length = length.min(budget);
            budget -= length;
        }
        to.write_all(&buffer[..length]).await?;
    }
    faults.lock().count += 1;
    Ok(())
}
