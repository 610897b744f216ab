//! Omits fields of requests to the gRPC API.

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_proto::api::{self, api_client::ApiClient};
use serde_json::{Value, json};
use tonic::transport::Channel;

use super::audience::{Audience, EXCLUDED, OWN, seating};
use super::requests::{EXCEPT, targets};
use super::{Checker, Exception, Way, generators};

pub(super) const NAMESPACE: Exception = Exception {
    field: ".namespace",
    ways: &[Way::Removed, Way::Emptied, Way::Nulled],
    reason: "Protobuf sends no empty string, so it equals the absent namespace, which is `/`",
};

pub(super) async fn connect(cluster: &Cluster) -> ApiClient<Channel> {
    let url = format!("http://{}", cluster.addrs[0].api);
    ApiClient::connect(url).await.unwrap()
}

/// A field that is absent or null has its type's default value, as in generated clients.
pub(super) fn text(field: &Value) -> String {
    field.as_str().unwrap_or_default().to_owned()
}

pub(super) fn texts(field: &Value) -> Vec<String> {
    field.as_array().into_iter().flatten().map(text).collect()
}

/// Calls an operation that has a target. Returns the response or the error as text.
async fn call(mut client: ApiClient<Channel>, operation: &str, request: &Value) -> String {
    let namespace = text(&request["namespace"]);
    let target = &request["target"];
    let target = target.is_object().then(|| api::Target {
        rooms: texts(&target["rooms"]),
        except: texts(&target["except"]),
        all: target["all"] == true,
    });
    let event = Some(api::Event {
        name: "news".to_owned(),
        args: "[]".to_owned(),
        attachments: Vec::new(),
    });
    macro_rules! send {
        ($method:ident, $request:ident { $($field:ident: $value:expr),* }) => {{
            #[allow(clippy::needless_update, reason = "only some requests have further fields")]
            let request = api::$request {
                namespace, target, $($field: $value,)* ..Default::default()
            };
            format!("{:?}", client.$method(request).await)
        }};
    }
    match operation {
        "publish" => send!(publish, PublishRequest { event: event }),
        "join" => send!(
            sockets_join,
            SocketsJoinRequest {
                rooms: vec!["added".to_owned()]
            }
        ),
        "leave" => send!(
            sockets_leave,
            SocketsLeaveRequest {
                rooms: vec![EXCLUDED.to_owned()]
            }
        ),
        "disconnect" => send!(disconnect_sockets, DisconnectSocketsRequest {}),
        "fetch" => send!(fetch_sockets, FetchSocketsRequest {}),
        _ => unreachable!("{operation}"),
    }
}

#[tokio::test]
async fn an_omission_in_a_grpc_request_reaches_no_further_socket() {
    let cluster = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    let client = connect(&cluster).await;
    let mut checker = Checker::new(&[EXCEPT, NAMESPACE]);
    for mut rng in generators() {
        let seating = seating(&mut rng);
        let [by_rooms, whole] = targets(&mut rng);
        let excluded = json!({ "rooms": [EXCLUDED] });
        for (operation, target) in [
            ("publish", &by_rooms),
            ("publish", &whole),
            ("join", &by_rooms),
            ("leave", &excluded),
            ("disconnect", &by_rooms),
            ("fetch", &by_rooms),
        ] {
            let observe = async |request: &Value| {
                let audience = Audience::seat(&cluster, &seating, &json!({})).await;
                let response = call(client.clone(), operation, &audience.localize(request)).await;
                audience.effects(&response).await
            };
            let request = json!({ "namespace": OWN, "target": target });
            checker.search(&request, observe).await;
        }
    }
    checker.finish();
}
