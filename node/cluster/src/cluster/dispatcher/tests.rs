//! Tests which commands of other nodes are accepted.

use roomcast_proto::command::{self, Founding, Op, RaiseLevel, op::Kind as Operation};
use roomcast_state::GroupState;
use roomcast_types::fuzz;

use super::*;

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
    states[1].apply_entry(1, &commands[0]).unwrap();
    fuzz::run(3000, |mutator| {
        let valid = mutator.pick(&commands);
        let command = Bytes::from(mutator.protobuf(valid));
        let is_accepted = is_supported(&command);
        if is_accepted {
            let mut state = mutator.pick(&states).clone();
            state.apply_entry(2, &command).unwrap();
        }
        is_accepted
    });
}
