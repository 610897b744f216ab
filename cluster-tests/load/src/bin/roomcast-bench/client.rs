//! A client that receives the events of one room, and resumes its session after a failure.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use roomcast_load::packet::{Kind, Packet};
use roomcast_load::session::Session;
use roomcast_load::tally::Member;
use serde_json::{Value, json};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use crate::connection::{CONNECTED_WITHIN, Connection, Dialer, Failure, offset_in, position};
use crate::run::Run;

/// A node that ignores the room in a connect sends no `roomcast:session`. Only the first clients
/// of a URL wait this long to find that out.
const SESSION_EVENT_WITHIN: Duration = Duration::from_millis(500);
/// The acknowledgement ID of the join at the end of a run. Other joins have 0.
const LAST_JOIN: u64 = 1;
/// A join with one of these errors is retried.
const TEMPORARY: [&str; 5] = [
    "overloaded",
    "rate_limited",
    "timeout",
    "unavailable",
    "unknown_outcome",
];

enum Membership {
    /// The connect has named the room.
    Named,
    /// The client has to send `join`.
    Missing,
    Joined,
    Rejected(Value),
}

struct Client<'a> {
    run: &'a Run,
    dialer: Dialer<'a>,
    room: &'a str,
    member: Member,
    membership: Membership,
    session: Session,
}

/// Receives until the run ends. Releases `turn` when the client is in its room.
pub(crate) async fn receive(run: Arc<Run>, number: usize, turn: OwnedSemaphorePermit) {
    let rooms = run.rooms.len();
    let mut client = Client {
        run: &run,
        // The members of each room use the URLs in turn.
        dialer: Dialer::new(&run, number, number % rooms + number / rooms),
        room: &run.rooms[number % rooms],
        member: Member::new(number, rooms, true),
        membership: Membership::Missing,
        session: Session::default(),
    };
    let (mut current, mut turn) = (None, Some(turn));
    let work = async {
        loop {
            let failure = match client.connect().await {
                Ok(connection) => {
                    client.dialer.ready();
                    drop(turn.take());
                    client.listen(current.insert(connection)).await
                }
                Err(failure) => failure,
            };
            current = None;
            if !client.dialer.retry(failure).await {
                break;
            }
        }
    };
    run.ended.run_until_cancelled(work).await;
    match current {
        Some(connection) => client.finish(connection).await,
        None => run.tally.withdraw(&client.member),
    }
}

impl Client<'_> {
    async fn connect(&mut self) -> Result<Connection, Failure> {
        let auth = json!({ "roomcast:join": self.room });
        let (mut connection, payload) = self.dialer.connect(&self.session, auth).await?;
        if self.session.connected(&payload) {
            self.run.totals.lock().recovered += 1;
        } else {
            let had_room = matches!(self.membership, Membership::Joined);
            self.run.totals.lock().not_recovered += u64::from(had_room);
            self.membership = Membership::Named;
            self.await_session_event(&mut connection).await?;
        }
        if !matches!(self.membership, Membership::Joined) {
            timeout(CONNECTED_WITHIN, self.join(&mut connection)).await??;
        }
        Ok(connection)
    }

    async fn await_session_event(&mut self, connection: &mut Connection) -> Result<(), Failure> {
        let needs_join = &self.run.needs_join[self.dialer.target];
        while matches!(self.membership, Membership::Named) && !needs_join.load(Ordering::Relaxed) {
            match timeout(
                SESSION_EVENT_WITHIN,
                connection.read(|message| self.heed(message)),
            )
            .await
            {
                Ok(read) => read?,
                Err(_) => needs_join.store(true, Ordering::Relaxed),
            }
        }
        Ok(())
    }

    fn join_event(&self) -> String {
        json!(["join", self.room]).to_string()
    }

    async fn join(&mut self, connection: &mut Connection) -> Result<(), Failure> {
        self.membership = Membership::Missing;
        connection.emit(0, &self.join_event()).await?;
        while matches!(self.membership, Membership::Missing) {
            connection.read(|message| self.heed(message)).await?;
        }
        let Membership::Rejected(error) = &self.membership else {
            return Ok(());
        };
        Err(
            match TEMPORARY.iter().find(|code| error["code"] == **code) {
                Some(code) => Failure::Temporary(format!("a join failed with {code}")),
                None => Failure::Permanent(format!(
                    "cannot join the room {}: {error}; the namespace needs the built-in handler, \
                 and a policy with \"{}*\" = \"join publish\"",
                    self.room, self.run.options.room_prefix
                )),
            },
        )
    }

    async fn listen(&mut self, connection: &mut Connection) -> Failure {
        loop {
            if let Err(failure) = connection.read(|message| self.heed(message)).await {
                return failure;
            }
        }
    }

    /// Missing events count as lost only if the node proves that it has none left to send.
    async fn finish(&mut self, mut connection: Connection) {
        let run = self.run;
        if run.tally.has_pending(&self.member) {
            let check = timeout(run.options.timeout, self.catch_up(&mut connection));
            let result = run.aborted.run_until_cancelled(check).await;
            if !matches!(result, Some(Ok(Ok(true)))) {
                run.tally.withdraw(&self.member);
            }
        }
        connection.close().await;
    }

    /// Repeats the join, whose acknowledgement follows all earlier events of the room. Returns
    /// whether it has succeeded, which it cannot on a frozen or partitioned node.
    async fn catch_up(&mut self, connection: &mut Connection) -> Result<bool, Failure> {
        let (run, mut result) = (self.run, None);
        run.note_once("deliveries are missing; checking whether their nodes respond".to_owned());
        connection.emit(LAST_JOIN, &self.join_event()).await?;
        while result.is_none() {
            let heed = |message: &[u8]| match Packet::acknowledgement(message) {
                Some((LAST_JOIN, packet)) => result = Some(packet.is_ok()),
                _ => self.heed(message),
            };
            connection.read(heed).await?;
        }
        Ok(result == Some(true))
    }

    fn heed(&mut self, message: &[u8]) {
        let run = self.run;
        if let Some(seq) = run.events.delivery(message) {
            let offset = self.session.received(message);
            if offset.is_none() {
                run.note_once("events have no offsets, so their order is not checked".to_owned());
            }
            run.tally
                .received(&mut self.member, seq, offset.map(position));
        } else if let Some((_, packet)) = Packet::acknowledgement(message) {
            let reply = &packet.json()[0];
            if reply["ok"] == true {
                self.joined(reply);
            } else if !matches!(self.membership, Membership::Joined) {
                self.membership = Membership::Rejected(reply["error"].clone());
            }
        } else if let Some(event) = Packet::parse(message)
            && event.kind == Kind::Event
            && event.data.starts_with(b"[\"roomcast:session\"")
        {
            run.needs_join[self.dialer.target].store(false, Ordering::Relaxed);
            let session = &event.json()[1];
            let mut rooms = session["rooms"].as_array().into_iter().flatten();
            if rooms.any(|room| room == self.room) {
                self.joined(session);
            } else if matches!(self.membership, Membership::Named) {
                self.membership = Membership::Missing;
            }
        }
    }

    fn joined(&mut self, confirmation: &Value) {
        self.membership = Membership::Joined;
        self.session.offset = self.session.offset.or(offset_in(confirmation));
    }
}
