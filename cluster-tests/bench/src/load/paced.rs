//! A single publishing socket. It sends at a fixed rate, or as fast as the room receives.

use std::io;
use std::time::{Duration, Instant};

use roomcast_load::packet::{NumberedEvents, Packet};
use roomcast_load::schedule::Schedule;
use roomcast_load::socket::LeanSocket;
use roomcast_load::tally::{Permit, Tally};
use tokio::time::{Instant as TokioInstant, sleep_until, timeout_at};

use super::room::{EVENT, ROOM};

/// Bytes of text in each event.
const BODY_BYTES: usize = 128;
/// How long publishes in flight at the end may take to be acknowledged.
const SETTLE: Duration = Duration::from_secs(5);

/// What limits the send rate.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Pace {
    /// A fixed number of events per second.
    PerSecond(u32),
    /// The tally's permits: an event holds one until all sockets have received it.
    Places,
}

/// A connected publisher.
#[derive(Debug)]
pub(crate) struct PacedPublisher {
    socket: LeanSocket,
    events: NumberedEvents,
    /// Each event goes to one of these rooms, at random.
    rooms: Vec<String>,
    body: String,
    seq: u64,
    acked: u64,
    refused: u64,
}

/// The result of a publishing period.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Published {
    /// Acknowledged within the period.
    pub(crate) acked: u64,
    /// The length of the period.
    pub(crate) elapsed: Duration,
}

impl PacedPublisher {
    /// Publishes to the common room.
    #[must_use]
    pub(crate) fn new(socket: LeanSocket) -> Self {
        Self::to_room(socket, ROOM)
    }

    /// Publishes to a room.
    #[must_use]
    pub(crate) fn to_room(socket: LeanSocket, room: &str) -> Self {
        Self::to_rooms(socket, vec![room.to_owned()])
    }

    /// Publishes each event to one of these rooms, at random.
    #[must_use]
    pub(crate) fn to_rooms(socket: LeanSocket, rooms: Vec<String>) -> Self {
        let body = "x".repeat(BODY_BYTES);
        Self {
            events: NumberedEvents::new(socket.namespace(), EVENT),
            socket,
            rooms,
            body,
            seq: 0,
            acked: 0,
            refused: 0,
        }
    }

    /// Sets the number of bytes of text in each event.
    #[must_use]
    pub(crate) fn with_body(mut self, bytes: usize) -> Self {
        self.body = "x".repeat(bytes);
        self
    }

    /// Publishes for a while.
    ///
    /// # Errors
    /// When the connection ends.
    pub(crate) async fn publish_for(
        &mut self,
        pace: Pace,
        tally: &Tally,
        period: Duration,
    ) -> io::Result<Published> {
        let (started, acked) = (Instant::now(), self.acked);
        let end = TokioInstant::now() + period;
        let first = self.seq;
        let schedule = Schedule::starting_now(match pace {
            Pace::PerSecond(count) => count,
            Pace::Places => 1,
        });
        loop {
            let (paced, by_places) = (
                matches!(pace, Pace::PerSecond(_)),
                matches!(pace, Pace::Places),
            );
            let due = schedule.wait(self.seq - first);
            let place = tokio::select! {
                biased;
                () = sleep_until(end) => break,
                read = self.read() => {
                    read?;
                    continue;
                }
                _ = due, if paced => Permit::None,
                place = tally.places.acquire(), if by_places => {
                    place.map_err(io::Error::other)?.forget();
                    Permit::Held
                }
            };
            self.publish(tally, place).await?;
        }
        let published = Published {
            acked: self.acked - acked,
            elapsed: started.elapsed(),
        };
        self.settle().await?;
        Ok(published)
    }

    async fn publish(&mut self, tally: &Tally, place: Permit) -> io::Result<()> {
        let seq = self.seq;
        self.seq += 1;
        let room = rand::random_range(0..self.rooms.len());
        tally.sent(seq, room, Instant::now(), place);
        // In a benchmark, a rejected publish counts as lost too.
        tally.acknowledged(seq, None);
        let text = self.events.publish(seq, &self.rooms[room], &self.body);
        self.socket.send(text.as_bytes()).await
    }

    async fn read(&mut self) -> io::Result<()> {
        let count = |message: &[u8]| match Packet::acknowledgement(message) {
            Some((_, packet)) if packet.is_ok() => self.acked += 1,
            Some(_) => self.refused += 1,
            None => {}
        };
        self.socket.read(count).await
    }

    /// Waits for the acknowledgements of the publishes in flight.
    async fn settle(&mut self) -> io::Result<()> {
        let end = TokioInstant::now() + SETTLE;
        while self.acked + self.refused < self.seq {
            match timeout_at(end, self.read()).await {
                Ok(read) => read?,
                Err(_) => return Err(io::Error::other("publishes are not acknowledged")),
            }
        }
        Ok(())
    }
}
