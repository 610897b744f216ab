//! The same interface as `real`, on top of a [`Simulator`].

#![allow(missing_docs, reason = "`real` documents each item")]

use std::fmt::Debug;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::pin::Pin;
use std::sync::mpsc::{Receiver, RecvError, TryRecvError, sync_channel};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::signal::unix::SignalKind;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tower::Service;

use crate::metrics::Metrics;

pub const IS_SIMULATED: bool = true;

/// How often a blocked thread checks a channel or a lock.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

pub type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;
pub type Work = Box<dyn FnOnce() + Send>;

/// The operating system of the simulated nodes. Each call concerns the node that makes it.
pub trait Simulator: Sync {
    fn bind(&self, address: SocketAddr) -> io::Result<TcpListener>;
    fn connect(&self, address: String) -> Pending<io::Result<TcpStream>>;
    /// Returns a future that runs blocking code on a stack of its own.
    fn thread(&self, work: Work) -> Pending<()>;
    /// Suspends the calling thread until `event` happens, or for a shorter time. Returns false if
    /// the process has ended.
    fn block_on(&self, event: Pending<()>) -> bool;
    fn signal(&self, kind: SignalKind) -> Arc<Notify>;
    fn exit(&self, code: i32) -> !;
    fn metrics(&self) -> Metrics;
    fn tuned(&self, name: &'static str, value: u64) -> u64;
    fn is_planted(&self, name: &'static str) -> bool;
    fn reached(&self, name: &'static str);
}

/// A simulated listening socket.
pub trait Port: Debug + Send + Sync {
    fn accept(&self) -> Pin<Box<dyn Future<Output = io::Result<TcpStream>> + Send + '_>>;
    fn address(&self) -> SocketAddr;
}

/// A simulated TCP connection.
pub trait Connection: AsyncRead + AsyncWrite + Debug + Send + Unpin {
    fn poll_peek(&mut self, cx: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Poll<io::Result<usize>>;
    fn remote(&self) -> SocketAddr;
}

static SIMULATOR: OnceLock<&'static dyn Simulator> = OnceLock::new();

/// Installs the simulator, before any node starts.
pub fn install(simulator: &'static dyn Simulator) {
    SIMULATOR.get_or_init(|| simulator);
}

fn simulator() -> &'static dyn Simulator {
    *SIMULATOR
        .get()
        .expect("this build runs only in the simulator")
}

#[derive(Debug)]
pub struct TcpListener(pub Arc<dyn Port>);

impl TcpListener {
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        bind(address)
    }

    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let stream = self.0.accept().await?;
        let remote = stream.0.lock().remote();
        Ok((stream, remote))
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.0.address())
    }
}

pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    simulator().bind(address)
}

pub fn duplicate(listener: &TcpListener) -> io::Result<TcpListener> {
    Ok(TcpListener(Arc::clone(&listener.0)))
}

#[derive(Debug)]
pub struct TcpStream(Mutex<Box<dyn Connection>>);

impl TcpStream {
    pub fn new(connection: impl Connection + 'static) -> Self {
        Self(Mutex::new(Box::new(connection)))
    }

    pub fn connect(address: impl ToString) -> Pending<io::Result<Self>> {
        simulator().connect(address.to_string())
    }

    pub async fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut to = ReadBuf::new(buffer);
        poll_fn(|cx| self.0.lock().poll_peek(cx, &mut to)).await
    }

    pub fn into_split(self) -> (tokio::io::ReadHalf<Self>, tokio::io::WriteHalf<Self>) {
        tokio::io::split(self)
    }

    pub fn set_nodelay(&self, _: bool) -> io::Result<()> {
        Ok(())
    }

    fn inner(self: Pin<&mut Self>) -> Pin<&mut dyn Connection> {
        Pin::new(&mut **self.get_mut().0.get_mut())
    }
}

/// A simulated process never runs out of file descriptors.
impl AsRawFd for TcpStream {
    fn as_raw_fd(&self) -> RawFd {
        0
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.inner().poll_read(cx, to)
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.inner().poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let slices: Vec<&[u8]> = slices.iter().map(|slice| &**slice).collect();
        self.poll_write(cx, &slices.concat())
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner().poll_shutdown(cx)
    }
}

/// The simulated network has no names.
pub async fn lookup_host(address: &str) -> io::Result<impl Iterator<Item = SocketAddr>> {
    let address = address.parse().map_err(io::Error::other)?;
    Ok(std::iter::once(address))
}

pub fn connector(
    timeout: Duration,
) -> impl Service<Uri, Response = TokioIo<TcpStream>, Error = io::Error, Future: Send> + Clone {
    tower::service_fn(move |uri: Uri| async move {
        let address = uri.authority().ok_or(io::ErrorKind::InvalidInput)?;
        let stream = tokio::time::timeout(timeout, TcpStream::connect(address)).await??;
        Ok(TokioIo::new(stream))
    })
}

pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let (sender, result) = sync_channel(1);
    let thread = simulator().thread(Box::new(move || drop(sender.send(work()))));
    tokio::spawn(async move {
        thread.await;
        result.try_recv().expect("the thread has finished")
    })
}

#[derive(Debug)]
pub struct Thread(Receiver<()>);

impl Thread {
    pub fn join(self) -> std::thread::Result<()> {
        receive(&self.0).ok();
        Ok(())
    }
}

pub fn spawn_thread(_name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<Thread> {
    let (running, ended) = sync_channel(1);
    spawn_blocking(move || {
        work();
        drop(running);
    });
    Ok(Thread(ended))
}

pub fn sleep(time: Duration) {
    sleep_while_alive(time);
}

fn sleep_while_alive(time: Duration) -> bool {
    simulator().block_on(Box::pin(async move { tokio::time::sleep(time).await }))
}

pub fn receive<T>(receiver: &Receiver<T>) -> Result<T, RecvError> {
    loop {
        match receiver.try_recv() {
            Ok(message) => return Ok(message),
            Err(TryRecvError::Empty) if sleep_while_alive(POLL_INTERVAL) => {}
            Err(_) => return Err(RecvError),
        }
    }
}

pub fn lock_for_io<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    loop {
        if let Some(guard) = mutex.try_lock() {
            return guard;
        }
        if !sleep_while_alive(POLL_INTERVAL) {
            exit(0);
        }
    }
}

/// A condition variable for one waiting thread.
#[derive(Debug, Default)]
pub struct Condvar(Arc<Notify>);

impl Condvar {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    pub fn wait_until<T>(&self, guard: &mut MutexGuard<'_, T>, deadline: Instant) {
        let notify = Arc::clone(&self.0);
        let event = async move {
            let notified = tokio::time::timeout_at(deadline.into(), notify.notified());
            notified.await.ok();
        };
        MutexGuard::unlocked(guard, || simulator().block_on(Box::pin(event)));
    }

    pub fn notify_one(&self) {
        self.0.notify_one();
    }

    pub fn notify_all(&self) {
        self.notify_one();
    }
}

#[derive(Debug)]
pub struct Signal(Arc<Notify>);

impl Signal {
    pub async fn recv(&mut self) -> Option<()> {
        self.0.notified().await;
        Some(())
    }
}

pub fn signal(kind: SignalKind) -> io::Result<Signal> {
    Ok(Signal(simulator().signal(kind)))
}

pub fn exit(code: i32) -> ! {
    simulator().exit(code)
}

#[must_use]
pub fn simulated_metrics() -> Option<Metrics> {
    Some(simulator().metrics())
}

#[must_use]
pub fn tuned(name: &'static str, value: u64) -> u64 {
    simulator().tuned(name, value)
}

#[must_use]
pub fn is_planted(name: &'static str) -> bool {
    simulator().is_planted(name)
}

pub fn reached(name: &'static str) {
    simulator().reached(name);
}
