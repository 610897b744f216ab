//! Fuzzes the requests of other nodes. No message here contains an address.

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use roomcast_engine::Sid;
use roomcast_proto::peer::relay_request::Kind;
use roomcast_proto::peer::{self, Emit, ForwardRequest, Lease, RelayRequest, RenewRequest};
use roomcast_types::fuzz;
use roomcast_types::ids::Entropy;

use crate::socketio::testing::Node;
use crate::socketio::{Namespace, Namespaces};
use crate::testing::{fuzz_runtime, mutated};

fn relayed() -> [RelayRequest; 4] {
    let (namespace, data) = ("/".to_owned(), Bytes::from_static(b"[1]"));
    let event = Bytes::from_static(br#"["e",{"_placeholder":true,"num":0}]"#);
    let kinds = [
        Kind::Emit(Emit {
            namespace: namespace.clone(),
            except: vec!["room".to_owned()],
            event: event.clone(),
            attachments: vec![data.clone()],
            ..Emit::default()
        }),
        Kind::Answer(peer::Answer {
            request: 1,
            socket_id: vec![1; 16].into(),
            data: data.clone(),
            attachments: Vec::new(),
        }),
        Kind::ServerEvent(peer::ServerEvent {
            namespace,
            event,
            request: Some(1),
        }),
        Kind::ServerAnswer(peer::ServerAnswer { request: 1, data }),
    ];
    kinds.map(|kind| RelayRequest {
        header: None,
        kind: Some(kind),
    })
}

#[test]
fn fuzz_relayed_events_renewals_and_forwarded_requests() {
    fuzz::run(2, |mutator| {
        fuzz_runtime().block_on(async {
            let node =
                Node::start(Namespaces::closed().open("/", Namespace::new().build().unwrap()))
                    .await;
            let dispatcher = node.cluster.peer_handler();
            node.cluster.serve_sessions(node.engine());
            let _client = node.joined().await;
            node.until("a socket", |node| node.connected() == 1).await;
            let incarnation = node.cluster.groups()[0].view().producer_incarnations()[0].1;
            let leases = vec![Lease {
                group: 0,
                incarnation,
                applied: 1,
            }];
            let renewal = RenewRequest {
                leases,
                feature_level: 1,
                ..RenewRequest::default()
            };
            let sid = Sid::generate(1, &Entropy::from_seed(2)).reveal();
            let forwarded = ForwardRequest {
                stamp: String::new(),
                header: None,
                sid,
                kind: 2,
                body: "42[]".into(),
                ticket: 1,
            };
            for _ in 0..100 {
                let requests = relayed().map(|valid| Ok(mutated(&valid, mutator)));
                dispatcher
                    .on_relay(2, stream::iter(requests).boxed())
                    .await
                    .unwrap();
                dispatcher
                    .on_renew(2, mutated(&renewal, mutator))
                    .await
                    .unwrap();
                drop(dispatcher.on_forward(2, mutated(&forwarded, mutator)).await);
                tokio::task::yield_now().await;
            }
            node.end().await;
            true
        })
    });
}
