//! Fuzzes the requests of other nodes. No message here contains an address.

use futures_util::stream;
use roomcast_engine::Sid;
use roomcast_proto::command::{self, Founding, RaiseLevel};
use roomcast_proto::peer;
use roomcast_state::GroupState;
use roomcast_types::fuzz;
use roomcast_types::ids::Entropy;

use super::*;
use crate::socketio::testing::Node;
use crate::socketio::{Namespace, Namespaces};
use crate::testing::{fuzz_runtime, mutated};

fn encode(body: Body) -> Bytes {
    let command = Command {
        version: COMMAND_VERSION,
        body: Some(body),
        ..Command::default()
    };
    command.encode_to_vec().into()
}

fn founding(feature_level: u32) -> Bytes {
    encode(Body::Founding(Founding {
        feature_level,
        ..Founding::default()
    }))
}

fn raise(feature_level: u32) -> Bytes {
    encode(Body::RaiseLevel(RaiseLevel { feature_level }))
}

#[test]
fn a_proposal_of_an_unknown_feature_level_is_rejected() {
    for command in [founding, raise] {
        assert!(is_supported(&command(FEATURE_LEVEL)));
        assert!(!is_supported(&command(FEATURE_LEVEL + 1)));
    }
}

/// A command that cannot be applied stops every node, again after each restart.
#[test]
fn fuzz_proposed_commands() {
    let publish = command::Publish {
        namespace: "/".to_owned(),
        ..command::Publish::default()
    };
    let ops = vec![Op {
        kind: Some(Operation::Publish(publish)),
    }];
    let batch = Batch {
        incarnation: 1,
        sequence: 1,
        ops,
    };
    let commands = [
        founding(1),
        raise(2),
        encode(Body::Batch(batch.encode_to_vec().into())),
    ];
    let mut states = [GroupState::new(), GroupState::new()];
    states[1].apply_encoded(1, &commands[0]).unwrap();
    fuzz::run(3000, |mutator| {
        let valid = mutator.pick(&commands);
        let command = Bytes::from(mutator.protobuf(valid));
        let is_accepted = is_supported(&command);
        if is_accepted {
            let mut state = mutator.pick(&states).clone();
            state.apply_encoded(2, &command).unwrap();
        }
        is_accepted
    });
}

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
            let dispatcher = PeerDispatcher::default();
            dispatcher.serve(&node.adapter);
            let _client = node.joined().await;
            node.until("a socket", |node| node.connected() == 1).await;
            let incarnation = node.adapter.groups()[0].view().producer_incarnations()[0].1;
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
                header: None,
                sid,
                kind: 2,
                body: "42[]".into(),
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
                drop(forward::serve(node.engine(), mutated(&forwarded, mutator)).await);
                tokio::task::yield_now().await;
            }
            node.end().await;
            true
        })
    });
}
