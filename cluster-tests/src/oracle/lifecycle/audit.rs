//! Computes the lifecycle report from its record.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::report::LifecycleReport;
use super::{Attempts, Content, Message, Record, RoomRequests, Session, SessionEvent};
use crate::offset::Offset;

/// What the stream consumer knows about a session.
#[derive(Debug, Default)]
struct SessionHistory {
    connected: bool,
    is_away: bool,
    /// The offset at which the session ended.
    ended: Option<Offset>,
    /// The rooms that the session is in.
    rooms: BTreeSet<String>,
    /// All valid joins (true) and leaves (false), by room.
    changes: BTreeMap<String, Vec<(Offset, bool)>>,
}

/// What is wrong with a message, other than its position.
enum Fault {
    /// The message is a duplicate.
    Doubled,
    /// The message cannot follow the earlier messages.
    Reordered,
}

pub(super) fn audit(register: &Record) -> LifecycleReport {
    let mut report = LifecycleReport {
        streams: register.streams,
        sessions: register.sessions.len() as u64,
        ..LifecycleReport::default()
    };
    check_positions(&register.messages, &mut report);
    let mut lives = live(&register.messages, &mut report);
    if let Some(prefix) = &register.own_room_prefix {
        for (id, life) in &mut lives {
            take_own_room(id, life, prefix, &mut report);
        }
    }
    for (id, session) in &register.sessions {
        let client = &register.clients[session.client];
        let is_over = client.is_over || client.sessions.last() != Some(id);
        let name = format!("{} ({id})", client.name);
        match lives.get(id) {
            Some(life) => {
                check_end(&name, life, is_over, &mut report);
                check_rooms(&name, session, life, &mut report);
            }
            None => lose(&mut report, 1, || format!("{name} was never told of")),
        }
    }
    check_unclaimed(register, &lives, &mut report);
    report
}

fn lose(report: &mut LifecycleReport, count: usize, text: impl FnOnce() -> String) {
    report.lost += count as u64;
    report.example(text);
}

fn invent(report: &mut LifecycleReport, text: impl FnOnce() -> String) {
    report.phantom += 1;
    report.example(text);
}

/// Checks that offsets ascend, and that no message repeats an offset that is complete or marked.
fn check_positions(messages: &[Message], report: &mut LifecycleReport) {
    for pair in messages.windows(2) {
        if !follows(&pair[0], &pair[1]) {
            report.reordered += 1;
            report.example(|| format!("told {:?} after {:?}", pair[1], pair[0]));
        }
    }
    for gap in messages.iter().filter(|told| told.told == Content::Gap) {
        report.gaps += 1;
        report.example(|| format!("a gap up to {}", gap.offset));
    }
}

fn follows(before: &Message, message: &Message) -> bool {
    message.offset.epoch == before.offset.epoch
        && match message.offset.cmp(&before.offset) {
            Ordering::Less => false,
            Ordering::Equal => !before.last || message.told == Content::Mark,
            Ordering::Greater => before.last,
        }
}

/// Reconstructs each session from the stream.
fn live(messages: &[Message], report: &mut LifecycleReport) -> HashMap<String, SessionHistory> {
    let mut lives: HashMap<String, SessionHistory> = HashMap::new();
    for message in messages {
        let Content::Session(id, fate) = &message.told else {
            continue;
        };
        count(fate, report);
        let life = lives.entry(id.clone()).or_default();
        let left = match fate {
            SessionEvent::Disconnected | SessionEvent::Expired => std::mem::take(&mut life.rooms),
            _ => BTreeSet::new(),
        };
        if !left.is_empty() {
            lose(report, left.len(), || {
                format!("{id} ended at {} as a member of {left:?}", message.offset)
            });
        }
        match life.step(message.offset, fate) {
            Ok(()) => {}
            Err(Fault::Doubled) => {
                report.doubled += 1;
                report.example(|| format!("{id} again: {fate:?} at {}", message.offset));
            }
            Err(Fault::Reordered) => {
                report.reordered += 1;
                report.example(|| format!("{id} cannot be {fate:?} at {}", message.offset));
            }
        }
    }
    lives
}

fn count(fate: &SessionEvent, report: &mut LifecycleReport) {
    match fate {
        SessionEvent::Connected => report.connects += 1,
        SessionEvent::Joined(_) => report.joins += 1,
        SessionEvent::Left(_) => report.leaves += 1,
        SessionEvent::Away => report.aways += 1,
        SessionEvent::Back => report.backs += 1,
        SessionEvent::Disconnected => report.disconnects += 1,
        SessionEvent::Expired => report.expiries += 1,
        SessionEvent::Updated => {}
    }
}

impl SessionHistory {
    fn step(&mut self, offset: Offset, fate: &SessionEvent) -> Result<(), Fault> {
        let lives = self.connected && self.ended.is_none();
        let fresh = |is_new: bool| if is_new { Ok(()) } else { Err(Fault::Doubled) };
        match fate {
            SessionEvent::Connected if self.connected => Err(Fault::Doubled),
            SessionEvent::Disconnected | SessionEvent::Expired if self.ended.is_some() => {
                Err(Fault::Doubled)
            }
            SessionEvent::Connected => {
                self.connected = true;
                Ok(())
            }
            _ if !lives => Err(Fault::Reordered),
            SessionEvent::Joined(room) => {
                fresh(self.rooms.insert(room.clone()))?;
                self.change(offset, room, true);
                Ok(())
            }
            SessionEvent::Left(room) => {
                fresh(self.rooms.remove(room))?;
                self.change(offset, room, false);
                Ok(())
            }
            SessionEvent::Away => fresh(!std::mem::replace(&mut self.is_away, true)),
            SessionEvent::Back => fresh(std::mem::replace(&mut self.is_away, false)),
            SessionEvent::Disconnected | SessionEvent::Expired => {
                self.ended = Some(offset);
                let is_due = self.is_away || *fate == SessionEvent::Disconnected;
                is_due.then_some(()).ok_or(Fault::Reordered)
            }
            SessionEvent::Updated => Ok(()),
        }
    }

    fn change(&mut self, offset: Offset, room: &str, joins: bool) {
        let changes = self.changes.entry(room.to_owned()).or_default();
        changes.push((offset, joins));
    }

    /// Whether the session is in the room after this offset.
    fn is_in(&self, room: &str, offset: Offset) -> bool {
        let mut changes = self.changes.get(room).into_iter().flatten();
        let last = changes.rfind(|(at, _)| *at <= offset);
        last.is_some_and(|(_, joins)| *joins)
    }
}

/// Checks that a session was in one room with this prefix until its end, and forgets that room.
fn take_own_room(id: &str, life: &mut SessionHistory, prefix: &str, report: &mut LifecycleReport) {
    let Some(room) = life
        .changes
        .keys()
        .find(|room| room.starts_with(prefix))
        .cloned()
    else {
        return lose(report, 1, || format!("{id} never joined its own room"));
    };
    let changes = life.changes.remove(&room).unwrap_or_default();
    if changes
        .iter()
        .any(|(at, joins)| !joins && life.ended != Some(*at))
    {
        invent(report, || format!("{id} left its own room: {changes:?}"));
    }
}

/// Checks that a session has started, and that it has ended if `is_over` or is connected otherwise.
fn check_end(name: &str, life: &SessionHistory, is_over: bool, report: &mut LifecycleReport) {
    if !life.connected {
        lose(report, 1, || {
            format!("the beginning of {name} was not told")
        });
    }
    match (is_over, life.ended) {
        (true, None) => lose(report, 1, || format!("the end of {name} was not told")),
        (false, Some(at)) => invent(report, || format!("{name} lives, and ended at {at}")),
        (false, None) if life.is_away => {
            lose(report, 1, || format!("{name} is there, and told away"));
        }
        _ => {}
    }
}

/// Checks that acknowledged joins and leaves took effect at their offsets. The only other changes
/// allowed are unacknowledged ones, at most once each.
fn check_rooms(name: &str, session: &Session, life: &SessionHistory, report: &mut LifecycleReport) {
    for (room, RoomRequests { joins, leaves }) in &session.rooms {
        for at in joins.answered.iter().filter(|at| !life.is_in(room, **at)) {
            lose(report, 1, || format!("{name} joined {room:?} at {at}"));
        }
        for at in leaves.answered.iter().filter(|at| life.is_in(room, **at)) {
            lose(report, 1, || format!("{name} left {room:?} at {at}"));
        }
    }
    let nothing = RoomRequests::default();
    for (room, changes) in &life.changes {
        let wishes = session.rooms.get(room).unwrap_or(&nothing);
        let told = |joins: bool| {
            let same = changes.iter().filter(move |(_, told)| *told == joins);
            same.map(|(offset, _)| *offset)
        };
        let joined = unexplained(told(true), &wishes.joins, None);
        let left = unexplained(told(false), &wishes.leaves, life.ended);
        for (at, what) in joined
            .iter()
            .map(|at| (at, "joined"))
            .chain(left.iter().map(|at| (at, "left")))
        {
            invent(report, || {
                format!("{name} never {what} {room:?}, told at {at}")
            });
        }
    }
}

/// The reported changes that acknowledged attempts, the session's end and open attempts do not
/// explain.
fn unexplained(
    told: impl Iterator<Item = Offset>,
    attempts: &Attempts,
    end: Option<Offset>,
) -> Vec<Offset> {
    let is_known = |offset: &Offset| attempts.answered.contains(offset) || end == Some(*offset);
    told.filter(|offset| !is_known(offset))
        .skip(attempts.open_count())
        .collect()
}

/// Checks sessions that no client knows. Their number may not exceed the unanswered CONNECTs. They
/// must be in no room, and must have ended because no client can recover them.
fn check_unclaimed(
    register: &Record,
    lives: &HashMap<String, SessionHistory>,
    report: &mut LifecycleReport,
) {
    let is_unclaimed = |(id, _): &(&String, &SessionHistory)| !register.sessions.contains_key(*id);
    for (id, life) in lives.iter().filter(is_unclaimed) {
        report.unclaimed += 1;
        if report.unclaimed > register.unanswered as u64 {
            invent(report, || format!("{id} is nobody's"));
        }
        if life.ended.is_none() {
            lose(report, 1, || {
                format!("the end of {id}, nobody's, was not told")
            });
        }
        for (room, changes) in &life.changes {
            invent(report, || {
                format!("{id}, nobody's, in {room:?}: {changes:?}")
            });
        }
    }
}
