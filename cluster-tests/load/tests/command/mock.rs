//! A server with one room that mishandles one publish.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use roomcast_load::frame::{frame_at, put_server_frame};
use roomcast_proto::Offset;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, mpsc};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    None,
    /// One client does not receive the event.
    Drop,
    /// No client receives the acknowledged event.
    Forget,
    /// One client receives the event twice.
    Repeat,
    /// One client receives the event after the next one.
    Swap,
    /// The event is committed and delivered after the next one.
    CommitLate,
    Reject,
    RejectButDeliver,
    /// The publisher's connection breaks, and the server stalls for [`STALL`].
    Stall,
    /// One client is disconnected.
    Kick,
    /// No client receives the event. One is disconnected after the next event.
    ForgetAndKick,
    /// From this event on, the clients' connections stay open but are silent.
    Freeze,
    /// From this event on, the clients receive no events, and their joins fail.
    Partition,
}

pub(crate) const STALL: Duration = Duration::from_secs(2);

type Outbox = mpsc::Sender<String>;

struct Room {
    fault: Fault,
    faulty_seq: u64,
    is_cut_off: bool,
    members: Vec<Outbox>,
    held: Vec<(Outbox, String)>,
}

/// Returns the server's URL.
pub(crate) async fn start(fault: Fault, faulty_seq: u64) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let room = Arc::new(Mutex::new(Room {
        fault,
        faulty_seq,
        is_cut_off: false,
        members: Vec::new(),
        held: Vec::new(),
    }));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, Arc::clone(&room)));
        }
    });
    url
}

async fn serve(mut stream: TcpStream, room: Arc<Mutex<Room>>) -> io::Result<()> {
    let mut input = Vec::new();
    while !input.ends_with(b"\r\n\r\n") {
        input.push(stream.read_u8().await?);
    }
    input.clear();
    stream
        .write_all(b"HTTP/1.1 101 Switching Protocols\r\n\r\n")
        .await?;
    let (outbox, mut queue) = mpsc::channel(10_000);
    send(
        &outbox,
        r#"0{"pingInterval":60000,"pingTimeout":60000,"maxPayload":1000}"#,
    );
    loop {
        tokio::select! {
            Some(text) = queue.recv() => stream.write_all(&fragments(&text)).await?,
            read = stream.read_buf(&mut input) => if read? == 0 { return Ok(()) },
        }
        while let Some((_, start, end)) = frame_at(&input) {
            let packet = String::from_utf8(input.drain(..end).skip(start).collect()).unwrap();
            let mut room = room.lock().await;
            if room.handle(&packet, &outbox) == Fault::Stall {
                drop(stream);
                tokio::time::sleep(STALL).await;
                return Ok(());
            }
        }
    }
}

/// Splits a message around a WebSocket ping, as a proxy may do.
fn fragments(text: &str) -> Vec<u8> {
    let mut frames = vec![0x01, 1, text.as_bytes()[0], 0x89, 0];
    put_server_frame(&mut frames, &text.as_bytes()[1..]);
    frames[5] = 0x80;
    frames
}

fn send(outbox: &Outbox, text: &str) {
    drop(outbox.try_send(text.to_owned()));
}

impl Room {
    fn handle(&mut self, packet: &str, outbox: &Outbox) -> Fault {
        if let Some(auth) = packet.strip_prefix("40") {
            send(outbox, r#"40{"sid":"s"}"#);
            // Only the first client gets its room from the connect. The others get
            // `roomcast:session` without rooms, or not at all.
            let room = &serde_json::from_str::<Value>(auth).unwrap()["roomcast:join"];
            if room.is_string() && self.members.is_empty() {
                send(
                    outbox,
                    &format!("42{}", json!(["roomcast:session", { "rooms": [room] }])),
                );
                self.members.push(outbox.clone());
            } else if room.is_string() && self.fault == Fault::None {
                send(outbox, r#"42["roomcast:session",{"recovered":false}]"#);
            }
        } else if packet.contains("[\"join\"") && self.is_cut_off {
            if self.fault == Fault::Partition {
                send(
                    outbox,
                    r#"431[{"ok":false,"error":{"code":"unavailable"}}]"#,
                );
            }
        } else if let Some((head, _)) = packet.split_once("[\"join\"") {
            self.members.retain(|member| !member.same_channel(outbox));
            self.members.push(outbox.clone());
            send(outbox, &format!(r#"43{}[{{"ok":true}}]"#, &head[2..]));
        } else if let Some((head, _)) = packet.split_once("[\"publish\"") {
            return self.publish(head[2..].parse().unwrap(), outbox);
        }
        Fault::None
    }

    fn publish(&mut self, seq: u64, outbox: &Outbox) -> Fault {
        let fault = if seq == self.faulty_seq {
            self.fault
        } else {
            Fault::None
        };
        let op = u32::from(fault == Fault::CommitLate);
        let offset = Offset {
            epoch: 1,
            index: seq + u64::from(op),
            op,
        }
        .to_string();
        let event = format!("42{}", json!(["bench", seq, "x", offset]));
        let reply = match fault {
            Fault::Reject | Fault::RejectButDeliver => json!({ "error": { "code": "overloaded" } }),
            _ => json!({ "ok": true, "offset": offset }),
        };
        send(outbox, &format!("43{seq}[{reply}]"));
        self.is_cut_off |= matches!(fault, Fault::Freeze | Fault::Partition);
        let mut after = std::mem::take(&mut self.held);
        for (index, member) in self.members.iter().enumerate() {
            let delivery = (member.clone(), event.clone());
            match (fault, index) {
                _ if self.is_cut_off => {}
                (Fault::ForgetAndKick, 0) => self.held.push((member.clone(), "41".to_owned())),
                (Fault::Drop, 0)
                | (Fault::Forget | Fault::ForgetAndKick | Fault::Reject | Fault::Stall, _) => {}
                (Fault::Repeat, 0) => after.extend([delivery.clone(), delivery]),
                (Fault::Swap, 0) | (Fault::CommitLate, _) => self.held.push(delivery),
                (Fault::Kick, 0) => send(member, "41"),
                _ => send(member, &event),
            }
        }
        for (member, event) in after {
            send(&member, &event);
        }
        fault
    }
}
