//! Creating and reading data directories without a running node.

use super::*;
use crate::offline::{InitialCluster, NewDirectory, OfflineError, Reserved, StoppedNode};

/// The last index of the state that the cluster starts with.
const LAST: u64 = 9;
const FIRST: [(u64, &str); 2] = [(3, "first"), (7, "second")];

fn founded(cluster: &Cluster, node_id: NodeId) -> InitialCluster {
    InitialCluster {
        cluster_id: "c9".to_owned(),
        node_id,
        members: cluster.members(),
        groups: GROUPS,
    }
}

/// Makes a node's directory, up to the last step.
fn directory(cluster: &Cluster, slot: usize) -> Result<NewDirectory, OfflineError> {
    let spec = &cluster.specs[slot];
    let reserved = Reserved::empty(&spec.dir)?;
    let mut new = NewDirectory::begin(reserved, &founded(cluster, spec.id))?;
    let commands = FIRST.map(|(index, text)| (index, Bytes::from_static(text.as_bytes())));
    let state = Frozen(commands.to_vec()).encode();
    for group in 0..GROUPS {
        new.begin_group(group, LAST)?;
        new.add_history(group, commands.to_vec())?;
        new.add_state(group, LAST, &state)?;
    }
    Ok(new)
}

#[tokio::test]
async fn nodes_bootstrapped_from_a_state_continue_from_it_and_have_its_history() {
    let mut cluster = Cluster::specs(3).await;
    for slot in 0..3 {
        let kept = directory(&cluster, slot).unwrap().finish().unwrap();
        assert_eq!(kept, None);
    }
    cluster.start_all().await;
    for group in 0..GROUPS {
        cluster.propose(group, "third").await;
        cluster.applied(group, 3).await;
        cluster.assert_equal(group);
        for node in cluster.running_nodes() {
            assert_eq!(node.consensus.cluster_id(), "c9");
            let read = node.consensus.read(group, &[3, 7]).await.unwrap();
            assert_eq!(read.len(), 2);
            assert_eq!(&read[1].1[..], b"second");
        }
    }
    cluster.kill_all().await;

    // The offline view matches what the node had.
    let stopped = StoppedNode::open(&cluster.specs[0].dir).unwrap();
    let (end, state) = stopped.snapshot(0).unwrap().unwrap();
    assert_eq!((end.index, state.is_empty()), (LAST, false));
    let behind = stopped.behind(0, Some(end)).unwrap();
    assert_eq!(Some(behind.end - 1), stopped.end(0).map(|end| end.index));
    let commands = behind.filter_map(|index| stopped.command(0, index).unwrap());
    assert_eq!(commands.collect::<Vec<_>>(), ["third"]);
    assert_eq!(stopped.lacking(0, &[3, 5, 7]), [5]);
    assert!(!stopped.may_be_old());
    drop(stopped);
    cluster.start_all().await;
    cluster.applied(0, 3).await;
    cluster.kill_all().await;
}

#[tokio::test]
async fn no_node_starts_on_half_a_directory_and_none_is_made_over_data() {
    let mut cluster = Cluster::specs(1).await;
    let dir = cluster.specs[0].dir.clone();
    let unfinished = directory(&cluster, 0).unwrap();
    let refused = cluster.start_one(0).await.unwrap_err();
    assert!(matches!(refused, StartError::Locked(_)), "{refused}");
    // Simulate a crash.
    std::fs::create_dir_all(dir.join("log")).unwrap();
    std::fs::copy(
        dir.join("unfinished/log/log-0000000000"),
        dir.join("log/log-0000000000"),
    )
    .unwrap();
    drop(unfinished);
    assert!(!dir.join("unfinished").exists());
    let refused = cluster.start_one(0).await.unwrap_err().to_string();
    for cause in ["was interrupted", "was deleted"] {
        assert!(refused.contains(cause), "{refused}");
    }
    let refused = directory(&cluster, 0).map(drop).unwrap_err().to_string();
    assert!(refused.contains("it contains log"), "{refused}");
    std::fs::remove_dir_all(dir.join("log")).unwrap();
    directory(&cluster, 0).unwrap().finish().unwrap();
    cluster.start_one(0).await.unwrap();
    cluster.kill_all().await;
}
