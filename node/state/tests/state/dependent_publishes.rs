//! Tests the publishes that depend on earlier ones, and the notices of deletions.

use roomcast_proto::command::op::Kind;
use roomcast_state::{Fence, HistoryFrom, OpResult, Refusal};

use crate::group::{Group, reload};
use crate::script::operation;

const OUT_OF_ORDER: OpResult = OpResult::Refused(Refusal::OutOfOrder);

#[test]
fn a_rejected_publish_rejects_all_of_its_successors() {
    let mut group = Group::configured("event_bytes_max=1024");
    let large = format!("publish server / to=r key=a {}", "x".repeat(1025));
    let successors = [
        "publish server / to=r key=b after=a x",
        "publish server / to=r key=c after=b x",
    ];
    let results = group.ops(&[&large, successors[0], successors[1]]);
    assert_eq!(results[1..], [OUT_OF_ORDER; 2]);
    let results = group.ops(&[
        "publish server / to=r key=a x",
        successors[0],
        successors[1],
    ]);
    assert_eq!(results, [const { OpResult::Done }; 3]);
}

#[test]
fn a_deletion_with_a_notice_passes_only_the_fence_of_a_closed_namespace() {
    let leaving = OpResult::Refused(Refusal::Fenced(Fence::Leaving));
    for (change, expected) in [("close", OpResult::Done), ("begin", leaving)] {
        let mut group = Group::configured("");
        group.ops(&["publish server /a to=r x"]);
        let (epoch, event) = (group.state.epoch().unwrap(), group.state.last_event());
        group.ops(&[&format!("fence {change} /a")]);
        let notice = format!("publish server /a to=r deletes={epoch}:{}.0 x", event.index);
        assert_eq!(group.ops(&[&notice]), std::slice::from_ref(&expected));
        assert_eq!(group.state.is_kept("/a", event), expected != OpResult::Done);
    }
}

/// Publishes an event to the room `r`, and returns the operation that deletes it.
fn spam(group: &mut Group) -> String {
    group.ops(&["publish server / to=r spam"]);
    let event = group.state.last_event();
    format!("publish server / to=r deletes=7:{}.0 x", event.index)
}

#[test]
fn in_a_full_namespace_a_notice_takes_the_place_of_its_event() {
    let mut group = Group::configured("");
    let notice = spam(&mut group);
    let event = group.state.last_event();
    group.line("memory 1 own=0 sessions=0");
    assert_eq!(group.ops(&[&notice]), [OpResult::Done]);
    reload(&mut group);
    assert!(!group.state.is_kept("/", event));
    let page = group
        .state
        .room_events("/", "r", HistoryFrom::After(event), 9);
    assert_eq!((page.positions.len(), page.complete), (1, true));
    assert_eq!(group.state.counts().events, 1);
}

#[test]
fn a_join_counts_no_notice_toward_last() {
    let mut group = Group::configured("");
    group.ops(&["publish server / to=r honest"]);
    let honest = group.state.last_event();
    let notice = spam(&mut group);
    let results = group.ops(&[&notice, "connect s1 / pid=p1", "join s1#1 r last=1"]);
    let OpResult::Joined(joined) = &results[2] else {
        panic!("{results:?}");
    };
    assert!(joined.start < honest);
}

#[test]
fn a_retry_that_states_its_age_fails_if_its_key_may_be_forgotten() {
    const EXPIRED: OpResult = OpResult::Refused(Refusal::KeyExpired);
    let mut group = Group::configured("keys_max=2");
    let publish = |key: &str, age_ms: u32| format!("publish server / key={key} age={age_ms} x");
    let results = group.ops(&[&publish("a", 5), &publish("b", 300_000)]);
    assert_eq!(results, [OpResult::Done, EXPIRED]);
    group.ops(&[&publish("b", 0), &publish("c", 0)]);
    let results = group.ops(&[&publish("a", 5), &publish("c", 5)]);
    assert!(matches!(results[..], [EXPIRED, OpResult::Duplicate { .. }]));
}

#[test]
fn a_client_cannot_use_up_the_key_of_its_handler() {
    let mut group = Group::configured("");
    group.ops(&["connect s1 / pid=p1", "publish s1#1 / to=r key=k forged"]);
    let mut emit = operation("publish s1#1 / to=r key=k real");
    let Some(Kind::Publish(publish)) = &mut emit.kind else {
        panic!("{emit:?}");
    };
    publish.by_server = true;
    let results = group.batch(vec![emit.clone(), emit]);
    assert!(matches!(
        results[..],
        [OpResult::Done, OpResult::Duplicate { .. }]
    ));
    assert_eq!(group.state.events_of_key("/", "k").len(), 2);
    let marked = group.ops(&["publish s1#1 / to=r key=\0next forged"]);
    assert_eq!(marked, [OpResult::Refused(Refusal::Invalid)]);
}

#[test]
fn a_silent_deletion_can_be_announced_once_and_its_notice_cannot_be_deleted() {
    let mut group = Group::configured("");
    group.ops(&["publish server / to=r x"]);
    let first = group.state.last_event();
    let delete = format!("delete / 7:{}.0", first.index);
    let notice = format!("publish server / to=r deletes=7:{}.0 x", first.index);
    assert_eq!(
        group.ops(&[&delete, &notice]),
        [const { OpResult::Done }; 2]
    );
    let delete_notice = format!("delete / 7:{}.1", group.index);
    reload(&mut group);
    let expected = [
        OpResult::Done,
        OpResult::Duplicate { first },
        OpResult::Refused(Refusal::Stale),
    ];
    assert_eq!(group.ops(&[&delete, &notice, &delete_notice]), expected);
}
