//! An embedded connect handler that takes a while to join its room, and a client that often loses
//! its connection or its node meanwhile. A recovered session must be in that room.

use std::time::Duration;

use roomcast::{Namespace, OperationError, Reply};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::api::Failure;
use crate::clients::Phase;
use crate::load::socket::Socket;
use crate::plan::Setup;
use crate::run::Run;
use crate::world::{fail, one_in, random_ms, reached};

pub(crate) const NAMESPACE: &str = "/handler";
/// About half of the client's connections end within this time.
const HANDLER_TIME: Duration = Duration::from_millis(300);

/// Whether the nodes embed the handler. Most seeds keep running the plain server.
pub(crate) fn is_used(setup: &Setup) -> bool {
    !setup.has_access && setup.scarcity.is_none() && setup.clients.is_multiple_of(2)
}

pub(crate) fn namespace() -> Namespace {
    Namespace::new()
        .on_connect(|socket: roomcast::Socket| async move {
            if !socket.recovered() {
                sleep(HANDLER_TIME).await;
                socket.join("news").await?;
            }
            Ok::<(), OperationError>(())
        })
        .on("rooms", |socket: roomcast::Socket| async move {
            Reply(json!({ "ok": true, "count": socket.rooms().len() }))
        })
}

/// Reconnects until the steps are over.
pub(crate) async fn work(run: &'static Run) {
    let (mut pid, mut unnoticed) = (Value::Null, None);
    while is_used(run.cluster.setup) && run.clients.phase.get() == Phase::Busy {
        if !run.clients.are_idle() {
            let socket = visit(run, &mut pid).await.ok();
            // The node of a connection that stays open has not noticed its break.
            drop(std::mem::replace(
                &mut unnoticed,
                socket.filter(|_| one_in(2)),
            ));
        }
        sleep(random_ms(0..300)).await;
    }
}

async fn visit(run: &'static Run, pid: &mut Value) -> Result<Socket, Failure> {
    let auth = json!({ "recovery": true, "pid": pid.clone() });
    let mut socket = Socket::connect(run, None, NAMESPACE, auth).await?;
    if std::mem::replace(pid, socket.pid.clone()) == socket.pid {
        // A session that has ended meanwhile is not even in its private room.
        if socket.call("rooms", &[]).await?["count"] == 1 {
            fail(
                "P4",
                "a session was recovered without the room of its connect handler",
            );
        }
        reached("session with a connect handler recovered");
        // The next visit starts a new session.
        *pid = Value::Null;
    }
    socket.idle(random_ms(0..600)).await?;
    Ok(socket)
}
