//! One client's connections: it connects, reconnects and follows orders.

use std::rc::Rc;
use std::time::Duration;

use roomcast_testkit::wire::Packet;
use tokio::time::{Instant, sleep, sleep_until};

use super::abandoned::{LateAttempt, watch_fenced};
use super::link::{Link, Transport};
use super::session::Session;
use super::{Order, Phase, Seat};
use crate::checks::overload;
use crate::run::Run;
use crate::world::{clock, fail, fired, one_in, pick, random_ms};

/// The ping interval plus the ping timeout.
pub(crate) const SILENCE_MAX: Duration = Duration::from_millis(11_500);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
/// The longest time between two checks for orders.
const ORDER_INTERVAL: Duration = Duration::from_millis(100);

struct Client {
    run: &'static Run,
    seat: Rc<Seat>,
    session: Session,
    /// The client drops its connections until this time.
    storm_until: Duration,
    /// A connection that the client has stopped reading, to resume on another one.
    abandoned: Option<Link>,
    late_attempt: Option<LateAttempt>,
}

pub(super) async fn run(run: &'static Run, seat: Rc<Seat>) {
    let transports = [
        Transport::WebSocket,
        Transport::WebSocket,
        Transport::Upgrading,
        Transport::Polling,
    ];
    let transport = pick(&transports).expect("there are transports");
    let session = Session::new(run, Rc::clone(&seat));
    let mut client = Client {
        run,
        seat,
        session,
        storm_until: Duration::ZERO,
        abandoned: None,
        late_attempt: None,
    };
    while run.clients.phase.get() != Phase::Leaving && !client.seat.has_vanished.get() {
        let was_calm = run.is_calm.get();
        if let Err(error) = client.connection(Link::open(run, transport)).await {
            if was_calm {
                let name = &client.seat.name;
                fail(
                    "P9",
                    format!("{name} lost a {transport:?} connection without a fault: {error}"),
                );
            }
            if client.session.is_connected() {
                let detail = format!(
                    "{} lost a {transport:?} connection: {error}",
                    client.seat.name
                );
                overload::needs_fault(run, "bystander", detail);
            }
            client.seat.last_error.replace(error);
        }
        client.seat.idle_as.take();
        client.session.disconnected();
        sleep(random_ms(20..400)).await;
    }
    client.session.close();
}

impl Client {
    /// Uses a connection until it breaks, or until the client gives it up.
    async fn connection(&mut self, mut link: Link) -> Result<(), String> {
        let era = self.run.clients.era.get();
        let connect = self.session.connect_packet();
        tracing::debug!(target: "clients", "{} sends {connect}", self.seat.name);
        link.send(connect);
        let connect_deadline = Instant::now() + CONNECT_TIMEOUT;
        let (mut heard, mut next_request) = (Instant::now(), Instant::now());
        loop {
            let wake = next_request.min(Instant::now() + ORDER_INTERVAL);
            let packet = tokio::select! {
                packet = link.incoming.recv() => Some(packet.ok_or("the transport has ended")??),
                () = sleep_until(wake) => None,
            };
            if era != self.run.clients.era.get() {
                return Ok(());
            }
            if let Some(packet) = packet {
                heard = Instant::now();
                self.receive(&link, &packet)?;
            } else if heard.elapsed() > SILENCE_MAX {
                return Err("ping timeout".to_owned());
            } else if !self.session.is_connected() && Instant::now() > connect_deadline {
                return Err("connect timeout".to_owned());
            }
            if Instant::now() >= next_request {
                next_request = Instant::now() + random_ms(1..2 * self.run.cluster.setup.pace_ms);
                if !self.run.clients.are_idle() {
                    self.session.make_request(&link);
                }
            }
            let has_orders = !self.seat.orders.borrow().is_empty();
            self.seat
                .idle_as
                .replace(self.session.idle_as().filter(|_| !has_orders));
            if self.run.clients.phase.get() == Phase::Leaving {
                link.send(self.session.disconnect_packet());
                sleep(Duration::from_millis(300)).await;
                return Ok(());
            }
            let order = self.seat.orders.borrow_mut().pop_front();
            match order {
                Some(Order::StopReading(time)) => sleep(time).await,
                Some(Order::Reconnect(time)) => self.storm_until = clock::now() + time,
                Some(Order::ConnectAgain) if self.session.is_connected() => {
                    fired("duplicate connection");
                    self.abandoned = Some(link);
                    if one_in(2) {
                        let connect = self.session.connect_packet();
                        self.late_attempt = LateAttempt::open(self.run, connect).await;
                    }
                    return Ok(());
                }
                Some(Order::Probe) => {
                    self.session.publish_once_more();
                    return Ok(());
                }
                Some(Order::Vanish) => {
                    self.session.close();
                    sleep(2 * SILENCE_MAX).await;
                    return Ok(());
                }
                _ if clock::now() < self.storm_until && one_in(4) => return Ok(()),
                _ => {}
            }
        }
    }

    fn receive(&mut self, link: &Link, text: &str) -> Result<(), String> {
        tracing::debug!(target: "clients", "{} receives {}", self.seat.name, abridged(text));
        match text {
            "1" => return Err("the node closed the connection".to_owned()),
            "2" => link.send("3".to_owned()),
            "6" => {}
            _ => match Packet::parse(text) {
                Some(packet) if packet.kind == '0' => {
                    let is_recovered = self.session.connected(link, &packet);
                    if let Some(attempt) = self.late_attempt.take() {
                        let socket = packet.text("/sid").unwrap_or_default().to_owned();
                        tokio::task::spawn_local(attempt.deliver(socket, self.seat.name.clone()));
                    }
                    if let Some(old) = self.abandoned.take().filter(|_| is_recovered) {
                        let first_later =
                            self.run.clients.books.borrow()[self.seat.book].next_seq();
                        tokio::task::spawn_local(watch_fenced(
                            old,
                            first_later,
                            self.seat.name.clone(),
                        ));
                    }
                }
                Some(packet)
                    if packet.text("/data/code") == Some("token_revoked")
                        && self.run.cluster.restored_at.get().is_some() =>
                {
                    return Err("the restore has revoked the token".to_owned());
                }
                Some(packet) if packet.data[0] == "roomcast:disconnect" => {
                    fail("P7", format!("{} received {text}", self.seat.name));
                }
                Some(packet) if packet.data[0] == "roomcast:session" => {
                    self.session.announced(&packet)
                }
                Some(packet) if packet.kind == '2' => self.session.event(&packet),
                Some(packet) if packet.kind == '3' => self.session.acknowledged(link, &packet),
                _ => fail("protocol", format!("{} received {text}", self.seat.name)),
            },
        }
        Ok(())
    }
}

/// A packet without the middle of a long payload.
fn abridged(text: &str) -> String {
    const END_BYTES: usize = 60;
    let tail = text.len().saturating_sub(END_BYTES);
    match (text.get(..END_BYTES), text.get(tail..)) {
        (Some(head), Some(end)) if tail > 2 * END_BYTES => format!("{head}…{end}"),
        _ => text.to_owned(),
    }
}
