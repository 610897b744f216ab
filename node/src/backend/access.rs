//! Keeps a backend within the namespaces of its token.
//!
//! The node that holds the stream checks each message before any other node sees it. Calls and
//! channels need no check, because they exist only for registered namespaces.

use prost::Message as _;
use roomcast_platform::metrics;
use roomcast_proto::api::operation::What;
use roomcast_proto::api::{Hello, Operation};
use roomcast_types::limits;

use crate::api::caller::Caller;
use crate::socketio::{Code, Refusal};
use crate::spelling;

/// Checks that the token covers all registrations.
pub(super) fn check_hello(caller: &Caller, hello: &Hello) -> Result<(), Refusal> {
    let max = limits::LIMITED_HELLO_BYTES_MAX;
    if caller.namespaces().is_some() && hello.encoded_len() > max {
        metrics::limits_reached("backends").increment(1);
        let message = format!("with a limited token, a Hello must have at most {max} bytes");
        return Err(Refusal::new(Code::TooLarge, message));
    }
    for registration in &hello.namespaces {
        caller.check(&registration.namespace)?;
        for pattern in &registration.more_namespaces {
            caller.check(pattern)?;
        }
    }
    Ok(())
}

/// Checks that the token covers the namespace on which an operation acts, and keeps a disconnect
/// from reaching other namespaces.
pub(super) fn confine(caller: &Caller, operation: &mut Operation) -> Result<(), Refusal> {
    if caller.namespaces().is_none() {
        return Ok(());
    }
    match &mut operation.what {
        Some(What::Register(hello)) => return check_hello(caller, hello),
        Some(What::Disconnect(it)) => it.close &= caller.may_close_connections(),
        Some(What::DisconnectSockets(it)) => it.close &= caller.may_close_connections(),
        _ => {}
    }
    match operation.what.as_ref().map_or("", own_namespace) {
        "" if operation.call != 0 => Ok(()),
        "" => caller.check(&spelling::namespace(&operation.namespace)),
        name => caller.check(&spelling::namespace(name)),
    }
}

/// The namespace that overrides that of the call or the operation. Empty if there is none.
fn own_namespace(what: &What) -> &str {
    match what {
        What::SocketsJoin(request) => &request.namespace,
        What::SocketsLeave(request) => &request.namespace,
        What::DisconnectSockets(request) => &request.namespace,
        What::SetData(request) => &request.namespace,
        What::Join(_)
        | What::Leave(_)
        | What::Disconnect(_)
        | What::Emit(_)
        | What::Ask(_)
        | What::Acknowledge(_)
        | What::Tell(_)
        | What::Register(_)
        | What::Packet(_) => "",
    }
}

#[cfg(test)]
mod tests {
    use roomcast_proto::api::DisconnectSocketsRequest;
    use roomcast_proto::api::operation::Disconnect;

    use super::*;
    use crate::config::ApiTokens;

    #[test]
    fn only_an_unlimited_backend_closes_connections_with_a_disconnect() {
        let disconnects = |close| {
            let all = DisconnectSocketsRequest {
                close,
                ..Default::default()
            };
            [
                What::Disconnect(Disconnect { close }),
                What::DisconnectSockets(all),
            ]
        };
        for (scopes, closes) in [("backend", true), ("backend,/a", false)] {
            let tokens = ApiTokens::parse(&format!("a {scopes} 0123456789abcdef")).unwrap();
            let caller = Caller::new(tokens.principal("0123456789abcdef").unwrap());
            for (sent, run) in disconnects(true).into_iter().zip(disconnects(closes)) {
                let mut operation = Operation {
                    call: 1,
                    what: Some(sent),
                    ..Default::default()
                };
                confine(&caller, &mut operation).unwrap();
                assert_eq!(operation.what, Some(run));
            }
        }
    }
}
