//! Upgrades a polling session whose WebSocket arrived at a node other than the session's owner.
//!
//! - `owner`: the side of the session's owner.
//! - `arrival`: the side of the node that accepted the WebSocket.
//!
//! Either the session moves to the WebSocket's node, or that node tunnels the bytes to the owner.
//! Each upgrade uses one stream on the peer connection for forwarded requests. The stream ends with
//! the move, or when the WebSocket closes.

mod owner;

mod arrival;

use std::pin::pin;
use std::time::Duration;

pub(crate) use arrival::begin;
use bytes::{Bytes, BytesMut};
pub(crate) use owner::serve;
use roomcast_engine::moving::{Due, MovingSession};
use roomcast_engine::{Frames, RequestError};
use roomcast_proto::peer::{ForwardOutcome, MovedPacket, MovedSession};
use roomcast_types::limits;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::{Stream, StreamExt};

/// Converts the owner's error to its wire form.
pub(crate) fn outcome_of(error: RequestError) -> ForwardOutcome {
    match error {
        RequestError::Upgraded => ForwardOutcome::Upgraded,
        RequestError::Overlap => ForwardOutcome::Overlap,
        RequestError::Unknown | RequestError::Repeated | RequestError::Overloaded => {
            ForwardOutcome::Unknown
        }
    }
}

/// Converts the owner's wire outcome to a result.
pub(crate) fn read_outcome(outcome: ForwardOutcome) -> Result<(), RequestError> {
    match outcome {
        ForwardOutcome::Done => Ok(()),
        ForwardOutcome::Upgraded => Err(RequestError::Upgraded),
        ForwardOutcome::Overlap => Err(RequestError::Overlap),
        ForwardOutcome::Unknown | ForwardOutcome::Unspecified => Err(RequestError::Unknown),
    }
}

fn to_wire(session: &MovingSession) -> MovedSession {
    let packets = session.unwritten.iter().map(|frames| {
        let (text, attachments) = frames.packets();
        MovedPacket {
            text: text.clone(),
            attachments: attachments.to_vec(),
        }
    });
    let (left, ping_unanswered) = match session.due {
        Due::Ping(left) => (left, false),
        Due::Pong(left) => (left, true),
    };
    MovedSession {
        packets: packets.collect(),
        heartbeat_ms: u64::try_from(left.as_millis()).unwrap_or(u64::MAX),
        ping_unanswered,
        joined: session.joined,
        client: session.state.clone(),
    }
}

fn from_wire(session: MovedSession) -> MovingSession {
    let left = Duration::from_millis(session.heartbeat_ms);
    let packets = session.packets.into_iter();
    MovingSession {
        unwritten: packets
            .map(|packet| Frames::with_attachments(packet.text, packet.attachments))
            .collect(),
        due: match session.ping_unanswered {
            true => Due::Pong(left),
            false => Due::Ping(left),
        },
        joined: session.joined,
        state: session.client,
    }
}

/// Runs both directions of a tunnelled WebSocket. After one ends, the other gets a short deadline.
async fn run_tunnel(one: impl Future<Output = ()>, other: impl Future<Output = ()>) {
    let (mut one, mut other) = (pin!(one), pin!(other));
    let late = tokio::select! {
        () = &mut one => timeout(limits::CARRY_END_DEADLINE, other).await,
        () = &mut other => timeout(limits::CARRY_END_DEADLINE, one).await,
    };
    if late.is_err() {
        tracing::debug!("a tunnelled connection did not close in time");
    }
}

/// Sends the bytes of a stream in chunks, until the stream ends or the receiver is dropped.
async fn send_bytes<M>(
    mut read: impl AsyncRead + Unpin,
    to: &mpsc::Sender<M>,
    message: impl Fn(Bytes) -> M,
) {
    loop {
        let mut piece = BytesMut::with_capacity(limits::CARRY_CHUNK_BYTES);
        match read.read_buf(&mut piece).await {
            Ok(1..) if to.send(message(piece.freeze())).await.is_ok() => {}
            Ok(_) | Err(_) => return,
        }
    }
}

/// Writes all chunks to a byte stream, then shuts it down.
async fn write_bytes(
    mut write: impl AsyncWrite + Unpin,
    mut pieces: impl Stream<Item = Bytes> + Unpin,
) {
    while let Some(piece) = pieces.next().await {
        if let Err(error) = write.write_all(&piece).await {
            return tracing::debug!(%error, "cannot write to a tunnelled connection");
        }
    }
    if let Err(error) = write.shutdown().await {
        tracing::debug!(%error, "cannot shut down a tunnelled connection");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moving_session_round_trips_through_the_wire_format() {
        for due in [
            Due::Ping(Duration::from_millis(1234)),
            Due::Pong(Duration::from_millis(7)),
        ] {
            let session = MovingSession {
                unwritten: vec![
                    Frames::text(Bytes::from_static(b"42[]")),
                    Frames::binary(Bytes::from_static(b"\x00")),
                    Frames::with_attachments("451-[]".into(), vec![Bytes::from_static(b"\x01")]),
                ],
                due,
                joined: true,
                state: Bytes::from_static(b"state"),
            };
            let came = from_wire(to_wire(&session));
            assert_eq!((came.due, came.joined), (due, true));
            assert_eq!(came.state, session.state);
            for (came, was) in came.unwritten.iter().zip(&session.unwritten) {
                assert_eq!(came.websocket(), was.websocket());
            }
            assert_eq!(came.unwritten.len(), 3);
        }
    }
}
