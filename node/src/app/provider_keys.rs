//! Keeps copies of the identity providers' keys on disk, and shares them between nodes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::join_all;
use roomcast_cluster::{ApiRequestHandler, Cluster};
use roomcast_platform::files::{SmallFiles, read_json};
use roomcast_proto::peer::AskResponse;
use roomcast_types::limits::ASK_ALL_TIMEOUT;
use tokio::time::{sleep, timeout};
use xxhash_rust::xxh3::xxh3_64;

use super::clients::ClientAccess;
use crate::auth::tokens::{FoundCopies, KeyCopy, KeyStore};

/// The request for a node's copies. Only the peer port serves it.
const PATH: &str = "/peer/provider-keys";
/// A slow disk delays the next fetch by at most this time.
const DISK_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a search waits for this node to reach its cluster.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(10);
const CLUSTER_POLL: Duration = Duration::from_millis(100);

/// This node's data directory and the cluster's other members.
pub(super) struct DiskAndPeers {
    cluster: Arc<Cluster>,
}

impl DiskAndPeers {
    pub(super) fn new(cluster: &Arc<Cluster>) -> Self {
        Self {
            cluster: Arc::clone(cluster),
        }
    }

    /// Calls `access` with the directory and the name of an issuer's file. Logs a failure.
    async fn with_file<T: Send + 'static>(
        &self,
        issuer: &str,
        access: impl FnOnce(&SmallFiles, &str) -> io::Result<T> + Send + 'static,
    ) -> Option<T> {
        // A gateway has no data directory.
        let writes = self.cluster.consensus().directory_writes()?;
        let files = self.cluster.consensus().small_files()?;
        let name = format!("provider-keys-{:016x}.json", xxh3_64(issuer.as_bytes()));
        let task = writes.run(move || access(&files, &name));
        let error = match timeout(DISK_TIMEOUT, task).await {
            Ok(Ok(value)) => return Some(value),
            Ok(Err(error)) => error,
            Err(_) => io::ErrorKind::TimedOut.into(),
        };
        if error.kind() != io::ErrorKind::NotFound && !writes.is_closed() {
            tracing::warn!(issuer, %error, "cannot use the disk copy of a token provider's keys");
        }
        None
    }
}

#[async_trait]
impl KeyStore for DiskAndPeers {
    async fn save(&self, copy: KeyCopy) {
        let issuer = copy.issuer.clone();
        let write = move |files: &SmallFiles, name: &str| files.replace(name, &copy);
        self.with_file(&issuer, write).await;
    }

    async fn load(&self, issuer: &str) -> Option<KeyCopy> {
        let read = |files: &SmallFiles, name: &str| read_json(files.dir(), name);
        self.with_file(issuer, read).await
    }

    async fn ask_peers(&self) -> FoundCopies {
        let cluster = &self.cluster;
        // A node that has just started may not know or reach its peers yet.
        let connected = timeout(CLUSTER_TIMEOUT, async {
            while cluster.ready().is_err() {
                sleep(CLUSTER_POLL).await;
            }
        });
        let is_partial = connected.await.is_err();
        let members = cluster.consensus().members().into_iter();
        let requests = members
            .filter(|member| member.id != cluster.consensus().node_id())
            .map(|member| {
                roomcast_cluster::request_node(
                    cluster.consensus(),
                    member.id,
                    PATH.to_owned(),
                    None,
                    ASK_ALL_TIMEOUT,
                )
            });
        let mut copies = Vec::new();
        for response in join_all(requests).await {
            // A node that does not respond gets the keys from the others when it returns.
            let body = response.ok().map(|it| it.body).unwrap_or_default();
            copies.extend(serde_json::from_slice::<Vec<KeyCopy>>(&body).unwrap_or_default());
        }
        FoundCopies { copies, is_partial }
    }
}

/// Sends this node's copies to other nodes, and passes all other requests to `next`.
pub(super) struct Responder<H> {
    pub(super) clients: Arc<ClientAccess>,
    pub(super) next: H,
}

#[async_trait]
impl<H: ApiRequestHandler> ApiRequestHandler for Responder<H> {
    async fn respond(&self, path: String, body: Option<Bytes>) -> AskResponse {
        if path != PATH {
            return self.next.respond(path, body).await;
        }
        let body = serde_json::to_vec(&self.clients.key_copies()).expect("copies are JSON");
        AskResponse {
            status: 200,
            content_type: "application/json".to_owned(),
            body: body.into(),
        }
    }
}
