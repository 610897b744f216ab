//! Removes from a command what its level did not understand. Today's rules then ignore the same
//! fields, and reject the same operations, as that level did.

use roomcast_proto::command::{self, command::Body, op::Kind};

use crate::log::LogHead;

type Omit = fn(&mut Kind);

/// The levels that have added to the operations, newest first, with the removal of their additions.
const ADDITIONS: [(u32, Omit); 8] = [
    (11, before_level_11),
    (10, before_level_10),
    (9, before_level_9),
    (8, before_level_8),
    (7, before_level_7),
    (6, before_level_6),
    (5, before_level_5),
    (2, before_level_2),
];

/// Stands for an operation that a level lacks. It is rejected as invalid, even behind a fence.
const UNKNOWN: Kind = Kind::Away(command::Away { socket: None });

/// Prepares the next command of a log, and its decoded batch. An unknown command becomes a tick.
pub(in crate::group) fn omit_later_fields(
    log: &LogHead,
    body: &mut Option<Body>,
    batch: Option<&mut command::Batch>,
) {
    let level = log.level().0;
    match body {
        Some(Body::Founding(founding)) => {
            omit_later_settings(founding.feature_level, founding.settings.as_mut());
            if founding.feature_level < 8 {
                founding.sweep_sessions_max = 0;
            }
        }
        Some(Body::Configure(configure)) => omit_later_settings(level, configure.settings.as_mut()),
        Some(Body::Register(register)) if level < 3 => register.address.clear(),
        Some(Body::Apply(_)) => *body = None,
        Some(Body::GiveNode(_)) if level < 3 => *body = None,
        Some(Body::MemoryLimit(_) | Body::NewEpoch(_)) if level < 9 => *body = None,
        Some(Body::NewEpoch(new)) if level < 10 => new.loss = 0,
        _ => {}
    }
    let operations = batch.into_iter().flat_map(|batch| &mut batch.ops);
    for kind in operations.filter_map(|operation| operation.kind.as_mut()) {
        let later = ADDITIONS.iter().filter(|(added_at, _)| level < *added_at);
        later.for_each(|(_, omit)| omit(kind));
    }
}

fn omit_later_settings(level: u32, settings: Option<&mut command::Settings>) {
    let Some(settings) = settings else { return };
    if level < 9 {
        settings.retention_grace_ms = None;
    }
    if level < 8 {
        settings.room_retentions = None;
    }
    if level < 2 {
        settings.sessions_per_identity_max = None;
        settings.set_sessions_per_identity_policy(command::CrowdPolicy::Unchanged);
    }
}

fn token_of(kind: &mut Kind) -> Option<&mut command::Token> {
    match kind {
        Kind::Connect(it) => it.token.as_mut(),
        Kind::Resume(it) => it.token.as_mut(),
        Kind::Renew(it) => it.token.as_mut(),
        Kind::Join(it) => it.grant.as_mut()?.token.as_mut(),
        Kind::Publish(it) => it.former.as_mut()?.token.as_mut(),
        _ => None,
    }
}

fn replay_of(kind: &mut Kind) -> Option<&mut command::ReplayRequest> {
    match kind {
        Kind::Join(it) => it.replay.as_mut(),
        Kind::SocketsJoin(it) => it.replay.as_mut(),
        _ => None,
    }
}

fn before_level_11(kind: &mut Kind) {
    if let Some(token) = token_of(kind) {
        token.lead_s = 0;
    }
    match kind {
        Kind::Connect(it) => it.awaits_setup = false,
        Kind::Resume(it) => it.allowed.iter_mut().for_each(|it| it.void_grants.clear()),
        Kind::Publish(it) => it.age_ms = 0,
        Kind::Trial(it) => it.cost = 1,
        Kind::CompleteSetup(_) => *kind = UNKNOWN,
        _ => {}
    }
}

fn before_level_10(kind: &mut Kind) {
    if let Some(token) = token_of(kind) {
        token.subject.clear();
    }
    match kind {
        // A session stores only the lack of metadata.
        Kind::Connect(it) => it.has_meta = true,
        Kind::Resume(it) => it.has_meta = true,
        Kind::Publish(it) => (it.after_keys, it.deletes, it.former) = (Vec::new(), None, None),
        Kind::Revoke(it) => it.is_exact = false,
        // The status gets the time 0, which means that it is unknown.
        Kind::SetStatus(it) => it.age_ms = u64::MAX,
        Kind::Trial(it) => it.event = None,
        _ => {}
    }
}

fn before_level_9(kind: &mut Kind) {
    if matches!(kind, Kind::LoseEvent(_) | Kind::ChangeFences(_)) {
        *kind = UNKNOWN;
    }
}

fn before_level_8(kind: &mut Kind) {
    if let Some(replay) = replay_of(kind) {
        replay.last = 0;
    }
}

fn before_level_7(kind: &mut Kind) {
    match kind {
        Kind::Join(it) => it.replay = None,
        Kind::SocketsJoin(it) => it.replay = None,
        Kind::Resume(it) => it.replayed = None,
        Kind::Acknowledge(it) => it.replayed = None,
        _ => {}
    }
}

fn before_level_6(kind: &mut Kind) {
    match kind {
        Kind::Connect(it) => it.data_from_token = false,
        Kind::Join(it) => it.grant = None,
        // These levels did not extend a revocation to the newest token of a session.
        Kind::Revoke(it) => it.is_exact = true,
        Kind::Renew(_) | Kind::SetStatus(_) | Kind::DeleteEvent(_) | Kind::LiftRevocation(_) => {
            *kind = UNKNOWN;
        }
        _ => {}
    }
}

fn before_level_5(kind: &mut Kind) {
    match kind {
        Kind::Connect(it) => (it.seen_index, it.seen_generation) = (None, 0),
        Kind::Resume(it) => (it.seen_index, it.generation) = (None, 0),
        _ => {}
    }
}

fn before_level_2(kind: &mut Kind) {
    match kind {
        Kind::Connect(it) => it.token = None,
        Kind::Resume(it) => (it.token, it.allowed) = (None, None),
        Kind::Revoke(_) => *kind = UNKNOWN,
        _ => {}
    }
}
