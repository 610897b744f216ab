//! Measures requests with a small acknowledgement.

use std::io;

use roomcast_cluster_tests::load::publishers::{Asker, measure};
use roomcast_cluster_tests::load::room::{Way, connect};

use crate::contest::Server;
use crate::sheet::Sheet;
use crate::{Settings, WARM_UP};

/// Sends requests over one socket, then over many. Each socket waits for its acknowledgement.
pub(crate) async fn echo(
    settings: &Settings,
    server: &Server,
    sheet: &mut Sheet,
) -> io::Result<()> {
    for count in [1, 64] {
        let sockets = connect(&server.clients, Way::WebSocket, count, "askers").await?;
        let askers = sockets.into_iter().map(Asker::new).collect();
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
        sheet.add(&title, &server.name, &figures, meter.doubts());
    }
    Ok(())
}
