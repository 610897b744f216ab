//! Applies the TLS handshake timeout and counts failed handshakes by reason.

use std::io;
use std::time::Duration;

use roomcast_types::limits;
use rustls::Error;
use tokio::time::timeout;

use crate::metrics;

/// Runs a handshake with a timeout, and counts any failure.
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

/// Returns the metric label for a handshake error.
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
