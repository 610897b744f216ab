//! Tests that logs and snapshots of the levels that are only replayed give the states and results
//! that their releases gave.
//!
//! - `driver`: applies one history, and hashes what it observes.
//! - `workloads`: long histories that reach the size limits and the work limits.
//!
//! The data is in `testdata/replay/`, and never changes:
//!
//! - `logs/`: random logs with every kind of operation. An empty entry stands for a restore.
//! - `transcripts/`: readable histories. `crate::transcripts` checks their output.
//! - `snapshots/`: `HISTORY@INDEX.bin`, in every format that this build reads but cannot write.
//! - `hashes.txt`: the hash of each history. Another hash means that stored data is misread.

mod driver;
mod workloads;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use prost::Message;
use roomcast_proto::command::{Command, RaiseLevel, command::Body};

use self::driver::{LEVELS, Replay};
use crate::script;

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/replay")
}

/// Returns the files of a subfolder with their stems, in order.
fn files(subfolder: &str) -> Vec<(String, PathBuf)> {
    let entries = fs::read_dir(folder().join(subfolder)).expect("testdata is in the repository");
    let paths = BTreeSet::from_iter(entries.map(|entry| entry.expect("readable").path()));
    let stem = |path: &Path| {
        path.file_stem()
            .expect("a file")
            .to_string_lossy()
            .into_owned()
    };
    paths.into_iter().map(|path| (stem(&path), path)).collect()
}

/// Compares the lines of `hashes.txt` that start with `kind` with the computed ones.
fn assert_hashes(kind: &str, computed: &[String]) {
    let all = fs::read_to_string(folder().join("hashes.txt")).expect("readable");
    let pinned = Vec::from_iter(all.lines().filter(|line| line.starts_with(kind)));
    let differing = computed.iter().filter(|it| !pinned.contains(&it.as_str()));
    let differing = Vec::from_iter(differing.map(String::as_str)).join("\n");
    assert!(differing.is_empty(), "other hashes:\n{differing}\n");
    assert_eq!(computed.len(), pinned.len(), "a history is missing");
}

/// Replays a file of `logs/`. If `climbs`, each tick raises the level by one.
fn replay_log(name: String, mut log: Bytes, level: u32, climbs: bool) -> String {
    let mut replay = Replay::new(name, 1);
    while log.has_remaining() {
        let length = prost::decode_length_delimiter(&mut log).expect("a length");
        if length == 0 {
            replay.restore(replay.index() - 1);
            continue;
        }
        let mut command = Command::decode(log.split_to(length)).expect("a command");
        match &mut command.body {
            Some(Body::Founding(founding)) => founding.feature_level = level,
            None if climbs => {
                let feature_level = *LEVELS.end().min(&(replay.level() + 1));
                command.body = Some(Body::RaiseLevel(RaiseLevel { feature_level }));
            }
            _ => {}
        }
        replay.apply(&command);
    }
    replay.finish()
}

#[test]
fn random_logs_keep_their_hashes_at_every_level() {
    let mut computed = Vec::new();
    for (stem, path) in files("logs") {
        let log = Bytes::from(fs::read(path).expect("readable"));
        for level in LEVELS {
            let name = format!("log-{stem}-level-{level}");
            computed.push(replay_log(name, log.clone(), level, false));
        }
        computed.push(replay_log(format!("log-{stem}-climbing"), log, 1, true));
    }
    assert_hashes("log-", &computed);
}

/// Replays the commands of a transcript at one level, whatever levels it names.
fn replay_transcript(replay: &mut Replay, text: &str, level: u32) {
    let lines = Vec::from_iter(text.lines().filter(|line| !line.starts_with(['>', '#'])));
    for command in lines.chunk_by(|_, next| next.starts_with("  ")) {
        if let Some(shared_through) = command[0].strip_prefix("restore through=") {
            replay.restore(shared_through.parse().expect("an index"));
        } else if !command[0].is_empty()
            && let Some(mut command) = script::command(command[0], &command[1..])
        {
            match &mut command.body {
                Some(Body::Founding(founding)) => founding.feature_level = level,
                Some(Body::RaiseLevel(raise)) => raise.feature_level = level,
                _ => {}
            }
            replay.apply(&command);
        }
    }
}

#[test]
fn transcripts_keep_their_hashes_at_every_level() {
    let computed = files("transcripts").into_iter().map(|(stem, path)| {
        let text = fs::read_to_string(path).expect("readable");
        let mut replay = Replay::new(format!("transcript-{stem}"), 1);
        for level in LEVELS {
            replay.start_again();
            replay_transcript(&mut replay, &text, level);
        }
        replay.finish()
    });
    assert_hashes("transcript-", &Vec::from_iter(computed));
}

#[test]
fn every_old_format_has_a_snapshot_that_a_history_continues() {
    let hashes = fs::read_to_string(folder().join("hashes.txt")).expect("readable");
    let formats = files("snapshots").into_iter().map(|(stem, path)| {
        let (history, _) = stem.split_once('@').expect("HISTORY@INDEX");
        assert!(hashes.contains(&format!("\n{history} ")), "{stem}");
        fs::read(path).expect("readable")[4]
    });
    assert_eq!(BTreeSet::from_iter(formats), BTreeSet::from_iter(5..=13));
}
