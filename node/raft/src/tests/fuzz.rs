//! Fuzzes the messages of peers and the small files of a data directory.
//!
//! A running node would connect to any address in a message. Messages for a running node therefore
//! carry only the addresses of the test's own cluster.

use futures_util::{FutureExt, StreamExt, stream};
use prost::Message;
use roomcast_platform::files::{SmallFiles, read_json};
use roomcast_proto::peer as pb;
use roomcast_proto::peer::snapshot_request::Step;
use roomcast_types::fuzz::{self, Mutator};
use tokio::runtime::Runtime;
use tonic::Status;
use tonic::transport::Channel;
use xxhash_rust::xxh3::xxh3_64;

use super::*;
use crate::convert::*;
use crate::offline::{InitialCluster, NewDirectory, Reserved, StoppedNode};
use crate::peers::{MemberTls, Peers, connect_lazily, peer_client};
use crate::safety::generation::{self, Generations};
use crate::storage::identity;
use crate::storage::log_store::to_record;

/// Returns a runtime that runs every task on this thread, where `fuzz::run` sees their panics.
pub(crate) fn runtime() -> Runtime {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build().unwrap()
}

/// Changes fields of a message. Returns it unchanged if several attempts are not valid protobuf.
pub(crate) fn mutated<M: Message + Default + Clone>(valid: &M, mutator: &mut Mutator) -> M {
    let bytes = valid.encode_to_vec();
    let decoded = (0..8).find_map(|_| M::decode(&mutator.protobuf(&bytes)[..]).ok());
    decoded.unwrap_or_else(|| valid.clone())
}

fn id(term: u64, index: u64) -> Option<pb::LogId> {
    let node_id = 0;
    Some(pb::LogId {
        term,
        node_id,
        index,
    })
}

/// The vote of node 2 as the leader.
fn vote(term: u64) -> Option<pb::Vote> {
    let (node_id, committed) = (2, true);
    Some(pb::Vote {
        term,
        node_id,
        committed,
    })
}

/// It has one node, because the encoding of a larger map differs from run to run.
fn membership() -> pb::Membership {
    let voters = vec![1];
    pb::Membership {
        configs: vec![pb::membership::Config { voters }],
        nodes: [(1, pb::Node::default())].into(),
    }
}

pub(crate) fn snapshot_meta(index: u64) -> pb::SnapshotMeta {
    pb::SnapshotMeta {
        last_log_id: id(1, index),
        membership_log_id: id(1, 1),
        membership: Some(membership()),
        snapshot_id: String::new(),
    }
}

/// Three entries that follow entry `last`, all in `term`.
pub(crate) fn append(term: u64, last: u64) -> pb::AppendRequest {
    let entry = |index| pb::Entry {
        log_id: id(term, index),
        payload: Some(pb::entry::Payload::Command("command".into())),
    };
    pb::AppendRequest {
        vote: vote(term),
        prev_log_id: id(term, last),
        leader_commit: id(term, last),
        entries: (last + 1..last + 4).map(entry).collect(),
        ..pb::AppendRequest::default()
    }
}

fn vote_request(term: u64, last: u64) -> pb::VoteRequest {
    let life = Some(pb::Life {
        run: 7,
        number: 1,
        since: 1,
    });
    pb::VoteRequest {
        vote: vote(term).map(|vote| pb::Vote {
            committed: false,
            ..vote
        }),
        last_log_id: id(term - 1, last),
        lives: Some(pb::Lives {
            rollbacks: vec![pb::Rollback::default()],
            own: life,
            known: life,
        }),
        ..pb::VoteRequest::default()
    }
}

#[test]
fn fuzz_raft_message_conversions() {
    let mut valid = append(5, 9);
    valid.entries[1].payload = Some(pb::entry::Payload::Membership(membership()));
    fuzz::run(2000, |mutator| {
        let response = pb::AppendResponse {
            outcome: 2,
            matching: id(5, 9),
            disk_lags: false,
            vote: vote(5),
        };
        if let Ok(Ok(Some(matching))) = outcome_from_wire(&mutated(&response, mutator)) {
            assert!(matching.index < u64::MAX);
        }
        let response = pb::VoteResponse {
            vote: vote(5),
            last_log_id: id(5, 9),
            ..pb::VoteResponse::default()
        };
        if let Ok(response) = vote_response_from_wire(&mutated(&response, mutator)) {
            assert!(response.vote.leader_id.term < u64::MAX);
        }
        if let Ok(meta) = snapshot_meta_from_wire(mutated(&snapshot_meta(9), mutator)) {
            assert_eq!(
                snapshot_meta_from_wire(snapshot_meta_to_wire(&meta)).unwrap(),
                meta
            );
        }
        let request = match append_from_wire(mutated(&valid, mutator)) {
            Ok(request) => request,
            Err(status) => {
                assert_eq!(status.code(), tonic::Code::InvalidArgument);
                return false;
            }
        };
        // The log rejects a gap with an error that stops the node.
        let next = request.prev_log_id.map_or(0, |id| id.index + 1);
        for (index, entry) in (next..).zip(request.entries) {
            assert_eq!(to_record(entry).id.index, index);
        }
        true
    });
}

/// Sends one changed request to node 1, in the name of node 2. Raft must trust a leader's claims
/// about committed entries, so no request commits an entry or contradicts the node's log.
async fn send(cluster: &Cluster, channel: Channel, mutator: &mut Mutator) -> Result<(), Status> {
    let consensus = &cluster.node(0).consensus;
    let header = header(cluster);
    let group = consensus.group(0).unwrap();
    let last = group.last().unwrap();
    let (term, index) = (group.term() + 1, last.index);
    let mut client = peer_client(channel);
    match mutator.below(7) {
        0 => {
            let request = pb::VoteRequest {
                header,
                ..mutated(&vote_request(term, index), mutator)
            };
            // A higher generation would make the node reject all later requests.
            let lives = request.lives.map(|lives| pb::Lives {
                known: None,
                ..lives
            });
            client.vote(pb::VoteRequest { lives, ..request }).await?;
        }
        1 => {
            let valid = pb::AppendRequest {
                prev_log_id: Some(log_id_to_wire(&last)),
                ..append(term, index)
            };
            let mut request = pb::AppendRequest {
                header,
                group: 0,
                leader_commit: None,
                ..mutated(&valid, mutator)
            };
            let previous = request.prev_log_id;
            if previous != valid.prev_log_id && previous.is_none_or(|id| id.index <= index) {
                return Ok(());
            }
            for entry in &mut request.entries {
                entry
                    .payload
                    .take_if(|of| matches!(of, pb::entry::Payload::Membership(_)));
            }
            send_append(client, request, mutator).await?;
        }
        2 => {
            let (mut offer, mut chunk) = snapshot(term, index + 5);
            match mutator.one_in(3) {
                true => chunk = mutated(&chunk, mutator),
                false => offer = mutated(&offer, mutator),
            }
            chunk.checksum = xxh3_64(&chunk.data);
            let end = offer.meta.as_ref().and_then(|meta| meta.last_log_id);
            if end.is_none_or(|end| end.index > index && end.term >= log_id_to_wire(&last).term) {
                send_snapshot(cluster, offer, chunk).await?;
                until("the purge", || {
                    group.last().unwrap().index >= group.applied()
                })
                .await;
            }
        }
        _ => send_other(cluster, client, mutator).await?,
    }
    Ok(())
}

/// Like `send`, for the requests that do not change the log or the vote directly.
async fn send_other(
    cluster: &Cluster,
    mut client: pb::peer_client::PeerClient<Channel>,
    mutator: &mut Mutator,
) -> Result<(), Status> {
    let consensus = &cluster.node(0).consensus;
    let (header, cluster_id) = (header(cluster), consensus.cluster_id().to_owned());
    let group = consensus.group(0).unwrap();
    let last = group.last().unwrap();
    let (term, index) = (group.term() + 1, last.index);
    match mutator.below(4) {
        0 => {
            let valid = pb::TransferLeaderRequest {
                from_leader: vote(term - 1),
                to_node: 1,
                last_log_id: Some(log_id_to_wire(&last)),
                ..pb::TransferLeaderRequest::default()
            };
            client
                .transfer_leader(pb::TransferLeaderRequest {
                    header,
                    ..mutated(&valid, mutator)
                })
                .await?;
        }
        1 => {
            let indexes = Vec::from_iter((0..4).map(|_| mutator.number(index)));
            let valid = pb::ReadEntriesRequest {
                indexes,
                ..pb::ReadEntriesRequest::default()
            };
            client
                .read_entries(pb::ReadEntriesRequest {
                    header,
                    ..mutated(&valid, mutator)
                })
                .await?;
        }
        2 => {
            let request = pb::FollowEffectsRequest {
                header,
                group: 0,
                applied: mutator.number(1),
                ..pb::FollowEffectsRequest::default()
            };
            let steps = async {
                let steps = client.follow_effects(stream::iter([request])).await?;
                Ok::<_, Status>(steps.into_inner().take(2).count().await)
            };
            // The node may wait for entries that never come.
            tokio::time::timeout(Duration::from_millis(20), steps)
                .await
                .unwrap_or(Ok(0))?;
        }
        _ => {
            let valid = pb::IdentifyRequest {
                from: 2,
                cluster_id,
                lives: vote_request(term, index).lives,
                cluster: Some(pb::ClusterInfo::default()),
                ..pb::IdentifyRequest::default()
            };
            let request = pb::IdentifyRequest {
                initial_cluster: String::new(),
                dialed: String::new(),
                addresses: Vec::new(),
                ..mutated(&valid, mutator)
            };
            client.identify(request).await?;
        }
    }
    Ok(())
}

fn header(cluster: &Cluster) -> Option<pb::Header> {
    let cluster_id = cluster.node(0).consensus.cluster_id().to_owned();
    Some(pb::Header {
        cluster_id,
        from: 2,
        to: 1,
    })
}

/// A valid transfer of a snapshot in one chunk.
fn snapshot(term: u64, index: u64) -> (pb::SnapshotOffer, pb::SnapshotChunk) {
    let data = Frozen(vec![(0, "command".into())]).encode();
    let (length, checksum) = (data.len() as u64, xxh3_64(&data));
    let meta = pb::SnapshotMeta {
        last_log_id: id(term, index),
        membership: None,
        ..snapshot_meta(index)
    };
    let offer = pb::SnapshotOffer {
        vote: vote(term),
        meta: Some(meta),
        length,
        checksum,
        ..pb::SnapshotOffer::default()
    };
    (
        offer,
        pb::SnapshotChunk {
            offset: 0,
            data,
            checksum,
        },
    )
}

/// Sends a snapshot of group 0 with the group's real membership.
async fn send_snapshot(
    cluster: &Cluster,
    mut offer: pb::SnapshotOffer,
    chunk: pb::SnapshotChunk,
) -> Result<(), Status> {
    let stored = cluster
        .node(0)
        .consensus
        .group(0)
        .unwrap()
        .stored_membership();
    let membership = Some(membership_to_wire(stored.membership()));
    (offer.header, offer.group) = (header(cluster), 0);
    offer.meta = offer
        .meta
        .map(|meta| pb::SnapshotMeta { membership, ..meta });
    let steps = [Step::Offer(offer), Step::Chunk(chunk)];
    let steps = stream::iter(steps.map(|step| pb::SnapshotRequest { step: Some(step) }));
    let mut client =
        peer_client(connect_lazily(&cluster.specs[0].address, &MemberTls::default()).unwrap());
    let mut responses = client.snapshot(steps).await?.into_inner();
    while responses.message().await?.is_some() {}
    Ok(())
}

/// Creates the directory of a restored node, which starts without a bootstrap.
fn restore(dir: &std::path::Path, node_id: NodeId, members: Vec<PeerAddress>) {
    let cluster = InitialCluster {
        cluster_id: "c1".to_owned(),
        node_id,
        members,
        groups: GROUPS,
    };
    let mut new = NewDirectory::begin(Reserved::empty(dir).unwrap(), &cluster).unwrap();
    for group in 0..GROUPS {
        new.begin_group(group, 9).unwrap();
        new.add_history(group, vec![(3, "command".into())]).unwrap();
        new.add_state(group, 9, &Bytes::new()).unwrap();
    }
    new.finish().unwrap();
}

/// Returns a cluster of three in which only node 1 still runs.
async fn lone_node() -> Cluster {
    let mut cluster = Cluster::specs(3).await;
    for spec in &cluster.specs {
        restore(&spec.dir, spec.id, cluster.members());
    }
    cluster.start_all().await;
    cluster.kill(1).await;
    cluster.kill(2).await;
    cluster
}

/// Timers influence a running node, so a seed does not always repeat the outcome.
#[test]
fn fuzz_requests_to_a_running_node() {
    fuzz::run(1, |mutator| {
        runtime().block_on(async {
            let mut cluster = lone_node().await;
            let channel = connect_lazily(&cluster.specs[0].address, &MemberTls::default()).unwrap();
            let mut is_accepted = false;
            for _ in 0..60 {
                let sent = send(&cluster, channel.clone(), mutator).boxed_local();
                match tokio::time::timeout(LIMIT, sent).await.unwrap() {
                    Ok(()) => is_accepted = true,
                    Err(status) => assert!(!status.message().contains("panic"), "{status}"),
                }
            }
            cluster.kill_all().await;
            is_accepted
        })
    });
}

#[tokio::test]
async fn a_snapshot_offer_that_no_leader_can_send_is_rejected() {
    let mut cluster = lone_node().await;
    let damages: [fn(&mut pb::SnapshotOffer); 4] = [
        |offer| offer.vote.as_mut().unwrap().node_id = 1,
        |offer| offer.vote = vote(8),
        |offer| offer.vote.as_mut().unwrap().committed = false,
        |offer| offer.meta.as_mut().unwrap().membership_log_id = id(9, 51),
    ];
    for damage in damages {
        let (mut offer, chunk) = snapshot(9, 50);
        damage(&mut offer);
        let status = send_snapshot(&cluster, offer, chunk).await.unwrap_err();
        assert_eq!(status.code(), tonic::Code::InvalidArgument, "{status}");
    }
    let (offer, chunk) = snapshot(9, 50);
    send_snapshot(&cluster, offer, chunk).await.unwrap();
    cluster.kill_all().await;
}

#[test]
fn fuzz_small_files_of_a_data_directory() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path();
    let address = "127.0.0.1:1".to_owned();
    restore(dir, 1, vec![PeerAddress { id: 1, address }]);
    // The copy would replace most mutations.
    std::fs::remove_file(dir.join("node.json.copy")).unwrap();
    // The time of creation differs in every run.
    let mut node: serde_json::Value = read_json(dir, identity::FILE_NAME).unwrap();
    node["origin"]["created_ms"] = 7.into();
    let life = r#"{"inode":1,"born":2,"number":3,"doubtful":false,"outdated":false,
        "peers":{"2":{"run":4,"number":5}}}"#;
    let files = [
        (identity::FILE_NAME, node.to_string()),
        (generation::FILE_NAME, life.to_owned()),
        ("addresses.json", r#"{"2":"127.0.0.1:2"}"#.to_owned()),
    ];
    fuzz::run(300, |mutator| {
        for (name, valid) in &files {
            let bytes = match mutator.one_in(5) {
                true => mutator.bytes(valid.as_bytes()),
                false => mutator.text(valid).into_bytes(),
            };
            fuzz::replace_file(&dir.join(name), &bytes);
        }
        Generations::begin(SmallFiles::new(dir), 9)
            .unwrap()
            .advance();
        Peers::new(
            1,
            &[],
            1,
            roomcast_platform::memory::Memory::of_machine(),
            MemberTls::default(),
        )
        .contacts
        .load(dir);
        match stored_groups(dir) {
            // The log allocates an index per group.
            Ok(groups) => assert!((1..=1 << 16).contains(&groups.unwrap())),
            Err(error) => assert!(error.to_string().contains(identity::FILE_NAME), "{error}"),
        }
        // Opening the log scans a whole segment, which is slow.
        if mutator.one_in(100) {
            drop(StoppedNode::open(dir));
        }
        stored_groups(dir).is_ok()
    });
}

/// Sends a request on an append stream, or as a heartbeat.
async fn send_append(
    mut client: pb::peer_client::PeerClient<tonic::transport::Channel>,
    mut request: pb::AppendRequest,
    mutator: &mut Mutator,
) -> Result<(), tonic::Status> {
    if !mutator.one_in(3) {
        let mut responses = client.append(stream::iter([request])).await?.into_inner();
        return responses.message().await.map(drop);
    }
    request.entries.truncate(usize::from(mutator.one_in(4)));
    let message = pb::HeartbeatsRequest {
        header: request.header.clone(),
        heartbeats: vec![request],
        wants_response: true,
        ..pb::HeartbeatsRequest::default()
    };
    let responses = client.heartbeats(stream::iter([message.clone(), message]));
    responses.await?.into_inner().message().await.map(drop)
}
