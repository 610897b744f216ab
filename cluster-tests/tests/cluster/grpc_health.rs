//! Tests gRPC's health service on the API ports of running nodes.

use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::session::Session;
use serde_json::json;
use tokio::time::timeout;
use tonic::Streaming;
use tonic::transport::Channel;
use tonic_health::pb::health_check_response::ServingStatus::{self, NotServing, Serving};
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

const SOON: Duration = Duration::from_secs(60);
/// At one session per second, these make a drain last longer than the test.
const SESSIONS: usize = 60;

async fn wait_for(changes: &mut Streaming<HealthCheckResponse>, wanted: ServingStatus) {
    let changed = async { while changes.message().await.unwrap().unwrap().status() != wanted {} };
    assert!(timeout(SOON, changed).await.is_ok(), "not {wanted:?}");
}

#[tokio::test]
async fn members_and_gateways_report_their_drain_and_stop_despite_open_streams() {
    let spec = ClusterSpec::new(1).gateways(1);
    let spec = spec.flag("--drain-pace", "1").flag("--drain-timeout", "5m");
    let mut cluster = Cluster::start(&spec).await.unwrap();
    for index in (0..cluster.nodes.len()).rev() {
        let (api, port) = (cluster.addrs[index].api, cluster.addrs[index].client);
        let channel = Channel::from_shared(format!("http://{api}")).unwrap();
        let mut client = HealthClient::new(channel.connect().await.unwrap());
        let changes = client.watch(HealthCheckRequest::default()).await;
        let mut changes = changes.unwrap().into_inner();
        wait_for(&mut changes, Serving).await;
        let mut sessions = Vec::new();
        for _ in 0..SESSIONS {
            sessions.push(Session::open(port, "", &json!({})).await.unwrap());
        }
        cluster.nodes[index].terminate().unwrap();
        wait_for(&mut changes, NotServing).await;
        let checked = client.check(HealthCheckRequest::default()).await.unwrap();
        assert_eq!(checked.get_ref().status(), NotServing);
        assert_eq!(http::get(port, "/readyz").await.unwrap().status, 503);
        drop(sessions);
        let exit = cluster.nodes[index].wait_exit(2 * SOON).await.unwrap();
        assert!(exit.expect("the node has not stopped").success());
    }
}
