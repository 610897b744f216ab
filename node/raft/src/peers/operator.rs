//! An operator's calls to a peer port, and the permission to create a cluster that they give.

use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use roomcast_platform::tls::MemberTls;
use roomcast_proto::peer as pb;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::contacts::root_cause;
use super::dial::{connect_lazily, peer_client};

/// How long one call allows a bootstrap. The operator repeats the call every second, and an
/// abandoned command must not create a cluster much later.
const CREATION_ALLOWED_FOR: Duration = Duration::from_secs(10);

/// When an operator last allowed this node to bootstrap a cluster.
#[derive(Debug, Default)]
pub(crate) struct Creation(Mutex<Option<Instant>>);

impl Creation {
    pub(super) fn allow(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    pub(crate) fn is_allowed(&self) -> bool {
        let allowed = *self.0.lock();
        allowed.is_some_and(|at| at.elapsed() < CREATION_ALLOWED_FOR)
    }
}

/// The connection of a caller that has the cluster's secret, but is not a node. Each error is a
/// line that starts with the address.
#[derive(Debug, Clone)]
pub struct OperatorLink {
    address: String,
    /// `None` if the address is not valid.
    channel: Option<Channel>,
}

impl OperatorLink {
    /// Connects at the first call, and again after a failure.
    #[must_use]
    pub fn new(address: String, tls: &MemberTls) -> Self {
        let channel = connect_lazily(&address, tls);
        Self { address, channel }
    }

    /// The address of the peer port.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Allows the node to bootstrap a cluster in the next seconds, if its disk is empty.
    ///
    /// # Errors
    /// If the node does not respond `within` this time.
    pub async fn allow_creation(&self, within: Duration) -> Result<(), String> {
        let mut client = peer_client(self.channel()?);
        let call = client.create(pb::CreateRequest {});
        self.finish(within, call).await.map(drop)
    }

    /// Sends a request to the handler of [`super::PeerHandler::on_ask`].
    ///
    /// # Errors
    /// If the node has no cluster, or does not respond `within` this time.
    pub async fn ask(&self, path: &str, body: Bytes, within: Duration) -> Result<Bytes, String> {
        let mut client = peer_client(self.channel()?);
        let call = client.operate(pb::AskRequest {
            header: None,
            path: path.to_owned(),
            body: Some(body),
        });
        Ok(self.finish(within, call).await?.body)
    }

    fn channel(&self) -> Result<Channel, String> {
        let invalid = || format!("{}: the address is not valid", self.address);
        self.channel.clone().ok_or_else(invalid)
    }

    async fn finish<T>(
        &self,
        within: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, String> {
        let reason = match timeout(within, call).await {
            Ok(Ok(response)) => return Ok(response.into_inner()),
            Ok(Err(status)) => root_cause(&status),
            Err(_) => "the request timed out".to_owned(),
        };
        Err(format!("{}: {reason}", self.address))
    }
}
