//! Measures requests with a small acknowledgement.

use std::io;

use super::Settings;
use super::servers::Server;
use crate::WARM_UP;
use crate::load::publishers::{Requester, measure};
use crate::load::room::{ConnectMode, connect};
use crate::report::Report;

/// Sends requests over one socket, then over many. Each socket waits for its acknowledgement.
pub(super) async fn echo(
    settings: &Settings,
    server: &Server,
    report: &mut Report,
) -> io::Result<()> {
    for count in [1, 64] {
        let sockets = connect(&server.clients, ConnectMode::WebSocket, count, "askers").await?;
        let askers = sockets.into_iter().map(Requester).collect();
        let meter = server.meter();
        let rate = measure(askers, WARM_UP, settings.period).await?;
        let figures = [
            (
                "server CPU s per M answers",
                meter.server() * 1e6 / rate.total as f64,
            ),
            ("k answers/s", rate.per_second / 1e3),
            ("p50 ms", rate.p50_ms),
            ("p99 ms", rate.p99_ms),
        ];
        let title = format!("{count} socket(s) that ask and wait");
        report.add(&title, &server.name, &figures, meter.doubts());
    }
    Ok(())
}
