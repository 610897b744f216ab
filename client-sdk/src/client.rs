//! [`Client`]: one connection to any node of a cluster, and the namespaces on it.

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;
use roomcast_proto::socketio::Namespace;
use serde_json::{Map, Value};
use tokio::sync::{mpsc, oneshot};

use crate::auth::{Auth, RetryPolicy, Source};
use crate::connection::{Action, ClientHandle, Command, Connection, Shared};
use crate::endpoint::{Endpoint, EndpointList};
use crate::error::ClientError;
use crate::options::{ClientOptions, SocketOptions};
use crate::socket::{Inbox, Socket};
use crate::socket_core::{SocketCore, SocketParts};
use crate::tls::Tls;
use crate::transport::{Connector, Dialer, Transport, Transports};

/// Capacity of the command channel to the connection task.
const COMMANDS_MAX: usize = 16;

/// A connection to a cluster, on which namespaces are multiplexed.
///
/// The connection opens when the first socket is created and reconnects automatically. Dropping the
/// client and all of its sockets and subscriptions closes the connection, but the sessions remain
/// and can be resumed from a checkpoint. [`Client::close`] ends the sessions.
#[derive(Debug, Clone)]
pub struct Client {
    /// Shared with sockets and inboxes.
    handle: Arc<ClientHandle>,
}

/// Configures a [`Client`]. [`Client::builder`] creates it.
#[derive(Debug, Clone)]
#[must_use]
pub struct ClientBuilder {
    endpoints: Vec<String>,
    options: ClientOptions,
    tls: Tls,
    transports: Transports,
}

impl ClientBuilder {
    /// Sets the timeouts, limits, query and headers.
    pub fn options(mut self, options: ClientOptions) -> Self {
        self.options = options;
        self
    }

    /// Sets the trusted certificate authorities.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = tls;
        self
    }

    /// Selects the transports. The default is WebSocket.
    pub fn transports(mut self, transports: Transports) -> Self {
        self.transports = transports;
        self
    }

    /// Creates the client, without connecting yet. This must be called inside a tokio runtime.
    /// The client closes when that runtime shuts down.
    ///
    /// # Errors
    /// [`ClientError::NoEndpoint`], [`ClientError::Endpoint`].
    pub fn build(self) -> Result<Client, ClientError> {
        let Self {
            endpoints,
            options,
            tls,
            transports,
        } = self;
        let endpoints = endpoints
            .iter()
            .map(|endpoint| endpoint.parse())
            .collect::<Result<Vec<Endpoint>, ClientError>>()?;
        let endpoints = EndpointList::new(endpoints, options.order)?;
        let (commands, received) = mpsc::channel(COMMANDS_MAX);
        let headers: HeaderMap = options.headers.iter().cloned().collect();
        let shared = Arc::new(Shared {
            headers: Arc::new(Mutex::new(headers)),
            ..Shared::default()
        });
        let connector = Connector {
            dialer: Arc::new(Dialer::new(&options, shared.headers.clone(), tls)),
            transports,
            negotiated: shared.negotiated.clone(),
        };
        let retry_policy = RetryPolicy {
            timeout: options.connect_timeout,
            backoff: options.backoff,
        };
        let connection = Connection::new(connector, options, endpoints, shared.clone(), received);
        // The task ends when the last handle is dropped.
        drop(tokio::spawn(connection.run()));
        let handle = Arc::new(ClientHandle {
            commands,
            shared,
            retry_policy,
        });
        Ok(Client { handle })
    }
}

impl Client {
    /// Starts to configure a client. An endpoint is any node or load balancer, as
    /// `wss://host:port[/path/]` or, without TLS, `ws://`.
    pub fn builder<E: AsRef<str>>(endpoints: impl IntoIterator<Item = E>) -> ClientBuilder {
        let owned = |endpoint: E| endpoint.as_ref().to_owned();
        ClientBuilder {
            endpoints: endpoints.into_iter().map(owned).collect(),
            options: ClientOptions::default(),
            tls: Tls::new(),
            transports: Transports::default(),
        }
    }

    /// Creates the socket for a namespace and starts connecting it.
    ///
    /// Unlike a [`Subscription`](crate::Subscription), its [`Inbox`] joins no rooms and reports no
    /// gaps: it yields events and changes of the state as they arrive.
    ///
    /// A client has one socket per namespace. After [`Socket::disconnect`], use [`Socket::connect`]
    /// to connect it again.
    ///
    /// # Errors
    /// [`ClientError::Namespace`], [`ClientError::NamespaceInUse`], [`ClientError::AuthNotObject`],
    /// [`ClientError::Closed`].
    pub fn socket(
        &self,
        namespace: &str,
        options: SocketOptions,
    ) -> Result<(Socket, Inbox), ClientError> {
        self.socket_as(Auth::from(Value::Object(Map::new())), namespace, options)
    }

    /// Like [`Client::socket`], with a token or other credentials. They override fields of the same
    /// name in [`SocketOptions::auth`].
    ///
    /// # Errors
    /// See [`Client::socket`].
    pub fn socket_as(
        &self,
        auth: Auth,
        namespace: &str,
        mut options: SocketOptions,
    ) -> Result<(Socket, Inbox), ClientError> {
        if self.handle.commands.is_closed() {
            return Err(ClientError::Closed);
        }
        let refused = || ClientError::Namespace(namespace.to_owned());
        let namespace = match Namespace::new(namespace) {
            Ok(name) if !name.contains('?') => name,
            _ => return Err(refused()),
        };
        let Value::Object(mut fixed) = options.auth.take() else {
            return Err(ClientError::AuthNotObject);
        };
        let provider = match auth.0 {
            Source::Fixed(Value::Object(more)) => {
                fixed.extend(more);
                None
            }
            Source::Fixed(_) => return Err(ClientError::AuthNotObject),
            Source::Provider(provider) => Some(provider),
        };
        let shared = &self.handle.shared;
        let mut sockets = shared.sockets.lock();
        if sockets
            .iter()
            .any(|socket| *socket.namespace() == namespace)
        {
            return Err(ClientError::NamespaceInUse(namespace.to_string()));
        }
        let core = Arc::new(SocketCore::new(SocketParts {
            namespace,
            auth: fixed,
            provider,
            retry_policy: self.handle.retry_policy,
            options,
            wake: shared.wake.clone(),
            negotiated: shared.negotiated.clone(),
        }));
        sockets.push(core.clone());
        drop(sockets);
        shared.wake.notify_one();
        let socket = Socket::new(core.clone(), self.handle.clone());
        Ok((socket, Inbox::new(core, self.handle.clone())))
    }

    /// Sets a handshake request header for all later connection attempts, for example a fresh
    /// `authorization` token for a proxy.
    pub fn set_header(&self, name: HeaderName, value: HeaderValue) {
        self.handle.shared.headers.lock().insert(name, value);
    }

    /// Sends queued packets, ends the sessions in all namespaces and closes the connection, within
    /// 2 s. Each subscription ends after its remaining items.
    pub async fn close(&self) {
        self.command(Action::Close).await;
    }

    /// Like [`Client::close`], but the sessions remain, so that the next process can resume them.
    pub async fn suspend(&self) {
        self.command(Action::Suspend).await;
    }

    /// The transport in use; `None` while there is no connection.
    pub fn transport(&self) -> Option<Transport> {
        self.handle.shared.negotiated.transport()
    }

    /// The error of the most recent failed connection attempt, if any.
    pub fn last_error(&self) -> Option<String> {
        self.handle.shared.last_error.lock().clone()
    }

    async fn command(&self, action: Action) {
        let (done, is_done) = oneshot::channel();
        let command = Command { action, done };
        // If the task has ended, the command has nothing left to change.
        if self.handle.commands.send(command).await.is_ok() {
            drop(is_done.await);
        }
    }

    /// Drops the connection without a close handshake, and reconnects as after any loss. Use it to
    /// test how an application recovers.
    pub async fn cut(&self) {
        self.command(Action::Cut).await;
    }
}
