//! Tests of a settings change that has reached only some groups.

use roomcast_proto::command::{Apply, Settings, command::Body};

use super::*;
use crate::propose::encode;

#[tokio::test(flavor = "multi_thread")]
async fn all_groups_get_the_settings_of_the_first_without_the_proposing_node() {
    let root = tempfile::tempdir().unwrap();
    let nodes = start_groups(root.path(), 3, 3).await;
    let serve = || nodes.iter().all(|node| node.local.serves().is_ok());
    until("all nodes serve", serve).await;
    let limits = || {
        let groups = nodes.iter().flat_map(|node| node.groups());
        groups.map(|group| group.with_settings(|settings| settings.rooms_per_socket_max))
    };
    let apply = |group: usize, version: u64, rooms_per_socket_max| {
        nodes[0].groups()[group].propose_command(encode(Body::Apply(Apply {
            version,
            replaces: version - 1,
            id: version,
            settings: Some(Settings {
                rooms_per_socket_max,
                ..Settings::default()
            }),
            document: vec![1; usize::from(group == 0)].into(),
            is_initial: true,
        })));
    };

    for (version, limit) in [(1, 9), (2, 7)] {
        until("the first group has the change", || {
            apply(0, version, limit);
            limits().next() == Some(limit)
        })
        .await;
        until("all groups have it", || limits().all(|it| it == limit)).await;
    }

    let last = &nodes[0].groups()[2];
    apply(2, 1, 9);
    crate::tasks::pinned::pass_barrier(last).await;
    assert!(limits().all(|it| it == 7), "a delayed copy changes nothing");
    join_all(nodes.iter().map(|node| node.consensus().shutdown())).await;
}
