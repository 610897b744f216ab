//! TCP on top of turmoil's connections.
//!
//! turmoil never retransmits, so a partition of its own breaks connections permanently. That is
//! the fault "half-open". The partitions here instead hold data back until they heal, as TCP does.
//! This module also limits the unread bytes of a connection.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use futures_util::FutureExt;
use roomcast_platform::edge::{self, Connection, Port};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{bandwidth, fail, heap, one_in, plan, process, random, trace};

/// One direction of a connection, as its source and its destination.
pub(super) type Direction = (SocketAddr, SocketAddr);

/// What a tunnel carries whose MTU is below that of the hosts.
const SMALL_PACKET_BYTES: usize = 1_400;

#[derive(Default)]
struct Network {
    hosts: BTreeSet<IpAddr>,
    /// The number of faults with each loss in each direction between two hosts, if there are any.
    losses: BTreeMap<(Loss, (IpAddr, IpAddr)), u32>,
    waiting_for_repair: Vec<Waker>,
    windows: BTreeMap<Direction, Window>,
}

#[derive(Default)]
struct Window {
    unread_bytes: usize,
    /// Whether a narrow link has lost a packet. TCP delivers nothing after it until the repair.
    is_stuck: bool,
    writer: Option<Waker>,
}

thread_local! {
    static NETWORK: RefCell<Network> = RefCell::default();
}

/// Registers a host, and returns whether it is new.
pub(crate) fn add_host(host: IpAddr) -> bool {
    NETWORK.with_borrow_mut(|network| network.hosts.insert(host))
}

pub(crate) fn has_host(host: IpAddr) -> bool {
    NETWORK.with_borrow(|network| network.hosts.contains(&host))
}

/// Stops a host without closing its connections.
pub(super) fn power_off(sim: &mut turmoil::Sim<'_>, host: IpAddr) {
    let mut others = NETWORK.with_borrow(|network| network.hosts.clone());
    others.remove(&host);
    others.iter().for_each(|other| sim.partition(host, *other));
    sim.crash(host);
    others.iter().for_each(|other| sim.repair(host, *other));
}

/// The number of connections that `from` has open to `to`, as `from` sees it.
pub(crate) fn connection_count(from: IpAddr, to: IpAddr) -> usize {
    let is_between = |(source, target): &&Direction| (source.ip(), target.ip()) == (from, to);
    NETWORK.with_borrow(|network| network.windows.keys().filter(is_between).count())
}

/// The packets that a link loses.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Loss {
    All,
    /// Those above [`SMALL_PACKET_BYTES`]. A connection works until it sends one.
    Large,
}

/// Holds back the data in these directions until it is dropped.
pub(crate) struct Partition(Loss, Vec<(IpAddr, IpAddr)>);

impl Partition {
    pub(crate) fn new(directions: Vec<(IpAddr, IpAddr)>) -> Self {
        Self::losing(Loss::All, directions)
    }

    pub(crate) fn losing(loss: Loss, directions: Vec<(IpAddr, IpAddr)>) -> Self {
        NETWORK.with_borrow_mut(|network| {
            for direction in &directions {
                *network.losses.entry((loss, *direction)).or_default() += 1;
            }
        });
        Self(loss, directions)
    }
}

impl Drop for Partition {
    fn drop(&mut self) {
        NETWORK.with_borrow_mut(|network| {
            for direction in &self.1 {
                *network.losses.entry((self.0, *direction)).or_default() -= 1;
            }
            network.losses.retain(|_, faults| *faults > 0);
            for ((from, to), window) in &mut network.windows {
                let hosts = (from.ip(), to.ip());
                window.is_stuck &= network.losses.contains_key(&(Loss::Large, hosts));
            }
            network.waiting_for_repair.drain(..).for_each(Waker::wake);
        });
    }
}

fn poll_open(cx: &Context<'_>, from: IpAddr, to: IpAddr) -> Poll<()> {
    NETWORK.with_borrow_mut(|network| {
        if !network.losses.contains_key(&(Loss::All, (from, to))) {
            return Poll::Ready(());
        }
        network.waiting_for_repair.push(cx.waker().clone());
        Poll::Pending
    })
}

#[derive(Debug)]
struct Listener(SocketAddr, Socket);

struct Socket(turmoil::net::TcpListener);

impl std::fmt::Debug for Socket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Socket")
    }
}

pub(super) fn bind(address: SocketAddr) -> io::Result<edge::TcpListener> {
    let bound = turmoil::net::TcpListener::bind(address).now_or_never();
    let socket = Socket(bound.expect("turmoil binds immediately")?);
    Ok(edge::TcpListener::Simulated(Arc::new(Listener(
        address, socket,
    ))))
}

impl Port for Listener {
    fn accept(&self) -> Pin<Box<dyn Future<Output = io::Result<edge::TcpStream>> + Send + '_>> {
        Box::pin(async { Stream::wrap(uncounted(self.1.0.accept()).await?.0) })
    }

    fn address(&self) -> SocketAddr {
        self.0
    }
}

pub(super) async fn connect(address: String) -> io::Result<edge::TcpStream> {
    let remote: SocketAddr = address.parse().map_err(io::Error::other)?;
    if let Some(local) = process::current().map(|process| process.host) {
        poll_fn(|cx| poll_open(cx, local, remote.ip())).await;
        poll_fn(|cx| poll_open(cx, remote.ip(), local)).await;
    }
    Stream::wrap(uncounted(turmoil::net::TcpStream::connect(remote)).await?)
}

/// turmoil keeps some memory of closed connections, which must not count for a node.
async fn uncounted<T>(call: impl Future<Output = T>) -> T {
    let mut call = pin!(call);
    poll_fn(|cx| heap::uncounted(|| call.as_mut().poll(cx))).await
}

#[derive(Debug)]
struct Stream {
    inner: turmoil::net::TcpStream,
    local: SocketAddr,
    remote: SocketAddr,
}

impl Stream {
    fn wrap(inner: turmoil::net::TcpStream) -> io::Result<edge::TcpStream> {
        let (local, remote) = (inner.local_addr()?, inner.peer_addr()?);
        NETWORK.with_borrow_mut(|it| it.windows.insert((local, remote), Window::default()));
        Ok(edge::TcpStream::new(Self {
            inner,
            local,
            remote,
        }))
    }

    /// Waits while the network holds back the data from the other end.
    fn poll_incoming(&self, cx: &Context<'_>) -> Poll<()> {
        ready!(poll_open(cx, self.remote.ip(), self.local.ip()));
        NETWORK.with_borrow_mut(|network| {
            let window = network.windows.get(&(self.remote, self.local));
            if window.is_none_or(|it| !it.is_stuck) {
                return Poll::Ready(());
            }
            network.waiting_for_repair.push(cx.waker().clone());
            Poll::Pending
        })
    }

    /// Returns bytes to the window of the other end.
    fn release(&self, bytes: usize) {
        NETWORK.with_borrow_mut(|network| {
            if let Some(window) = network.windows.get_mut(&(self.remote, self.local)) {
                window.unread_bytes = window.unread_bytes.saturating_sub(bytes);
                window.writer.take().into_iter().for_each(Waker::wake);
            }
        });
    }

    /// Waits for space in the window, and takes up to `wanted` bytes of it.
    fn poll_reserve(&self, cx: &Context<'_>, wanted: usize) -> Poll<usize> {
        NETWORK.with_borrow_mut(|network| {
            let window = network
                .windows
                .entry((self.local, self.remote))
                .or_default();
            let space = plan()
                .setup
                .tcp_window_bytes
                .saturating_sub(window.unread_bytes);
            if space == 0 {
                window.writer = Some(cx.waker().clone());
                return Poll::Pending;
            }
            window.unread_bytes += wanted.min(space);
            let hosts = (self.local.ip(), self.remote.ip());
            window.is_stuck |=
                wanted > SMALL_PACKET_BYTES && network.losses.contains_key(&(Loss::Large, hosts));
            Poll::Ready(wanted.min(space))
        })
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        // The other end's next write then learns that the connection is closed.
        self.release(usize::MAX);
        NETWORK.with_borrow_mut(|network| network.windows.remove(&(self.local, self.remote)));
    }
}

impl Connection for Stream {
    fn poll_peek(&mut self, cx: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Poll<io::Result<usize>> {
        ready!(self.poll_incoming(cx));
        self.inner.poll_peek(cx, to)
    }

    fn remote(&self) -> SocketAddr {
        self.remote
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_incoming(cx));
        let before = to.filled().len();
        let share = ready!(bandwidth::poll_share(cx, (self.remote, self.local)));
        if share < to.remaining() {
            let mut part = ReadBuf::new(to.initialize_unfilled_to(share));
            ready!(Pin::new(&mut self.inner).poll_read(cx, &mut part))?;
            let bytes = part.filled().len();
            to.advance(bytes);
        } else {
            ready!(Pin::new(&mut self.inner).poll_read(cx, to))?;
        }
        bandwidth::carried((self.remote, self.local), to.filled().len() - before);
        self.release(to.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if process::has_ended() {
            return Poll::Pending;
        }
        if process::current().is_some_and(|process| process.is_frozen()) {
            fail(
                "the simulator",
                "a paused process has written to a connection",
            );
        }
        // TCP may split a write anywhere.
        let wanted = match bytes.len() > 1 && one_in(64) {
            true => random(1..bytes.len() as u64) as usize,
            false => bytes.len(),
        };
        let bytes = &bytes[..ready!(self.poll_reserve(cx, wanted))];
        trace(bytes);
        heap::uncounted(|| Pin::new(&mut self.inner).poll_write(cx, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
