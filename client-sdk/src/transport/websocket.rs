//! Engine.IO over WebSocket: one packet per frame, binary frames raw. (Engine.IO v4, "WebSocket".)

use std::io::ErrorKind;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::{Sink, SinkExt, Stream, StreamExt};
use tokio::time::{Sleep, sleep};
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::error::{CapacityError, ProtocolError};
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{Error, Message as Frame, Utf8Bytes};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

use crate::endpoint::Endpoint;
use crate::transport::dialer::ByteStream;
use crate::transport::{
    Connector, Dialer, Message, Opened, Reader, TOO_LARGE, Transport, TransportError, Unsent,
    Writer, open_packet,
};

/// A small read buffer, because tungstenite zeroes its default 128 KiB before every read.
const READ_BUFFER_BYTES: usize = 8 << 10;
/// The close code of a draining node, which still reads what the client has sent.
const DRAINING: u16 = 4001;
/// How long a draining node reads after its close frame.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts a new Engine.IO session on a WebSocket.
pub(super) async fn open(connector: &Connector, endpoint: &Endpoint) -> Opened {
    let unsent = Unsent::default();
    let socket = connect(&connector.dialer, endpoint, None).await?;
    let (mut reader, writer) = socket.into_halves(unsent.clone());
    let Some(Message::Text(text)) = reader.next().await.transpose()? else {
        return Err(TransportError::failed("the server sent no open packet"));
    };
    let open = open_packet(text)?;
    connector.negotiated.opened(Transport::WebSocket, &open);
    Ok(((reader, writer, unsent), open))
}

/// Performs the WebSocket handshake. `sid` is the session to upgrade, if any.
pub(super) async fn connect(
    dialer: &Dialer,
    endpoint: &Endpoint,
    sid: Option<&str>,
) -> Result<WebSocket, TransportError> {
    let url = endpoint.websocket_url(sid, &dialer.query);
    let mut request = url.into_client_request().map_err(transport_error)?;
    request.headers_mut().extend(dialer.headers.lock().clone());
    let stream = dialer.dial(endpoint).await?;
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BUFFER_BYTES)
        .max_message_size(Some(dialer.message_bytes_max))
        .max_frame_size(Some(dialer.message_bytes_max));
    let (socket, _) = client_async_with_config(request, stream, Some(config))
        .await
        .map_err(transport_error)?;
    Ok(WebSocket {
        socket,
        unsent: None,
        draining: None,
    })
}

/// A WebSocket that reports a drain only after its write buffer has reached the node.
pub(super) struct WebSocket {
    socket: WebSocketStream<ByteStream>,
    /// `None` during an upgrade.
    unsent: Option<Unsent>,
    /// The close frame of a draining node, and the deadline for the end of the connection.
    draining: Option<(TransportError, Pin<Box<Sleep>>)>,
}

impl WebSocket {
    pub(super) fn into_halves(mut self, unsent: Unsent) -> (Reader, Writer) {
        self.unsent = Some(unsent);
        let (writer, reader) = self.split();
        (Box::pin(reader), Box::pin(writer))
    }
}

impl Stream for WebSocket {
    type Item = Result<Message, TransportError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self {
            socket, draining, ..
        } = self.get_mut();
        loop {
            if let Some((closed, deadline)) = draining {
                if deadline.as_mut().poll(cx).is_pending()
                    && ready!(socket.poll_flush_unpin(cx)).is_ok()
                {
                    // Closing with unread bytes would reset the connection and discard sent ones.
                    drop(ready!(socket.poll_next_unpin(cx)));
                }
                return Poll::Ready(Some(Err(closed.clone())));
            }
            let Some(frame) = ready!(socket.poll_next_unpin(cx)) else {
                return Poll::Ready(None);
            };
            match received(frame) {
                Some(Err(closed @ TransportError::Closed { code, .. }))
                    if code == Some(DRAINING) =>
                {
                    *draining = Some((closed, Box::pin(sleep(DRAIN_TIMEOUT))));
                }
                None => {}
                item => return Poll::Ready(item),
            }
        }
    }
}

type Written = Result<(), TransportError>;

impl Sink<Message> for WebSocket {
    type Error = TransportError;

    fn poll_ready(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Written> {
        match self.draining {
            // No message may follow a close frame. The reader ends the transport.
            Some(_) => Poll::Pending,
            None => self.socket.poll_ready_unpin(cx).map_err(transport_error),
        }
    }

    fn start_send(mut self: Pin<&mut Self>, message: Message) -> Written {
        if let Some(unsent) = &self.unsent {
            unsent.take(1).ok_or_else(TransportError::end)?;
        }
        self.socket
            .start_send_unpin(frame_of(message)?)
            .map_err(transport_error)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Written> {
        let flushed = self.socket.poll_flush_unpin(cx);
        flushed.map_err(|error| match &self.draining {
            Some((closed, _)) => closed.clone(),
            None => transport_error(error),
        })
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Written> {
        self.socket.poll_close_unpin(cx).map_err(transport_error)
    }
}

/// Converts a received frame to a message. WebSocket pings and pongs are skipped.
fn received(frame: Result<Frame, Error>) -> Option<Result<Message, TransportError>> {
    match frame {
        Ok(Frame::Text(text)) => Some(Ok(Message::Text(text.into()))),
        Ok(Frame::Binary(bytes)) => Some(Ok(Message::Binary(bytes))),
        Ok(Frame::Close(frame)) => {
            let (code, word) = frame.map_or((None, String::new()), |frame| {
                (Some(u16::from(frame.code)), frame.reason.to_string())
            });
            Some(Err(TransportError::Closed { code, word }))
        }
        Ok(Frame::Ping(_) | Frame::Pong(_) | Frame::Frame(_)) => None,
        Err(error) => Some(Err(transport_error(error))),
    }
}

fn frame_of(message: Message) -> Result<Frame, TransportError> {
    match message {
        Message::Binary(bytes) => Ok(Frame::Binary(bytes)),
        Message::Text(text) => match Utf8Bytes::try_from(text) {
            Ok(text) => Ok(Frame::Text(text)),
            Err(error) => Err(TransportError::Failed(error.to_string())),
        },
    }
}

fn transport_error(error: Error) -> TransportError {
    match error {
        Error::Http(response) => {
            let body = response.body().as_deref().unwrap_or_default();
            TransportError::refused(response.status(), response.headers(), body)
        }
        Error::ConnectionClosed
        | Error::AlreadyClosed
        | Error::Protocol(ProtocolError::ResetWithoutClosingHandshake) => TransportError::end(),
        // TLS reports a connection that ends without `close_notify` this way.
        Error::Io(error) if error.kind() == ErrorKind::UnexpectedEof => TransportError::end(),
        Error::Capacity(CapacityError::MessageTooLong { .. }) => TransportError::failed(TOO_LARGE),
        error => TransportError::Failed(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn text_that_is_not_utf8_is_not_sent() {
        let message = Message::Text(Bytes::from_static(&[0xff]));
        assert!(frame_of(message).is_err());
    }
}
