//! A baseline for the minimum cost of an event that three nodes store on disk.
//!
//! The first node orders all events. Each node writes and syncs them, and all deliver them once two
//! have synced. Connects and joins take the same path, and the first node sends heartbeats. There
//! is no election, replay or repair, and any error ends the process.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::rc::Rc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

use crate::{Event, Rooms, send};

const NODES: usize = 3;
/// More than is ever in flight between two nodes.
const READ_BYTES: usize = 1024 * 1024;
/// 64 MiB: more than a measurement writes in small pieces.
const ZEROED_PAGES: usize = 16 * 1024;
const DIAL_EVERY: Duration = Duration::from_millis(20);
/// The heartbeat interval of a Roomcast leader.
const BEAT_EVERY: Duration = Duration::from_millis(150);

/// The header of a peer message: its kind, the event's origin node, and the payload length.
const HEAD_BYTES: usize = 6;
const EVENT: u8 = 0;
/// Like the next kind, this message carries an event count.
const SYNCED: u8 = 1;
const DELIVER: u8 = 2;
/// Requests a [`SYNCED`].
const BEAT: u8 = 3;

/// One of the nodes.
pub(crate) struct Node {
    /// Node 0 is the leader.
    number: u8,
    file: File,
    rooms: Rc<Rooms>,
    /// The leader has a link to each follower, and each follower has one to the leader.
    links: Vec<(u8, TcpStream)>,
    /// Messages that the leader has yet to write and replicate.
    new: RefCell<Vec<u8>>,
    has_new: Notify,
    /// Undelivered events, each with its origin node.
    open: RefCell<VecDeque<(u8, Event)>>,
    delivered: Cell<u64>,
    /// The number of events that each node has synced, as known to the leader.
    synced: Cell<[u64; NODES]>,
    /// Local publishers that wait, each with its acknowledgement.
    waiting: RefCell<VecDeque<(Rc<TcpStream>, Vec<u8>)>>,
}

impl Node {
    /// Connects to the other nodes. `leader` is the peer address of the first node.
    pub(crate) async fn start(
        number: &str,
        file: &str,
        leader: &str,
        rooms: Rc<Rooms>,
    ) -> io::Result<Rc<Self>> {
        let number: u8 = number.parse().map_err(io::Error::other)?;
        let links = match number {
            0 => accept_others(leader).await?,
            _ => vec![(0, reach(leader, number).await?)],
        };
        let node = Rc::new(Self {
            number,
            file: zeroed(file)?,
            rooms,
            links,
            new: RefCell::default(),
            has_new: Notify::new(),
            open: RefCell::default(),
            delivered: Cell::new(0),
            synced: Cell::default(),
            waiting: RefCell::default(),
        });
        for link in 0..node.links.len() {
            let node = Rc::clone(&node);
            tokio::task::spawn_local(async move { node.end_with(node.hear(link).await) });
        }
        if number == 0 {
            let (orders, beats) = (Rc::clone(&node), Rc::clone(&node));
            tokio::task::spawn_local(async move { orders.end_with(orders.order().await) });
            tokio::task::spawn_local(async move { beats.end_with(beats.beat().await) });
        }
        Ok(node)
    }

    fn end_with(&self, ended: io::Result<()>) {
        eprintln!("node {}: {ended:?}", self.number);
        std::process::exit(1);
    }

    /// Stores a local client's event, delivers it on all nodes, then acknowledges it.
    pub(crate) fn publish(
        &self,
        event: &Event,
        client: Rc<TcpStream>,
        answer: Vec<u8>,
    ) -> io::Result<()> {
        self.waiting.borrow_mut().push_back((client, answer));
        let mut content = event.room.clone();
        content.push(b'\n');
        content.extend_from_slice(&event.frame);
        let message = message(EVENT, self.number, &content);
        match self.number {
            0 => self.take(&message),
            _ => write(&self.links[0].1, &message)?,
        }
        Ok(())
    }

    fn take(&self, message: &[u8]) {
        self.new.borrow_mut().extend_from_slice(message);
        self.has_new.notify_one();
    }

    /// The leader's loop. All messages that arrived since the last sync share the next sync.
    async fn order(&self) -> io::Result<()> {
        loop {
            self.has_new.notified().await;
            let new = self.new.take();
            for (_, link) in &self.links {
                write(link, &new)?;
            }
            let count = self.keep(&new)?;
            self.has_synced(0, count)?;
        }
    }

    async fn beat(&self) -> io::Result<()> {
        loop {
            tokio::time::sleep(BEAT_EVERY).await;
            for (_, link) in &self.links {
                write(link, &message(BEAT, 0, &[]))?;
            }
        }
    }

    /// How many events this node has on disk.
    fn kept(&self) -> u64 {
        self.delivered.get() + self.open.borrow().len() as u64
    }

    /// Writes messages to disk, and returns the number of events that this node has stored.
    fn keep(&self, messages: &[u8]) -> io::Result<u64> {
        (&self.file).write_all(messages)?;
        self.file.sync_data()?;
        let mut rest = messages;
        while let Some((_, from, content, more)) = next(rest) {
            let room = content.iter().position(|byte| *byte == b'\n');
            let (room, frame) = content.split_at(room.ok_or(io::ErrorKind::InvalidData)?);
            let event = Event {
                room: room.to_vec(),
                frame: frame[1..].to_vec(),
            };
            self.open.borrow_mut().push_back((from, event));
            rest = more;
        }
        Ok(self.kept())
    }

    /// At the leader: records a node's sync, and delivers the events that two nodes have.
    fn has_synced(&self, node: u8, count: u64) -> io::Result<()> {
        let mut synced = self.synced.get();
        synced[usize::from(node)] = count;
        self.synced.set(synced);
        synced.sort_unstable();
        let safe = synced[NODES / 2].min(self.synced.get()[0]);
        if safe > self.delivered.get() {
            for (_, link) in &self.links {
                write(link, &message(DELIVER, 0, &safe.to_le_bytes()))?;
            }
            self.deliver(safe)?;
        }
        Ok(())
    }

    fn deliver(&self, until: u64) -> io::Result<()> {
        while self.delivered.get() < until {
            let next = self.open.borrow_mut().pop_front();
            let (from, event) = next.ok_or(io::ErrorKind::InvalidData)?;
            self.rooms.deliver(&event);
            self.delivered.set(self.delivered.get() + 1);
            if from == self.number
                && let Some((client, answer)) = self.waiting.borrow_mut().pop_front()
            {
                send(&client, &answer)?;
            }
        }
        Ok(())
    }

    /// Reads the messages of a peer.
    async fn hear(&self, link: usize) -> io::Result<()> {
        let (other, stream) = &self.links[link];
        let (mut read, mut filled) = (vec![0; READ_BYTES], 0);
        loop {
            stream.readable().await?;
            filled += match stream.try_read(&mut read[filled..]) {
                Ok(0) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                more => more?,
            };
            let (mut rest, mut events) = (&read[..filled], Vec::new());
            let mut deliver = None;
            while let Some((kind, _, content, more)) = next(rest) {
                let count = || content.try_into().map(u64::from_le_bytes);
                match kind {
                    EVENT => events.extend_from_slice(&rest[..rest.len() - more.len()]),
                    SYNCED => self.has_synced(*other, count().map_err(io::Error::other)?)?,
                    BEAT => write(stream, &message(SYNCED, 0, &self.kept().to_le_bytes()))?,
                    _ => deliver = Some(count().map_err(io::Error::other)?),
                }
                rest = more;
            }
            let left = rest.len();
            read.copy_within(filled - left..filled, 0);
            filled = left;
            match self.number {
                _ if events.is_empty() => {}
                0 => self.take(&events),
                _ => {
                    let kept = self.keep(&events)?;
                    write(stream, &message(SYNCED, 0, &kept.to_le_bytes()))?;
                }
            }
            if let Some(until) = deliver {
                self.deliver(until)?;
            }
        }
    }
}

/// Creates a file with allocated blocks, so that a sync writes only the data.
fn zeroed(path: &str) -> io::Result<File> {
    let mut file = File::create(path)?;
    for _ in 0..ZEROED_PAGES {
        file.write_all(&[0; 4096])?;
    }
    file.sync_all()?;
    file.rewind()?;
    Ok(file)
}

async fn accept_others(address: &str) -> io::Result<Vec<(u8, TcpStream)>> {
    let (listener, mut links) = (TcpListener::bind(address).await?, Vec::new());
    while links.len() < NODES - 1 {
        let (mut stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let number = stream.read_u8().await?;
        stream.writable().await?;
        links.push((number, stream));
    }
    Ok(links)
}

async fn reach(leader: &str, own: u8) -> io::Result<TcpStream> {
    loop {
        if let Ok(mut stream) = TcpStream::connect(leader).await {
            stream.set_nodelay(true)?;
            stream.write_u8(own).await?;
            return Ok(stream);
        }
        tokio::time::sleep(DIAL_EVERY).await;
    }
}

fn message(kind: u8, from: u8, content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).unwrap_or(u32::MAX);
    [&[kind, from], &length.to_le_bytes()[..], content].concat()
}

/// Parses the first message into kind, sender, payload and the remaining bytes. Returns `None` if
/// the message is incomplete.
fn next(bytes: &[u8]) -> Option<(u8, u8, &[u8], &[u8])> {
    let (head, rest) = bytes.split_at_checked(HEAD_BYTES)?;
    let length = u32::from_le_bytes(head[2..].try_into().ok()?);
    let (content, rest) = rest.split_at_checked(length as usize)?;
    Some((head[0], head[1], content, rest))
}

/// Writes all bytes or fails. The data in flight always fits the socket's buffers.
fn write(stream: &TcpStream, bytes: &[u8]) -> io::Result<()> {
    match stream.try_write(bytes)? == bytes.len() {
        true => Ok(()),
        false => Err(io::ErrorKind::WriteZero.into()),
    }
}
