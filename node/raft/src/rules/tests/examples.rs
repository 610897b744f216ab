//! Single decisions that the models do not reach: messages and waiting times.

use roomcast_proto::peer as pb;

use super::super::bootstrap::{Candidate, Step, decide};
use super::super::meeting::{Side, yields};
use super::super::rejoin::{
    DiskState, Needs, SoleVoter, forked_from, needs, new_epoch, sole_voter, was_removed,
};
use super::super::{Listened, PeerResponse};
use super::address;
use crate::peers::PeerAddress;

fn peer(id: u64) -> PeerAddress {
    let address = address(id as usize);
    PeerAddress { id, address }
}

fn silent(id: u64) -> PeerResponse {
    (peer(id), Err("refused".to_owned()))
}

fn empty(id: u64, change: impl Fn(&mut pb::IdentifyResponse)) -> PeerResponse {
    let mut response = pb::IdentifyResponse {
        node_id: id,
        ..pb::IdentifyResponse::default()
    };
    change(&mut response);
    (peer(id), Ok(response))
}

fn member(id: u64, change: impl Fn(&mut pb::IdentifyResponse)) -> PeerResponse {
    empty(id, |it| {
        it.set_stage(pb::Stage::Member);
        it.cluster_id = "c".to_owned();
        it.cluster = Some(cluster(5, 3, true));
        change(it);
    })
}

fn cluster(created_ms: u64, voters: u32, has_quorum: bool) -> pb::ClusterInfo {
    pb::ClusterInfo {
        created_ms,
        founder_tokens: vec![7],
        voters,
        has_quorum,
        superseded_by: None,
    }
}

fn first(founders: &[PeerAddress]) -> Candidate<'_> {
    Candidate {
        node_id: 1,
        founders,
        initial_cluster: "",
        groups: 0,
        ready: None,
        may_create: true,
        uses_seeds: false,
        configured: &[],
        unknown_to: None,
        called_by: None,
        unidentified: None,
        listened: Listened::ForRunningNodes,
    }
}

fn waits(step: &Step<'_>, what: &str) {
    assert!(
        matches!(step, Step::Wait(text) if text.contains(what)),
        "{step:?}"
    );
}

/// A log whose last entry is a membership.
fn log(index: u64, voters: &[u64]) -> pb::LogEnd {
    let (term, node_id) = (1, 0);
    let id = Some(pb::LogId {
        term,
        node_id,
        index,
    });
    let nodes = voters.iter().map(|id| (*id, pb::Node::default())).collect();
    let voters = voters.to_vec();
    let configs = vec![pb::membership::Config { voters }];
    pb::LogEnd {
        term: index,
        last: id,
        hashes: Vec::new(),
        applied: 0,
        membership: Some(pb::Membership { configs, nodes }),
        membership_log_id: id,
    }
}

fn disk(logs: &[pb::LogEnd]) -> DiskState<'_> {
    DiskState {
        node_id: 1,
        cluster_id: "c",
        logs,
    }
}

#[test]
fn bootstrap_waits_while_an_initial_node_has_a_different_configuration() {
    let founders = [peer(1), peer(2)];
    let beside = |response, what| waits(&decide(first(&founders), &[response]), what);
    beside(
        empty(2, |it| it.initial_cluster = "x".into()),
        "the same initial",
    );
    beside(empty(2, |it| it.groups = 5), "number of groups");
    beside(empty(2, |it| it.node_id = 7), "node 7 responds there");
    beside(silent(2), "node 2 at host2:1 to respond (refused)");
}

#[test]
fn a_lone_node_listens_for_calls_and_longer_if_a_seed_is_silent() {
    let founders = [peer(1)];
    let after = |listened| Candidate {
        listened,
        ..first(&founders)
    };
    waits(&decide(after(Listened::NotEnough), &[]), "calls");
    assert_eq!(decide(after(Listened::ForRunningNodes), &[]), Step::Ready);
    let seed = [silent(2)];
    waits(&decide(after(Listened::ForRunningNodes), &seed), "calls");
    assert_eq!(
        decide(after(Listened::ForStartingNodes), &seed),
        Step::Ready
    );
}

#[test]
fn only_an_id_that_a_leader_vouches_for_joins_with_an_empty_disk() {
    let founders = [peer(1), peer(2)];
    let me = first(&founders);
    let beside = |knows_sender, may_be_empty, leads| {
        [member(2, |it| {
            (it.knows_sender, it.may_be_empty, it.leads) = (knows_sender, may_be_empty, leads)
        })]
    };
    waits(
        &decide(me, &beside(false, false, false)),
        "node 1 to be added",
    );
    assert!(matches!(
        decide(me, &beside(false, false, true)),
        Step::WaitToBeAdded(..)
    ));
    waits(&decide(me, &beside(true, true, false)), "leader to confirm");
    assert!(matches!(
        decide(me, &beside(true, true, true)),
        Step::Join(_)
    ));
    let voter = beside(true, false, true);
    assert!(matches!(decide(me, &voter), Step::Refuse(_)));
    let new_to = |cluster| Candidate {
        unknown_to: Some(cluster),
        ..me
    };
    assert!(matches!(decide(new_to("c"), &voter), Step::Join(_)));
    assert!(matches!(decide(new_to("other"), &voter), Step::Refuse(_)));
}

#[test]
fn a_caller_prevents_a_bootstrap_but_does_not_choose_the_cluster() {
    let (founders, seeds) = ([peer(1)], [peer(2)]);
    let me = Candidate {
        may_create: true,
        uses_seeds: true,
        configured: &seeds,
        called_by: Some(9),
        listened: Listened::ForStartingNodes,
        ..first(&founders)
    };
    waits(&decide(me, &[silent(2), member(9, |_| {})]), "node 9");
    let with_seed = [
        silent(2),
        member(9, |it| it.members = [(2, address(2))].into()),
    ];
    assert!(matches!(decide(me, &with_seed), Step::Apply(_)));
}

#[test]
fn a_sole_voter_that_has_written_since_its_cluster_grew_has_forked() {
    let grown = [member(2, |it| it.log_ends = vec![log(4, &[1, 2, 3])])];
    let has_forked = |last, responses: &[PeerResponse], leads| {
        let last = log(last, &[]).last;
        let own = [pb::LogEnd {
            last,
            ..log(1, &[1])
        }];
        forked_from(disk(&own), responses, leads).is_some()
    };
    assert!(!has_forked(3, &grown, false), "a prefix catches up");
    assert!(has_forked(3, &grown, true) && has_forked(4, &grown, false));
    let mut joint = log(4, &[1, 2, 3]);
    let configs = &mut joint.membership.as_mut().unwrap().configs;
    configs.insert(0, pb::membership::Config { voters: vec![1] });
    let uncommitted = [member(2, |it| it.log_ends = vec![joint.clone()])];
    assert!(!has_forked(9, &uncommitted, true));
}

#[test]
fn a_ready_initial_node_joins_only_the_cluster_that_has_its_token() {
    let founders = [peer(1), peer(2)];
    let with = |token| Candidate {
        ready: Some(token),
        ..first(&founders)
    };
    let current = [member(2, |it| it.knows_sender = true)];
    assert!(matches!(decide(with(7), &current), Step::Enter(_)));
    assert!(matches!(decide(with(8), &current), Step::Refuse(_)));
    let undated = Some(cluster(0, 3, true));
    let without_tokens = [member(2, |it| {
        (it.knows_sender, it.cluster) = (true, undated.clone())
    })];
    assert!(matches!(decide(with(8), &without_tokens), Step::Enter(_)));
}

#[test]
fn a_new_node_asks_to_join_the_oldest_serving_cluster() {
    let me = Candidate {
        may_create: true,
        uses_seeds: true,
        ..first(&[])
    };
    let of = |id: u64, info: pb::ClusterInfo| {
        member(id, |it| {
            (it.cluster_id, it.cluster) = (id.to_string(), Some(info.clone()))
        })
    };
    let responses = [
        of(2, cluster(9, 1, true)),
        of(3, cluster(5, 3, true)),
        of(4, cluster(1, 3, false)),
    ];
    let Step::Apply(members) = decide(me, &responses) else {
        panic!("it does not apply");
    };
    assert_eq!(Vec::from_iter(members.iter().map(|it| it.0)), [address(3)]);
}

#[test]
fn a_copy_of_a_sole_voter_waits_for_every_address_and_every_caller() {
    let own = [log(1, &[1])];
    let late = Listened::ForStartingNodes;
    assert_eq!(
        needs(disk(&own), &[], &[], late),
        Ok(vec![Needs::default()])
    );
    assert!(needs(disk(&own), &[], &[], Listened::ForRunningNodes).is_err());
    assert!(needs(disk(&own), &[], &[2], late).is_err());
    let error = needs(disk(&own), &[silent(2)], &[], late).unwrap_err();
    assert!(
        error.contains("host2:1") && error.contains("refused"),
        "{error}"
    );
}

#[test]
fn a_majority_of_copies_agrees_on_a_new_epoch_that_shares_only_certain_entries() {
    // The logs of nodes 1, 2 and 3 end at entries 10, 20 and 30.
    let decide_after_damage =
        |node_id: u64, start: u64, copies: u64, applied: u64, damaged: u64| {
            let log = |id| pb::LogEnd {
                applied: applied.min(id * 10),
                ..log(id * 10, &[1, 2, 3])
            };
            let responses = [1, 2, 3].map(|id| {
                member(id, |it| {
                    (it.log_ends, it.in_doubt) = (vec![log(id)], id <= copies);
                    it.has_loss = id == damaged;
                    it.lives
                        .get_or_insert_default()
                        .own
                        .get_or_insert_default()
                        .run = start + id;
                })
            });
            let own = [log(node_id)];
            new_epoch(
                DiskState {
                    node_id,
                    ..disk(&own)
                },
                (start + node_id, node_id == damaged),
                &responses,
                0,
            )
        };
    let decide =
        |node, start, copies, applied| decide_after_damage(node, start, copies, applied, 0);
    assert_eq!(decide(1, 0, 1, 0), None);
    let new = decide(1, 0, 2, 0).unwrap();
    assert_eq!((new.shared_through, decide(3, 0, 3, 0)), (20, Some(new)));
    assert_eq!(decide(1, 0, 3, 25).unwrap().shared_through, 25);
    assert_ne!(decide(1, 7, 3, 0).unwrap().epoch, new.epoch);
    let losses = [1, 2, 3].map(|node| decide_after_damage(node, 0, 3, 0, 2).unwrap().loss);
    assert_eq!((new.loss, losses), (0, [new.epoch; 3]));
}

#[test]
fn the_check_of_a_possibly_stale_disk_counts_nodes_and_not_addresses() {
    let own = [log(1, &[1, 2, 3])];
    let at = |address: u64, id: u64| {
        let (_, response) = member(id, |it| it.log_ends = vec![log(id * 2, &[1, 2, 3])]);
        (peer(address), response)
    };
    let learn = |responses: &[PeerResponse]| needs(disk(&own), responses, &[], Listened::NotEnough);
    let error = learn(&[at(2, 2), at(3, 2)]).unwrap_err();
    assert!(
        error.contains("node 3 at host3:1") && error.contains("another node"),
        "{error}"
    );
    let (term, last) = (6, Some((1, 6)));
    assert_eq!(learn(&[at(3, 2), at(2, 3)]), Ok(vec![Needs { term, last }]));
}

#[test]
fn a_sole_voter_doubts_its_disk_when_a_peer_knows_a_later_membership() {
    let own = [log(1, &[1])];
    let check = |responses: &[PeerResponse], callers: &[u64], listened| {
        sole_voter(disk(&own), responses, callers, listened)
    };
    let grown = [member(2, |it| it.log_ends = vec![log(4, &[1, 2, 3])])];
    assert_eq!(check(&grown, &[], Listened::NotEnough), SoleVoter::Doubt);
    assert_eq!(check(&[], &[], Listened::NotEnough), SoleVoter::Wait);
    assert_eq!(check(&[], &[], Listened::ForRunningNodes), SoleVoter::Lead);
    assert_eq!(
        check(&[], &[2], Listened::ForStartingNodes),
        SoleVoter::Wait
    );
    assert_eq!(
        check(&[silent(2)], &[], Listened::ForRunningNodes),
        SoleVoter::Wait
    );
    assert_eq!(
        check(&[silent(2)], &[], Listened::ForStartingNodes),
        SoleVoter::Lead
    );
}

#[test]
fn a_node_that_stopped_while_its_cluster_grew_trusts_its_disk() {
    // Only group 0 had its new voters. It has recorded another change since.
    let own = [log(3, &[1, 2, 3]), log(1, &[1])];
    let later = vec![log(4, &[1, 2, 3]), log(1, &[1])];
    let responses = [member(2, |it| it.log_ends = later.clone())];
    let step = sole_voter(disk(&own), &responses, &[], Listened::ForRunningNodes);
    assert_eq!(step, SoleVoter::Lead);
}

#[test]
fn a_leader_with_an_older_membership_removes_no_node() {
    let leader = |at| {
        member(2, move |it| {
            (it.was_removed, it.log_ends) = (true, vec![log(at, &[2])])
        })
    };
    let own = [log(5, &[1, 2, 3])];
    assert!(was_removed(disk(&own), &[leader(6)]));
    assert!(!was_removed(disk(&own), &[leader(1)]));
    let third = member(3, |it| it.log_ends = own.to_vec());
    assert!(
        !was_removed(disk(&[]), &[leader(1), third]),
        "before its log is read"
    );
}

#[test]
fn neither_a_leftover_disk_nor_an_unrelated_cluster_stops_a_cluster() {
    let stops = |own: &pb::ClusterInfo, cluster, claims| {
        yields(
            own,
            Side {
                cluster: &cluster,
                claims,
            },
        )
    };
    let (three, lone) = (cluster(5, 3, true), cluster(5, 1, true));
    assert!(stops(&three, cluster(1, 3, true), true));
    assert!(
        !stops(&three, cluster(1, 3, false), true),
        "a leftover disk"
    );
    assert!(
        !stops(&three, cluster(1, 1, true), false),
        "it knows nothing of this one"
    );
    assert!(!stops(&three, cluster(9, 3, true), true), "younger");
    assert!(stops(&lone, cluster(1, 3, false), false), "a lost disk");
    let restored = pb::ClusterInfo {
        founder_tokens: Vec::new(),
        ..lone
    };
    assert!(!stops(&restored, cluster(1, 3, false), true));
    let starting = cluster(1, 1, false);
    assert!(
        stops(&starting, three, true),
        "an old disk in a member's place"
    );
}

#[test]
fn a_cluster_that_is_not_younger_yields_only_as_a_sole_voter_that_does_not_serve() {
    for (own, other, claims, stops) in [
        (cluster(5, 1, false), cluster(5, 2, true), true, true),
        (cluster(5, 1, false), cluster(5, 1, true), true, false),
        (cluster(5, 1, false), cluster(5, 2, false), true, false),
        (cluster(5, 1, false), cluster(5, 2, true), false, false),
        (cluster(5, 1, true), cluster(5, 2, true), true, false),
        (cluster(5, 2, false), cluster(5, 2, true), true, false),
    ] {
        let side = Side {
            cluster: &other,
            claims,
        };
        assert_eq!(yields(&own, side), stops, "{own:?}, {side:?}");
    }
}

/// Forked logs can have different memberships at the same position.
#[test]
fn only_a_later_membership_ends_the_wait_for_a_voter() {
    let own = [log(5, &[1, 2, 3])];
    for (at, must_wait) in [(4, true), (5, true), (6, false)] {
        let responses = [member(2, |it| it.log_ends = vec![log(at, &[1, 2])])];
        let needed = needs(disk(&own), &responses, &[], Listened::ForStartingNodes);
        assert_eq!(needed.is_err(), must_wait, "{at}");
    }
}
