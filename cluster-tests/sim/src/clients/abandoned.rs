//! Checks that the connections which a client has given up do no harm.

use std::time::Duration;

use roomcast_cluster_tests::payload;
use roomcast_testkit::wire::Packet;
use tokio::time::{sleep, timeout};

use super::SILENCE_MAX;
use super::link::{Link, Transport};
use crate::run::Run;
use crate::world::{fail, fired, random_ms};

/// A connection attempt whose CONNECT packet a proxy holds back.
pub(super) struct LateAttempt {
    link: Link,
    connect: String,
}

impl LateAttempt {
    /// Returns `None` unless the handshake succeeds quickly.
    pub(super) async fn open(run: &'static Run, connect: String) -> Option<Self> {
        let link = Link::open(run, Transport::WebSocket);
        sleep(Duration::from_millis(200)).await;
        link.node.get().map(|_| Self { link, connect })
    }

    /// Delivers the packet after a later attempt has got the session `socket`.
    pub(super) async fn deliver(mut self, socket: String, name: String) {
        sleep(random_ms(0..2_000)).await;
        fired("late attempt");
        self.link.send(self.connect);
        while let Ok(Some(Ok(text))) = timeout(SILENCE_MAX, self.link.incoming.recv()).await {
            if Packet::parse(&text).is_some_and(|it| it.text("/sid") == Some(&socket)) {
                fail(
                    "P7",
                    format!("an abandoned attempt of {name} took its session"),
                );
            }
        }
    }
}

/// Checks that a connection whose session has resumed elsewhere gets no later event.
pub(super) async fn watch_fenced(mut link: Link, first_later: u32, name: String) {
    while let Ok(Some(Ok(text))) = timeout(SILENCE_MAX, link.incoming.recv()).await {
        let packet = Packet::parse(&text).filter(|packet| packet.kind == '2');
        let arguments = packet
            .as_ref()
            .and_then(|packet| packet.data.as_array()?.get(1..5));
        if let Some(id) = arguments
            .and_then(payload::check)
            .filter(|id| id.seq >= first_later)
        {
            fail(
                "P7",
                format!(
                    "the old connection of {name} received {id:?}, which was published \
                     after its resume"
                ),
            );
        }
    }
}
