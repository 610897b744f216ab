//! Sends requests to one node's HTTP API, over a pool of persistent connections. Unlike
//! hyper-util's pool, it connects through the `Connector` that the load's sockets use.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use roomcast_cluster_tests::credentials::Endpoint;
use roomcast_load::connector::Connector;
use roomcast_load::rejection::Rejection;
use tokio::task::JoinSet;

pub(crate) struct Api {
    addr: SocketAddr,
    host: String,
    connector: Connector,
    authorization: Option<String>,
    /// At most one connection for each concurrent caller.
    idle: Mutex<Vec<Connection>>,
}

struct Connection {
    sender: SendRequest<Full<Bytes>>,
    /// Closes the connection on drop, even while a request is being written.
    _driver: JoinSet<hyper::Result<()>>,
}

impl Api {
    /// Uses TLS and the API token if the endpoint has credentials.
    pub(crate) fn new(endpoint: impl Into<Endpoint>) -> Self {
        let Endpoint { addr, credentials } = endpoint.into();
        let api = Self {
            addr,
            host: addr.to_string(),
            connector: Connector {
                tls: credentials.as_ref().map(|it| Arc::clone(&it.tls)),
                ..Connector::default()
            },
            authorization: None,
            idle: Mutex::default(),
        };
        match credentials {
            Some(credentials) => api.with_token(&credentials.api_token),
            None => api,
        }
    }

    pub(crate) fn with_token(mut self, token: &str) -> Self {
        self.authorization = Some(format!("Bearer {token}"));
        self
    }

    /// Sends a POST with a JSON body, or a GET. Returns the body of a successful response. Any
    /// other response is a [`Rejection`]. A cancelled call closes its connection.
    pub(crate) async fn call(&self, path: &str, body: Option<Bytes>) -> io::Result<Bytes> {
        let mut request = Request::builder();
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request
            .method(body.as_ref().map_or(Method::GET, |_| Method::POST))
            .uri(path)
            .header(HOST, &self.host)
            .header(CONTENT_TYPE, "application/json")
            .body(Full::new(body.unwrap_or_default()))
            .map_err(io::Error::other)?;
        let mut connection = self.connection().await?;
        let sender = &mut connection.sender;
        sender.ready().await.map_err(broken)?;
        let response = sender.send_request(request).await.map_err(broken)?;
        let status = response.status();
        let body = response.into_body().collect().await;
        let body = body.map_err(broken)?.to_bytes();
        self.idle.lock().push(connection);
        if status.is_success() {
            return Ok(body);
        }
        let body = String::from_utf8_lossy(&body);
        Err(Rejection::Request(format!("{status} {body}")).into())
    }

    /// An idle connection, or a new one.
    async fn connection(&self) -> io::Result<Connection> {
        let idle = std::iter::from_fn(|| self.idle.lock().pop()).find(|it| !it.sender.is_closed());
        if let Some(connection) = idle {
            return Ok(connection);
        }
        let stream = TokioIo::new(self.connector.stream(self.addr).await?);
        let (sender, driver) = handshake(stream).await.map_err(broken)?;
        Ok(Connection {
            sender,
            _driver: JoinSet::from_iter([driver]),
        })
    }
}

fn broken(error: hyper::Error) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, error)
}
