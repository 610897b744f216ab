//! Waits for the moments at which steps are aimed.
//!
//! A fault at a random time rarely hits a window of a few milliseconds. Some seeds therefore
//! provoke a vote, a detach, a snapshot install or the commit of a document, and let crashes or
//! delays follow it closely.

use std::net::IpAddr;
use std::time::Duration;

use tokio::time::sleep;

use crate::plan::Moment;
use crate::world::{clock, last_reached, pick, random_ms, reached};

/// Longer than it takes to provoke any moment.
const PATIENCE: Duration = Duration::from_secs(12);

/// The probe that marks a moment, and the probe of a step that has hit it.
fn probes(moment: Moment) -> (&'static str, &'static str) {
    match moment {
        Moment::Vote => ("vote granted", "step directly after a vote"),
        Moment::Detach => ("node detached", "step directly after a detach"),
        Moment::SnapshotInstall => (
            "received snapshot stored",
            "step directly after a snapshot install",
        ),
        Moment::Commit => ("commit of a document sent", "step directly after a commit"),
    }
}

/// Returns shortly after the next such moment, with the host at which it occurred.
pub(crate) async fn next(moment: Moment) -> Option<IpAddr> {
    let (began, (marker, hit)) = (clock::now(), probes(moment));
    while clock::now() < began + PATIENCE {
        if let Some((_, host)) = last_reached(marker).filter(|(at, _)| *at >= began) {
            // The node's next message or sync may or may not get through.
            sleep(random_ms(0..pick(&[1, 20, 100])?)).await;
            reached(hit);
            return Some(host);
        }
        sleep(clock::tick()).await;
    }
    None
}
