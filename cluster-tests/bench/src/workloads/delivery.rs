//! Measures one publisher and its receivers: deliveries, latency and CPU cost.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use roomcast_load::socket::LeanSocket;
use roomcast_load::tally::Tally;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::servers::Server;
use crate::WARM_UP;
use crate::load::paced::{Pace, PacedPublisher};
use crate::load::room::listen;
use crate::report::Report;

/// How long events in flight at the end may take to arrive.
const ARRIVED_WITHIN: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(50);

/// One publishing socket, and the sockets that count what they receive.
pub(super) struct DeliveryRun<'a> {
    server: &'a Server,
    publisher: PacedPublisher,
    tally: Arc<Tally>,
    _listeners: JoinSet<()>,
}

impl<'a> DeliveryRun<'a> {
    /// Starts a measurement with sockets that are in these rooms and count with the tally.
    pub(super) async fn begin(
        server: &'a Server,
        rooms: Vec<String>,
        sockets: Vec<LeanSocket>,
        tally: Arc<Tally>,
    ) -> io::Result<Self> {
        let listeners = listen(sockets, &tally);
        let publisher = PacedPublisher::to_rooms(server.publisher(0).await?, rooms);
        Ok(Self {
            server,
            publisher,
            tally,
            _listeners: listeners,
        })
    }

    /// Measures at a fixed rate, then at saturation with `in_flight` events in flight.
    pub(super) async fn measure_both(
        &mut self,
        per_second: u32,
        in_flight: usize,
        period: Duration,
        title: &str,
        report: &mut Report,
    ) -> io::Result<()> {
        let paced = format!("{title}, {per_second} publishes/s");
        self.measure(Pace::PerSecond(per_second), period, &paced, report)
            .await?;
        let saturated = format!("{title}, {in_flight} publishes in flight");
        self.measure(Pace::Places, period, &saturated, report).await
    }

    /// Publishes for a period after a warm-up, and records the results.
    pub(super) async fn measure(
        &mut self,
        pace: Pace,
        period: Duration,
        title: &str,
        report: &mut Report,
    ) -> io::Result<()> {
        let tally = Arc::clone(&self.tally);
        let delivered = || tally.counts().deliveries;
        let faults_before = self.faults();
        self.publisher.publish_for(pace, &tally, WARM_UP).await?;
        let delivered_before = delivered();
        tally.take_latencies();
        let meter = self.server.meter();
        let published = self.publisher.publish_for(pace, &tally, period).await?;
        let (cpu, doubts) = (meter.server(), meter.doubts());
        let deliveries = (delivered() - delivered_before) as f64;
        let latencies = tally.take_latencies();
        let ended = Instant::now();
        while self.missing() > 0 && ended.elapsed() < ARRIVED_WITHIN {
            sleep(POLL).await;
        }
        let figures = [
            ("server CPU s per M deliveries", cpu / deliveries * 1e6),
            (
                "k deliveries/s",
                deliveries / published.elapsed.as_secs_f64() / 1e3,
            ),
            ("p50 ms", latencies.ms(50)),
            ("p99 ms", latencies.ms(99)),
            (
                "lost or late",
                self.faults().saturating_sub(faults_before) as f64,
            ),
        ];
        report.add(title, &self.server.name, &figures, doubts);
        Ok(())
    }

    fn missing(&self) -> u64 {
        self.tally.counts().missing
    }

    fn faults(&self) -> u64 {
        self.tally.faults() + self.missing()
    }
}
