//! Connects to the namespace, and moves to the next URL after a failure.

use std::io;
use std::time::Duration;

use roomcast_load::rejection::Rejection;
use roomcast_load::session::Session;
use roomcast_load::socket::LeanSocket;
use roomcast_proto::offset::Offset;
use serde_json::Value;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::run::Run;

/// The deadline for a connect. A node holds a connect for up to 5 s during an election.
pub(crate) const CONNECTED_WITHIN: Duration = Duration::from_secs(20);
/// The pause before a reconnect doubles from the first value to the second.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(3);
const CLOSED_WITHIN: Duration = Duration::from_secs(1);

/// Why a connection has ended.
pub(crate) enum Failure {
    /// A Socket.IO client would reconnect.
    Temporary(String),
    /// A Socket.IO client would give up.
    Permanent(String),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Temporary(error.to_string())
    }
}

impl From<Elapsed> for Failure {
    fn from(_: Elapsed) -> Self {
        Self::Temporary("the server does not respond".to_owned())
    }
}

/// Reads the field `offset`.
pub(crate) fn offset_in(object: &Value) -> Option<Offset> {
    object["offset"].as_str()?.parse().ok()
}

/// The position of an event in the order of its namespace.
pub(crate) fn position(offset: Offset) -> u128 {
    (u128::from(offset.index) << 32) | u128::from(offset.op)
}

/// Chooses the URL and the time of each connect of one client or publisher.
pub(crate) struct Dialer<'a> {
    run: &'a Run,
    number: usize,
    /// The index of the current URL.
    pub(crate) target: usize,
    pause: Duration,
    is_ready: bool,
}

impl<'a> Dialer<'a> {
    pub(crate) fn new(run: &'a Run, number: usize, target: usize) -> Self {
        let target = target % run.options.targets.len();
        Self {
            run,
            number,
            target,
            pause: PAUSE_MIN,
            is_ready: false,
        }
    }

    /// Connects with these fields and the token. Also returns the server's CONNECT payload.
    pub(crate) async fn connect(
        &self,
        session: &Session,
        mut auth: Value,
    ) -> Result<(Connection, String), Failure> {
        let run = self.run;
        if let Some(index) = self.number.checked_rem(run.tokens.len()) {
            auth["token"] = run.tokens[index].as_str().into();
        }
        let connect = async {
            let target = &run.options.targets[self.target];
            let (mut socket, limits) = target.open(&run.tls, &run.options.path).await?;
            let entered = socket.enter(&target.namespace, &session.auth(auth)).await;
            let payload = entered.map_err(|error| self.failure_of(error))?;
            let connection = Connection {
                socket,
                silence_max: limits.silence_max(),
                heard_at: Instant::now(),
            };
            Ok((connection, payload))
        };
        timeout(CONNECTED_WITHIN, Box::pin(connect)).await?
    }

    fn failure_of(&self, error: io::Error) -> Failure {
        let Some(Rejection::Connect(payload)) = Rejection::of(&error) else {
            return error.into();
        };
        let error: Value = serde_json::from_str(payload).unwrap_or_default();
        let token = match self.number.checked_rem(self.run.tokens.len()) {
            Some(index) => format!("with token number {}", index + 1),
            None => "without --token or --token-file".to_owned(),
        };
        let namespace = &self.run.options.targets[self.target].namespace;
        Failure::Permanent(format!(
            "the namespace {namespace} rejected a connect {token}: {error}"
        ))
    }

    /// Counts the connection as usable.
    pub(crate) fn ready(&mut self) {
        (self.is_ready, self.pause) = (true, PAUSE_MIN);
        self.run.totals.lock().connected += 1;
    }

    /// Records a failure, and waits for the next attempt. Returns whether there is one.
    pub(crate) async fn retry(&mut self, failure: Failure) -> bool {
        let (run, targets) = (self.run, &self.run.options.targets);
        if std::mem::take(&mut self.is_ready) {
            run.totals.lock().connected -= 1;
            run.tally.disconnected();
        }
        match failure {
            Failure::Permanent(why) => {
                run.totals.lock().failure.get_or_insert(why);
                run.stopping.cancel();
                false
            }
            Failure::Temporary(why) => {
                run.note_once(format!("{}: {why}; retrying", targets[self.target]));
                // The clients of a dead node spread over all other URLs.
                let step = rand::random_range(1..targets.len().max(2));
                self.target = (self.target + step) % targets.len();
                sleep(self.pause.mul_f64(rand::random_range(0.5..1.0))).await;
                self.pause = PAUSE_MAX.min(self.pause * 2);
                true
            }
        }
    }
}

/// A connection to the namespace. Its operations fail when the server's heartbeat is overdue.
pub(crate) struct Connection {
    socket: LeanSocket,
    silence_max: Duration,
    heard_at: Instant,
}

impl Connection {
    pub(crate) async fn send(&mut self, packet: &str) -> Result<(), Failure> {
        Ok(timeout(self.silence_max, self.socket.send(packet.as_bytes())).await??)
    }

    pub(crate) async fn emit(&mut self, id: u64, event: &str) -> Result<(), Failure> {
        Ok(timeout(self.silence_max, self.socket.emit_as(id, event)).await??)
    }

    /// Reads once, and passes each message to `heed`.
    pub(crate) async fn read(&mut self, mut heed: impl FnMut(&[u8])) -> Result<(), Failure> {
        let mut is_removed = false;
        let read = self.socket.read(|message| {
            is_removed |= message.starts_with(b"41");
            heed(message);
        });
        let read = timeout_at(self.heard_at + self.silence_max, read).await;
        if is_removed {
            let why = "the server disconnected a client; \
                       if it limits the sessions of an identity, use one token per connection";
            return Err(Failure::Permanent(why.to_owned()));
        }
        self.heard_at = Instant::now();
        Ok(read??)
    }

    /// Ends the session, so that the cluster does not retain it for a resume.
    pub(crate) async fn close(mut self) {
        drop(timeout(CLOSED_WITHIN, self.socket.disconnect()).await);
    }
}
