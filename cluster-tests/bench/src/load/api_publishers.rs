//! Publishers that use a node's API port, over gRPC or HTTP.

use std::io;
use std::net::SocketAddr;

use bytes::Bytes;
use roomcast_proto::api::api_client::ApiClient;
use roomcast_proto::api::{Event, PublishBatchRequest, PublishRequest, Target};
use serde_json::json;
use tonic::transport::{Channel, Endpoint};

use super::api::Api;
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

/// Posts to `/v1/publish` on its own persistent connection.
pub(crate) struct HttpPublisher {
    api: Api,
    body: Bytes,
}

impl HttpPublisher {
    pub(crate) fn new(addr: SocketAddr) -> Self {
        let args = ["x".repeat(PAYLOAD_BYTES)];
        let body = json!({ "rooms": [ROOM], "event": "m", "args": args });
        Self {
            api: Api::new(addr),
            body: body.to_string().into(),
        }
    }
}

impl Publishing for HttpPublisher {
    async fn publish(&mut self) -> io::Result<()> {
        let body = Some(self.body.clone());
        self.api.call("/v1/publish", body).await.map(drop)
    }
}
