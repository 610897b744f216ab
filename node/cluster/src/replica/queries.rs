//! Runs a query of the whole state: on this node if it has a replica, otherwise on another node
//! (docs/internals/design.md, "Reads").
//!
//! A query never reads the past: a member waits until it has applied everything that the gateway
//! has seen in updates or in earlier results. For a resume, the position of the query for the
//! session counts as the client's arrival.
//!
//! Queries cannot starve each other. Each kind has 32 slots per gateway and group. A member runs
//! the queries whose work is not bounded by a page on a separate thread, one at a time per group.
//! That includes a list that may visit over 8,192 rooms or sockets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use roomcast_platform::edge::{self, is_planted};
use roomcast_platform::limiter::{Limiter, NamespaceKey, table};
use roomcast_platform::memory::Pool;
use roomcast_platform::metrics;
use roomcast_proto::peer::QueryRequest;
use roomcast_raft::peers::Class;
use roomcast_state::queries::{self, Query};
use roomcast_state::thin::LocalState;
use roomcast_types::ids::{NodeId, Position};
use roomcast_types::limits;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status};

use super::Replica;
use super::history::History;
use super::remote::{ReadFailure, SILENCE_MAX, Wait, in_task, shutting_down};

/// How long a replica may be silent during a slow query. Its pieces share the connection for bulk
/// data with snapshots, and a second attempt would repeat much work.
const SLOW_SILENCE_MAX: Duration = Duration::from_secs(20);

/// Runs the queries of one group.
#[derive(Debug)]
pub(crate) struct Queries {
    replica: Arc<Replica>,
    history: Arc<History>,
    /// The slots of each kind of query, so that no kind and no namespace can starve another.
    slots: Mutex<BTreeMap<Option<u8>, Arc<Limiter<NamespaceKey>>>>,
    /// Lets the unpaged queries of all gateways occupy at most one thread of this replica.
    unpaged: Arc<Semaphore>,
    /// Lets the long scans of all callers occupy at most one further thread.
    scans: Arc<Semaphore>,
    /// The latest entry that a result has reflected, and the replica's count of restores then.
    seen: Mutex<(u64, u64)>,
}

impl Queries {
    pub(crate) fn new(replica: Arc<Replica>, history: Arc<History>) -> Self {
        Self {
            replica,
            history,
            slots: Mutex::default(),
            unpaged: Arc::new(Semaphore::new(1)),
            scans: Arc::new(Semaphore::new(1)),
            seen: Mutex::default(),
        }
    }

    /// Like [`Self::run_for`], within the node's own share.
    pub(crate) async fn run<Q: Query<Output: 'static> + 'static>(
        self: &Arc<Self>,
        query: Q,
        wait: Wait,
    ) -> Result<(Position, Q::Output), ReadFailure> {
        self.run_for("", query, wait).await
    }

    /// Returns a query's result, and the position of the state that it was read from. That state
    /// has everything that this node has applied, and everything that earlier results had.
    pub(crate) async fn run_for<Q: Query + 'static>(
        self: &Arc<Self>,
        namespace: &str,
        query: Q,
        wait: Wait,
    ) -> Result<(Position, Q::Output), ReadFailure>
    where
        Q::Output: 'static,
    {
        let turn = match queries::may_scan::<Q>() {
            true => self.scan_turn(&query.encode()).await,
            false => None,
        };
        if let Some(view) = self.replica.whole_view() {
            let needs_thread = Q::IS_SLOW || turn.is_some();
            let run = move || {
                let _turn = turn;
                (view.position(), query.run(&view))
            };
            return match needs_thread {
                true => edge::spawn_blocking(run)
                    .await
                    .or(Err(ReadFailure::Unavailable)),
                false => Ok(run()),
            };
        }
        let restores = self.replica.restores();
        let response = Arc::clone(self)
            .send(namespace.to_owned(), query.encode(), wait)
            .await;
        let response = response.or(Err(ReadFailure::Unavailable))??;
        let (position, output) = Q::decode(&response).map_err(|error| {
            tracing::warn!(%error, "a replica's response to a query cannot be decoded");
            ReadFailure::Unavailable
        })?;
        let mut seen = self.seen.lock();
        *seen = (restores, position.index).max(*seen);
        Ok((position, output))
    }

    /// Asks one replica after the other.
    fn send(
        self: Arc<Self>,
        namespace: String,
        query: Bytes,
        wait: Wait,
    ) -> AbortOnDropHandle<Result<Bytes, ReadFailure>> {
        in_task(async move {
            let (consensus, group) = (&self.history.consensus, self.history.group);
            let slots = self.slots_of(&query);
            let owner = NamespaceKey::new(&namespace);
            let turn = wait.for_turn(limits::GATEWAY_QUERY_DEADLINE, slots.reserve(&owner, 1));
            let Ok(_turn) = turn.await else {
                metrics::gateway_queries("overloaded").increment(1);
                return Err(ReadFailure::Overloaded);
            };
            let nodes = consensus.replicas_to_read(group);
            // A sole replica is asked twice, because the connection to it may just have broken.
            let attempts = nodes.len().max(2);
            // The simulation also starts at the second replica, which may be behind the gateway.
            let skipped = 1 - edge::tuned("reads_from_source", 1) as usize;
            for &node in nodes.iter().cycle().skip(skipped).take(attempts) {
                match self.send_to(node, query.clone()).await {
                    Ok(response) => {
                        metrics::gateway_queries("done").increment(1);
                        return Ok(response);
                    }
                    Err(status) => {
                        tracing::debug!(group, node, %status, "a query has failed");
                        // A sole replica may still be working on a slow query.
                        let is_late = status.code() == Code::DeadlineExceeded;
                        if is_late && nodes.len() == 1 && queries::is_slow(&query) {
                            break;
                        }
                    }
                }
            }
            metrics::gateway_queries("failed").increment(1);
            Err(ReadFailure::Unavailable)
        })
    }

    fn slots_of(&self, query: &[u8]) -> Arc<Limiter<NamespaceKey>> {
        let new = || table::GATEWAY_QUERIES.limiter();
        let (kind, mut slots) = (query.first().copied(), self.slots.lock());
        Arc::clone(slots.entry(kind).or_insert_with(new))
    }

    async fn send_to(&self, node: NodeId, query: Bytes) -> Result<Bytes, Status> {
        let (class, limit) = match queries::is_slow(&query) {
            true => (Class::Bulk, SLOW_SILENCE_MAX),
            false => (Class::Read, SILENCE_MAX),
        };
        let peers = self.history.consensus.peers();
        let mut client = peers.try_client(node, class)?;
        let request = QueryRequest {
            header: Some(peers.header(node)),
            group: self.history.group,
            log_id: self.replica.numbering().log_id(),
            index_min: self.index_min(),
            query,
        };
        let receiver = &self.history.receiver;
        receiver.receive(node, limit, client.query(request)).await
    }

    fn index_min(&self) -> u64 {
        if is_planted("gateway-reads-stale-replica") {
            return 0;
        }
        let applied = self.replica.with_state(LocalState::position).index;
        // A restore can replace the log by a shorter one.
        let current = (self.replica.restores(), applied);
        current.max(*self.seen.lock()).1
    }

    /// Waits for the thread of long scans, if an encoded query needs it.
    async fn scan_turn(&self, query: &[u8]) -> Option<OwnedSemaphorePermit> {
        let is_long = |it: &LocalState| {
            it.whole()
                .is_some_and(|it| queries::is_long_scan(it, query))
        };
        self.replica.with_state(is_long).then_some(())?;
        Arc::clone(&self.scans).acquire_owned().await.ok()
    }

    /// Responds to a gateway's query.
    pub(crate) async fn respond(self: Arc<Self>, request: QueryRequest) -> Result<Bytes, Status> {
        // A backup's state would block the pool for its whole transfer.
        if queries::is_slow(&request.query) {
            return self.run_for_peer(request).await;
        }
        let pool = &self.history.consensus.peers().memory.reads;
        let gateway = request.header.as_ref().map_or(0, |header| header.from);
        reserved(pool, gateway, || self.run_for_peer(request.clone())).await
    }

    async fn run_for_peer(&self, request: QueryRequest) -> Result<Bytes, Status> {
        self.history.reaches_for_peer(request.index_min).await?;
        let is_unpaged = queries::is_unpaged(&request.query);
        let turn = match is_unpaged && !queries::is_slow(&request.query) {
            true => Arc::clone(&self.unpaged).acquire_owned().await.ok(),
            false => self.scan_turn(&request.query).await,
        };
        let needs_thread = is_unpaged || turn.is_some();
        let view = self.replica.whole_view();
        let view = view.filter(|view| view.numbering().log_id() == request.log_id);
        let view =
            view.ok_or_else(|| Status::unavailable("this node has no replica of that log"))?;
        let index = view.position().index;
        let respond = move || {
            // The work goes on if the gateway cancels its request, so the work holds the turn.
            let _turn = turn;
            queries::respond(&view, &request.query)
        };
        let response = match needs_thread {
            true => edge::spawn_blocking(respond).await,
            false => Ok(respond()),
        };
        let response = response.map_err(|_| shutting_down())?;
        let response = response.map_err(|error| Status::invalid_argument(error.to_string()))?;
        // The gateway may next read the entries that the result names.
        self.history.reaches_for_peer(index).await?;
        Ok(response)
    }
}

/// Runs a query, and reserves a large result until it is sent. Only the result tells its size. If
/// it does not fit, it is dropped, and the query runs once more after the memory is granted.
async fn reserved<F: Future<Output = Result<Bytes, Status>>>(
    pool: &Arc<Pool>,
    gateway: NodeId,
    run: impl Fn() -> F,
) -> Result<Bytes, Status> {
    let result = run().await?;
    let bytes = result.len();
    if bytes <= limits::UPLOAD_ALLOWANCE_BYTES {
        return Ok(result);
    }
    let owner = format!("queries of node {gateway}");
    if let Some(memory) = pool.try_reserve(&owner, bytes) {
        return Ok(memory.attach(result));
    }
    drop(result);
    let mut memory = pool.reserve(&owner, bytes).await;
    let result = run().await?;
    memory.resize(result.len());
    Ok(memory.attach(result))
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_large_query_results_wait_for_memory() {
        let pool = Pool::new(&table::READS, 100_000);
        let query = |bytes: usize| reserved(&pool, 1, move || ready(Ok(vec![0_u8; bytes].into())));
        let first = query(100_000).await.unwrap();
        let mut second = Box::pin(query(50_000));
        assert!(second.as_mut().now_or_never().is_none());
        assert!(query(100).now_or_never().is_some());
        drop(first);
        let second = second.await.unwrap();
        assert_eq!((second.len(), pool.used()), (50_000, 50_000));
    }
}
