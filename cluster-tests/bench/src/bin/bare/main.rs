//! A baseline for the cost of the sockets alone, with which `make bench PEERS=1` compares all
//! servers.
//!
//! One thread encodes a frame once and writes it to each socket of a room. There are no queues and
//! no ping timeouts, and a slow reader loses events, so this is not a usable server.
//!
//! `bare ADDRESS` handles `join` and `publish`, and acknowledges any other event that asks for it.
//! Frames must be as the load generator writes them: unfragmented, and masked with the zero key.
//!
//! `bare ADDRESS NODE FILE LEADER` runs one of three nodes that store events: see [`durable`].

mod durable;

use std::cell::RefCell;
use std::collections::HashMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use durable::Node;
use roomcast_load::frame::{frame_at, put_server_frame};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::LocalSet;

/// The handshake response for the key that the load generator sends.
const UPGRADED: &[u8] = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\n\
    Upgrade: websocket\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n";
const OPENED: &[u8] = br#"0{"sid":"s","upgrades":[],"pingInterval":25000,"pingTimeout":20000}"#;
const PING_EVERY: Duration = Duration::from_secs(25);
/// More than the load generator has in flight.
const READ_BYTES: usize = 256 * 1024;

/// An event for the sockets of a room.
struct Event {
    room: Vec<u8>,
    /// The encoded frame.
    frame: Vec<u8>,
}

/// The members of each room.
#[derive(Default)]
struct Rooms(RefCell<HashMap<Vec<u8>, Vec<Rc<TcpStream>>>>);

impl Rooms {
    fn join(&self, room: &[u8], member: &Rc<TcpStream>) {
        let mut rooms = self.0.borrow_mut();
        let members = rooms.entry(room.to_vec()).or_default();
        members.push(Rc::clone(member));
    }

    fn deliver(&self, event: &Event) {
        for member in self.0.borrow().get(&event.room).into_iter().flatten() {
            // A slow reader misses the event.
            let _written = member.try_write(&event.frame);
        }
    }

    /// Pings all sockets together, which is cheapest. Each load generator socket is in one room.
    async fn ping(self: Rc<Self>) {
        loop {
            tokio::time::sleep(PING_EVERY).await;
            for member in self.0.borrow().values().flatten() {
                let _written = send(member, b"2");
            }
        }
    }
}

/// The state that all connections share.
struct Server {
    rooms: Rc<Rooms>,
    read: RefCell<Vec<u8>>,
    /// The node that stores events before delivery, if any.
    node: Option<Rc<Node>>,
}

fn main() -> io::Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build()?;
    LocalSet::new().block_on(&runtime, async {
        let usage = || io::Error::other("bare ADDRESS [NODE FILE LEADER]");
        let (address, others) = args.split_first().ok_or_else(usage)?;
        let listener = TcpListener::bind(address).await?;
        let rooms = Rc::new(Rooms::default());
        tokio::task::spawn_local(Rc::clone(&rooms).ping());
        let node = match others {
            [] => None,
            [number, file, leader] => {
                Some(Node::start(number, file, leader, Rc::clone(&rooms)).await?)
            }
            _ => return Err(usage()),
        };
        let server = Rc::new(Server {
            rooms,
            read: RefCell::new(vec![0; READ_BYTES]),
            node,
        });
        loop {
            let (stream, _) = listener.accept().await?;
            let server = Rc::clone(&server);
            tokio::task::spawn_local(async move {
                // The task ends with its connection.
                let _ended = server.serve(Rc::new(stream)).await;
            });
        }
    })
}

impl Server {
    async fn serve(&self, stream: Rc<TcpStream>) -> io::Result<()> {
        stream.set_nodelay(true)?;
        loop {
            stream.readable().await?;
            let mut read = self.read.borrow_mut();
            let filled = match stream.try_read(&mut read) {
                Ok(0) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                filled => filled?,
            };
            let mut rest = &read[..filled];
            if rest.starts_with(b"GET ") {
                let mut answer = UPGRADED.to_vec();
                put_server_frame(&mut answer, OPENED);
                stream.try_write(&answer)?;
                continue;
            }
            while let Some((_, start, end)) = frame_at(rest) {
                self.heed(&stream, &rest[start..end])?;
                rest = &rest[end..];
            }
        }
    }

    fn heed(&self, stream: &Rc<TcpStream>, text: &[u8]) -> io::Result<()> {
        if text == b"40" {
            return self.note(stream, text, br#"40{"sid":"s"}"#);
        }
        // The packet is `42`, the acknowledgement id, and an array that starts with the event name.
        let Some(array) = text.iter().position(|byte| *byte == b'[') else {
            return Ok(());
        };
        let (id, array) = (&text[2..array], &text[array..]);
        let mut words = array.splitn(5, |byte| *byte == b'"').skip(1).step_by(2);
        let (name, room) = (words.next(), words.next().unwrap_or_default());
        let answer = [b"43", id, br#"[{"ok":true}]"#].concat();
        match name {
            Some(b"join") => {
                self.rooms.join(room, stream);
                return self.note(stream, text, &answer);
            }
            Some(b"publish") => {
                let head = br#"["publish","","#.len() + room.len();
                let (mut frame, event) = (Vec::new(), [b"42[", &array[head..]].concat());
                put_server_frame(&mut frame, &event);
                let event = Event {
                    room: room.to_vec(),
                    frame,
                };
                match &self.node {
                    Some(node) => return node.publish(&event, Rc::clone(stream), answer),
                    None => self.rooms.deliver(&event),
                }
            }
            _ => {}
        }
        send(stream, &answer)
    }

    /// Responds to a connect or a join. A cluster node first stores it as an event without
    /// recipients.
    fn note(&self, stream: &Rc<TcpStream>, text: &[u8], answer: &[u8]) -> io::Result<()> {
        let Some(node) = &self.node else {
            return send(stream, answer);
        };
        let event = Event {
            room: Vec::new(),
            frame: text.to_vec(),
        };
        node.publish(&event, Rc::clone(stream), answer.to_vec())
    }
}

fn send(stream: &TcpStream, text: &[u8]) -> io::Result<()> {
    let mut frame = Vec::new();
    put_server_frame(&mut frame, text);
    stream.try_write(&frame).map(drop)
}
