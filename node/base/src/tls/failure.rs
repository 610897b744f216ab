//! Why a handshake fails, in the few words that a metric has for it.

use std::io;
use std::time::Duration;

use rustls::Error;
use tokio::time::timeout;

use crate::metrics;
use roomcast_core::limits;

/// Finishes a handshake in its time, or counts why not.
pub(super) async fn handshake<T>(
    port: &'static str,
    handshake: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let limit: Duration = limits::TLS_HANDSHAKE_TIMEOUT;
    let (reason, error) = match timeout(limit, handshake).await {
        Ok(Ok(done)) => return Ok(done),
        Ok(Err(error)) => (reason(&error), error),
        Err(_) => ("timeout", io::ErrorKind::TimedOut.into()),
    };
    metrics::tls_failures(port, reason).increment(1);
    Err(error)
}

/// A word for it.
pub(super) fn reason(error: &io::Error) -> &'static str {
    let inner = error.get_ref().and_then(|error| error.downcast_ref());
    match inner {
        None => "broken_off",
        Some(Error::InvalidMessage(_)) => "not_tls",
        Some(Error::NoCertificatesPresented) => "no_certificate",
        Some(Error::InvalidCertificate(_)) => "wrong_certificate",
        Some(Error::AlertReceived(_)) => "refused_by_client",
        Some(Error::PeerIncompatible(_) | Error::NoApplicationProtocol) => "nothing_in_common",
        Some(_) => "other",
    }
}
