//! The side of an upgrade that runs on the session's owner.

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use roomcast_engine::moving::{Confirmed, Left, MovingSession, RemoteProbe};
use roomcast_engine::wire::Deflate;
use roomcast_engine::{Engine, Sid};
use roomcast_platform::edge;
use roomcast_proto::peer::{
    ForwardOutcome, UpgradeRequest, UpgradeResponse, upgrade_request, upgrade_response,
};
use roomcast_raft::peers::UpgradeStream;
use roomcast_types::limits;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{outcome_of, run_tunnel, send_bytes, to_wire, write_bytes};

/// The messages from the node that accepted the WebSocket.
type Steps = BoxStream<'static, Result<UpgradeRequest, Status>>;
/// The responses to that node.
type Responses = mpsc::Sender<Result<UpgradeResponse, Status>>;

/// Serves an upgrade as the owner of `sid`.
pub(crate) fn serve(
    engine: &Arc<Engine>,
    sid: &str,
    steps: Steps,
) -> Result<UpgradeStream, Status> {
    let sid = Sid::parse(sid).ok_or_else(|| Status::invalid_argument("invalid session id"))?;
    let (responses, receiver) = mpsc::channel(limits::UPGRADE_QUEUE_MAX);
    let begun = |outcome: ForwardOutcome| upgrade_response::Step::Begun(outcome.into());
    match engine.probe_from_elsewhere(&sid) {
        Ok(probe) => {
            edge::spawn(async move {
                if respond(&responses, begun(ForwardOutcome::Done)).await {
                    run(probe, steps, responses).await;
                }
            });
        }
        Err(error) => {
            let rejection = Ok(response(begun(outcome_of(error))));
            responses
                .try_send(rejection)
                .expect("a new queue has space for one message");
        }
    }
    Ok(ReceiverStream::new(receiver).boxed())
}

async fn run(mut probe: RemoteProbe, mut steps: Steps, responses: Responses) {
    let mut deflate = None;
    let probing = confirmed(&probe, &mut steps, &mut deflate);
    let confirmed = tokio::select! {
        biased;
        () = probe.session_over() => false,
        confirmed = timeout(limits::PROBE_DEADLINE, probing) => confirmed.unwrap_or(false),
    };
    if !confirmed {
        return;
    }
    probe.set_compression(deflate);
    match probe.confirmed().await {
        Confirmed::Leaves(session, left) => hand_over(session, left, &mut steps, &responses).await,
        Confirmed::Stays => carry(probe, steps, responses).await,
    }
}

/// Runs the probe, and stores the WebSocket's compression in `deflate`. Returns whether the client
/// confirmed the upgrade.
async fn confirmed(probe: &RemoteProbe, steps: &mut Steps, deflate: &mut Option<Deflate>) -> bool {
    let Some(Ok(probed)) = steps.next().await else {
        return false;
    };
    *deflate = probed.compression.map(|compression| Deflate {
        bytes_min: compression.bytes_min,
        small_window: compression.small_window,
    });
    if !matches!(probed.step, Some(upgrade_request::Step::Probed(_))) {
        return false;
    }
    tokio::select! {
        biased;
        step = next(steps) => matches!(step, Some(upgrade_request::Step::Confirmed(_))),
        never = probe.release() => match never {},
    }
}

/// Moves the session. The other node owns it once it reports that all sockets are attached. Until
/// then, dropping `left` ends the session.
async fn hand_over(
    session: MovingSession,
    left: Box<dyn Left>,
    steps: &mut Steps,
    responses: &Responses,
) {
    if !respond(responses, upgrade_response::Step::Moved(to_wire(&session))).await {
        return;
    }
    let taken = timeout(limits::MOVE_DEADLINE, next(steps)).await;
    if matches!(taken, Ok(Some(upgrade_request::Step::Taken(_)))) {
        left.taken();
    }
}

/// Keeps the session on this node, and tunnels its WebSocket through the stream.
async fn carry(probe: RemoteProbe, steps: Steps, responses: Responses) {
    if !respond(&responses, upgrade_response::Step::Carried(true)).await {
        return;
    }
    let (ours, theirs) = tokio::io::duplex(limits::CARRY_CHUNK_BYTES);
    let (read, write) = tokio::io::split(ours);
    let drain = probe.drainer();
    probe.carry(read, write).await;
    let (read, write) = tokio::io::split(theirs);
    let data = |bytes| Ok(response(upgrade_response::Step::Data(bytes)));
    let pieces = tokio_stream::StreamExt::map_while(steps, move |step| match step.ok()?.step? {
        upgrade_request::Step::Data(bytes) => {
            if bytes.is_empty() {
                drain();
            }
            Some(bytes)
        }
        _ => None,
    });
    let from_client = write_bytes(write, pieces);
    let to_client = async {
        send_bytes(read, &responses, data).await;
        drop(responses);
    };
    run_tunnel(from_client, to_client).await;
}

async fn next(steps: &mut Steps) -> Option<upgrade_request::Step> {
    steps.next().await?.ok()?.step
}

/// Sends a response. Returns false if the stream is closed.
async fn respond(responses: &Responses, step: upgrade_response::Step) -> bool {
    responses.send(Ok(response(step))).await.is_ok()
}

fn response(step: upgrade_response::Step) -> UpgradeResponse {
    UpgradeResponse { step: Some(step) }
}
