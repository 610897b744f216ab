//! Tests the publishes that depend on earlier ones, and the notices of deletions.

use roomcast_state::{Feature, Fence, OpResult, Refusal};

use crate::group::{Group, reload};

const OUT_OF_ORDER: OpResult = OpResult::Refused(Refusal::OutOfOrder);

#[test]
fn a_rejected_publish_rejects_all_of_its_successors() {
    let mut group = Group::configured(Feature::PublishOrder.level(), "event_bytes_max=1024");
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
fn older_levels_ignore_predecessors_and_deletions_as_older_builds_do() {
    let mut group = Group::configured(Feature::PublishOrder.level() - 1, "");
    let results = group.ops(&[
        "publish server / after=a x",
        "publish server / deletes=7:1.0 x",
    ]);
    assert_eq!(results, [const { OpResult::Done }; 2]);
}

#[test]
fn a_deletion_with_a_notice_passes_only_the_fence_of_a_closed_namespace() {
    let leaving = OpResult::Refused(Refusal::Fenced(Fence::Leaving));
    for (change, expected) in [("close", OpResult::Done), ("begin", leaving)] {
        let mut group = Group::configured(Feature::Moderation.level(), "");
        group.ops(&["publish server /a to=r x"]);
        let (epoch, event) = (group.state.epoch().unwrap(), group.state.last_event());
        group.ops(&[&format!("fence {change} /a")]);
        let notice = format!("publish server /a to=r deletes={epoch}:{}.0 x", event.index);
        assert_eq!(group.ops(&[&notice]), std::slice::from_ref(&expected));
        assert_eq!(group.state.is_kept("/a", event), expected != OpResult::Done);
    }
}

#[test]
fn a_silent_deletion_can_be_announced_once_and_its_notice_cannot_be_deleted() {
    let mut group = Group::configured(Feature::Moderation.level(), "");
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
