//! Omits fields of a request for the event stream.

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_proto::api;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::audience::{LATER, OTHER_ROOMS, OWN, TARGET, rooms_with};
use super::{Checker, Effects, Exception, Way, generators, grpc, requests};

/// The namespaces that an omission can name. A query has `null` as text.
const NAMESPACES: [&str; 3] = [OWN, "/", "/null"];
/// The last event of every stream.
const END: &str = "the-end";
const NULL_IS_TEXT: Exception = Exception {
    field: ".namespace",
    ways: &[Way::Nulled],
    reason: "a query has only text, so this names the namespace `/null`",
};

/// A node whose log has an event for each room, and then [`END`] for all of them.
struct Log {
    cluster: Cluster,
    /// The offset before these events.
    start: String,
    names: Vec<String>,
}

impl Log {
    async fn write() -> Self {
        // In one group, an offset is valid for every namespace.
        let spec = ClusterSpec::new(1).flag("--groups", "1");
        let cluster = Cluster::start(&spec).await.unwrap();
        let publish = async |namespace: &str, rooms: &[&str], event: &str| {
            let body = json!({ "namespace": namespace, "rooms": rooms, "event": event });
            let response = http::post(cluster.addrs[0].api, "/v1/publish", &body.to_string()).await;
            let response: Value = serde_json::from_str(&response.unwrap().body).unwrap();
            assert_eq!(response["ok"], true, "{body}: {response}");
            response
        };
        let start = grpc::text(&publish(OWN, &[TARGET], "start").await["offset"]);
        let rooms = [&[TARGET, "bystander"][..], &OTHER_ROOMS].concat();
        let mut names = Vec::new();
        for namespace in NAMESPACES {
            for room in &rooms {
                let name = format!("<{room} in {namespace}>");
                publish(namespace, &[room], &name).await;
                names.push(name);
            }
            publish(namespace, &[&rooms[..], &["null"]].concat(), END).await;
        }
        Self {
            cluster,
            start,
            names,
        }
    }

    fn effects(&self, stream: &str) -> Effects {
        let received = self.names.iter().filter(|name| stream.contains(*name));
        received.cloned().collect()
    }

    async fn over_http(&self, request: &Value) -> Effects {
        let (api, query) = (self.cluster.addrs[0].api, requests::query(request));
        let head = format!(
            "GET /v1/follow?{query} HTTP/1.0\r\nHost: {api}\r\nLast-Event-ID: {}\r\n\r\n",
            self.start
        );
        let mut stream = TcpStream::connect(api).await.unwrap();
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut bytes = Vec::new();
        while !String::from_utf8_lossy(&bytes).contains(END)
            && stream.read_buf(&mut bytes).await.unwrap() > 0
        {}
        self.effects(&String::from_utf8_lossy(&bytes))
    }

    async fn over_grpc(&self, request: &Value) -> Effects {
        let request = api::FollowRequest {
            namespace: grpc::text(&request["namespace"]),
            rooms: grpc::texts(&request["room"]),
            after: self.start.clone(),
            events: true,
            ..api::FollowRequest::default()
        };
        let mut text = String::new();
        if let Ok(response) = grpc::connect(&self.cluster).await.follow(request).await {
            let mut stream = response.into_inner();
            while !text.contains(END) {
                text += &format!("{:?}", stream.message().await.unwrap().unwrap());
            }
        }
        self.effects(&text)
    }
}

#[tokio::test]
async fn an_omission_in_a_stream_request_shows_no_further_event() {
    let log = Log::write().await;
    let mut of_http = Checker::new(&[requests::NAMESPACE, NULL_IS_TEXT]);
    let mut of_grpc = Checker::new(&[grpc::NAMESPACE]);
    for mut rng in generators() {
        let request = json!({ "namespace": OWN, "room": rooms_with(TARGET, &mut rng) });
        let over_http = async |it: &Value| timeout(LATER, log.over_http(it)).await.unwrap();
        of_http.search(&request, over_http).await;
        let over_grpc = async |it: &Value| timeout(LATER, log.over_grpc(it)).await.unwrap();
        of_grpc.search(&request, over_grpc).await;
    }
    of_http.finish();
    of_grpc.finish();
}
