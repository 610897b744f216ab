//! The tests' stand-in for the layers above Raft.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock, Weak};

use async_trait::async_trait;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use prost::Message;
use roomcast_proto::peer as pb;
use roomcast_proto::peer::follow_effects_response::Step;
use roomcast_types::ids::{GroupId, NodeId};
use tonic::Status;

use super::Memory;
use crate::peers::{
    BackendStream, BackendsStream, EffectsStream, PeerHandler, PieceStream, ProposeStream,
    UpgradeStream,
};
use crate::{Consensus, StatusReports};

/// Large pages have several pieces, so that the rate limit can hold back their end.
const PIECE_BYTES: usize = 256 * 1024;

/// A peer handler that echoes lease renewals, and sends every command to each gateway.
#[derive(Default)]
pub(crate) struct HigherLayers(pub(super) OnceLock<Weak<Replicas>>);

/// A started member, and the state of each group.
pub(super) struct Replicas(pub(super) Consensus, pub(super) Vec<Arc<Memory>>);

/// The commands between two entries. With `after` 0, they replace the gateway's state.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct TestPage {
    #[prost(uint64, tag = "1")]
    pub(crate) after: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) through: u64,
    #[prost(btree_map = "uint64, bytes", tag = "3")]
    pub(crate) commands: BTreeMap<u64, Vec<u8>>,
}

/// The stream of one group to one gateway.
struct Feed {
    reports: StatusReports,
    state: Arc<Memory>,
    consensus: Consensus,
    sent: u64,
    pieces: VecDeque<Vec<u8>>,
}

impl Feed {
    async fn next(&mut self) -> Result<Step, Status> {
        let mut applied = self.reports.applied();
        loop {
            if let Some(standing) = self.reports.due()? {
                return Ok(Step::Standing(standing));
            }
            if let Some(data) = self.pieces.pop_front() {
                self.consensus.peers().bulk.take(data.len()).await;
                let (data, more) = (data.into(), !self.pieces.is_empty());
                return Ok(Step::Page(pb::Piece { data, more }));
            }
            let through = *applied.borrow_and_update();
            if through > self.sent {
                self.queue_page(through);
                continue;
            }
            let is_open = tokio::select! {
                changed = applied.changed() => changed.is_ok(),
                is_open = self.reports.wait() => is_open,
            };
            if !is_open {
                return Err(Status::unavailable("this node is shutting down"));
            }
        }
    }

    fn queue_page(&mut self, through: u64) {
        let after = std::mem::replace(&mut self.sent, through);
        let all = self.state.commands.lock();
        let new = all.iter().filter(|it| after < it.0 && it.0 <= through);
        let commands = new.map(|(index, it)| (*index, it.to_vec())).collect();
        let page = TestPage {
            after,
            through,
            commands,
        };
        let page = page.encode_to_vec();
        self.pieces = page.chunks(PIECE_BYTES).map(Vec::from).collect();
    }
}

fn unserved<T>() -> Result<T, Status> {
    Err(Status::unimplemented("the tests do not serve this request"))
}

#[async_trait]
impl PeerHandler for HigherLayers {
    async fn on_propose(
        &self,
        _: NodeId,
        _: GroupId,
        _: BoxStream<'static, Result<pb::ProposeRequest, Status>>,
    ) -> Result<ProposeStream, Status> {
        unserved()
    }

    async fn on_renew(
        &self,
        from: NodeId,
        request: pb::RenewRequest,
    ) -> Result<pb::RenewResponse, Status> {
        let lease = pb::Lease {
            group: 0,
            incarnation: from,
            applied: 0,
        };
        let renewed = request.leases.into_iter().chain([lease]).collect();
        Ok(pb::RenewResponse {
            renewed,
            ..pb::RenewResponse::default()
        })
    }

    async fn on_admit(&self, _: pb::AdmitRequest) -> Result<pb::AdmitResponse, Status> {
        unserved()
    }

    async fn on_change_members(
        &self,
        _: NodeId,
        _: pb::ChangeMembersRequest,
    ) -> Result<pb::ChangeMembersResponse, Status> {
        unserved()
    }

    async fn on_relay(
        &self,
        _: NodeId,
        _: BoxStream<'static, Result<pb::RelayRequest, Status>>,
    ) -> Result<pb::RelayResponse, Status> {
        unserved()
    }

    async fn on_forward(
        &self,
        _: NodeId,
        _: pb::ForwardRequest,
    ) -> Result<pb::ForwardResponse, Status> {
        unserved()
    }

    async fn on_upgrade(
        &self,
        _: NodeId,
        _: String,
        _: BoxStream<'static, Result<pb::UpgradeRequest, Status>>,
    ) -> Result<UpgradeStream, Status> {
        unserved()
    }

    async fn on_backends(
        &self,
        _: NodeId,
        _: BoxStream<'static, Result<pb::BackendsSeen, Status>>,
    ) -> Result<BackendsStream, Status> {
        unserved()
    }

    async fn on_serve_backend(
        &self,
        _: NodeId,
        _: String,
        _: BoxStream<'static, Result<pb::BackendRequest, Status>>,
    ) -> Result<BackendStream, Status> {
        unserved()
    }

    async fn on_follow_effects(
        &self,
        _: NodeId,
        first: pb::FollowEffectsRequest,
        _: BoxStream<'static, Result<pb::FollowEffectsRequest, Status>>,
    ) -> Result<EffectsStream, Status> {
        let started = self.0.get().and_then(Weak::upgrade);
        let started = started.ok_or_else(|| Status::unavailable("this node is starting"))?;
        let Replicas(consensus, states) = &*started;
        let state = Arc::clone(&states[first.group as usize]);
        if first.applied == 0 && *state.rejects_starts.lock() {
            return Err(Status::unavailable("the group waits for its bootstrap"));
        }
        let reports = consensus.status_reports(first.group, first.applied, first.has_fallback);
        let feed = Feed {
            reports: reports.await?,
            state,
            consensus: consensus.clone(),
            sent: first.applied,
            pieces: VecDeque::new(),
        };
        let steps = stream::try_unfold(feed, |mut feed| async move {
            let step = Some(feed.next().await?);
            Ok(Some((pb::FollowEffectsResponse { step }, feed)))
        });
        Ok(steps.boxed())
    }

    async fn on_query(&self, _: pb::QueryRequest) -> Result<PieceStream, Status> {
        unserved()
    }

    async fn on_read_events(
        &self,
        _: NodeId,
        _: pb::ReadEventsRequest,
        _: BoxStream<'static, Result<pb::ReadEventsRequest, Status>>,
    ) -> Result<PieceStream, Status> {
        unserved()
    }

    async fn on_grant(&self, _: pb::GrantRequest) -> Result<pb::GrantResponse, Status> {
        unserved()
    }

    async fn on_ask(&self, _: NodeId, _: pb::AskRequest) -> Result<pb::AskResponse, Status> {
        unserved()
    }

    async fn on_measure_state(&self) -> Result<pb::MeasureStateResponse, Status> {
        unserved()
    }
}
