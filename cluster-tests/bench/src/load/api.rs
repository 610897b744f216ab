//! Publishers that use a node's API port, over gRPC or HTTP.

use std::io;
use std::net::SocketAddr;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use roomcast_cluster_tests::credentials::Credentials;
use roomcast_proto::api::api_client::ApiClient;
use roomcast_proto::api::{Event, PublishBatchRequest, PublishRequest, Target};
use serde_json::json;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tonic::transport::{Channel, Endpoint};

use super::publishers::{PAYLOAD_BYTES, Publishing};

/// A room without members.
const ROOM: &str = "nobody";

/// Calls `Publish`, or `PublishBatch` with several events each.
#[derive(Debug, Clone)]
pub(crate) struct GrpcPublisher {
    client: ApiClient<Channel>,
    batch: usize,
}

impl GrpcPublisher {
    /// Opens a connection, which clones of the publisher share.
    ///
    /// # Errors
    /// When the connection fails.
    pub(crate) async fn connect(addr: SocketAddr, batch: usize) -> io::Result<Self> {
        let endpoint = Endpoint::from_shared(format!("http://{addr}")).map_err(io::Error::other)?;
        let channel = endpoint.connect().await.map_err(io::Error::other)?;
        let client = ApiClient::new(channel);
        Ok(Self { client, batch })
    }
}

impl Publishing for GrpcPublisher {
    async fn publish(&mut self) -> io::Result<()> {
        if self.batch == 1 {
            let published = self.client.publish(request()).await;
            return published.map(drop).map_err(io::Error::other);
        }
        let publishes = (0..self.batch).map(|_| request()).collect();
        let batch = PublishBatchRequest { publishes };
        let answer = self.client.publish_batch(batch).await;
        let outcomes = answer.map_err(io::Error::other)?.into_inner().outcomes;
        use roomcast_proto::api::publish_batch_response::outcome::Outcome;
        let published = |outcome: Option<&Outcome>| matches!(outcome, Some(Outcome::Published(_)));
        match outcomes.iter().all(|of| published(of.outcome.as_ref())) {
            true => Ok(()),
            false => Err(io::Error::other(format!("{outcomes:?}"))),
        }
    }
}

fn request() -> PublishRequest {
    PublishRequest {
        target: Some(Target {
            rooms: vec![ROOM.to_owned()],
            ..Target::default()
        }),
        event: Some(Event {
            name: "m".to_owned(),
            args: json!(["x".repeat(PAYLOAD_BYTES)]).to_string(),
            attachments: Vec::new(),
        }),
        ..PublishRequest::default()
    }
}

/// A persistent HTTP connection.
#[derive(Debug)]
pub(crate) struct HttpConnection {
    sender: SendRequest<Full<Bytes>>,
    host: String,
    /// The API token of each request.
    pub(crate) token: Option<String>,
    /// Closes the connection on drop, even while a request is being written.
    _driver: JoinSet<hyper::Result<()>>,
}

impl HttpConnection {
    pub(crate) async fn open(addr: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(addr).await?;
        stream.set_nodelay(true)?;
        Self::over(stream, addr).await
    }

    /// Opens a TLS connection whose requests carry the API token.
    pub(crate) async fn open_with(addr: SocketAddr, credentials: &Credentials) -> io::Result<Self> {
        let mut connection = Self::over(credentials.connect(addr).await?, addr).await?;
        connection.token = Some(credentials.api_token.clone());
        Ok(connection)
    }

    async fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        addr: SocketAddr,
    ) -> io::Result<Self> {
        let shaken = handshake(TokioIo::new(stream)).await;
        let (sender, connection) = shaken.map_err(io::Error::other)?;
        Ok(Self {
            sender,
            host: addr.to_string(),
            token: None,
            _driver: JoinSet::from_iter([connection]),
        })
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.sender.is_closed()
    }

    /// Sends a POST with a JSON body, or a GET. Returns the body of a successful response.
    pub(crate) async fn send(&mut self, path: &str, body: Option<Bytes>) -> io::Result<Bytes> {
        let (status, body) = self.exchange(path, body).await?;
        if status.is_success() {
            return Ok(body);
        }
        let body = String::from_utf8_lossy(&body);
        Err(io::Error::other(format!("{status} {body}")))
    }

    /// Like [`HttpConnection::send`], but returns every response.
    pub(crate) async fn exchange(
        &mut self,
        path: &str,
        body: Option<Bytes>,
    ) -> io::Result<(StatusCode, Bytes)> {
        let mut request = Request::builder();
        if let Some(token) = &self.token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        let request = request
            .method(body.as_ref().map_or(Method::GET, |_| Method::POST))
            .uri(path)
            .header(HOST, &self.host)
            .header(CONTENT_TYPE, "application/json")
            .body(Full::new(body.unwrap_or_default()))
            .map_err(io::Error::other)?;
        self.sender.ready().await.map_err(io::Error::other)?;
        let response = self.sender.send_request(request).await;
        let response = response.map_err(io::Error::other)?;
        let status = response.status();
        let body = response.into_body().collect().await;
        let body = body.map_err(io::Error::other)?.to_bytes();
        Ok((status, body))
    }
}

/// Posts to `/v1/publish` on a persistent connection.
#[derive(Debug)]
pub(crate) struct HttpPublisher {
    connection: HttpConnection,
    body: Bytes,
}

impl HttpPublisher {
    /// Opens a connection.
    ///
    /// # Errors
    /// When the connection fails.
    pub(crate) async fn connect(addr: SocketAddr) -> io::Result<Self> {
        let args = ["x".repeat(PAYLOAD_BYTES)];
        let body = json!({ "rooms": [ROOM], "event": "m", "args": args });
        Ok(Self {
            connection: HttpConnection::open(addr).await?,
            body: body.to_string().into(),
        })
    }
}

impl Publishing for HttpPublisher {
    async fn publish(&mut self) -> io::Result<()> {
        let body = Some(self.body.clone());
        self.connection.send("/v1/publish", body).await.map(drop)
    }
}
