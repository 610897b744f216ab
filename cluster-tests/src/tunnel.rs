//! Adds TLS to the connections of a client that cannot trust a private authority.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::credentials::Credentials;
use crate::ports::loopback;

/// A paused node never completes a handshake. The clients give up before this time.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// The pause after a failed accept, for example without free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// Forwards each plain connection over its own TLS connection. Dropping the tunnel closes them.
#[derive(Debug)]
pub(crate) struct Tunnel {
    /// Where the client connects.
    pub(crate) addr: SocketAddr,
    _accepting: JoinSet<()>,
}

impl Tunnel {
    pub(crate) async fn open(to: SocketAddr, credentials: &Arc<Credentials>) -> io::Result<Self> {
        let listener = TcpListener::bind(loopback(0)).await?;
        let (addr, mut accepting) = (listener.local_addr()?, JoinSet::new());
        accepting.spawn(accept(listener, to, Arc::clone(credentials)));
        Ok(Self {
            addr,
            _accepting: accepting,
        })
    }
}

async fn accept(listener: TcpListener, to: SocketAddr, credentials: Arc<Credentials>) {
    let mut connections = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((plain, _)) => drop(connections.spawn(carry(plain, to, Arc::clone(&credentials)))),
            Err(_) => sleep(ACCEPT_PAUSE).await,
        }
        // The client sees a failure as the end of its connection.
        while connections.try_join_next().is_some() {}
    }
}

async fn carry(mut plain: TcpStream, to: SocketAddr, tls: Arc<Credentials>) -> io::Result<()> {
    plain.set_nodelay(true)?;
    let mut secure = timeout(HANDSHAKE_WITHIN, tls.connect(to)).await??;
    copy_bidirectional(&mut plain, &mut secure).await.map(drop)
}
