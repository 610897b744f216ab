//! Tests the conversions to the released effects and settings.

#![expect(clippy::disallowed_methods, reason = "they are under test")]

use prost::Message;
use roomcast_state::compat::{Effect, OpResult, Verdict};
use roomcast_state::public::Settings;
use roomcast_state::{FEATURE_LEVEL, GroupState};

use crate::group::Group;
use crate::script;

#[test]
fn released_effects_list_the_recipients_and_report_a_join_as_done() {
    let mut group = Group::configured(FEATURE_LEVEL, "");
    group.ops(&["connect s2 pid=p2 /", "connect s1 pid=p1 / name=mail"]);
    let operations = [
        "join s1#1 a after=7:1.0",
        "publish server / request=77 [1]",
        "resume - / name=mail",
    ];
    let command = script::command("batch 10 2", &operations).unwrap();
    let (index, entry) = (group.index + 1, command.encode_to_vec().into());
    let decoded = group.state.clone().apply_encoded(index, &entry).unwrap();
    let effects = group.state.apply(index, &command).unwrap();
    assert_eq!(format!("{effects:?}"), format!("{decoded:?}"));
    let [
        Effect::Joined { owner: 10, .. },
        Effect::Op { result: join, .. },
        Effect::Published(event),
        Effect::Op { op: 1, .. },
        Effect::Fenced { generation: 1, .. },
        Effect::Op {
            result: OpResult::Resume(Verdict::Recovered { generation: 2, .. }),
            ..
        },
    ] = &effects[..]
    else {
        panic!("{effects:?}");
    };
    assert_eq!(*join, OpResult::Done);
    let request = event.request.as_ref().unwrap();
    assert_eq!((request.number, request.incarnation), (77, 10));
    assert_eq!(*request.expected, [1, 2].map(script::socket_id));
}

#[test]
fn released_settings_follow_the_state_and_keep_the_room_rules() {
    let proposed = "keys_max=7 retention_overrides=/a:1000 room_rules=/:gauge:0:1";
    let mut group = Group::new();
    group.line(&format!("level {FEATURE_LEVEL}"));
    group.line(&format!("configure {proposed}"));
    let state = group.state;
    let command = state.current_settings().to_command();
    assert_eq!(command.room_retentions.as_ref().unwrap().rules.len(), 1);
    for state in [GroupState::decode(&state.encode()).unwrap(), state] {
        assert_eq!(state.settings().keys_max, 7);
        assert_eq!(state.settings().to_command(), command);
        assert_eq!(*state.settings(), Settings::DEFAULT.with(&command));
    }
}
