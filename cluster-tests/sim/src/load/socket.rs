//! A minimal Socket.IO client on one WebSocket connection.

use std::net::IpAddr;
use std::time::Duration;

use roomcast_testkit::wire::{self, Packet};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::api::Failure;
use crate::clients::SILENCE_MAX;
use crate::clients::link::{Link, Transport};
use crate::run::Run;
use crate::world::random_ms;

const HANDSHAKE_RETRIES: usize = 5;

pub(crate) struct Socket {
    pub(crate) namespace: String,
    pub(crate) pid: Value,
    link: Link,
}

impl Socket {
    /// Connects to `host`, or through the load balancer. Repeats a handshake that gets 429.
    pub(crate) async fn connect(
        run: &'static Run,
        host: Option<IpAddr>,
        namespace: &str,
        auth: Value,
    ) -> Result<Self, Failure> {
        for _ in 0..HANDSHAKE_RETRIES {
            match Self::connect_once(run, host, namespace, &auth).await {
                Err(error) if error.to_string().starts_with("HTTP error: 429") => {}
                result => return result,
            }
            sleep(random_ms(500..1_500)).await;
        }
        Self::connect_once(run, host, namespace, &auth).await
    }

    async fn connect_once(
        run: &'static Run,
        host: Option<IpAddr>,
        namespace: &str,
        auth: &Value,
    ) -> Result<Self, Failure> {
        let mut socket = Self {
            namespace: namespace.to_owned(),
            pid: Value::Null,
            link: Link::open_at(run, Transport::WebSocket, host),
        };
        socket.link.send(format!("40{namespace},{auth}"));
        socket.pid = timeout(SILENCE_MAX, socket.next('0')).await??.data["pid"].take();
        Ok(socket)
    }

    /// Starts a session that is a member of one room.
    pub(super) async fn in_room(
        run: &'static Run,
        namespace: &str,
        room: &str,
    ) -> Result<Self, Failure> {
        let mut socket = Self::connect(run, None, namespace, json!({})).await?;
        socket.call("join", &[json!(room)]).await?;
        Ok(socket)
    }

    /// Waits for a packet of this type, and responds to pings meanwhile.
    pub(crate) async fn next(&mut self, kind: char) -> Result<Packet, Failure> {
        loop {
            let text = timeout(SILENCE_MAX, self.link.incoming.recv()).await?;
            let text = text.ok_or("the transport has ended")??;
            match Packet::parse(&text) {
                _ if text == "2" => self.link.send("3".to_owned()),
                Some(packet) if packet.kind == kind => return Ok(packet),
                Some(packet) if packet.kind == '2' => {}
                _ => return Err(format!("the node sent {text}").into()),
            }
        }
    }

    pub(crate) fn emit(&self, id: Option<u64>, name: &str, arguments: &[Value]) {
        self.link
            .send(wire::event(&self.namespace, id, name, arguments).0);
    }

    /// Emits a request, and returns its successful response.
    pub(crate) async fn call(&mut self, name: &str, arguments: &[Value]) -> Result<Value, Failure> {
        self.emit(Some(0), name, arguments);
        let ack = timeout(SILENCE_MAX, self.next('3')).await??;
        match ack.data[0]["ok"] == true {
            true => Ok(ack.data[0].clone()),
            false => Err(ack.data.to_string().into()),
        }
    }

    pub(crate) async fn idle(&mut self, time: Duration) -> Result<(), Failure> {
        timeout(time, self.next('3'))
            .await
            .map_or(Ok(()), |it| it.map(drop))
    }

    /// Ends the session.
    pub(crate) async fn leave(self) {
        self.link.send(format!("41{},", self.namespace));
        sleep(Duration::from_millis(100)).await;
    }
}
