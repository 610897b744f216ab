//! The clients and API callers of a load, which perform its requests.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use roomcast_cluster_tests::offset::Offset;
use roomcast_cluster_tests::reference::{GATEWAY, NODES};
use roomcast_load::packet::field;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::client::{Dialer, Http, Payload, Route, START_BYTES, Socket, Transport};
use super::operations::{Action, Request};
use super::plan::Entry;
use super::scene::{Scene, Turn, is_among, namespace};
use super::site::{Site, TOKEN_LIFETIME};
use super::sizes::Dimension as D;

/// A client tries this often to connect, like a library that reconnects.
const CONNECT_ATTEMPTS: u32 = 3;
const RECONNECT_AFTER: Duration = Duration::from_millis(100);
/// What retention counts for an event or a room, in addition to the request's bytes.
const RETAINED_OVERHEAD_BYTES: u64 = 200;

/// Selects independent parts of the connections.
#[derive(Clone, Copy)]
enum Habit {
    Metadata,
    Durable,
    Polling,
    Slow,
}

#[derive(Default)]
struct Client {
    socket: Option<Rc<Socket>>,
    /// The secret that resumes the session.
    pid: Option<String>,
    /// Whether its last connect failed. Only an operation that connects tries again, because
    /// further handshakes would hide the cost of the other operations.
    has_given_up: bool,
}

/// Who sends a request.
#[derive(Clone, Copy)]
pub(super) struct Caller {
    connection: u64,
    number: u64,
    /// Whether the caller is slow, so that its response may never arrive.
    pub(super) is_slow: bool,
}

pub(super) struct Callers {
    pub(super) site: Arc<Site>,
    pub(super) scene: Scene,
    pub(super) dialer: Dialer,
    slow_dialer: Dialer,
    clients: Vec<Mutex<Client>>,
    /// By identity.
    tokens: RefCell<HashMap<String, Rc<str>>>,
    /// Idle API connections, by node.
    pools: RefCell<[Vec<Http>; NODES]>,
}

/// The code of the error at the start of a response. That of a batch is its first event's.
fn rejection(response: &str) -> Option<&str> {
    let (_, error) = response.split_once("\"error\":{")?;
    field(error, "code")
}

impl Callers {
    pub(super) fn new(site: Arc<Site>, scene: Scene) -> Self {
        let dialer = site.dialer();
        let connections = 0..scene.plan.sizes[D::Connections];
        Self {
            slow_dialer: dialer.with(scene.plan.habits.slowness),
            clients: connections.map(|_| Mutex::default()).collect(),
            site,
            scene,
            dialer,
            tokens: RefCell::default(),
            pools: RefCell::default(),
        }
    }

    fn has(&self, item: u64, habit: Habit) -> bool {
        let habits = &self.scene.plan.habits;
        let percent = match habit {
            Habit::Metadata => habits.metadata,
            Habit::Durable => habits.durable,
            Habit::Polling => habits.polling,
            Habit::Slow => habits.slow,
        };
        is_among(item, percent, habit as u64)
    }

    /// The API requests that fill the state are never slow, because they would not fill it.
    pub(super) fn caller(&self, turn: &Turn<'_>, is_client: bool) -> Caller {
        let slowness = self.slow_dialer.slowness();
        let is_slow = match is_client {
            true => self.has(turn.connection, Habit::Slow),
            false => self.has(turn.number, Habit::Slow) && !turn.is_filling,
        };
        Caller {
            connection: turn.connection,
            number: turn.number,
            is_slow: is_slow && (slowness.reading.is_some() || slowness.sending.is_some()),
        }
    }

    fn dialer_of(&self, is_slow: bool) -> &Dialer {
        if is_slow {
            &self.slow_dialer
        } else {
            &self.dialer
        }
    }

    /// The index of the node at which a connection enters the cluster.
    fn node(&self, number: u64) -> usize {
        match self.scene.plan.entry {
            Entry::AllNodes | Entry::Haproxy => number as usize % NODES,
            Entry::Member => 0,
            Entry::Gateway => GATEWAY,
        }
    }

    fn route(&self, connection: u64) -> Route {
        let node = self.node(connection);
        let addr = |step: usize| self.site.clients[(node + step) % NODES];
        match self.site.haproxy {
            Some(haproxy) => Route::sticky(haproxy),
            None if self.scene.plan.habits.is_sticky => Route::sticky(addr(0)),
            None => Route {
                handshake: addr(0),
                receiving: addr(1),
                sending: addr(2),
            },
        }
    }

    fn token(&self, connection: u64) -> Rc<str> {
        let sign = || {
            let claims = self.scene.claims(connection);
            self.site.reference.token(&claims, TOKEN_LIFETIME).into()
        };
        let mut tokens = self.tokens.borrow_mut();
        Rc::clone(
            tokens
                .entry(self.scene.identity(connection))
                .or_insert_with(sign),
        )
    }

    /// Performs the requests of one turn. The error says why the first failing one failed.
    pub(super) async fn perform(
        &self,
        caller: Caller,
        requests: Vec<Request>,
    ) -> Result<(), String> {
        let customer = self.scene.customer(caller.connection);
        let mut response = String::new();
        for request in requests {
            let bytes = match &request.action {
                Action::Emit(payload) => payload.json.len() + payload.attachment,
                Action::Post(_, body) => body.len(),
                _ => 0,
            };
            let published = request.published.as_ref();
            let target = published.map_or_else(|| namespace(customer), |one| one.namespace.clone());
            let bytes = bytes as u64 + request.additions * RETAINED_OVERHEAD_BYTES;
            self.site.ledger.offer(target.clone(), bytes);
            // A request without a response may have been applied.
            self.site.additions.fetch_add(request.additions, Relaxed);
            let acted = self.act(caller, request.action, &response).await;
            let acted = acted.inspect_err(|_| self.site.alerts.other_failed());
            response = acted.map_err(|error| error.to_string())?;
            if let Some(code) = rejection(&response) {
                if ["overloaded", "unavailable", "unknown_outcome"].contains(&code) {
                    self.site.alerts.other_failed();
                }
                if !matches!(code, "unknown_outcome" | "timeout") {
                    self.site.additions.fetch_sub(request.additions, Relaxed);
                }
                return Err(code.to_owned());
            }
            let offset = field(&response, "offset").filter(|_| request.additions > 0);
            if let Some(offset) = offset.filter(|_| target == namespace(customer)) {
                self.scene.note_offset(customer, offset);
            }
            if let Some((published, offset)) = request.published.zip(offset.and_then(Offset::parse))
            {
                self.site.ledger.add(published, offset);
            }
        }
        Ok(())
    }

    /// Returns the start of the response.
    async fn act(&self, caller: Caller, action: Action, previous: &str) -> io::Result<String> {
        let connection = caller.connection;
        let namespace = namespace(self.scene.customer(connection));
        let json = match action {
            Action::Get(target) => return self.call(caller, &target, None).await,
            Action::Post(path, body) => return self.call(caller, path, Some(&body)).await,
            Action::Follow(target) => return self.follow(caller, &target).await,
            Action::ReadPublished => {
                let offset = field(previous, "offset").unwrap_or_default();
                let target = format!("/v1/event?namespace={namespace}&offset={offset}");
                return self.call(caller, &target, None).await;
            }
            Action::DeletePublished => {
                let offset = field(previous, "offset");
                let body = json!({ "namespace": namespace, "offset": offset });
                return (self.call(caller, "/v1/delete-event", Some(&body.to_string()))).await;
            }
            Action::Emit(event) => return self.socket(connection).await?.emit(&event).await,
            Action::Renew => format!(r#""token","{}""#, self.token(connection)),
            Action::JoinWithToken(room) => {
                let grant = json!({ "namespace": namespace, "room": room, "allow": "publish" });
                let claims = json!({ "sub": self.scene.identity(connection), "room_grant": grant });
                let token = self.site.reference.token(&claims, TOKEN_LIFETIME);
                format!(r#""join","{room}",{{"token":"{token}"}}"#)
            }
            ending => return self.end(connection, ending).await.map(|()| String::new()),
        };
        let (socket, attachment) = (self.socket(connection).await?, 0);
        socket.emit(&Payload { json, attachment }).await
    }

    /// Ends a client's connection, and opens the next one if the action has one.
    async fn end(&self, connection: u64, action: Action) -> io::Result<()> {
        let mut client = self.clients[connection as usize].lock().await;
        let socket = client.socket.take();
        if let (Action::Disconnect, Some(socket)) = (&action, &socket) {
            client.pid = None;
            socket.disconnect().await?;
        }
        if let Some(socket) = socket {
            socket.abort();
        }
        match action {
            Action::Connect(fields) => {
                client.pid = None;
                self.connect(connection, &mut client, fields).await?;
            }
            Action::Resume => drop(self.connect(connection, &mut client, String::new()).await?),
            _ => {}
        }
        Ok(())
    }

    /// A client's socket. A client whose connection has ended reconnects first.
    async fn socket(&self, connection: u64) -> io::Result<Rc<Socket>> {
        let mut client = self.clients[connection as usize].lock().await;
        match client.socket.clone().filter(|socket| socket.is_open()) {
            Some(socket) => Ok(socket),
            None if client.has_given_up => Err(io::Error::other("the client could not connect")),
            None => self.connect(connection, &mut client, String::new()).await,
        }
    }

    fn auth(&self, connection: u64, client: &Client, mut fields: String) -> String {
        if self.has(connection, Habit::Metadata) {
            fields += r#","meta":true"#;
        }
        if self.has(connection, Habit::Durable) {
            fields += &format!(r#","subscriber":"d{connection}","ack":"manual""#);
        } else if let Some(pid) = &client.pid {
            let offset = self.scene.offsets(self.scene.customer(connection)).oldest;
            fields += &format!(r#","pid":"{pid}","offset":"{offset}""#);
        }
        let (token, extra) = (self.token(connection), &self.scene.auth);
        format!(r#"{{"token":"{token}"{fields},"extra":{extra}}}"#)
    }

    async fn connect(
        &self,
        connection: u64,
        client: &mut Client,
        fields: String,
    ) -> io::Result<Rc<Socket>> {
        let transport = match self.has(connection, Habit::Polling) {
            true => self.scene.plan.habits.transport,
            false => Transport::WebSocket,
        };
        let way = (transport, self.route(connection));
        let dialer = self.dialer_of(self.has(connection, Habit::Slow));
        let namespace = namespace(self.scene.customer(connection));
        let auth = self.auth(connection, client, fields);
        let mut attempt = 1;
        client.has_given_up = true;
        let (socket, session) = loop {
            let answer = Arc::clone(&self.scene.answer);
            match Socket::connect(dialer, way, (&namespace, &auth), answer).await {
                Err(error) if attempt < CONNECT_ATTEMPTS && !Socket::is_rejection(&error) => {}
                result => break result?,
            }
            sleep(RECONNECT_AFTER * attempt).await;
            attempt += 1;
        };
        client.has_given_up = false;
        let id = field(&session, "sid").unwrap_or_default().to_owned();
        self.scene.socket_ids.borrow_mut().insert(connection, id);
        client.pid = field(&session, "pid").map(str::to_owned);
        Ok(Rc::clone(client.socket.insert(Rc::new(socket))))
    }

    async fn call(&self, caller: Caller, target: &str, body: Option<&str>) -> io::Result<String> {
        let (node, dialer) = (self.node(caller.number), self.dialer_of(caller.is_slow));
        let idle = (!caller.is_slow).then(|| self.pools.borrow_mut()[node].pop());
        let mut http = match idle.flatten() {
            Some(http) => http,
            None => Http::to_api(dialer, self.site.apis[node]).await?,
        };
        let (status, response) = http.fetch(target, body, START_BYTES).await?;
        if !caller.is_slow && !http.is_closing {
            self.pools.borrow_mut()[node].push(http);
        }
        match status {
            400.. if rejection(&response).is_none() => Err(io::Error::other(status.to_string())),
            _ => Ok(response),
        }
    }

    async fn follow(&self, caller: Caller, target: &str) -> io::Result<String> {
        let dialer = self.dialer_of(self.has(caller.number, Habit::Slow));
        let mut http = Http::to_api(dialer, self.site.apis[self.node(caller.number)]).await?;
        match http.request(target, None).await? {
            200 => drop(spawn_local(async move { http.body(&mut |_| {}).await })),
            status => return Err(io::Error::other(status.to_string())),
        }
        Ok(String::new())
    }
}
