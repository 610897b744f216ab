//! A customer's user. Like an application's page, its client connects over TLS with a token, renews
//! the token, asks for metadata, and can watch the presence of a room.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Map, Value, json};
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval_at, sleep};

use super::presence::MemberList;
use super::{Reference, namespace};
use crate::client::{AskError, Client, Event, Signal, Tap};
use crate::payload::EVENT;
use crate::subscriber::{ClientKind, is_temporary};
use crate::tunnel::Tunnel;

/// The timeout of one request. The server responds within 5 s.
const ASK_WAIT: Duration = Duration::from_secs(6);
/// The pause before a failed request is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Notices wait while a request is pending. This many diffs take over 100 s, which is a fault.
const NOTICES_MAX: usize = 1_024;

/// Who connects.
#[derive(Debug, Clone)]
pub struct User {
    /// Signs the tokens.
    pub reference: Reference,
    /// The customer.
    pub org: String,
    /// The identity.
    pub name: String,
    /// The lifetime of each token.
    pub token_lifetime: Duration,
    /// The room whose presence the client watches. It must have at most one page of members.
    pub watches: Option<String>,
}

/// What a user's client has seen.
#[derive(Debug, Clone, Default)]
pub struct Observed {
    /// Tokens that a node asked for and accepted on an open connection.
    pub renewals: u64,
    /// The watched room.
    pub presence: MemberList,
    /// Wrong metadata, wrong diffs, and requests that were rejected permanently.
    pub faults: Vec<String>,
}

/// Keeps a user's client signed in. Dropping the value ends that, and the client's TLS tunnel.
#[derive(Debug)]
pub struct Login {
    /// Who is signed in.
    pub user: User,
    observed: Arc<Mutex<Observed>>,
    _tasks: JoinSet<()>,
    _tunnel: Option<Tunnel>,
}

impl Login {
    /// What the client has seen so far.
    #[must_use]
    pub fn observed(&self) -> Observed {
        self.observed.lock().clone()
    }
}

impl User {
    /// Opens a client in the customer's namespace. The tap gets events without their metadata.
    ///
    /// # Errors
    /// When a tunnel cannot listen.
    pub async fn open(
        &self,
        kind: ClientKind,
        addr: SocketAddr,
        tap: Tap,
    ) -> io::Result<(Client, Login)> {
        let credentials = self.reference.credentials();
        let trusting = |driver, mut options: Map<String, Value>| {
            options.insert("ca".to_owned(), json!(credentials.ca_pem));
            ClientKind::ExternalWith(driver, options)
        };
        let (kind, tunnel) = match kind {
            ClientKind::External(driver) => (trusting(driver, Map::new()), None),
            ClientKind::ExternalWith(driver, options) => (trusting(driver, options), None),
            ClientKind::Sdk | ClientKind::Raw => {
                (kind, Some(Tunnel::open(addr, credentials).await?))
            }
        };
        let addr = tunnel.as_ref().map_or(addr, |tunnel| tunnel.addr);
        let (notices, inbox) = mpsc::channel(NOTICES_MAX);
        let observed = Arc::<Mutex<Observed>>::default();
        let tap = tap_of(tap, notices, Arc::clone(&observed));
        let client = kind
            .open(addr, (&namespace(&self.org), self.auth()), tap)
            .await;
        let page = Page {
            user: self.clone(),
            client: client.clone(),
            observed: Arc::clone(&observed),
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(page.run(inbox));
        tasks.spawn(self.clone().refresh_auth(client.clone()));
        let login = Login {
            user: self.clone(),
            observed,
            _tasks: tasks,
            _tunnel: tunnel,
        };
        Ok((client, login))
    }

    fn token(&self) -> Value {
        let claims = json!({ "sub": self.name, "org": self.org });
        json!(self.reference.token(&claims, self.token_lifetime))
    }

    fn auth(&self) -> Map<String, Value> {
        let fields = [("token", self.token()), ("meta", json!(true))];
        Map::from_iter(fields.map(|(name, value)| (name.to_owned(), value)))
    }

    /// Gives every reconnect a token that has at least two thirds of its lifetime left.
    async fn refresh_auth(self, client: Client) {
        let period = self.token_lifetime / 3;
        let mut ticks = interval_at(Instant::now() + period, period);
        loop {
            ticks.tick().await;
            client.set_auth(self.auth()).await;
        }
    }
}

/// A signal to which the page reacts.
enum Notice {
    Connected,
    TokenExpiring,
    Diff(Value),
}

fn tap_of(inner: Tap, notices: mpsc::Sender<Notice>, observed: Arc<Mutex<Observed>>) -> Tap {
    Arc::new(move |signal: &Signal| {
        let notice = match signal {
            Signal::Event(event) if event.name == EVENT => {
                let mut event = event.clone();
                let meta = event.args.pop().unwrap_or_default();
                if !describes(&meta, &event) {
                    let fault = format!("the event at {:?} has the metadata {meta}", event.offset);
                    observed.lock().faults.push(fault);
                }
                return inner(&Signal::Event(event));
            }
            Signal::Event(event) => match (event.name.as_str(), event.args.first()) {
                ("roomcast:token_expiring", _) => Some(Notice::TokenExpiring),
                ("presence", Some(diff)) => Some(Notice::Diff(diff.clone())),
                _ => None,
            },
            Signal::Connected { .. } => Some(Notice::Connected),
            Signal::Disconnected { .. } | Signal::ConnectError { .. } => None,
        };
        inner(signal);
        if let Some(Err(TrySendError::Full(_))) = notice.map(|notice| notices.try_send(notice)) {
            observed
                .lock()
                .faults
                .push("a request never ends".to_owned());
        }
    })
}

/// Whether this is the metadata of an event that a user has published to a chat room.
fn describes(meta: &Value, event: &Event) -> bool {
    meta["offset"].as_str() == event.offset.as_deref()
        && meta["origin"] == "client"
        && meta["sender"]["identity"].is_string()
        && meta["rooms"][0].is_string()
}

/// Reacts to the notices of one client.
struct Page {
    user: User,
    client: Client,
    observed: Arc<Mutex<Observed>>,
}

impl Page {
    async fn run(self, mut inbox: mpsc::Receiver<Notice>) {
        while let Some(notice) = inbox.recv().await {
            match notice {
                Notice::Connected => self.subscribe().await,
                Notice::TokenExpiring => {
                    let is_renewed = self.ask("token", vec![self.user.token()]).await.is_some();
                    self.observed.lock().renewals += u64::from(is_renewed);
                }
                Notice::Diff(diff) => {
                    if !self.read_presence(&diff) {
                        self.subscribe().await;
                    }
                }
            }
        }
    }

    /// Subscribes to the watched room, from the last offset if there is one.
    async fn subscribe(&self) {
        let Some(room) = &self.user.watches else {
            return;
        };
        let after = self.observed.lock().presence.offset();
        let args = vec![json!(room), json!({ "after": after })];
        if let Some(reply) = self.ask("presence", args).await
            && !self.read_presence(&reply)
        {
            let fault = format!("presence after {after:?} is acknowledged with {reply}");
            self.observed.lock().faults.push(fault);
        }
    }

    /// Returns false if the client must subscribe again.
    fn read_presence(&self, message: &Value) -> bool {
        let mut observed = self.observed.lock();
        observed.presence.read(message).unwrap_or_else(|fault| {
            observed.faults.push(fault);
            true
        })
    }

    /// Repeats a request after temporary failures. Returns `None` if it is rejected permanently.
    async fn ask(&self, event: &str, args: Vec<Value>) -> Option<Value> {
        let mut state = self.client.watch();
        loop {
            state.wait_for(|state| state.connected).await.ok()?;
            match self.client.ask(event, args.clone(), ASK_WAIT).await {
                Ok(reply) => return Some(reply.0),
                Err(AskError::Call(_)) => {}
                Err(AskError::Refused(code)) if is_temporary(&code) => {}
                // The token has expired during the retries, and the reconnect had a newer one.
                Err(AskError::Refused(code)) if code == "token_expired" => return None,
                Err(error) => {
                    self.observed
                        .lock()
                        .faults
                        .push(format!("{event}: {error}"));
                    return None;
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}
