//! Handles the parts of a peer's messages independently, and collects their responses.

use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::{self, BoxStream, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use roomcast_proto::peer as pb;
use roomcast_proto::peer::append_response::Outcome;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use super::LINGER;

/// With more unfinished parts, the stream fails and its sender opens another.
pub(super) const UNFINISHED_MAX: usize = 1024;

type Handler<Request, Response> =
    Box<dyn Fn(Request) -> BoxFuture<'static, Result<Response, Status>> + Send>;

enum Finished {
    Heartbeat(pb::HeartbeatResult),
    Renewal(pb::RenewalResult),
    /// A success that the sender does not wait for.
    Silent,
}

struct Receiver {
    requests: BoxStream<'static, Result<pb::HeartbeatsRequest, Status>>,
    on_heartbeat: Handler<pb::AppendRequest, pb::AppendResponse>,
    on_renewal: Handler<pb::RenewRequest, pb::RenewResponse>,
    unfinished: FuturesUnordered<BoxFuture<'static, Finished>>,
}

/// Returns the responses to `requests`.
pub(crate) fn serve(
    requests: BoxStream<'static, Result<pb::HeartbeatsRequest, Status>>,
    on_heartbeat: Handler<pb::AppendRequest, pb::AppendResponse>,
    on_renewal: Handler<pb::RenewRequest, pb::RenewResponse>,
) -> BoxStream<'static, Result<pb::HeartbeatsResponse, Status>> {
    let receiver = Receiver {
        requests,
        on_heartbeat,
        on_renewal,
        unfinished: FuturesUnordered::new(),
    };
    Box::pin(stream::try_unfold(receiver, |mut receiver| async {
        Ok(receiver.next().await?.map(|response| (response, receiver)))
    }))
}

impl Receiver {
    async fn next(&mut self) -> Result<Option<pb::HeartbeatsResponse>, Status> {
        let (mut message, mut send_at) = (pb::HeartbeatsResponse::default(), None);
        while send_at.is_none() || !self.unfinished.is_empty() {
            tokio::select! {
                biased;
                Some(finished) = self.unfinished.next() => {
                    match finished {
                        Finished::Heartbeat(result) => message.heartbeats.push(result),
                        Finished::Renewal(result) => message.renewals.push(result),
                        Finished::Silent => continue,
                    }
                    send_at.get_or_insert_with(|| Instant::now() + LINGER);
                }
                Some(()) = OptionFuture::from(send_at.map(sleep_until)) => break,
                request = self.requests.next() => match request {
                    Some(request) => self.begin(request?)?,
                    None => return Ok(None),
                },
            }
        }
        Ok(Some(message))
    }

    fn begin(&mut self, request: pb::HeartbeatsRequest) -> Result<(), Status> {
        if self.unfinished.len() + request.heartbeats.len() > UNFINISHED_MAX {
            return Err(Status::resource_exhausted("too many unfinished heartbeats"));
        }
        let (sequence, wants_response) = (request.sequence, request.wants_response);
        for heartbeat in request.heartbeats {
            let group = heartbeat.group;
            let finish = move |result: Result<pb::AppendResponse, Status>| {
                let (response, error) = match result {
                    Ok(it)
                        if it.outcome() == Outcome::Success && !it.disk_lags && !wants_response =>
                    {
                        return Finished::Silent;
                    }
                    Ok(response) => (Some(response), String::new()),
                    Err(status) => (None, status.message().to_owned()),
                };
                Finished::Heartbeat(pb::HeartbeatResult {
                    sequence,
                    group,
                    response,
                    error,
                })
            };
            self.unfinished
                .push((self.on_heartbeat)(heartbeat).map(finish).boxed());
        }
        if let Some(renewal) = request.renewal {
            let finish =
                move |response| Finished::Renewal(pb::RenewalResult { sequence, response });
            let renewed = (self.on_renewal)(renewal).map(Result::ok);
            self.unfinished.push(renewed.map(finish).boxed());
        }
        Ok(())
    }
}
