//! Engine.IO over WebSocket: one packet per frame, binary frames raw. (Engine.IO v4, "WebSocket".)

use std::io::ErrorKind;

use futures_util::{SinkExt, StreamExt, future};
use tokio_tungstenite::client_async_with_config;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{Error, Message as Frame, Utf8Bytes};

use crate::endpoint::Endpoint;
use crate::transport::{
    Connector, Dialer, Message, Opened, Reader, Transport, TransportError, Writer, open_packet,
};

/// A small read buffer, because tungstenite zeroes its default 128 KiB before every read.
const READ_BUFFER_BYTES: usize = 8 << 10;

/// Starts a new Engine.IO session on a WebSocket.
pub(super) async fn open(connector: &Connector, endpoint: &Endpoint) -> Opened {
    let (mut reader, writer) = connect(&connector.dialer, endpoint, None).await?;
    let Some(Message::Text(text)) = reader.next().await.transpose()? else {
        return Err(TransportError::failed("the server sent no open packet"));
    };
    let open = open_packet(text)?;
    connector.negotiated.opened(Transport::WebSocket, &open);
    Ok(((reader, writer), open))
}

/// Performs the WebSocket handshake. `sid` is the session to upgrade, if any.
pub(super) async fn connect(
    dialer: &Dialer,
    endpoint: &Endpoint,
    sid: Option<&str>,
) -> Result<(Reader, Writer), TransportError> {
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
    let (sink, stream) = socket.split();
    let reader = stream.filter_map(|frame| future::ready(received(frame)));
    let writer = sink
        .sink_map_err(transport_error)
        .with(|message| future::ready(frame_of(message)));
    Ok((Box::pin(reader), Box::pin(writer)))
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
