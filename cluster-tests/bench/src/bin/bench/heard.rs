//! Measures one publisher and its receivers: deliveries, latency and CPU cost.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use roomcast_cluster_tests::load::room::{Tally, listen};
use roomcast_cluster_tests::load::socket::LeanSocket;
use roomcast_cluster_tests::load::speaker::{Pace, Speaker};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::WARM_UP;
use crate::contest::Server;
use crate::sheet::Sheet;

/// How long events in flight at the end may take to arrive.
const ARRIVED_WITHIN: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(50);

/// One publishing socket, and the sockets that count what they receive.
pub(crate) struct Talk<'a> {
    server: &'a Server,
    speaker: Speaker,
    tally: Arc<Tally>,
    _listeners: JoinSet<()>,
}

impl<'a> Talk<'a> {
    /// Starts a measurement with sockets that are in these rooms and count with the tally.
    pub(crate) async fn begin(
        server: &'a Server,
        rooms: Vec<String>,
        sockets: Vec<LeanSocket>,
        tally: Arc<Tally>,
    ) -> io::Result<Self> {
        let listeners = listen(sockets, &tally);
        let speaker = Speaker::to_rooms(server.speaker(0).await?, rooms);
        Ok(Self {
            server,
            speaker,
            tally,
            _listeners: listeners,
        })
    }

    /// Measures at a fixed rate, then at saturation with `in_flight` events in flight.
    pub(crate) async fn hear_both(
        &mut self,
        per_second: u32,
        in_flight: usize,
        period: Duration,
        title: &str,
        sheet: &mut Sheet,
    ) -> io::Result<()> {
        let paced = format!("{title}, {per_second} publishes/s");
        self.hear(Pace::PerSecond(per_second), period, &paced, sheet)
            .await?;
        let saturated = format!("{title}, {in_flight} publishes in flight");
        self.hear(Pace::Places, period, &saturated, sheet).await
    }

    /// Publishes for a period after a warm-up, and records the results.
    pub(crate) async fn hear(
        &mut self,
        pace: Pace,
        period: Duration,
        title: &str,
        sheet: &mut Sheet,
    ) -> io::Result<()> {
        let tally = Arc::clone(&self.tally);
        let delivered = || tally.deliveries.load(Ordering::Relaxed);
        let faults_before = self.faults();
        self.speaker.speak(pace, &tally, WARM_UP).await?;
        let delivered_before = delivered();
        tally.sampling.store(true, Ordering::Relaxed);
        let meter = self.server.meter();
        let spoken = self.speaker.speak(pace, &tally, period).await?;
        let (cpu, doubts) = (meter.server(), meter.doubts());
        tally.sampling.store(false, Ordering::Relaxed);
        let deliveries = (delivered() - delivered_before) as f64;
        let ages = tally.take_ages();
        let ended = Instant::now();
        while self.missing() > 0 && ended.elapsed() < ARRIVED_WITHIN {
            sleep(POLL).await;
        }
        let figures = [
            ("server CPU s per M deliveries", cpu / deliveries * 1e6),
            (
                "k deliveries/s",
                deliveries / spoken.elapsed.as_secs_f64() / 1e3,
            ),
            ("p50 ms", ages.ms(50)),
            ("p99 ms", ages.ms(99)),
            ("lost or late", (self.faults() - faults_before) as f64),
        ];
        sheet.add(title, &self.server.name, &figures, doubts);
        Ok(())
    }

    fn missing(&self) -> u64 {
        self.tally.missing(self.speaker.published())
    }

    fn faults(&self) -> u64 {
        self.tally.faults.load(Ordering::Relaxed) + self.missing()
    }
}
