//! Carries the bytes of one connection through another member.
//!
//! Each tunnel has its own connection on both hops, so no traffic class can delay another.
//! The two ends speak HTTP/2 inside it, with their usual pings, flow control and request headers.
//! Each hop has its own TLS session. The member always connects directly, so tunnels form no loop.

use std::future::ready;
use std::io;

use futures_util::{StreamExt, TryStreamExt, stream};
use roomcast_platform::edge;
use roomcast_proto::peer as pb;
use roomcast_proto::peer::peer_client::PeerClient;
use tokio::io::{AsyncRead, AsyncWrite, copy, duplex, join, split};
use tokio_util::io::{ReaderStream, StreamReader};
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::dial::connect_directly;
use super::handlers::TunnelStream;
use super::peers::Peers;

/// The most bytes in one message: one HTTP/2 frame, or one TLS record.
const CHUNK_BYTES: usize = 16 * 1024;

/// Opens a tunnel through the member that `client` calls.
pub(super) async fn open(
    mut client: PeerClient<Channel>,
    first: pb::TunnelRequest,
) -> Result<impl AsyncRead + AsyncWrite + Send + Unpin, Status> {
    let (writer, written) = duplex(CHUNK_BYTES);
    let chunks = ReaderStream::with_capacity(written, CHUNK_BYTES);
    let rest = chunks.filter_map(|chunk| ready(chunk.ok()));
    let rest = rest.map(|data| pb::TunnelRequest {
        data,
        ..pb::TunnelRequest::default()
    });
    let responses = client.tunnel(stream::iter([first]).chain(rest)).await?;
    let chunks = responses.into_inner().map_ok(|response| response.data);
    let reader = StreamReader::new(chunks.map_err(io::Error::other).boxed());
    Ok(join(reader, writer))
}

/// Connects to `target`, and copies bytes in both directions until either end closes.
pub(super) async fn serve(
    peers: &Peers,
    target: u64,
    requests: Streaming<pb::TunnelRequest>,
) -> Result<TunnelStream, Status> {
    let address = peers.address(target);
    let address = address.ok_or_else(|| Status::not_found(format!("there is no node {target}")))?;
    let connection = connect_directly(&address, &peers.tls).await;
    let (reader, mut writer) = split(connection.map_err(Status::from_error)?);
    let chunks = requests.map_ok(|request| request.data);
    let mut requests = StreamReader::new(chunks.map_err(io::Error::other));
    // A task of its own, so that a stalled direction does not stall the other.
    let sending = edge::spawn(async move { drop(copy(&mut requests, &mut writer).await) });
    let responses = ReaderStream::with_capacity(reader, CHUNK_BYTES)
        .map_ok(|data| pb::TunnelResponse { data })
        .map_err(Status::from);
    Ok(responses
        .take_until(AbortOnDropHandle::new(sending))
        .boxed())
}
