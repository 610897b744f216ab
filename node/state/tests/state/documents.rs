//! Tests the versions of the document: compare-and-set, copies, and what clears it.

use bytes::Bytes;
use roomcast_proto::command::{self, Apply, command::Body};
use roomcast_state::thin::{Header, LocalState, Page};
use roomcast_state::{COMMAND_VERSION, GroupState, StateView};

use crate::group::{Group, reload};

/// Each version has a retention of as many seconds, which is less than the default.
fn version(version: u64, replaces: u64) -> Apply {
    Apply {
        version,
        replaces,
        id: 100 * version + replaces,
        settings: Some(command::Settings {
            retention_ms: 1000 * version,
            ..command::Settings::default()
        }),
        document: Bytes::from(format!("sealed {version}")),
        is_initial: false,
    }
}

fn apply(group: &mut Group, apply: Apply) {
    let command = command::Command {
        version: COMMAND_VERSION,
        body: Some(Body::Apply(apply)),
        ..command::Command::default()
    };
    group.index += 1;
    let applied = group.state.apply_command(group.index, &command);
    assert!(applied.expect("a known command").changes_header);
    assert_eq!(group.state.check_invariants(), Ok(()));
    reload(group);
}

fn summary(state: &StateView) -> (u64, u64, &[u8]) {
    let (document, seconds) = (
        state.document(),
        state.current_settings().retention_ms / 1000,
    );
    (document.version, seconds, &document.sealed)
}

#[test]
fn the_first_group_commits_one_version_on_each_version() {
    let mut group = Group::new();
    apply(&mut group, version(1, 0));
    let first = group.state.document().clone();
    for outdated in [version(1, 0), version(2, 0), version(3, 2), version(1, 1)] {
        apply(&mut group, outdated);
        assert_eq!(*group.state.document(), first);
        assert_eq!(summary(&group.state), (1, 1, &b"sealed 1"[..]));
    }
    apply(&mut group, version(5, 1));
    assert_eq!(summary(&group.state), (5, 5, &b"sealed 5"[..]));
}

#[test]
fn another_group_takes_the_settings_of_any_newer_version_and_no_document() {
    let mut group = Group::bootstrapped("group=1 groups=2");
    for number in [3, 2, 3] {
        apply(&mut group, version(number, 9));
        assert_eq!(summary(&group.state), (3, 3, &b""[..]));
    }
}

#[test]
fn only_the_initial_version_shortens_the_retention_without_a_grace_period() {
    for is_initial in [false, true] {
        let mut group = Group::new();
        let first = Apply {
            is_initial,
            ..version(1, 0)
        };
        apply(&mut group, first);
        assert_eq!(group.state.grace().is_none(), is_initial);
    }
}

#[test]
fn a_backup_a_restore_and_a_rollback_keep_the_settings_but_not_the_document() {
    let mut group = Group::new();
    apply(&mut group, version(1, 0));
    let backup = StateView::clone(&group.state).without_document().encode();
    let mut restored = group.state.clone();
    restored.begin_restored_log(group.index, 0);
    group.line("epoch 8 through=3");
    for state in [
        GroupState::decode(&backup).expect("valid"),
        restored,
        group.state,
    ] {
        assert_eq!(summary(&state), (1, 1, &b""[..]));
    }
}

#[test]
fn a_gateway_receives_the_document_once_after_each_change() {
    let (mut group, mut gateway, mut sent) =
        (Group::new(), LocalState::default(), Header::default());
    let mut receive = |page: &Bytes| {
        let decoded = Page::decode(page).expect("a valid page");
        gateway.apply_page(decoded).expect("in order");
        gateway.document().clone()
    };
    assert_eq!(receive(&Page::encode_start(&group.state)).version, 0);
    for step in ["apply", "register 11 node=2", "epoch 8 through=3"] {
        match step {
            "apply" => apply(&mut group, version(1, 0)),
            line => group.line(line),
        }
        let header = group.state.header().changes_since(&mut sent);
        let page = Page::encode(group.state.mark(group.index), header, &[], |_| None);
        let page = page.expect("no events");
        assert_eq!(receive(&page), *group.state.document());
        assert_eq!(page.windows(6).any(|it| it == b"sealed"), step == "apply");
    }
}
