//! Parses the commands of a transcript: one per line, with a batch's operations on indented lines.

use bytes::Bytes;
use prost::Message;
use roomcast_proto::command::{self, command::Body, op::Kind};
use roomcast_state::{COMMAND_VERSION, FEATURE_LEVEL};
use roomcast_types::ids::{Position, SocketId};

/// The id that a transcript calls `s<number>`.
pub(crate) fn socket_id(number: u8) -> SocketId {
    SocketId([number; 16])
}

/// A room as a transcript writes it: `@s1` is the room named by the id of s1.
pub(crate) fn room(name: &str) -> String {
    match name.strip_prefix("@s") {
        Some(number) => socket_id(number.parse().expect("a socket's number")).to_string(),
        None => name.to_owned(),
    }
}

/// `index.op`.
pub(crate) fn position(text: &str) -> Position {
    let (index, op) = text.split_once('.').expect("index.op");
    let op = if op == "max" {
        u32::MAX
    } else {
        op.parse().expect("op")
    };
    Position::new(index.parse().expect("index"), op)
}

/// Words of a line: `key=value` pairs and the rest.
#[derive(Debug)]
pub(crate) struct Words<'a>(pub(crate) Vec<&'a str>);

impl<'a> Words<'a> {
    pub(crate) fn new(line: &'a str) -> Self {
        Self(line.split_whitespace().collect())
    }

    /// Takes the next plain word.
    pub(crate) fn word(&mut self) -> &'a str {
        self.maybe_word()
            .unwrap_or_else(|| panic!("a word is missing: {self:?}"))
    }

    pub(crate) fn maybe_word(&mut self) -> Option<&'a str> {
        let plain = |word: &&str| !word.contains('=') && !word.starts_with('+');
        let at = self.0.iter().position(plain)?;
        Some(self.0.remove(at))
    }

    /// Takes `key=value`.
    pub(crate) fn value(&mut self, key: &str) -> Option<&'a str> {
        let matches = |word: &&str| word.split_once('=').is_some_and(|(name, _)| name == key);
        let at = self.0.iter().position(matches)?;
        self.0.remove(at).split_once('=').map(|(_, value)| value)
    }

    pub(crate) fn number<T: std::str::FromStr>(&mut self, key: &str) -> Option<T> {
        self.value(key)
            .map(|value| value.parse().ok().expect("a number"))
    }

    /// Takes `key=a,b`.
    pub(crate) fn rooms(&mut self, key: &str) -> Vec<String> {
        self.value(key)
            .map_or(Vec::new(), |value| value.split(',').map(room).collect())
    }

    pub(crate) fn finish(self) {
        assert!(self.0.is_empty(), "words left over: {:?}", self.0);
    }
}

/// `s1#2`: socket and generation.
pub(crate) fn socket_ref(text: &str) -> (SocketId, u64) {
    let (socket, generation) = text.split_once('#').expect("socket#generation");
    let number = socket
        .strip_prefix('s')
        .expect("a socket")
        .parse()
        .expect("its number");
    (socket_id(number), generation.parse().expect("generation"))
}

pub(crate) fn reference(text: &str) -> Option<command::SocketRef> {
    let (id, generation) = socket_ref(text);
    Some(command::SocketRef {
        id: Bytes::copy_from_slice(&id.0),
        generation,
    })
}

/// `epoch:index.op`.
fn offset(text: &str) -> command::Offset {
    let (epoch, at) = text.split_once(':').expect("epoch:index.op");
    let Position { index, op } = position(at);
    command::Offset {
        epoch: epoch.parse().expect("epoch"),
        index,
        op,
    }
}

fn replay(words: &mut Words<'_>) -> Option<command::ReplayRequest> {
    let after = words.value("after").map(offset);
    let last = words.number("last").unwrap_or(0);
    (after.is_some() || last > 0).then_some(command::ReplayRequest { after, last })
}

fn named_position(words: &mut Words<'_>, key: &str) -> Option<command::Position> {
    let Position { index, op } = position(words.value(key)?);
    Some(command::Position { index, op })
}

fn id_bytes(text: &str) -> Bytes {
    let number: u8 = text[1..].parse().expect("a number after the letter");
    Bytes::copy_from_slice(&[number; 16])
}

fn settings(words: &mut Words<'_>) -> command::Settings {
    command::Settings {
        retention_ms: words.number("retention_ms").unwrap_or(0),
        retention_min_ms: words.number("retention_min_ms").unwrap_or(0),
        retention_grace_ms: words.number("grace_ms"),
        retention_bytes: words.number("retention_bytes").unwrap_or(0),
        retention_count: words.number("retention_count").unwrap_or(0),
        resume_window_ms: words.number("resume_window_ms").unwrap_or(0),
        key_window_ms: words.number("key_window_ms").unwrap_or(0),
        keys_max: words.number("keys_max").unwrap_or(0),
        event_bytes_max: words.number("event_bytes_max").unwrap_or(0),
        rooms_per_socket_max: words.number("rooms_per_socket_max").unwrap_or(0),
        room_name_bytes_max: words.number("room_name_bytes_max").unwrap_or(0),
        lease_ms: words.number("lease_ms").unwrap_or(0),
        namespaces_max: words.number("namespaces_max").unwrap_or(0),
        subscriber_window_ms: words.number("subscriber_window_ms").unwrap_or(0),
        subscriber_events: words.number("subscriber_events").unwrap_or(0),
        subscriber_bytes: words.number("subscriber_bytes").unwrap_or(0),
        subscribers_max: words.number("subscribers_max").unwrap_or(0),
        lifecycle_records: words.number("lifecycle_records"),
        retention_overrides: words.value("retention_overrides").map(overrides),
        room_retentions: words.value("room_rules").map(room_rules),
        sessions_per_identity_max: words.number("sessions_max"),
        sessions_per_identity_policy: match words.value("policy") {
            None => command::CrowdPolicy::Unchanged,
            Some("refuse") => command::CrowdPolicy::Refuse,
            Some(_) => command::CrowdPolicy::OldestOut,
        }
        .into(),
    }
}

/// `/a:1000,/b*:500:20`, or `none`.
fn overrides(text: &str) -> command::RetentionOverrides {
    let one = |text: &str| {
        let mut words = text.split(':');
        let namespaces = words.next().expect("namespace:ms").to_owned();
        let mut ms = || words.next().map_or(0, |ms| ms.parse().expect("a number"));
        command::RetentionOverride {
            namespaces,
            retention_ms: ms(),
            retention_min_ms: ms(),
        }
    };
    let all = text.split(',').filter(|_| text != "none");
    command::RetentionOverrides {
        overrides: all.map(one).collect(),
    }
}

/// `namespaces:rooms:ms:last`, separated by commas, or `none`.
pub(crate) fn room_rules(text: &str) -> command::RoomRetentions {
    let one = |text: &str| {
        let words: Vec<&str> = text.split(':').collect();
        command::RoomRetention {
            namespaces: words[0].to_owned(),
            rooms: words[1].to_owned(),
            retention_ms: words[2].parse().expect("milliseconds"),
            last: words[3].parse().expect("a count"),
        }
    };
    let all = text.split(',').filter(|_| text != "none");
    command::RoomRetentions {
        rules: all.map(one).collect(),
    }
}

/// One operation.
pub(crate) fn operation(line: &str) -> command::Op {
    let mut words = Words::new(line);
    let kind = match words.word() {
        "connect" => Kind::Connect(connect(&mut words)),
        "resume" => Kind::Resume(resume(&mut words)),
        "join" => {
            let socket = reference(words.word());
            let by_server = words.value("by") == Some("server");
            let rooms = std::iter::from_fn(|| words.maybe_word())
                .map(room)
                .collect();
            Kind::Join(command::Join {
                grant: None,
                socket,
                rooms,
                by_server,
                replay: replay(&mut words),
            })
        }
        "leave" => {
            let socket = reference(words.word());
            let cause = words.value("by").map(str::to_uppercase);
            let cause = cause.and_then(|it| command::leave::Cause::from_str_name(&it));
            Kind::Leave(command::Leave {
                socket,
                cause: cause.unwrap_or_default().into(),
                rooms: std::iter::from_fn(|| words.maybe_word())
                    .map(room)
                    .collect(),
            })
        }
        "publish" => Kind::Publish(publish(&mut words)),
        "complete-setup" => Kind::CompleteSetup(command::CompleteSetup {
            socket_id: id_bytes(words.word()),
        }),
        "away" => Kind::Away(command::Away {
            socket: reference(words.word()),
        }),
        "disconnect" => Kind::Disconnect(command::Disconnect {
            socket: reference(words.word()),
            reason: words.value("reason").unwrap_or_default().to_owned(),
            by_client: words.value("by") == Some("client"),
        }),
        "ack" => Kind::Acknowledge(command::Acknowledge {
            socket: reference(words.word()),
            offset: Some(offset(words.word())),
            replayed: named_position(&mut words, "replayed"),
        }),
        "ack-all" => Kind::AcknowledgeAll(acknowledge_all(&mut words)),
        "fence" => Kind::ChangeFences(change_fences(&mut words)),
        other => server_operation(other, &mut words),
    };
    words.finish();
    command::Op { kind: Some(kind) }
}

fn publish(words: &mut Words<'_>) -> command::Publish {
    command::Publish {
        socket: Some(words.word())
            .filter(|word| *word != "server")
            .and_then(reference),
        namespace: words.word().to_owned(),
        rooms: words.rooms("to"),
        except: words.rooms("except"),
        key: words.value("key").map(str::to_owned),
        after_keys: words.rooms("after"),
        deletes: words.value("deletes").map(offset),
        age_ms: words.number("age").unwrap_or(0),
        request: words.number("request"),
        attachments: words
            .value("file")
            .map(|text| text.to_owned().into())
            .into_iter()
            .collect(),
        event: Bytes::from(words.maybe_word().unwrap_or_default().to_owned()),
        ..command::Publish::default()
    }
}

/// An operation of the server on any sockets.
fn server_operation(name: &str, words: &mut Words<'_>) -> Kind {
    let rooms = |words: &mut Words<'_>| {
        let names = std::iter::from_fn(|| words.maybe_word());
        names.map(room).collect()
    };
    match name {
        "sockets-join" => Kind::SocketsJoin(command::SocketsJoin {
            sockets: Some(selector(words)),
            rooms: rooms(words),
            replay: replay(words),
        }),
        "sockets-leave" => Kind::SocketsLeave(command::SocketsLeave {
            sockets: Some(selector(words)),
            rooms: rooms(words),
        }),
        "disconnect-sockets" => Kind::DisconnectSockets(command::DisconnectSockets {
            sockets: Some(selector(words)),
            close: words.value("close") == Some("yes"),
        }),
        "trim" => Kind::TrimReplay(command::TrimReplay {
            socket: reference(words.word()),
            join: named_position(words, "join"),
            last: named_position(words, "last"),
        }),
        "trial" => Kind::Trial(command::Trial {
            socket: reference(words.word()),
            event: named_position(words, "event"),
            attempts_max: words.number("attempts").unwrap_or(0),
            cost: words.number("cost").unwrap_or(1),
            exceeds_parser: words.value("parser") == Some("yes"),
            sent_at: named_position(words, "event").filter(|_| words.value("history").is_none()),
        }),
        "set-status" => Kind::SetStatus(command::SetStatus {
            socket: reference(words.word()),
            status: words.word().to_owned().into(),
            age_ms: 0,
        }),
        "set-data" => Kind::SetData(command::SetData {
            socket_id: id_bytes(words.word()),
            namespace: words.word().to_owned(),
            data: Bytes::from(words.word().to_owned()),
        }),
        "delete" => Kind::DeleteEvent(command::DeleteEvent {
            namespace: words.word().to_owned(),
            offset: Some(offset(words.word())),
        }),
        "lose" => Kind::LoseEvent(command::LoseEvent {
            namespace: words.word().to_owned(),
            position: named_position(words, "at"),
        }),
        "lift" => {
            use command::lift_revocation::Whose;
            let identity = words.value("identity").map(|it| Whose::Identity(it.into()));
            let whose = identity.or(words.value("token").map(|it| Whose::TokenId(it.into())));
            Kind::LiftRevocation(command::LiftRevocation { whose })
        }
        "revoke" => {
            let identity = words.value("identity").map(str::to_owned);
            let token = words.value("token").map(str::to_owned);
            Kind::Revoke(command::Revoke {
                whose: identity
                    .map(command::revoke::Whose::Identity)
                    .or(token.map(command::revoke::Whose::TokenId)),
                issued_s: words.number("issued").unwrap_or(0),
                kept_ms: words.number("for").unwrap_or(0),
                is_exact: words.value("exact") == Some("yes"),
            })
        }
        other => panic!("no such operation: {other}"),
    }
}

/// `fence close /a /b*`, or `fence release copied=7:5.0 to=8`.
fn change_fences(words: &mut Words<'_>) -> command::ChangeFences {
    use command::change_fences::Action;
    let action = match words.word() {
        "close" => Action::Close,
        "open" => Action::Open,
        "force" => Action::ForceOpen,
        "purge" => Action::Purge,
        "begin" => Action::BeginSplit,
        "abandon" => Action::AbandonSplit,
        "release" => Action::Release,
        "accept" => Action::Accept,
        other => panic!("no such action: {other}"),
    };
    command::ChangeFences {
        action: action.into(),
        copied: words.value("copied").map(offset),
        successor: words.number("to").unwrap_or(0),
        seen_index: words.number("seen"),
        namespaces: std::iter::from_fn(|| words.maybe_word())
            .map(str::to_owned)
            .collect(),
    }
}

/// `/chat to=a,b except=c`.
fn selector(words: &mut Words<'_>) -> command::Selector {
    command::Selector {
        namespace: words.word().to_owned(),
        rooms: words.rooms("to"),
        except: words.rooms("except"),
    }
}

/// `5:t1`: when it was issued, and its id.
fn token(text: &str) -> command::Token {
    let (issued, id) = text.split_once(':').expect("seconds:id");
    command::Token {
        issued_s: issued.parse().expect("seconds"),
        id: id.to_owned(),
        ..command::Token::default()
    }
}

/// `a,team:*`, or `none`.
fn allowed(text: &str) -> command::Allowed {
    let names = text.split(',').filter(|name| *name != "none");
    let (prefixes, rooms): (Vec<&str>, Vec<&str>) = names.partition(|name| name.ends_with('*'));
    let prefixes = prefixes.iter().map(|name| name.trim_end_matches('*'));
    command::Allowed {
        rooms: rooms.into_iter().map(room).collect(),
        prefixes: prefixes.map(str::to_owned).collect(),
        void_grants: Vec::new(),
    }
}

fn connect(words: &mut Words<'_>) -> command::Connect {
    command::Connect {
        data_from_token: false,
        id: id_bytes(words.word()),
        pid: words.value("pid").map_or(Bytes::new(), id_bytes),
        namespace: words.word().to_owned(),
        identity: words.value("as").map(str::to_owned),
        data: Bytes::from(words.value("data").unwrap_or_default().to_owned()),
        recoverable: words.value("recovery") != Some("off"),
        rooms: words.rooms("rooms"),
        subscriber: words.value("name").map(str::to_owned),
        manual: words.value("manual") == Some("yes"),
        end_subscriber: words.value("end") == Some("yes"),
        token: words.value("token").map(token),
        seen_index: words.number("seen"),
        seen_generation: words.number("seen_generation").unwrap_or_default(),
        has_meta: words.value("meta") == Some("yes"),
        awaits_setup: words.value("setup") == Some("yes"),
        previous_pid: words.value("previous").map_or(Bytes::new(), id_bytes),
    }
}

/// `resume p1 /chat [at=7:5.0] [name=mail] [manual=yes] [moved=yes] [allowed=a,b*]`; `-` is no pid.
fn resume(words: &mut Words<'_>) -> command::Resume {
    command::Resume {
        now_s: 0,
        token_data: Bytes::new(),
        pid: match words.word() {
            "-" => Bytes::new(),
            pid => id_bytes(pid),
        },
        namespace: words.word().to_owned(),
        identity: words.value("as").map(str::to_owned),
        subscriber: words.value("name").map(str::to_owned),
        manual: words.value("manual") == Some("yes"),
        offset: match words.value("at") {
            None => None,
            Some("garbage") => Some(command::resume::Offset::Unreadable(true)),
            Some(text) => Some(command::resume::Offset::Known(offset(text))),
        },
        moved: words.value("moved") == Some("yes"),
        generation: words.number("generation").unwrap_or_default(),
        seen_index: words.number("seen"),
        has_meta: words.value("meta") == Some("yes"),
        has_policy: words.value("policy") == Some("yes"),
        allowed: words.value("allowed").map(allowed),
        token: words.value("token").map(token),
        replayed: named_position(words, "replayed"),
    }
}

/// `ack-all 10 through=4.0 except=s1#1:3.0,s2#1:2.0 [more=yes]`.
fn acknowledge_all(words: &mut Words<'_>) -> command::AcknowledgeAll {
    let wire = |text: &str| {
        let Position { index, op } = position(text);
        Some(command::Position { index, op })
    };
    let except = |text: &str| {
        let (socket, cursor) = text.split_once(':').expect("socket:cursor");
        command::acknowledge_all::Except {
            socket: reference(socket),
            cursor: wire(cursor),
        }
    };
    let list = words.value("except").unwrap_or_default();
    command::AcknowledgeAll {
        incarnation: words.word().parse().expect("incarnation"),
        through: words.value("through").and_then(wire),
        except: list
            .split(',')
            .filter(|text| !text.is_empty())
            .map(except)
            .collect(),
        more: words.value("more") == Some("yes"),
    }
}

/// Parses one command with its operations. Returns `None` if the line is not a command.
pub(crate) fn command(line: &str, operations: &[&str]) -> Option<command::Command> {
    let mut words = Words::new(line);
    let body = match words.word() {
        "tick" => None,
        "found" => Some(Body::Founding(command::Founding {
            epoch: words.number("epoch").expect("epoch"),
            group: words.number("group").unwrap_or(0),
            table: words
                .number("groups")
                .map_or(Vec::new(), roomcast_state::default_table),
            feature_level: words.number("level").unwrap_or(FEATURE_LEVEL),
            sweep_sessions_max: 0,
            settings: Some(settings(&mut words)),
        })),
        "configure" => Some(Body::Configure(command::Configure {
            settings: Some(settings(&mut words)),
            node_id: 1,
            end_grace_through: words.number("confirm").unwrap_or(0),
        })),
        "epoch" => Some(Body::NewEpoch(command::NewEpoch {
            epoch: words.word().parse().expect("an epoch"),
            shared_through: words.number("through").expect("through"),
            loss: words.number("loss").unwrap_or(0),
        })),
        "jump" => Some(Body::Jump(command::Jump {
            number: words.word().parse().expect("a number"),
        })),
        "memory" => Some(Body::MemoryLimit(command::MemoryLimit {
            capacity: words.word().parse().expect("a capacity"),
            own_bytes: words.number("own").expect("own"),
            own_session_bytes: words.number("sessions").unwrap_or(0),
            ..command::MemoryLimit::default()
        })),
        "level" => {
            let feature_level = words.word().parse().expect("a level");
            Some(Body::RaiseLevel(command::RaiseLevel { feature_level }))
        }
        "register" => Some(Body::Register(command::Register {
            incarnation: words.word().parse().expect("incarnation"),
            node_id: words.number("node").expect("node"),
            address: words.value("address").unwrap_or_default().to_owned(),
        })),
        "detach" => Some(Body::Detach(command::Detach {
            incarnation: words.word().parse().expect("incarnation"),
        })),
        "batch" => Some(Body::Batch(batch(
            words.word().parse().expect("incarnation"),
            words.word().parse().expect("sequence"),
            operations.iter().map(|line| operation(line)).collect(),
        ))),
        _ => return None,
    };
    let elapsed = words.0.iter().position(|word| word.starts_with('+'));
    let elapsed = elapsed.map(|at| {
        words.0.remove(at)[1..]
            .parse::<u64>()
            .expect("milliseconds")
    });
    words.finish();
    Some(command::Command {
        version: COMMAND_VERSION,
        elapsed_us: elapsed.unwrap_or(0) * 1000,
        wall_ms: 0,
        body,
    })
}

/// An encoded batch.
pub(crate) fn batch(incarnation: u64, sequence: u64, ops: Vec<command::Op>) -> Bytes {
    command::Batch {
        incarnation,
        sequence,
        ops,
    }
    .encode_to_vec()
    .into()
}
