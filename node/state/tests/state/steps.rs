//! Generates random steps and turns them into operations, mostly valid and sometimes not.

use bytes::Bytes;
use proptest::prelude::*;
use roomcast_proto::command::{self, op::Kind};
use roomcast_state::Settings;
use roomcast_types::ids::Position;

use crate::world::World;

pub(crate) const EPOCH: u64 = 7;
pub(crate) const ROOMS: [&str; 4] = ["a", "b", "c", "d"];
pub(crate) const NAMESPACES: [&str; 2] = ["/", "/x"];

/// Small limits, so that each is reached often.
pub(crate) const SETTINGS: Settings = Settings {
    retention_ms: 12_000,
    retention_min_ms: 1_500,
    retention_grace_ms: 0,
    retention_bytes: 500,
    retention_count: 6,
    resume_window_ms: 4_000,
    key_window_ms: 3_000,
    keys_max: 3,
    event_bytes_max: 20,
    rooms_per_socket_max: 3,
    namespaces_max: 2,
    subscriber_window_ms: 9_000,
    subscriber_events: 4,
    subscriber_bytes: 400,
    subscribers_max: 2,
    lifecycle_records: 40,
    sessions_per_identity_max: 3,
    ..Settings::DEFAULT
};

/// One command, still without ids: they are filled in from what exists when it is applied.
#[derive(Debug, Clone)]
pub(crate) enum Step {
    Tick {
        elapsed_ms: u64,
    },
    Register {
        node: u64,
        fresh: bool,
    },
    Detach {
        pick: usize,
    },
    Configure {
        count: u64,
        bytes: u64,
        ms: u64,
    },
    Batch {
        producer: usize,
        elapsed_ms: u64,
        acts: Vec<Act>,
    },
    /// A node's `AcknowledgeAll`.
    Report {
        producer: usize,
        back: u64,
        /// Each exception's session, and how far its cursor lags.
        except: Vec<(usize, u64)>,
        more: bool,
        odd: bool,
    },
    Repeat {
        back: usize,
    },
    Gap,
    /// The other groups leave this many bytes free in the budget of sessions, or of events.
    Memory {
        free: u64,
        of_sessions: bool,
    },
    /// The log is restored from a backup whose last entries may be unconfirmed.
    Restore {
        unconfirmed: u64,
    },
    /// The log continues from copies of its disks, whose last entries may be unconfirmed.
    NewEpoch {
        unconfirmed: u64,
        /// The ID of the latest loss, or 0.
        loss: u64,
    },
    /// The nodes restart, and a revert of their disks may have discarded so many entries.
    Restart {
        discarded: u64,
    },
}

/// One operation, still without ids.
#[derive(Debug, Clone)]
pub(crate) struct Act {
    pub(crate) kind: u8,
    /// Selects the session; 0 may select one of another node.
    pub(crate) pick: usize,
    pub(crate) rooms: Vec<usize>,
    pub(crate) except: Vec<usize>,
    pub(crate) number: u64,
    pub(crate) odd: bool,
}

pub(crate) fn act() -> impl Strategy<Value = Act> {
    let some = || prop::collection::vec(0..5usize, 1..3);
    (
        0..32u8,
        0..12usize,
        some(),
        some(),
        0..1000u64,
        prop::bool::weighted(0.15),
    )
        .prop_map(|(kind, pick, rooms, except, number, odd)| Act {
            kind,
            pick,
            rooms,
            except,
            number,
            odd,
        })
}

pub(crate) fn step() -> impl Strategy<Value = Step> {
    let elapsed = || prop_oneof![6 => Just(0u64), 3 => 1..800u64, 1 => 800..5000u64];
    prop_oneof![
        2 => elapsed().prop_map(|elapsed_ms| Step::Tick { elapsed_ms }),
        1 => (1..3u64, any::<bool>()).prop_map(|(node, fresh)| Step::Register { node, fresh }),
        1 => (0..4usize).prop_map(|pick| Step::Detach { pick }),
        1 => (0..8u64, 0..700u64, 0..14_000u64)
            .prop_map(|(count, bytes, ms)| Step::Configure { count, bytes, ms }),
        30 => (0..4usize, elapsed(), prop::collection::vec(act(), 1..7)).prop_map(
            |(producer, elapsed_ms, acts)| Step::Batch { producer, elapsed_ms, acts }
        ),
        6 => report(),
        1 => (0..10usize).prop_map(|back| Step::Repeat { back }),
        1 => Just(Step::Gap),
        1 => (prop_oneof![0..60_000u64, Just(1 << 30)], any::<bool>())
            .prop_map(|(free, of_sessions)| Step::Memory { free, of_sessions }),
        1 => (0..3u64).prop_map(|unconfirmed| Step::Restore { unconfirmed }),
        1 => (0..3u64, 0..3u64)
            .prop_map(|(unconfirmed, loss)| Step::NewEpoch { unconfirmed, loss }),
        2 => (1..6u64).prop_map(|discarded| Step::Restart { discarded }),
    ]
}

fn report() -> impl Strategy<Value = Step> {
    let except = prop::collection::vec((0..6usize, 0..12u64), 0..3);
    let odd = prop::bool::weighted(0.1);
    (0..4usize, 0..8u64, except, prop::bool::weighted(0.2), odd).prop_map(
        |(producer, back, except, more, odd)| Step::Report {
            producer,
            back,
            except,
            more,
            odd,
        },
    )
}

impl World {
    pub(crate) fn operation(&mut self, incarnation: u64, act: &Act) -> command::Op {
        let sessions = self.model.sessions.iter();
        let mine: Vec<_> = sessions
            .filter(|(_, s)| (s.owner == incarnation && s.away_until_us.is_none()) || act.pick == 0)
            .map(|(id, session)| (*id, session.clone()))
            .collect();
        let picked = mine.get(act.pick % mine.len().max(1)).cloned();
        let socket = picked.as_ref().map(|(id, session)| command::SocketRef {
            id: Bytes::copy_from_slice(&id.0),
            generation: session.generation - u64::from(act.odd),
        });
        let own_room = picked
            .as_ref()
            .map_or(String::new(), |(id, _)| id.to_string());
        let name = |&number: &usize| {
            ROOMS
                .get(number)
                .map_or(own_room.clone(), |r| r.to_string())
        };
        let rooms: Vec<String> = act.rooms.iter().map(name).collect();
        let except: Vec<String> = act.except.iter().map(name).collect();
        let shared = rooms.iter().filter(|room| **room != own_room || act.odd);
        let shared: Vec<String> = shared.cloned().collect();
        let namespace = picked.map_or("/".to_owned(), |(_, session)| session.namespace);
        let kind = match act.kind {
            0..=1 => self.connect(act),
            2..=4 => self.resume(act),
            5..=8 => Kind::Join(command::Join {
                socket,
                rooms: shared,
                by_server: act.number.is_multiple_of(4),
                grant: grant(act),
                replay: None,
            }),
            12 if act.number % 2 == 1 => Kind::SetStatus(command::SetStatus {
                socket,
                status: ["", "1", "2"][act.pick % 3].into(),
                age_ms: u64::from(act.odd),
            }),
            9..=12 => Kind::Leave(command::Leave {
                socket,
                rooms: shared,
                cause: (act.number % 3) as i32,
            }),
            30.. if act.pick % 3 == 2 => Kind::CompleteSetup(command::CompleteSetup {
                socket_id: socket.map_or(vec![0; 16].into(), |socket| socket.id),
            }),
            30.. => self.trial(act, socket),
            15 if act.number < 400 => Kind::Renew(command::Renew {
                socket,
                token: token(act.number),
                token_data: Bytes::from_static([&b""[..], b"1", b"3"][act.pick % 3]),
            }),
            13 => Kind::Away(command::Away { socket }),
            14 if act.number < 300 => Kind::Disconnect(command::Disconnect {
                socket,
                reason: format!("r{}", act.number % 2),
                by_client: act.number.is_multiple_of(2),
            }),
            27 if act.number < 250 => revoke(act),
            28 if act.number < 400 => lift(act),
            28 => self.delete(act),
            29 => self.lose(act),
            24..=26 => sockets(act, namespace, (rooms, except), shared),
            14 => self.acknowledge(act, socket),
            _ => publish(act, socket, namespace, (rooms, except)),
        };
        command::Op { kind: Some(kind) }
    }

    fn acknowledge(&self, act: &Act, socket: Option<command::SocketRef>) -> Kind {
        let epoch = self.some_epoch(act) + u64::from(act.number.is_multiple_of(50));
        Kind::Acknowledge(command::Acknowledge {
            socket,
            offset: Some(self.offset(epoch, act.number)),
            replayed: None,
        })
    }

    /// Builds a node's `AcknowledgeAll` for a slightly earlier position.
    pub(crate) fn report(
        &self,
        incarnation: u64,
        (back, except): (u64, &[(usize, u64)]),
        more: bool,
        odd: bool,
    ) -> command::Op {
        let wire = |back: u64| command::Position {
            index: (self.index + 1 + u64::from(odd)).saturating_sub(back),
            op: (back % 3) as u32 * u32::from(back > 0),
        };
        let except = except.iter().filter_map(|&(pick, back)| {
            let count = self.model.sessions.len().max(1);
            let (id, session) = self.model.sessions.iter().nth(pick % count)?;
            Some(command::acknowledge_all::Except {
                socket: Some(command::SocketRef {
                    id: Bytes::copy_from_slice(&id.0),
                    generation: session.generation - u64::from(odd && pick == 0),
                }),
                cursor: Some(wire(back)),
            })
        });
        let kind = Kind::AcknowledgeAll(command::AcknowledgeAll {
            incarnation: incarnation + u64::from(odd && back == 1),
            through: Some(wire(back)),
            except: except.collect(),
            more,
        });
        command::Op { kind: Some(kind) }
    }

    /// Deletes one of the last events, which may have been dropped.
    fn delete(&self, act: &Act) -> Kind {
        let event = self.model.events.iter().rev().nth(act.pick);
        let at = event.map(|event| event.position).unwrap_or_default();
        let namespace = NAMESPACES[usize::from(act.odd)].to_owned();
        let offset = Some(command::Offset {
            epoch: self.some_epoch(act),
            index: self.model.number(at.index),
            op: at.op,
        });
        if act.number % 5 < 3 {
            return Kind::DeleteEvent(command::DeleteEvent { namespace, offset });
        }
        Kind::Publish(command::Publish {
            namespace,
            rooms: event.map(|event| event.rooms.clone()).unwrap_or_default(),
            event: Bytes::from_static(b"deleted"),
            by_server: true,
            deletes: offset,
            ..command::Publish::default()
        })
    }

    /// Loses one of the last events, which may have been dropped or deleted.
    fn lose(&self, act: &Act) -> Kind {
        let event = self.model.events.iter().rev().nth(act.pick);
        let at = event.map(|event| event.position).unwrap_or_default();
        Kind::LoseEvent(command::LoseEvent {
            namespace: NAMESPACES[usize::from(act.odd)].to_owned(),
            position: Some(command::Position {
                index: at.index,
                op: at.op,
            }),
        })
    }

    /// Begins or confirms the trial of one of the last events.
    fn trial(&self, act: &Act, socket: Option<command::SocketRef>) -> Kind {
        let event = self.model.events.iter().rev().nth(act.rooms[0]);
        let Position { index, op } = event.map(|event| event.position).unwrap_or_default();
        Kind::Trial(command::Trial {
            socket,
            event: Some(command::Position { index, op }),
            attempts_max: [1, 3, 4, 0][act.number as usize % 4],
            cost: [3, 1, 0, 2, 4, 3, 1][act.number as usize % 7],
            exceeds_parser: act.number.is_multiple_of(5),
            sent_at: (event.is_some() && !act.number.is_multiple_of(3))
                .then_some(command::Position { index, op }),
        })
    }

    fn connect(&mut self, act: &Act) -> Kind {
        // The ids of ended sessions are never reused.
        let connected = self.model.sessions.iter();
        let connected = connected.filter(|(_, session)| session.away_until_us.is_none());
        let taken = connected.map(|(id, _)| id.0).nth(act.pick % 3);
        let taken = taken.filter(|_| act.odd);
        self.next_socket += u8::from(taken.is_none());
        let id = Bytes::copy_from_slice(&taken.unwrap_or([self.next_socket; 16]));
        let rooms = act.rooms.iter().filter_map(|&number| ROOMS.get(number));
        Kind::Connect(command::Connect {
            subscriber: (act.pick < 7).then(|| format!("n{}", act.number % 4)),
            manual: act.number.is_multiple_of(7),
            end_subscriber: act.pick == 6,
            pid: id.clone(),
            id,
            namespace: NAMESPACES[usize::from(act.number.is_multiple_of(4))].to_owned(),
            identity: act.number.is_multiple_of(3).then(|| "alice".to_owned()),
            data: Bytes::from_static([&b""[..], b"1"][act.pick % 2]),
            recoverable: act.number % 10 != 9,
            rooms: rooms.map(|room| room.to_string()).collect(),
            token: token(act.number / 3),
            data_from_token: act.number > 400,
            seen_index: (act.number % 5 < 2).then(|| self.model.index.saturating_sub(8)),
            seen_generation: [0, 0, 1, 2][act.pick % 4],
            has_meta: act.number % 2 == 1,
            awaits_setup: act.pick % 5 == 3,
            previous_pid: vec![self.next_socket.wrapping_sub(act.rooms[0] as u8); 16].into(),
        })
    }

    fn resume(&mut self, act: &Act) -> Kind {
        let count = self.model.sessions.len().max(1);
        let found = self.model.sessions.iter().nth(act.pick % count);
        let pid = found
            .filter(|_| !act.number.is_multiple_of(16))
            .map(|(_, s)| s.pid.clone());
        let namespace = found.map_or("/".to_owned(), |(_, session)| session.namespace.clone());
        let identity = found.and_then(|(_, session)| session.identity.clone());
        let offset = match act.number % 8 {
            0 => None,
            1 if act.odd => Some(command::resume::Offset::Unreadable(true)),
            2 if act.odd => Some(command::resume::Offset::Known(self.offset(1, act.number))),
            _ => Some(command::resume::Offset::Known(
                self.offset(self.some_epoch(act), act.number),
            )),
        };
        let old_pid = vec![(act.number % 250) as u8; 16];
        let name = found.and_then(|(_, session)| session.subscriber.clone());
        let subscriber = match act.number % 9 {
            0..4 => name,
            4 => Some(format!("n{}", act.number % 5)),
            _ => None,
        };
        let by_name_alone = subscriber.is_some() && !act.number.is_multiple_of(4);
        Kind::Resume(command::Resume {
            subscriber,
            manual: act.number.is_multiple_of(6),
            pid: match pid {
                _ if by_name_alone => Bytes::new(),
                pid => pid.unwrap_or(old_pid).into(),
            },
            namespace: if act.number == 1 {
                "/no".to_owned()
            } else {
                namespace
            },
            identity: if act.number == 2 {
                Some("mallory".to_owned())
            } else {
                identity
            },
            offset,
            moved: act.number.is_multiple_of(5),
            generation: if act.number % 10 >= 5 {
                act.pick as u64 % 3
            } else {
                0
            },
            seen_index: (act.number % 20 == 11).then(|| self.model.index.saturating_sub(8)),
            token: token(act.number / 5),
            token_data: Bytes::from_static([&b""[..], b"1"][act.rooms[0] % 2]),
            now_s: act.number / 500,
            allowed: (act.number % 5 == 1).then(|| command::Allowed {
                rooms: act.rooms.iter().map(|&n| ROOMS[n % 4].to_owned()).collect(),
                prefixes: act.except[1..]
                    .iter()
                    .map(|&n| ROOMS[n % 4].to_owned())
                    .collect(),
                void_grants: vec![ROOMS[act.except[0] % 4].to_owned()],
            }),
            replayed: None,
            has_meta: !act.number.is_multiple_of(3),
            has_policy: !act.pick.is_multiple_of(3),
        })
    }

    /// The log's epoch, or the epoch of a log that it was restored from.
    fn some_epoch(&self, act: &Act) -> u64 {
        let back = act.except[0] as u64 % 3;
        (self.model.epoch - back).max(EPOCH)
    }

    /// Returns a slightly earlier offset, or rarely a future one. After a restart, it may be
    /// a discarded one.
    fn offset(&self, epoch: u64, number: u64) -> command::Offset {
        let back = (number / 8) % 12;
        let op = if number.is_multiple_of(7) {
            u32::MAX
        } else {
            (number % 6) as u32
        };
        command::Offset {
            epoch,
            index: (self.model.number(self.index) + 2).saturating_sub(back),
            op,
        }
    }
}

fn grant(act: &Act) -> Option<command::RoomGrant> {
    token(act.number / 4)
        .filter(|_| act.kind > 6)
        .map(|token| command::RoomGrant {
            permissions: "join".to_owned(),
            expires_s: act.number % 3,
            token: Some(token),
        })
}

/// Returns no token, or one of a few.
fn token(number: u64) -> Option<command::Token> {
    let id = match number % 4 {
        0 => return None,
        1 => String::new(),
        other => format!("t{}", number % 5 * other),
    };
    let issued_s = number % 7;
    let subject = if number % 3 == 2 { "alice" } else { "" }.to_owned();
    Some(command::Token {
        issued_s,
        lead_s: if issued_s == 6 { 2 } else { 0 },
        id,
        subject,
    })
}

fn lift(act: &Act) -> Kind {
    let whose = match act.number % 2 {
        0 => command::lift_revocation::Whose::Identity("alice".to_owned()),
        _ => command::lift_revocation::Whose::TokenId(format!("t{}", act.pick)),
    };
    Kind::LiftRevocation(command::LiftRevocation { whose: Some(whose) })
}

fn revoke(act: &Act) -> Kind {
    let whose = match act.odd {
        true => command::revoke::Whose::Identity("alice".to_owned()),
        false => command::revoke::Whose::TokenId(format!("t{}", act.number % 12)),
    };
    Kind::Revoke(command::Revoke {
        whose: Some(whose),
        issued_s: act.number % 5,
        kept_ms: 1 + act.number * 20,
        is_exact: act.pick < 4,
    })
}

/// Builds an operation on many sockets. It rarely selects a whole namespace, or few sessions would
/// remain.
fn sockets(
    act: &Act,
    namespace: String,
    (rooms, except): (Vec<String>, Vec<String>),
    joined: Vec<String>,
) -> Kind {
    let everyone = act.number.is_multiple_of(20);
    let sockets = Some(command::Selector {
        namespace: namespace.clone(),
        rooms: if everyone { Vec::new() } else { rooms },
        except: if act.number % 3 == 1 {
            except
        } else {
            Vec::new()
        },
    });
    let rooms = joined;
    match act.kind {
        24 => Kind::SocketsJoin(command::SocketsJoin {
            sockets,
            rooms,
            replay: None,
        }),
        25 => Kind::SocketsLeave(command::SocketsLeave { sockets, rooms }),
        _ if act.number % 4 < 3 => Kind::SetData(command::SetData {
            namespace,
            socket_id: vec![(act.number % 250) as u8; 16].into(),
            data: Bytes::from_static([&b""[..], b"1", b"2"][act.pick % 3]),
        }),
        _ => Kind::DisconnectSockets(command::DisconnectSockets {
            sockets,
            close: act.odd,
        }),
    }
}

fn publish(
    act: &Act,
    socket: Option<command::SocketRef>,
    namespace: String,
    (rooms, except): (Vec<String>, Vec<String>),
) -> Kind {
    let key = act
        .number
        .is_multiple_of(5)
        .then(|| format!("k{}", act.number % 3));
    // Publishes with a key have few variants, so that they collide.
    let length = if key.is_some() {
        act.number % 2
    } else {
        act.number % 22
    };
    let rooms = match &key {
        Some(_) => vec!["a".to_owned()],
        None if act.number % 12 == 3 => Vec::new(),
        None => rooms,
    };
    let predecessors = usize::from(act.number % 7 == 2) * (1 + usize::from(act.odd));
    Kind::Publish(command::Publish {
        socket: socket.filter(|_| !act.number.is_multiple_of(4)),
        namespace,
        rooms,
        except: if act.number % 12 == 1 {
            except
        } else {
            Vec::new()
        },
        key,
        event: Bytes::from(vec![b'x'; length as usize]),
        attachments: Vec::new(),
        request: act.number.is_multiple_of(11).then_some(act.number),
        omitted: None,
        by_server: false,
        sender: vec![0; act.pick % 3].into(),
        after_keys: Vec::from_iter((0..predecessors).map(|n| format!("k{}", (act.pick + n) % 3))),
        deletes: None,
        age_ms: [0, 0, 0, 1, 4_000][act.pick % 5],
        former: (act.pick % 4 == 1).then(|| command::FormerSocket {
            id: vec![7; 16].into(),
            identity: act.odd.then(|| "alice".to_owned()),
            token: token(act.number / 4),
        }),
    })
}
