//! Carries the heartbeats of all groups and the lease renewal to a peer in one message.
//!
//! - `call`: the sender's end of the stream.
//! - `serve`: the receiver's end.
//!
//! While that stream is not open, each heartbeat and each renewal is a call of its own.
//!
//! Every 150 ms by default, a node sends each peer one message with the heartbeats of all groups
//! that it leads. Every third message also has its lease renewal. A group that replicates entries
//! needs no heartbeat. The node's other periodic tasks run at the same instants, so that it rarely
//! wakes up.

mod call;
mod serve;
#[cfg(test)]
mod tests;

use std::time::Duration;

use futures_util::stream;
use roomcast_platform::{edge, probe};
use roomcast_proto::peer as pb;
use roomcast_types::ids::NodeId;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};
use tonic::Status;

pub(super) use self::call::HeartbeatStream;
use self::call::Item;
pub(super) use self::serve::serve;
use super::{Class, Peers};

/// How long a message waits for its remaining parts, so that a busy group delays no other.
const LINGER: Duration = Duration::from_millis(5);
/// A later response is ignored. A stream that owes a response for this long is replaced.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// What became of one heartbeat.
#[derive(Debug)]
pub(crate) struct HeartbeatReceipt {
    pub(crate) sent: Instant,
    pub(crate) prev_log_id: Option<pb::LogId>,
    pub(crate) response: Result<pb::AppendResponse, Status>,
}

/// A heartbeat's way back to its group.
#[derive(Debug)]
struct Awaited {
    sent: Instant,
    prev_log_id: Option<pb::LogId>,
    receipts: mpsc::Sender<HeartbeatReceipt>,
}

impl Awaited {
    fn complete(self, response: Result<pb::AppendResponse, Status>) {
        let receipt = HeartbeatReceipt {
            sent: self.sent,
            prev_log_id: self.prev_log_id,
            response,
        };
        // A group that does not read its receipts sends no heartbeats either.
        self.receipts.try_send(receipt).ok();
    }
}

impl Peers {
    /// Sends a heartbeat. Unless the group `wants_response`, a success may have no receipt.
    pub(crate) fn send_heartbeat(
        &self,
        to: NodeId,
        heartbeat: pb::AppendRequest,
        wants_response: bool,
        receipts: mpsc::Sender<HeartbeatReceipt>,
    ) -> Result<(), Status> {
        let awaited = Awaited {
            sent: Instant::now(),
            prev_log_id: heartbeat.prev_log_id,
            receipts,
        };
        if let Some(call) = self.heartbeats.lock().get(&to).filter(|it| it.is_open()) {
            return call.send(Item::Heartbeat(heartbeat, wants_response, awaited));
        }
        let mut client = self.try_client(to, Class::Control)?;
        let mut calls = self.heartbeats.lock();
        if calls.get(&to).is_none_or(HeartbeatStream::has_ended) {
            let call =
                HeartbeatStream::open(client.clone(), self.header(to), self.cadence.interval);
            calls.insert(to, call);
        }
        probe!("heartbeat in a call of its own");
        edge::spawn(timeout(RESPONSE_TIMEOUT, async move {
            let response = async {
                let mut responses = client.append(stream::iter([heartbeat])).await?.into_inner();
                let response = responses.message().await?.ok_or_else(ended)?;
                responses.trailers().await.map(|_| response)
            };
            awaited.complete(response.await);
        }));
        Ok(())
    }

    /// Renews this node's leases at a leader. The caller sets the timeout.
    ///
    /// # Errors
    /// The leader is unreachable, or rejects the request.
    pub async fn renew(
        &self,
        leader: NodeId,
        request: pb::RenewRequest,
    ) -> Result<pb::RenewResponse, Status> {
        let call = self.heartbeats.lock().get(&leader).cloned();
        let Some(call) = call.filter(HeartbeatStream::is_open) else {
            let mut client = self.try_client(leader, Class::Control)?;
            return Ok(client.renew(request).await?.into_inner());
        };
        let (reply, response) = oneshot::channel();
        call.send(Item::Renewal(request, reply))?;
        response.await.map_err(|_| ended())
    }
}

fn ended() -> Status {
    Status::unavailable("the heartbeat stream has ended")
}
