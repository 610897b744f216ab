//! A proxy network between the nodes of a cluster, in which each route from a caller to a callee
//! can be cut separately.
//!
//! The initial cluster list contains the mesh's addresses, and the mesh identifies a caller by its
//! secret. Nodes also advertise their own addresses, which would bypass a cut. Each node
//! therefore has its own secret, and accepts only that and the mesh's. The first node and
//! `roomcast apply` use the mesh's secret, so every node can decrypt the document.
//!
//! A cut route behaves like a network that drops packets: only timeouts reveal it. TCP needs both
//! directions, so a one-way failure appears as a node that can be called but cannot call.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use roomcast_platform::edge::{TcpListener, TcpStream};
use roomcast_platform::tls::testing::proved_secret;
use roomcast_platform::tls::{ClusterSecret, MemberTls, random_secret};
use roomcast_testkit::proxy::{Mode, Verdict, delayed, pump};
use tokio::io::split;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::sleep;

use crate::cluster::{Cluster, ClusterSpec};
use crate::ports::loopback;

/// The routes between nodes. Dropping the mesh closes them.
#[derive(Debug)]
pub struct Mesh {
    nodes: Arc<Vec<Node>>,
    accepting: Vec<JoinHandle<()>>,
}

/// A node as the mesh knows it.
#[derive(Debug)]
struct Node {
    /// The node's real peer address.
    peer: SocketAddr,
    /// The round trip of the routes to this node.
    round_trip: Duration,
    /// The routes to this node, by caller.
    from: Vec<watch::Sender<Mode>>,
}

/// The keys with which the mesh accepts and forwards connections.
#[derive(Clone)]
struct Ends {
    tls: MemberTls,
    /// Each node's secret. The first is also the mesh's.
    secrets: ClusterSecret,
}

impl Mesh {
    /// Starts a cluster whose nodes reach each other only through a mesh.
    ///
    /// # Errors
    /// As [`Cluster::start`], or when the mesh has no port.
    pub async fn start(spec: &ClusterSpec) -> io::Result<(Cluster, Self)> {
        Self::start_delayed(spec, |_| Duration::ZERO).await
    }

    /// Like [`Self::start`]. `round_trip` gives the delay of calls to the node at an index.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_delayed(
        spec: &ClusterSpec,
        round_trip: impl Fn(usize) -> Duration,
    ) -> io::Result<(Cluster, Self)> {
        let mut cluster = Cluster::prepare(spec)?;
        let (own, mut spec) = (spec.common_secret.clone(), spec.clone());
        let (mut nodes, mut listeners) = (Vec::new(), Vec::new());
        let mut secrets = vec![own.clone()];
        for index in 0..cluster.addrs.len() {
            if index > 0 {
                let secret = random_secret();
                spec = spec.secret(index, &format!("{secret},{own}"));
                secrets.push(secret);
            }
            let listener = TcpListener::bind(loopback(0)).await?;
            cluster.addrs[index].known = listener.local_addr()?;
            listeners.push(listener);
            let open = || watch::Sender::new(Mode::Open);
            nodes.push(Node {
                peer: cluster.addrs[index].peer,
                round_trip: round_trip(index),
                from: cluster.addrs.iter().map(|_| open()).collect(),
            });
        }
        let secrets: ClusterSecret = secrets.join(",").parse().map_err(io::Error::other)?;
        let tls = MemberTls::new(Some(&secrets));
        let (nodes, ends) = (Arc::new(nodes), Ends { tls, secrets });
        let accept =
            |(to, listener)| tokio::spawn(accept(listener, to, nodes.clone(), ends.clone()));
        let accepting = listeners.into_iter().enumerate().map(accept).collect();
        let mesh = Self {
            nodes: Arc::clone(&nodes),
            accepting,
        };
        cluster.run(&spec).await?;
        Ok((cluster, mesh))
    }

    /// Cuts the route from one node to another.
    pub fn cut(&self, from: usize, to: usize) {
        self.nodes[to].from[from].send_replace(Mode::Frozen);
    }

    /// Reopens all routes. Stalled connections continue.
    pub fn heal(&self) {
        self.turn_all(Mode::Open);
    }

    fn turn_all(&self, mode: Mode) {
        for way in self.nodes.iter().flat_map(|node| &node.from) {
            way.send_replace(mode);
        }
    }
}

impl Drop for Mesh {
    fn drop(&mut self) {
        for accepting in &self.accepting {
            accepting.abort();
        }
        self.turn_all(Mode::Cut);
    }
}

async fn accept(listener: TcpListener, to: usize, nodes: Arc<Vec<Node>>, ends: Ends) {
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(Duration::from_millis(20)).await;
            continue;
        };
        let (nodes, ends) = (Arc::clone(&nodes), ends.clone());
        tokio::spawn(async move {
            // Both ends see the connection end, and the nodes log the reason.
            let _ended = carry(stream, &nodes, to, ends).await.is_err();
        });
    }
}

/// Forwards a connection until it ends.
async fn carry(stream: TcpStream, nodes: &[Node], to: usize, ends: Ends) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let caller = ends.tls.accept(stream).await?;
    let from = proved_secret(&caller, &ends.secrets);
    let from = from.ok_or(io::ErrorKind::PermissionDenied)?;
    let route = &nodes[to].from[from];
    let mut mode = route.subscribe();
    if *mode.borrow() != Mode::Open {
        // The callee never saw this connection, so the caller must reconnect.
        let _over = mode.wait_for(|mode| *mode != Mode::Frozen).await.is_err();
        return Ok(());
    }
    let stream = TcpStream::connect(nodes[to].peer).await?;
    stream.set_nodelay(true)?;
    let called = ends.tls.connect(stream).await?;
    let (caller_read, caller_write) = split(caller);
    let (called_read, called_write) = split(called);
    let (delay, mut tasks) = (nodes[to].round_trip / 2, JoinSet::new());
    let caller_read = delayed(caller_read, delay, &mut tasks);
    let called_read = delayed(called_read, delay, &mut tasks);
    let there = pump(caller_read, called_write, route, |_| Verdict::Forward);
    let back = pump(called_read, caller_write, route, |_| Verdict::Forward);
    tokio::join!(there, back);
    Ok(())
}
