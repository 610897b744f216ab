//! Reports the node's state to systemd, for a unit with `Type=notify` (see `sd_notify(3)`).

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use roomcast_platform::{edge, os, printable};
use tokio_util::sync::CancellationToken;

/// A rolling restart loses at most this time per node.
const INTERVAL: Duration = Duration::from_millis(250);

/// Reports each change of readiness until the node drains. Does nothing outside systemd.
pub(super) async fn run(
    ready: impl Fn() -> Result<(), String> + Send + 'static,
    draining: CancellationToken,
) {
    let name = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty());
    let Some(name) = name.filter(|_| !edge::is_simulated()) else {
        return;
    };
    match Systemd::at(&name) {
        Ok(systemd) => report(&systemd, ready, &draining).await,
        Err(error) => tracing::warn!(%error, "cannot report the node's readiness to systemd"),
    }
}

/// The socket is not connected, because systemd may bind its address again after an update.
struct Systemd {
    socket: UnixDatagram,
    address: SocketAddr,
}

impl Systemd {
    fn at(name: &OsStr) -> io::Result<Self> {
        let address = match name.as_bytes().strip_prefix(b"@") {
            Some(name) => os::abstract_socket(name)?,
            None => SocketAddr::from_pathname(name)?,
        };
        let socket = UnixDatagram::unbound()?;
        socket.set_nonblocking(true)?;
        Ok(Self { socket, address })
    }

    fn send(&self, message: &str) -> io::Result<usize> {
        self.socket.send_to_addr(message.as_bytes(), &self.address)
    }
}

async fn report(
    systemd: &Systemd,
    ready: impl Fn() -> Result<(), String>,
    draining: &CancellationToken,
) {
    let mut sent = String::new();
    while !draining.is_cancelled() {
        let message = match ready() {
            Ok(()) => "READY=1\nSTATUS=ready".to_owned(),
            // A line break would start another assignment.
            Err(reason) => format!("STATUS=not ready: {}", printable::line(reason.trim_end())),
        };
        // A message that did not fit into systemd's queue is sent again.
        if message != sent && systemd.send(&message).is_ok() {
            sent = message;
        }
        let pause = tokio::time::sleep(INTERVAL);
        draining.run_until_cancelled(pause).await;
    }
    systemd.send("STOPPING=1\nSTATUS=draining").ok();
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn systemd_learns_each_change_once() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let systemd = UnixDatagram::bind(&path).unwrap();
        systemd.set_nonblocking(true).unwrap();
        let draining = CancellationToken::new();
        let waiting = Err("no document\nREADY=1".to_owned());
        let states = RefCell::new([waiting.clone(), waiting, Ok(()), Ok(())].into_iter());
        let ready = || {
            let state = states.borrow_mut().next();
            state.unwrap_or_else(|| {
                draining.cancel();
                Err("no lease".to_owned())
            })
        };
        report(&Systemd::at(path.as_os_str()).unwrap(), ready, &draining).await;
        let mut buffer = [0; 100];
        let messages = Vec::from_iter(std::iter::from_fn(|| {
            let length = systemd.recv(&mut buffer).ok()?;
            Some(String::from_utf8_lossy(&buffer[..length]).into_owned())
        }));
        assert!(messages[0].starts_with("STATUS=not ready: no document"));
        assert_eq!(messages[0].lines().count(), 1);
        let rest = [
            "READY=1\nSTATUS=ready",
            "STATUS=not ready: no lease",
            "STOPPING=1\nSTATUS=draining",
        ];
        assert_eq!(messages[1..], rest);
    }
}
