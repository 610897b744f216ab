//! Tests `apply` beside another one, and with nodes that are down or frozen.

use std::collections::BTreeMap;

use roomcast::internal::{Bundle, DocumentError, Operator};
use roomcast_cluster_tests::jwt::SECRET;

use super::*;

/// The command has no pause between its preview and its commit, so this test uses its two steps.
#[tokio::test]
async fn of_two_applies_that_previewed_one_version_only_one_commits() {
    let cluster = start(&spec(3)).await;
    let secret: ClusterSecret = cluster.secret.parse().unwrap();
    let [first, second] = [0, 1].map(|node| {
        let operator = Operator::new(vec![cluster.addrs[node].peer.to_string()], Some(&secret));
        let text = format!("['/of-{node}'.guests]\nlobby = 'join'\n");
        (operator, Bundle::new(false, text, BTreeMap::new()))
    });
    for (operator, bundle) in [&first, &second] {
        assert_eq!(operator.preview(bundle).await.unwrap().version, 1);
    }
    let outcomes = tokio::join!(
        first.0.commit(&first.1, 1, false),
        second.0.commit(&second.1, 1, false)
    );
    let (winner, loser) = match outcomes {
        (Ok(_), Err(DocumentError::Conflict(2))) => ("/of-0", "/of-1"),
        (Err(DocumentError::Conflict(2)), Ok(_)) => ("/of-1", "/of-0"),
        outcomes => panic!("{outcomes:?}"),
    };
    for node in 0..3 {
        for (namespace, expected) in [(winner, Admission::Admitted), (loser, Admission::Rejected)] {
            let response = admission(&cluster, node, namespace, &json!({})).await;
            assert_eq!(response, expected, "{namespace} at index {node}");
        }
    }
    assert_eq!(versions(&cluster).await, [2; 3]);
}

#[tokio::test]
async fn apply_asks_if_it_cannot_count_the_sessions_of_a_node() {
    // The frozen node must still have its lease when the command asks it.
    let cluster = start(&spec(1).gateways(1).setting("lease", "1m")).await;
    let _user = lobby_member(&cluster, 1).await;
    cluster.nodes[1].pause().unwrap();
    let output = apply_exits(&cluster, &with_keys(&cluster, &[NEW_KEY]), &[], 1).await;
    assert_has(&output, &["is not counted", "nothing was changed"]);
}

#[tokio::test]
async fn apply_succeeds_right_after_the_leader_or_the_first_seed_is_killed() {
    let mut cluster = start(&spec(3)).await;
    for (keys, kills_leader) in [([NEW_KEY, SECRET], true), ([SECRET, NEW_KEY], false)] {
        let victim = match kills_leader {
            true => {
                let status = status(&cluster, 0).await;
                status["groups"][0]["leader"].as_u64().unwrap() as usize - 1
            }
            false => 0,
        };
        cluster.nodes[victim].kill9().unwrap();
        let document = with_keys(&cluster, &keys[..1]);
        cluster.apply(&document).await.unwrap();
        cluster.restart(victim).await.unwrap();
        for node in 0..3 {
            assert_eq!(key_at(&cluster, node, keys[1]).await, Admission::Rejected);
            assert_eq!(key_at(&cluster, node, keys[0]).await, Admission::Admitted);
        }
    }
    wait_version(&cluster, 3).await;
}

#[tokio::test]
async fn a_node_that_was_frozen_during_an_apply_grants_nothing_that_it_withdrew() {
    const FROZEN: [usize; 2] = [0, 3];
    let cluster = start(&spec(3).gateways(1)).await;
    let mut users = Vec::new();
    for node in FROZEN {
        users.push(lobby_member(&cluster, node).await);
    }
    for node in FROZEN {
        cluster.nodes[node].pause().unwrap();
    }
    let tokens = format!("app all {NEW_API_TOKEN}\n");
    let replaced = with_keys(&cluster, &[NEW_KEY]).file("api_token_file", &tokens);
    let output = cluster.apply(&replaced).await.unwrap();
    assert_has(&output, &["version 2 is in effect on 2 members"]);
    let newcomer = Session::open(cluster.addrs[1].client, "", &login(NEW_KEY)).await;
    let published = newcomer.unwrap().publish(json!("lobby"), "e", &[]).await;
    published.unwrap();

    // The requests wait in the frozen node's sockets, and are the first thing that it sees.
    for (node, user) in FROZEN.into_iter().zip(&mut users) {
        let wake = async {
            tokio::time::sleep(POLL).await;
            cluster.nodes[node].wake().unwrap();
        };
        let (client, api, ()) = tokio::join!(
            key_at(&cluster, node, SECRET),
            read_lobby(&cluster, node, API_TOKEN),
            wake
        );
        assert_ne!(client, Admission::Admitted, "index {node}");
        assert_ne!(api.status, 200, "index {node}");
        // A DISCONNECT may end the wait instead of a closed transport.
        let ended = user.wait_closed(LIMIT).await;
        assert!(!matches!(ended, Err(WireError::Timeout)), "index {node}");
        assert!(user.events.iter().all(|it| it[0] != "e"), "{user:?}");
    }
    cluster.wait_all_ready().await.unwrap();
    wait_version(&cluster, 2).await;
}
