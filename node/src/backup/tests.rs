//! Fuzzes backups that have valid checksums. A restore must fail and leave no data, or create a
//! directory that can be read and backed up again. The verification must predict which.

use std::path::Path;

use bytes::Bytes;
use prost::Message;
use roomcast_proto::backup as pb;
use roomcast_proto::command::{self, Command, command::Body, op::Kind};
use roomcast_raft::offline::Reserved;
use roomcast_raft::peers::PeerAddress;
use roomcast_state::{COMMAND_VERSION, FEATURE_LEVEL, GroupState};
use roomcast_types::fuzz::{self, Mutator};

use super::file::{Encoder, Part};
use super::*;
use crate::testing::mutated;

/// A backup of one group with one session and two events.
fn parts() -> Vec<Part> {
    let connect = Kind::Connect(command::Connect {
        id: vec![1; 16].into(),
        pid: vec![2; 16].into(),
        namespace: "/".to_owned(),
        recoverable: true,
        ..command::Connect::default()
    });
    let publish = Kind::Publish(command::Publish {
        namespace: "/".to_owned(),
        event: r#"["e"]"#.into(),
        ..command::Publish::default()
    });
    let batch = |sequence, kind| {
        let ops = vec![command::Op { kind: Some(kind) }];
        let batch = command::Batch {
            incarnation: 1,
            sequence,
            ops,
        };
        Body::Batch(batch.encode_to_vec().into())
    };
    let bodies = [
        Body::Founding(command::Founding {
            epoch: 7,
            feature_level: FEATURE_LEVEL,
            ..command::Founding::default()
        }),
        Body::Register(command::Register {
            node_id: 1,
            incarnation: 1,
            address: String::new(),
        }),
        batch(1, connect),
        batch(2, publish.clone()),
        batch(3, publish),
    ];
    let (mut state, mut commands) = (GroupState::new(), Vec::new());
    for (index, body) in (1..).zip(bodies) {
        let command = Command {
            version: COMMAND_VERSION,
            elapsed_us: 1000,
            wall_ms: 5,
            body: Some(body),
        };
        state.apply_command(index, &command).unwrap();
        commands.push((index, command.encode_to_vec().into()));
    }
    let entries = events::replayable(&state, commands.split_off(3)).unwrap();
    let header = Header {
        version: 1,
        taken_ms: 5,
        groups: vec![events::summary(&state)],
        ..Header::default()
    };
    // The second chunk starts after the table of buckets.
    let mut rest = state.encode();
    let start = rest.split_to(1024 + 12);
    vec![
        Part::Header(header),
        Part::State(start),
        Part::State(rest),
        Part::Entries(pb::Entries { entries }),
        Part::GroupEnd(pb::GroupEnd { lacking: 0 }),
        Part::End,
    ]
}

fn encode(parts: &[Part]) -> Vec<u8> {
    let mut encoder = Encoder::default();
    parts.iter().flat_map(|part| encoder.encode(part)).collect()
}

fn restore_into(dir: &Path, file: &[u8]) -> Result<Restored, BackupError> {
    let address = "127.0.0.1:1".to_owned();
    let cluster = NewCluster {
        is_split: false,
        node_id: 1,
        members: vec![PeerAddress { id: 1, address }],
        token: "token".to_owned(),
    };
    restore(file, Reserved::empty(dir).unwrap(), &cluster)
}

fn mutate(parts: &mut Vec<Part>, mutator: &mut Mutator) {
    let at = mutator.below(parts.len());
    match parts.get_mut(at) {
        Some(Part::Header(header)) => *header = mutated(header, mutator),
        Some(Part::State(state)) => *state = Bytes::from(mutator.varint(state)),
        Some(Part::Entries(entries)) => *entries = mutated(entries, mutator),
        Some(Part::GroupEnd(end)) => end.lacking = mutator.number(0),
        _ => mutator.list(parts),
    }
}

#[test]
fn fuzz_backup_check_and_restore() {
    let valid = parts();
    fuzz::run(24, |mutator| {
        let mut parts = valid.clone();
        for _ in 0..=mutator.below(2) {
            mutate(&mut parts, mutator);
        }
        let mut file = encode(&parts);
        if mutator.one_in(10) {
            file = mutator.bytes(&file);
        }
        let checked = check(&file[..]).map(|header| describe(&header));
        let dir = tempfile::tempdir().unwrap();
        let (verified, restored) = (verify(&file[..]), restore_into(dir.path(), &file));
        assert_eq!(
            verified.is_ok(),
            restored.is_ok(),
            "{verified:?}, {restored:?}"
        );
        if restored.is_err() {
            assert!(Reserved::empty(dir.path()).is_ok(), "data is left over");
            return false;
        }
        checked.expect("a backup that can be restored passes the check");
        // Reading the directory scans a whole segment, which is slow.
        if !mutator.one_in(8) {
            return true;
        }
        let mut again = Vec::new();
        match DirectoryContents::read(dir.path())
            .unwrap()
            .write(&mut again)
        {
            Ok(()) => drop(check(&again[..]).unwrap()),
            // A restore does not decode the entries.
            Err(error) => assert!(matches!(error, BackupError::State { .. }), "{error}"),
        }
        true
    });
}

fn with_groups(groups: Vec<Group>) -> Vec<u8> {
    let mut parts = parts();
    parts[0] = Part::Header(Header {
        groups,
        ..Header::default()
    });
    encode(&parts)
}

#[test]
fn a_header_with_the_highest_numbers_is_described_and_is_not_restored() {
    let group = Group {
        index: u64::MAX,
        sessions: u64::MAX,
        events: u64::MAX,
        unconfirmed: 0,
    };
    let file = with_groups(vec![group; 2]);
    assert!(describe(&check(&file[..]).unwrap()).contains("in 2 groups"));
    let dir = tempfile::tempdir().unwrap();
    let error = restore_into(dir.path(), &file).unwrap_err().to_string();
    assert!(error.starts_with("group 0: "), "{error}");
}

#[test]
fn a_header_with_too_many_groups_is_rejected_before_their_logs_are_allocated() {
    let file = with_groups(vec![Group::default(); 100_000]);
    assert!(matches!(check(&file[..]), Err(FileError::Damaged(_))));
}

#[test]
fn a_backup_follows_a_link_and_replaces_no_special_file() {
    let folder = tempfile::tempdir().unwrap();
    let [file, link, socket] = ["file", "link", "socket"].map(|name| folder.path().join(name));
    assert_eq!(destination(&file).unwrap(), file);
    std::fs::write(&file, "").unwrap();
    std::os::unix::fs::symlink(&file, &link).unwrap();
    assert_eq!(destination(&link).unwrap(), file.canonicalize().unwrap());
    let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    assert!(destination(&socket).is_err());
}

#[test]
fn a_restored_cluster_rejects_the_tokens_from_before_its_start() {
    let (mut reader, header) = file::Reader::open(std::io::Cursor::new(encode(&parts()))).unwrap();
    let (mut state, _) = group::read(&mut reader, 0, &header.groups[0], |_| Ok(())).unwrap();
    let is_revoked = |state: &GroupState, issued_s| {
        let token = command::Token {
            issued_s,
            ..command::Token::default()
        };
        state.is_revoked(Some("ada"), &token)
    };
    assert!(!is_revoked(&state, 0));
    // The second restore is that of a restored cluster's backup.
    for (epoch, started_s) in [(8, 100), (9, 200)] {
        state.begin_restored_log(state.position().index, header.taken_ms);
        state.revoke_before_restore();
        state = GroupState::decode(&state.encode()).unwrap();
        let command = Command {
            version: COMMAND_VERSION,
            elapsed_us: 1000,
            wall_ms: started_s * 1000,
            body: Some(Body::Founding(command::Founding {
                epoch,
                ..command::Founding::default()
            })),
        };
        let index = state.position().index + 1;
        state.apply_command(index, &command).unwrap();
        let issued = [0, started_s - 1, started_s];
        assert_eq!(issued.map(|it| is_revoked(&state, it)), [true, true, false]);
    }
}
