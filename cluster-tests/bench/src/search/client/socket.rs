//! A Socket.IO client of one namespace. It responds to pings and to requests for acknowledgements.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use roomcast_load::packet::{Kind, Packet, field};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

use super::link::Dialer;
use super::transport::{self, Input, Message, Output, Route, Transport, base64_of_zeros};

/// Further messages wait, and further acknowledgements are not sent.
const QUEUED_MAX: usize = 256;
/// The ID under which the response to the CONNECT is awaited. Those of events start after it.
const CONNECT_ID: u64 = 0;

/// The arguments of a packet: JSON values with commas between them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Payload {
    pub(crate) json: String,
    /// The number of zero bytes in the attachment for which `json` has a placeholder.
    pub(crate) attachment: usize,
}

impl Payload {
    /// The list `attachments` of the HTTP API.
    pub(crate) fn attachments(&self) -> String {
        match self.attachment {
            0 => "[]".to_owned(),
            bytes => format!("[\"{}\"]", base64_of_zeros(bytes)),
        }
    }
}

/// What callers wait for.
#[derive(Default)]
struct Awaited {
    last_id: u64,
    responses: HashMap<u64, oneshot::Sender<String>>,
    /// The start of an event's payload, with its name.
    event: Option<(String, oneshot::Sender<()>)>,
}

/// The part of a socket that its task shares.
struct Shared {
    /// The namespace and its comma.
    prefix: String,
    outgoing: mpsc::Sender<Message>,
    /// `None` after the connection has ended.
    awaited: Mutex<Option<Awaited>>,
}

/// Dropping a socket breaks its connection.
pub(crate) struct Socket {
    shared: Arc<Shared>,
    task: AbortHandle,
}

impl Socket {
    /// Connects, and also returns the start of the server's CONNECT payload. The socket sends
    /// `answer` whenever the server requests an acknowledgement.
    pub(crate) async fn connect(
        dialer: &Dialer,
        (transport, route): (Transport, Route),
        (namespace, auth): (&str, &str),
        answer: Arc<Payload>,
    ) -> io::Result<(Self, String)> {
        let (input, output) = transport::open(dialer, transport, route).await?;
        let (outgoing, queue) = mpsc::channel(QUEUED_MAX);
        let (sender, response) = oneshot::channel();
        let shared = Arc::new(Shared {
            prefix: format!("{namespace},"),
            outgoing,
            awaited: Mutex::new(Some(Awaited {
                responses: HashMap::from([(CONNECT_ID, sender)]),
                ..Awaited::default()
            })),
        });
        let served = Arc::clone(&shared).serve(dialer.clone(), input, (output, queue), answer);
        let task = tokio::spawn(served).abort_handle();
        let socket = Self { shared, task };
        socket.send((format!("40{namespace},{auth}"), 0)).await?;
        let response = response.await.map_err(|_| closed())?;
        if response.contains("\"sid\":") {
            return Ok((socket, response));
        }
        let reason = field(&response, "code").unwrap_or(&response);
        let text = format!("the connect got {reason}");
        Err(io::Error::new(io::ErrorKind::PermissionDenied, text))
    }

    /// Whether a connect has failed with `connect_error`, after which no library retries.
    pub(crate) fn is_rejection(error: &io::Error) -> bool {
        error.kind() == io::ErrorKind::PermissionDenied
    }

    /// Sends an event, whose name is the first value. Returns the start of its acknowledgement.
    pub(crate) async fn emit(&self, event: &Payload) -> io::Result<String> {
        let (sender, response) = oneshot::channel();
        let id = self.expect(|awaited| {
            awaited.last_id += 1;
            awaited.responses.insert(awaited.last_id, sender);
            awaited.last_id
        })?;
        let message = self.shared.message(["42", "451-"], id, event);
        self.send(message).await?;
        response.await.map_err(|_| closed())
    }

    /// Waits for the next event of this name that arrives after the call.
    pub(crate) fn next_event(&self, name: &str) -> impl Future<Output = io::Result<()>> + use<> {
        let (sender, arrival) = oneshot::channel();
        let expected =
            self.expect(|awaited| awaited.event = Some((format!("[\"{name}\""), sender)));
        async move {
            expected?;
            arrival.await.map_err(|_| closed())
        }
    }

    /// Ends the session, and waits until the server has closed the connection.
    pub(crate) async fn disconnect(&self) -> io::Result<()> {
        self.send((format!("41{}", self.shared.prefix), 0)).await?;
        self.send(("1".to_owned(), 0)).await?;
        self.shared.outgoing.closed().await;
        Ok(())
    }

    /// Breaks the connection, which leaves the session recoverable.
    pub(crate) fn abort(&self) {
        self.task.abort();
        self.shared.awaited.lock().take();
    }

    pub(crate) fn is_open(&self) -> bool {
        self.shared.awaited.lock().is_some()
    }

    fn expect<T>(&self, add: impl FnOnce(&mut Awaited) -> T) -> io::Result<T> {
        self.shared
            .awaited
            .lock()
            .as_mut()
            .map(add)
            .ok_or_else(closed)
    }

    async fn send(&self, message: Message) -> io::Result<()> {
        let sent = self.shared.outgoing.send(message).await;
        sent.map_err(|_| closed())
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.abort();
    }
}

fn closed() -> io::Error {
    io::Error::other("the connection was closed")
}

impl Shared {
    /// `types` begins a packet without and with an attachment.
    fn message(&self, types: [&str; 2], id: u64, payload: &Payload) -> Message {
        let kind = types[usize::from(payload.attachment > 0)];
        let packet = format!("{kind}{}{id}[{}]", self.prefix, payload.json);
        (packet, payload.attachment)
    }

    /// Runs until either direction of the connection fails.
    async fn serve(
        self: Arc<Self>,
        dialer: Dialer,
        mut input: Input,
        (mut output, mut queue): (Output, mpsc::Receiver<Message>),
        answer: Arc<Payload>,
    ) {
        let (asked, mut questions) = mpsc::channel(QUEUED_MAX);
        let mut heed = |message: &str| {
            if let Some(id) = self.handle(message) {
                let _may_be_full = asked.try_send((Instant::now(), id));
            }
        };
        let receive = async {
            while self.awaited.lock().is_some() && input.receive(&mut heed).await.is_ok() {}
        };
        let send = async {
            while let Some(message) = queue.recv().await
                && output.send(message).await.is_ok()
            {}
        };
        let acknowledge = async {
            while let Some((asked_at, id)) = questions.recv().await {
                if let Some(delay) = dialer.slowness().acknowledging {
                    sleep_until(asked_at + delay).await;
                }
                let message = self.message(["43", "461-"], id, &answer);
                let _may_be_closed = self.outgoing.send(message).await;
            }
        };
        tokio::select! {
            () = receive => {}
            () = send => {}
            () = acknowledge => {}
        }
        self.awaited.lock().take();
    }

    /// Handles the start of a message. Returns the ID of an event that needs an acknowledgement.
    fn handle(&self, message: &str) -> Option<u64> {
        let mut guard = self.awaited.lock();
        match message {
            "1" => *guard = None,
            "2" => drop(self.outgoing.try_send(("3".to_owned(), 0))),
            _ => {}
        }
        let packet = Packet::parse(message.as_bytes())?;
        let id = match packet.kind {
            Kind::Connect | Kind::ConnectError => CONNECT_ID,
            Kind::Ack => packet.id?,
            Kind::Disconnect => {
                *guard = None;
                return None;
            }
            Kind::Event => {
                let event = &mut guard.as_mut()?.event;
                let awaited = event.take_if(|(start, _)| packet.data.starts_with(start.as_bytes()));
                if let Some((_, sender)) = awaited {
                    let _may_be_unawaited = sender.send(());
                }
                return packet.id;
            }
        };
        let sender = guard.as_mut()?.responses.remove(&id)?;
        let _may_be_unawaited = sender.send(packet.text());
        None
    }
}
