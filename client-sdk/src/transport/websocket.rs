//! Engine.IO over WebSocket: one packet per frame, binary frames raw. (Engine.IO v4, "WebSocket".)

use std::io::ErrorKind;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::{SinkExt, StreamExt, future};
use http::header::RETRY_AFTER;
use http::{HeaderMap, Request};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_tungstenite::client_async_with_config;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{Error, Message as Frame, Utf8Bytes};

use crate::endpoint::Endpoint;
use crate::options::ClientOptions;
use crate::tls::Tls;
use crate::transport::{Connector, Message, Reader, TransportError, Writer};

/// A small read buffer, because tungstenite zeroes its default 128 KiB before every read.
const READ_BUFFER_BYTES: usize = 8 << 10;

/// Opens WebSockets.
pub(crate) struct WebSocketConnector {
    /// Added to the URL.
    query: Vec<(String, String)>,
    /// Added to the request. The application may change them.
    headers: Arc<Mutex<HeaderMap>>,
    /// The maximum size of an incoming message.
    message_bytes_max: usize,
    tls: Tls,
    /// Built from `tls` on first use.
    secure: OnceLock<TlsConnector>,
}

impl WebSocketConnector {
    pub(crate) fn new(options: &ClientOptions, headers: Arc<Mutex<HeaderMap>>, tls: Tls) -> Self {
        Self {
            query: options.query.clone(),
            headers,
            message_bytes_max: options.message_bytes_max,
            tls,
            secure: OnceLock::new(),
        }
    }

    /// Performs the TLS handshake and verifies the certificate for `host`.
    async fn secure(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> Result<TlsStream<TcpStream>, TransportError> {
        let connector = match self.secure.get() {
            Some(connector) => connector,
            None => {
                let connector = self.tls.connector().map_err(TransportError::Failed)?;
                self.secure.get_or_init(|| connector)
            }
        };
        let name = ServerName::try_from(host.to_owned())
            .map_err(|error| TransportError::Failed(error.to_string()))?;
        let failed = |error| TransportError::Failed(format!("tls: {error}"));
        connector.connect(name, stream).await.map_err(failed)
    }

    /// Performs the WebSocket handshake.
    async fn upgrade<S>(
        &self,
        request: Request<()>,
        stream: S,
    ) -> Result<(Reader, Writer), TransportError>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BUFFER_BYTES)
            .max_message_size(Some(self.message_bytes_max))
            .max_frame_size(Some(self.message_bytes_max));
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
}

impl Connector for WebSocketConnector {
    async fn connect(&self, endpoint: &Endpoint) -> Result<(Reader, Writer), TransportError> {
        let mut request = endpoint
            .handshake_url(&self.query)
            .into_client_request()
            .map_err(transport_error)?;
        request.headers_mut().extend(self.headers.lock().clone());
        let stream = TcpStream::connect(endpoint.authority())
            .await
            .map_err(|error| TransportError::Failed(error.to_string()))?;
        // Events are small and latency matters. Without the option the client still works, only
        // slower.
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "failed to set TCP_NODELAY");
        }
        match endpoint.secure_host() {
            Some(host) => {
                let stream = self.secure(host, stream).await?;
                self.upgrade(request, stream).await
            }
            None => self.upgrade(request, stream).await,
        }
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
        Error::Http(response) => TransportError::Refused {
            status: response.status().as_u16(),
            retry_after: retry_after(response.headers()),
        },
        Error::ConnectionClosed
        | Error::AlreadyClosed
        | Error::Protocol(ProtocolError::ResetWithoutClosingHandshake) => TransportError::end(),
        // TLS reports a connection that ends without `close_notify` this way.
        Error::Io(error) if error.kind() == ErrorKind::UnexpectedEof => TransportError::end(),
        error => TransportError::Failed(error.to_string()),
    }
}

/// Parses `Retry-After` in seconds. Roomcast never sends the date form.
fn retry_after(headers: &HeaderMap<http::HeaderValue>) -> Option<Duration> {
    let seconds = headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
    Some(Duration::from_secs(seconds))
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

    #[test]
    fn retry_after_is_read_in_seconds_only() {
        let mut headers = HeaderMap::new();
        assert_eq!(retry_after(&headers), None);
        headers.insert(RETRY_AFTER, "2".parse().unwrap());
        assert_eq!(retry_after(&headers), Some(Duration::from_secs(2)));
        let date = "Wed, 21 Oct 2015 07:28:00 GMT";
        headers.insert(RETRY_AFTER, date.parse().unwrap());
        assert_eq!(retry_after(&headers), None);
    }
}
